import t from 'tap';
import { must } from '../../src/base/assert.js';
import { ReplicaRole, Shard } from '../../src/gen/skerry/v1/meta.js';
import { isMergeAborted } from '../../src/migration/shards/unmarked_merges.js';
import { dataKey } from '../../src/storage/keys.js';
import { proposeWrite } from '../../store/shard/own_proposals.js';
import { set } from './support/machine_driver.js';
import { StoreWorld } from './support/store_world.js';

const epoch = { confVer: 1_000_001, version: 1_000_001 };
const keys = ['a', 'c', 'e', 'g', 'i'];
const session = { sessionId: 5, sequence: 1 };

/** Returns a store that has lost its peers, and a command that keeps the keys `c` and `g` in new shards. */
async function lastReplica({ isStillLeading = false } = {}) {
  const world = await StoreWorld.withShard(3);
  await world.write(
    1,
    keys.map((key) => set(key, 'old')),
    session,
  );
  for (const storeId of [2, 3]) await world.crashStore(storeId);
  const { replicas } = world.store(1).store;
  await world.clock.until(() => isStillLeading || replicas.group(1)?.leaderId() === 0, 'its leader is lost');
  const { shard } = must(replicas.machine(1), 'its replica');
  const toPart = (shardId: number, start: string, end: string): Shard => ({
    ...shard,
    shardId,
    startKey: Buffer.from(start),
    endKey: Buffer.from(end),
    epoch,
    replicas: [{ replicaId: 10 * shardId, storeId: 1, role: ReplicaRole.VOTER }],
  });
  const parts = [toPart(7, 'b', 'd'), toPart(8, 'f', 'h')];
  return {
    world,
    shard,
    value: { shardId: 1, replicaId: 11, epoch: shard.epoch, parts, term: 1_000_000, isDisplaced: false },
  };
}

t.test('a replica restarts as several shards with its sessions, whenever the power fails', async (t) => {
  for (const afterMs of [0, 1, 2, 5, 1_000]) {
    const { world, shard, value } = await lastReplica();
    world.placement.command(1, { $case: 'restartReplica', value });
    await world.clock.advance(afterMs);
    await world.crashStore(1);
    await world.startStore(1);
    await world.clock.advance(3_000);
    world.placement.command(1, { $case: 'restartReplica', value });
    await world.leaderOf(7);
    await world.leaderOf(8);
    const { replicas } = world.store(1).store;
    const rows = await world.clock.resolve(
      replicas.engine.getMany(keys.map((key) => dataKey(shard.keyspaceId, Buffer.from(key)))),
    );
    t.strictSame(
      keys.filter((_, at) => rows[at] !== null),
      ['c', 'g'],
    );
    t.equal(replicas.held(1)?.kind, 'tombstone');
    await world.write(1, [set('g', 'new')], {}, { shardId: 8 });
    await world.write(1, [set('g', 'old')], { ...session, retry: true }, { shardId: 8 });
    t.strictSame(await world.get(1, 'g', { shardId: 8 }), { value: 'new' }, 'a retry is deduplicated');
    t.strictSame([...world.placement.failures.values(), ...world.store(1).fatals], []);
    await world.close();
  }
});

t.test('a replica that has left the epoch of the plan is not changed', async (t) => {
  const { world, shard, value } = await lastReplica();
  const id = world.placement.command(1, {
    $case: 'restartReplica',
    value: { ...value, epoch: { confVer: 0, version: 1 } },
  });
  await world.clock.advance(1_000);
  t.equal(world.placement.failures.get(id), 'failedPrecondition');
  t.equal(world.store(1).store.replicas.machine(1)?.shard, shard);
  await world.close();
});

t.test('a displaced leader does not commit its own entries when it restarts', async (t) => {
  const { world, value } = await lastReplica({ isStillLeading: true });
  proposeWrite(must(world.store(1).store.replicas.group(1), 'the leader'), [set('c', 'new')], () => undefined);
  await world.clock.advance(10);
  world.placement.command(1, { $case: 'restartReplica', value: { ...value, isDisplaced: true } });
  await world.leaderOf(7);
  t.strictSame(await world.get(1, 'c', { shardId: 7 }), { value: 'old' });
  await world.close();
});

t.test('the empty list of merges of a recovered target does not prove that a merge was aborted', async (t) => {
  const into = { shardId: 1, epoch: { confVer: 1, version: 1 } };
  const source = Shard.fromPartial({ shardId: 2, startKey: Buffer.from('m'), epoch: { version: 2 }, merge: { into } });
  const marks = { mergedAt: epoch.version, startMark: 0, endMark: 0 };
  t.notOk(isMergeAborted(source, Shard.fromPartial({ shardId: 1, epoch, merge: { marks } })));
});
