import { must } from '../../base/assert.js';
import type { Operator, ShardStatus, StopCheck } from '../../gen/skerry/v1/admin.js';
import { type Keyspace, type Store, StoreState } from '../../gen/skerry/v1/meta.js';
import { type StopShardFacts, stopStoresMax, StopTally, type StoreCondition } from '../../model/stop_check.js';
import { invalidArgument, SkerryError } from '../errors.js';

/** The calls that every release of placement serves. */
export interface ClusterLists {
  listKeyspaces(): Promise<Keyspace[]>;
  listShards(keyspace: string, storeId: number): AsyncIterable<ShardStatus>;
}

/** The default of `store_disconnect_ms`. The state of a store in maintenance does not show a lost connection. */
const silenceMsMax = 10_000;

/**
 * Applies the rule of src/model/stop_check.ts in the client, for placement servers up to 0.6.0. Their lists do
 * not show quarantined replicas or stalled disks, so those count only once the shard's leader reports them as
 * unresponsive or behind.
 */
export async function checkStopFromLists(
  lists: ClusterLists,
  stores: readonly Store[],
  storeIds: readonly number[],
): Promise<StopCheck> {
  if (storeIds.length === 0 || storeIds.length > stopStoresMax) {
    throw invalidArgument('storeIds', 'OUT_OF_RANGE', `name 1 to ${stopStoresMax} stores, not ${storeIds.length}`);
  }
  const storesById = new Map(stores.map((store) => [store.storeId, store]));
  const unknown = storeIds.find((storeId) => !storesById.has(storeId));
  if (unknown !== undefined) throw new SkerryError('STORE_NOT_FOUND', `no store ${unknown}: see skerry store list`);
  const wantedVoters = new Map((await lists.listKeyspaces()).map((one) => [one.keyspaceId, one.replicaCount]));
  const stopped = new Set(storeIds);
  const tally = new StopTally(stopped, (storeId) => {
    const store = storesById.get(storeId);
    return { condition: findCondition(store), acceptsLeaders: store?.diskFull === false && !store.slowCause };
  });
  const examined = new Set<number>();
  for (const storeId of stopped) {
    for await (const { route, progress, operator } of lists.listShards('', storeId)) {
      const shard = must(route?.shard, 'a shard in the reply');
      const leaderStoreId = route?.leaderStoreId ?? 0;
      if (examined.has(shard.shardId)) continue;
      examined.add(shard.shardId);
      tally.add({
        shard,
        leaderStoreId: isConnected(storesById.get(leaderStoreId)) ? leaderStoreId : 0,
        progress,
        quarantinedStoreIds: [],
        wantedVoters: wantedVoters.get(shard.keyspaceId) ?? 0,
        operator: operator === undefined ? null : describeOperator(operator),
      });
    }
  }
  return tally.result();
}

function isConnected(store: Store | undefined): boolean {
  if (store === undefined || store.lastHeartbeatAgeMs < 0 || store.lastHeartbeatAgeMs > silenceMsMax) return false;
  return store.state === StoreState.UP || store.state === StoreState.MAINTENANCE || store.state === StoreState.DRAINING;
}

function findCondition(store: Store | undefined): StoreCondition {
  if (store?.state === StoreState.MAINTENANCE) return 'maintenance';
  if (store?.state === StoreState.DRAINING) return 'draining';
  if (!isConnected(store)) return 'disconnected';
  return store?.unreachable === true ? 'unreachable' : 'available';
}

/** The list has the steps only as text, so any step but a transfer may change the voters. */
function describeOperator({ operatorId, steps, currentStep }: Operator): StopShardFacts['operator'] {
  const keepsVoters = steps.slice(currentStep).every((step) => step.startsWith('transfer leader'));
  return { operatorId, changes: keepsVoters ? [] : 'unknown' };
}
