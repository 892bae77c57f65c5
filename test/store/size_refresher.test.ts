import t from 'tap';
import { silentLogger } from '../../src/base/logger.js';
import { sizeCountMsMax, sizeRefreshShardsMax } from '../../store/limits.js';
import type { Replicas } from '../../store/replicas/replicas.js';
import { SizeRefresher } from '../../store/size_refresher.js';
import { assertMatch } from '../support/assertions.js';

/** A store that leads `count` shards, whose estimates each take `estimateMs`. */
function leadShards(count: number, { complete = true, estimateMs = 0, isLeader = true } = {}) {
  const noKey = Buffer.alloc(0);
  const machines = Array.from({ length: count }, (_, shardId) => ({
    shardId,
    writeCount: 0,
    shard: { keyspaceId: shardId + 1, startKey: noKey, endKey: noKey, epoch: { version: 1 } },
  }));
  const replicas = {
    machines: () => machines.values(),
    machine: (shardId: number) => machines[shardId],
    group: () => ({ isLeader: () => isLeader }),
  } as unknown as Replicas;
  const seen = { nowMs: 0, estimates: 0, inFlight: 0, inFlightMax: 0, measured: [] as number[] };
  const approximateSize = async () => {
    seen.estimates++;
    seen.inFlightMax = Math.max(seen.inFlightMax, ++seen.inFlight);
    await Promise.resolve();
    seen.inFlight--;
    seen.nowMs += estimateMs;
    return { bytes: 1, keys: 1, complete };
  };
  const refresher = new SizeRefresher({
    runtime: { nowMs: () => seen.nowMs },
    logger: silentLogger,
    engine: { approximateSize },
    replicas,
    measured: (shardId) => void seen.measured.push(shardId),
  });
  return { machines, seen, refresher };
}

t.test('a growing shard among 10,000 is measured in every refresh', async (t) => {
  const { machines, seen, refresher } = leadShards(10_000);
  for (let round = 0; round < 3; round++) {
    for (const machine of machines) machine.writeCount += machine.shardId === 9_000 ? 1_000 : 1;
    seen.measured = [];
    await refresher.refresh();
    t.equal(seen.measured[0], 9_000);
    t.ok(seen.measured.length <= 2 * sizeRefreshShardsMax, 'the work of a refresh is bounded');
  }
});

t.test('every shard is measured once per pass, even without writes', async (t) => {
  const { seen, refresher } = leadShards(3 * sizeRefreshShardsMax);
  for (let round = 0; round < 3; round++) await refresher.refresh();
  t.strictSame(seen.measured, [...Array(3 * sizeRefreshShardsMax).keys()]);
});

t.test('counting after a start makes one estimate at a time and stops at its time budget', async (t) => {
  const { seen, refresher } = leadShards(8, { complete: false, estimateMs: sizeCountMsMax / 5 });
  await Promise.all([refresher.refresh(), refresher.refresh()]);
  assertMatch(t, seen, { estimates: 5, inFlightMax: 1 });
  t.strictSame(seen.measured, [], 'a small partial count is not reported');
  await refresher.refresh();
  t.equal(seen.estimates, 10, 'the next refresh has a new budget');
});

t.test('shards that were split are measured at once', async (t) => {
  const { machines, seen, refresher } = leadShards(10_000);
  await refresher.refresh();
  const split = machines.slice(0, 20);
  for (const { shard } of split) shard.epoch = { version: 2 };
  seen.measured = [];
  await refresher.refresh();
  t.strictSame(
    seen.measured.slice(0, split.length),
    split.map(({ shardId }) => shardId),
  );
});

t.test('a busy shard is counted on its followers too, but only its leader reports it', async (t) => {
  const { machines, seen, refresher } = leadShards(3, { isLeader: false });
  for (const machine of machines.slice(1)) machine.writeCount++;
  await refresher.refresh();
  assertMatch(t, seen, { estimates: 2, measured: { length: 0 } });
});
