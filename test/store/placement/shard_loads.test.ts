import t from 'tap';
import { ShardLoads } from '../../../store/placement/shard_loads.js';

/** A shard with a steady rate of operations, sampled once a second. */
function world(): {
  loads: ShardLoads;
  run: (seconds: number, readsPerS: number, writesPerS: number) => number;
} {
  let nowMs = 5;
  const shard = { shardId: 7, readCount: 0, writeCount: 0 };
  const loads = new ShardLoads({ nowMs: () => nowMs });
  const run = (seconds: number, readsPerS: number, writesPerS: number): number => {
    let significant = 0;
    for (let second = 0; second < seconds; second++) {
      nowMs += 1_000;
      shard.readCount += readsPerS;
      shard.writeCount += writesPerS;
      loads.sample(shard);
      if (!loads.hasChanged(7)) continue;
      significant++;
      loads.report(7);
    }
    return significant;
  };
  return { loads, run };
}

t.test('a steady load is reported accurately with few reports', (t) => {
  const { loads, run } = world();
  const reports = run(2, 40, 10) + run(120, 400, 100);
  const { readsPerS, writesPerS } = loads.report(7);
  t.ok(Math.abs(readsPerS - 400) < 1, `${readsPerS} reads/s`);
  t.ok(Math.abs(writesPerS - 100) < 1, `${writesPerS} writes/s`);
  t.ok(reports >= 2 && reports <= 10, `${reports} reports`);
  t.equal(run(60, 400, 100), 0, 'an unchanged load is not reported');
  t.end();
});

t.test('a small change of a busy shard is reported, but not at once', (t) => {
  const { run } = world();
  run(60, 1_000, 0);
  const reports = run(60, 1_100, 0);
  t.ok(reports >= 1 && reports <= 3, `${reports} reports`);
  t.end();
});

t.test('the load from before a split is forgotten', (t) => {
  let nowMs = 0;
  const loads = new ShardLoads({ nowMs: () => nowMs });
  const shard = { shardId: 1, readCount: 0, writeCount: 0 };
  const run = (seconds: number, readsPerS: number, version: number): number => {
    for (let second = 0; second < seconds; second++) {
      nowMs += 1_000;
      shard.readCount += readsPerS;
      loads.sample(shard, version);
    }
    return Math.round(loads.report(1).readsPerS);
  };
  t.equal(run(2, 1_000, 1), 1_000, 'the first measurement is not biased');
  t.equal(run(2, 400, 2), 400);
  t.end();
});

t.test('the end of a load is reported', (t) => {
  const { loads, run } = world();
  run(60, 1_000, 0);
  t.ok(run(120, 0, 0) >= 2);
  t.strictSame(loads.report(7), { readsPerS: 0, writesPerS: 0 });
  t.end();
});

t.test('operations before the first sample are ignored, and an unused shard takes no memory', (t) => {
  let nowMs = 0;
  const loads = new ShardLoads({ nowMs: () => nowMs });
  loads.sample({ shardId: 1, readCount: 0, writeCount: 0 });
  t.equal(loads.size, 0);
  loads.sample({ shardId: 1, readCount: 1_000_000, writeCount: 0 });
  t.strictSame(loads.report(1), { readsPerS: 0, writesPerS: 0 });
  nowMs += 1_000;
  loads.sample({ shardId: 1, readCount: 1_000_000, writeCount: 0 });
  t.strictSame(loads.report(1), { readsPerS: 0, writesPerS: 0 });
  t.equal(loads.size, 1);
  loads.forget(1);
  t.equal(loads.size, 0);
  t.end();
});

t.test('samples that are too close together are combined', (t) => {
  let nowMs = 0;
  const loads = new ShardLoads({ nowMs: () => nowMs });
  const shard = { shardId: 1, readCount: 1, writeCount: 0 };
  loads.sample(shard);
  for (let i = 0; i < 10_000; i++) {
    nowMs += 10;
    shard.readCount += 5;
    loads.sample(shard);
  }
  const { readsPerS } = loads.report(1);
  t.ok(Math.abs(readsPerS - 500) < 5, `${readsPerS} reads/s`);
  t.end();
});
