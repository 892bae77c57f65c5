import t from 'tap';
import { must } from '../../../src/base/assert.js';
import type { Kv, ReadOptions } from '../../../src/client/index.js';
import type { StoreMachine } from '../../../src/testing/machines/store_machine.js';
import { cacheOf } from '../../../src/storage/cached_engine.js';
import { assertRejects } from '../../support/assertions.js';
import { countersOf, testInZones, timed, type ZonedWorld } from '../support/zoned_world.js';
import { hasAllRounds, variants } from '../../support/rounds.js';

const second = { maxStaleness: 1_000 };
const twoShards = { splitKeys: ['m'] };

/** Each returns the value of one key. */
const reads: Record<string, (kv: Kv, key: string, options: ReadOptions) => Promise<unknown>> = {
  get: async (kv, key, options) => (await kv.get(key, options)).value,
  getMany: async (kv, key, options) => (await kv.getMany([key, 'a-missing', 'z-missing'], options))[0]?.value,
  list: async (kv, key, options) => {
    for await (const { value } of kv.list({ prefix: key }, options)) return value;
    return null;
  },
};

const readRounds = ({ store }: StoreMachine): number => must(store, 'a store').multi.stats().readRounds;

/** Commits 'new' at both keys with a client that freezes before it resolves its lock. */
async function commitAndFreeze({ world, open }: ZonedWorld, ...keys: [string, string]): Promise<void> {
  const runtime = world.newProcess();
  const kv = await open(world.options(runtime));
  await kv.atomic().set(keys[0], 'new').set(keys[1], 'new').commit();
  // Its connections stay open, so the lock lasts until its deadline.
  runtime.kill();
}

for (const [name, read] of Object.entries(reads)) {
  testInZones(t, `${name}: a replica answers alone within the bound, and never beyond it`, async (t, zones) => {
    const { world, near, writer, reader, isolate } = zones;
    const options = { maxStaleness: 10_000 };
    await writer.set('key', 'old');
    t.equal(await read(reader, 'key', options), 'old', 'the first read asks the leader');
    isolate(near);
    await writer.set('key', 'new');
    await world.pass(8_000);
    t.equal(await read(reader, 'key', options), 'old');
    t.equal(await read(reader, 'key', second), 'new', 'each read has its own bound');
    await world.pass(2_001);
    t.equal(await read(reader, 'key', options), 'new');
    t.equal(await read(reader, 'key', { consistency: 'stale' }), 'old');
  });

  testInZones(
    t,
    `${name}: an acknowledged commit is visible although its secondary shard is still locked`,
    async (t, zones) => {
      const { world, writer, reader } = zones;
      for (const key of ['a', 'z']) await writer.set(key, 'old');
      const readBoth = (options: ReadOptions) => Promise.all(['a', 'z'].map((key) => read(reader, key, options)));
      await readBoth(second);
      await commitAndFreeze(zones, 'a', 'z');
      await world.pass(400);
      const young = await timed(world, readBoth(second));
      t.strictSame(young.result.sort(), ['new', 'old'], 'a lock that is younger than the proof does not block');
      t.ok(young.tookMs < 10);
      // This renews the proofs, which then include the lock.
      await world.pass(300);
      await readBoth(second);
      await world.pass(400);
      t.strictSame(await readBoth(second), ['new', 'new']);
    },
    twoShards,
  );

  testInZones(t, `${name}: an entry that expired before the bound is missing`, async (t, { world, writer, reader }) => {
    for (let round = 0; round < 4; round++) {
      await writer.set('key', 'brief', { expireIn: 1_100 });
      t.equal(await read(reader, 'key', { maxStaleness: 100 }), 'brief');
      await world.pass(1_220);
      t.equal(await read(reader, 'key', { maxStaleness: 100 }), null);
    }
  });
}

testInZones(t, 'a read fails if no replica can prove the bound', async (t, zones) => {
  const { world, leader, near, other, writer, reader } = zones;
  await writer.set('key', 'old');
  await reader.get('key', second);
  for (const store of [leader, other]) store.kill();
  t.equal((await reader.get('key', second)).value, 'old');
  await world.pass(1_000);
  await assertRejects(t, reader.get('key', { ...second, timeoutMs: 3_000 }), { code: 'DEADLINE_EXCEEDED' });
  t.equal(countersOf(near).boundedReads, 1);
});

if (hasAllRounds) {
  testInZones(t, 'steady reads never wait for the leader, and let an idle shard hibernate', async (t, zones) => {
    const { world, near, writer, reader } = zones;
    const options = { maxStaleness: 5_000 };
    const isHibernating = (): boolean =>
      world.cluster.running().every(({ store }) => store.multi.stats().hibernating > 0);
    await writer.set('key', 'value');
    await reader.get('key', options);
    let hibernated = 0;
    for (let i = 0; i < 200; i++) {
      await world.pass(100);
      await reader.get('key', options);
      if (isHibernating()) hibernated++;
    }
    t.equal(countersOf(near).boundedReads, 200);
    t.ok(hibernated > 100, `it hibernated during ${hibernated} of 200 reads`);
    await world.pass(2_000);
    const rounds = readRounds(near);
    await world.pass(30_000);
    t.ok(isHibernating());
    t.equal(readRounds(near), rounds, 'nothing is renewed without a read');
  });
}

testInZones(t, '200 callers on one key share their requests to the leader', async (t, zones) => {
  const { world, near, writer, reader } = zones;
  await writer.set('key', 'value');
  for (const pauseMs of [0, 600, 5_000]) {
    await world.pass(pauseMs);
    const rounds = readRounds(near);
    const entries = await Promise.all(Array.from({ length: 200 }, () => reader.get('key', second)));
    t.ok(entries.every(({ value }) => value === 'value'));
    t.ok(readRounds(near) - rounds <= 2, 'at most one for each frame');
  }
});

testInZones(t, 'a follower caches what it applies only while it is being read', async (t, zones) => {
  const { world, near, writer, reader } = zones;
  const countMisses = async (key: string): Promise<number> => {
    const { engine } = must(near.store, 'a store').replicas;
    await writer.set(key, 'value');
    await world.pass(400);
    const before = cacheOf(engine).cacheStats.misses;
    t.equal((await reader.get(key, second)).value, 'value');
    return cacheOf(engine).cacheStats.misses - before;
  };
  t.strictSame([await countMisses('first'), await countMisses('second')], [1, 0]);
  await world.pass(15_000);
  t.equal(await countMisses('third'), 1);
});

const stops: Record<string, (machine: StoreMachine) => void> = {
  'a pause': (machine) => machine.pause(),
  'a suspension': (machine) => machine.sleep(),
  'a suspension that a step of the wall clock hides': (machine) => {
    machine.sleep();
    machine.runtime?.stepWall(-1_200);
  },
};

for (const [name, stop] of variants(Object.entries(stops))) {
  testInZones(t, `${name} counts towards the age of a proof`, async (t, zones) => {
    const { world, near, writer, reader, isolate } = zones;
    await writer.set('key', 'old');
    await reader.get('key', second);
    isolate(near);
    stop(near);
    await writer.set('key', 'new');
    await world.pass(1_190);
    const read = reader.get('key', second);
    await world.pass(5);
    near.resume();
    t.equal((await read).value, 'new');
  });
}

// https://github.com/etcd-io/etcd/issues/20418
testInZones(t, 'a read index that arrives after a pause proves only the time of its request', async (t, zones) => {
  const { world, near, writer, reader, isolate } = zones;
  const options = { maxStaleness: 500 };
  await writer.set('key', 'old');
  await reader.get('key', options);
  await world.pass(260);
  const rounds = readRounds(near);
  const renewing = reader.get('key', options);
  while (readRounds(near) === rounds) await world.pass(0.02);
  near.pause();
  await world.pass(20);
  isolate(near);
  await writer.set('key', 'new');
  await world.pass(600);
  near.resume();
  await renewing;
  await world.pass(5);
  t.equal((await reader.get('key', options)).value, 'new');
});

// https://github.com/etcd-io/etcd/issues/3879
testInZones(t, 'a restarted store proves nothing until it has reached a leader', async (t, zones) => {
  const { world, near, writer, reader, isolate } = zones;
  await writer.set('key', 'old');
  await reader.get('key', second);
  near.kill();
  await writer.set('key', 'new');
  await world.pass(1_001);
  isolate(near);
  near.boot();
  await near.booted();
  for (let i = 0; i < 30; i++) {
    t.equal((await reader.get('key', second)).value, 'new');
    await world.pass(100);
  }
  t.ok(countersOf(near).followerReads > 0, 'it was asked');
});

testInZones(t, 'a deposed leader does not serve beyond the bound', async (t, zones) => {
  const { world, leader, writer, open, isolate } = zones;
  const reader = await open({ locality: { zone: leader.name } });
  await writer.set('key', 'old');
  await reader.get('key', second);
  leader.sleep();
  isolate(leader);
  await writer.set('key', 'new');
  await world.pass(1_001);
  leader.resume();
  t.equal((await reader.get('key', second)).value, 'new');
});

// https://github.com/tikv/tikv/pull/1682 and https://github.com/tikv/tikv/issues/8034
for (const change of ['split', 'merge'] as const) {
  testInZones(
    t,
    `a replica that has missed a ${change} does not serve the moved keys beyond the bound`,
    async (t, { world, leader, near, writer, reader, isolate }) => {
      const options = { maxStaleness: 3_000 };
      await writer.set('z', 'old');
      await reader.get('z', options);
      // The reader keeps its old routes.
      const { net } = world.cluster;
      const admin = await world.cluster.admin();
      const [targetShardId = 0, shardId = 0] = world.shardIds();
      for (const member of world.cluster.placements) net.cut(member.name, 'client-2');
      const source = must(near.store?.multi.group(shardId), 'a replica');
      const { lastIndex } = source.status();
      const changed =
        change === 'split'
          ? admin.splitShard({ shardId, splitKey: Buffer.from('s'), wait: true })
          : admin.mergeShards({ shardId, targetShardId, wait: true });
      // The replica acknowledges the entry, which a merge requires, but never learns that it is committed.
      while (source.status().lastIndex === lastIndex) await world.pass(0.05);
      net.cut(leader.name, near.name);
      await changed;
      isolate(near);
      await writer.set('z', 'new');
      await world.pass(3_001);
      const read = reader.get('z', options);
      await world.pass(10);
      net.healAll();
      t.equal((await read).value, 'new');
      t.ok(countersOf(near).followerReads > 1, 'it was asked');
    },
    twoShards,
  );
}

// https://github.com/tikv/tikv/pull/10215
testInZones(
  t,
  'an old lock that a merge brings into a shard blocks reads',
  async (t, zones) => {
    const { world, near, writer, reader } = zones;
    // The target's revision stays below that of the lock.
    for (const key of ['h', 'a', 'z']) await writer.set(key, 'old');
    const admin = await world.cluster.admin();
    await commitAndFreeze(zones, 'a', 'z');
    await world.pass(1_001);
    const [left = 0, targetShardId = 0, right = 0] = world.shardIds();
    const isLeftLocked = near.store?.replicas.machine(left)?.locks.hasLocks === true;
    await reader.get('h', second);
    const provenMs = world.clock.nowMs;
    await admin.mergeShards({ shardId: isLeftLocked ? left : right, targetShardId, wait: true });
    await world.pass(250);
    t.ok(world.clock.nowMs - provenMs < 800, 'the proof is still valid');
    t.ok(near.store?.replicas.machine(targetShardId)?.locks.hasLocks);
    t.equal((await reader.get(isLeftLocked ? 'a' : 'z', second)).value, 'new');
  },
  { splitKeys: ['g', 'm'] },
);

testInZones(t, 'mistakes in a bound are rejected', async (t, { reader, leader, near }) => {
  const bad: unknown[] = [-1, NaN, Infinity, '5000', '5s', null, 1e12];
  for (const read of Object.values(reads)) {
    for (const maxStaleness of bad) {
      const error = { code: 'INVALID_ARGUMENT', details: { field: 'maxStaleness', reason: 'OUT_OF_RANGE' } };
      await assertRejects(t, read(reader, 'key', { maxStaleness: maxStaleness as number }), error);
    }
    for (const consistency of ['linearizable', 'follower'] as const) {
      await assertRejects(t, read(reader, 'key', { ...second, consistency }), { details: { reason: 'CONTRADICTORY' } });
    }
    const misspelled = { maxStalenessMs: 5 } as ReadOptions;
    await assertRejects(t, read(reader, 'key', misspelled), { message: /unknown option maxStalenessMs.*maxStaleness/ });
    const inTransaction = reader.transaction((tx) => read(tx as unknown as Kv, 'key', second));
    await assertRejects(t, inTransaction, { code: 'INVALID_ARGUMENT', message: /a transaction reads the latest/ });
  }
  const raw = reader.raw.transaction((tx) => tx.getEntry('key', second as never));
  await assertRejects(t, raw, { message: /a transaction reads the latest/ });
  await assertRejects(t, reader.set('key', 1, second as never), { details: { reason: 'UNKNOWN_OPTION' } });

  await reader.get('key', { maxStaleness: 0 });
  t.strictSame([countersOf(leader).reads, countersOf(near).reads], [1, 0], 'a bound of 0 is a linearizable read');
  await reader.get('key', { maxStaleness: 999.5, consistency: 'stale' });
  await reader.raw.exists('key', second);
  await reader.count({}, second);
  const { followerReads, boundedReads, staleReads } = countersOf(near);
  t.strictSame({ followerReads, boundedReads, staleReads }, { followerReads: 1, boundedReads: 2, staleReads: 0 });
});
