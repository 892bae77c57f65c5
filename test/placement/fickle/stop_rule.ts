import { replicaOn } from '../../../src/model/shard_rules.js';
import { describeShard, type FickleCluster } from './fickle_cluster.js';

/** Starts the maintenance of a store, and waits a little for the permission to stop it. */
export async function askToStop(cluster: FickleCluster, storeId: number): Promise<void> {
  const { admin } = cluster;
  const maintenance = admin.drainStore(storeId, { leadersOnly: true, ifSafe: true });
  if ((await cluster.request(`maintenance of store ${storeId}`, maintenance)) === null) return;
  for (let polls = 0; polls < 4; polls++) {
    const { safe, leaders } = await cluster.run(admin.checkStop(storeId));
    if (safe && leaders === 0) {
      cluster.log(`store ${storeId} may be stopped`);
      cluster.declaredSafe.add(storeId);
      return;
    }
    await cluster.clock.advance(1_000);
  }
}

/** A store that was declared safe to stop is safe to stop, at any later time, and together with all others. */
export async function stopDeclaredStores(cluster: FickleCluster): Promise<void> {
  const storeIds = [...cluster.declaredSafe];
  if (storeIds.length === 0) return;
  cluster.declaredSafe.clear();
  cluster.log(`stop store ${storeIds.join()}`);
  cluster.reached.add('safe stop');
  const affected = cluster.shards.filter(
    (shard) => cluster.hasMajority(shard) && storeIds.some((storeId) => replicaOn(shard, storeId) !== undefined),
  );
  for (const storeId of storeIds) cluster.findMachine(storeId)?.kill();
  const lost = affected.find((shard) => !cluster.hasMajority(shard));
  if (lost !== undefined) {
    cluster.report(`a safe stop took the majority of ${describeShard(lost)}`);
    return;
  }
  const writes = affected.map(({ startKey }) => cluster.client.set(startKey.length === 0 ? 'a' : startKey, 'written'));
  await cluster.run(Promise.all(writes)).catch((error: unknown) => {
    cluster.report(`a write failed after a safe stop: ${String(error)}`);
  });
}
