import t from 'tap';
import { must } from '../../../src/base/assert.js';
import type { Machine, Storage } from '../../../src/testing/machines/machine.js';
import { RecoveryCluster } from './recovery_cluster.js';

const settleMs = 30_000;

const seedsMax = 30;

async function restoreFormerMembers(seed: number): Promise<{ cluster: RecoveryCluster; shardId: number }> {
  const cluster = await RecoveryCluster.start(seed, 6, []);
  const { clock, operator } = cluster;
  const { shardId } = must(cluster.listShards()[0], 'a shard');
  const kv = await cluster.newClient();
  await cluster.run(kv.set('a', 'a'));
  const images = new Map<Machine, Storage>();
  const takeImages = async (...machines: Machine[]): Promise<void> => {
    await clock.advance(5_000);
    for (const { store } of cluster.running()) await cluster.run(store.replicas.engine.sync());
    for (const machine of machines) images.set(machine, machine.copyStorage());
  };
  await takeImages(...cluster.stores.slice(0, 3));
  for (const fromStoreId of [1, 2, 3])
    await cluster.run(operator.moveReplica({ shardId, fromStoreId, toStoreId: fromStoreId + 3, wait: true }));
  await cluster.run(kv.set('z', 'z'));
  await cluster.run(kv.close());
  await takeImages(...cluster.stores.slice(3), cluster.placement);

  // Each start of the old images raises their term.
  for (const machine of images.keys()) machine.kill();
  const former = cluster.stores.slice(0, 3);
  for (const machine of former) {
    machine.restoreStorage(must(images.get(machine), 'an image'));
    machine.acceptRestore = 'today';
  }
  for (let start = 0; start < 8; start++) {
    await cluster.boot(...former);
    await takeImages(...former);
    for (const machine of former) machine.kill();
  }
  await cluster.restore(images, 3_000);
  await clock.advance(settleMs);
  return { cluster, shardId };
}

/** Depending on the order of the reports, placement often removes the former members by itself. */
async function findSurvivingFormerMembers(): ReturnType<typeof restoreFormerMembers> {
  for (let seed = 2; seed <= seedsMax; seed++) {
    const { cluster, shardId } = await restoreFormerMembers(seed);
    if (cluster.stores.every(({ store }) => store?.replicas.group(shardId) !== undefined)) return { cluster, shardId };
  }
  throw new Error(`the former members survived with none of ${seedsMax} seeds`);
}

t.test('a recovery deletes former members that a restore has given a majority and a higher term', async (t) => {
  const { cluster, shardId } = await findSurvivingFormerMembers();
  const { clock } = cluster;
  const findTerm = (storeId: number): number =>
    must(cluster.machine(storeId).store?.replicas.group(shardId), 'a replica').status().term;
  t.ok(findTerm(1) > findTerm(4));
  t.equal(cluster.listServing().length, 2);

  const { shards } = await cluster.recover([]);
  t.strictSame(
    shards.map(({ deletes }) => deletes.flatMap(({ storeId, isRemnant }) => (isRemnant ? [] : storeId))),
    [[1, 2, 3]],
  );
  await clock.advance(settleMs);
  const next = await cluster.plan([]);
  t.strictSame([next.shards, next.unrecoverable, cluster.failures], [[], [], []]);
  t.equal(cluster.listServing().length, 1);
  t.strictSame(await cluster.read('a', 'z'), ['a', 'z']);
});
