import type { StoreReport } from '../../src/gen/skerry/v1/placement.js';
import { diskBalanceRatioMax } from '../limits.js';
import type { ClusterView } from './cluster_view.js';
import { computePlanEffect, type OperatorPlan } from '../operators/operator.js';
import type { OperatorTable } from '../operators/operator_table.js';
import type { StoreRecord } from '../state/state_records.js';
import { countKeptBytes } from './store_space.js';

/** A store's load as it will be once all changes in flight are complete. */
export interface StoreLoad {
  readonly store: StoreRecord;
  /** The store's capacity relative to the largest store, which has weight 1. */
  readonly weight: number;
  replicas: number;
  /** Bytes of its replicas, as their leaders estimate them. */
  bytes: number;
  /** How many more bytes it can accept before its disk counts as nearly full. */
  spareBytes: number;
  /** How many more bytes it can accept within its usable space. Replicas that are leaving still count. */
  freeBytes: number;
  leaders: number;
  /** The operations per second that its replicas handle. */
  work: number;
  /** Replica moves in flight to the store, and from it. */
  incoming: number;
  outgoing: number;
  /** Replica moves in flight whose data it sends, as the shard's leader. */
  sending: number;
  /** Leader transfers in flight, to the store or from it. */
  transfers: number;
  /** True if its replicas are being rebuilt elsewhere. */
  readonly isDown: boolean;
  readonly acceptsReplicas: boolean;
  readonly acceptsLeaders: boolean;
}

export type StoreLoads = ReadonlyMap<number, StoreLoad>;

/** A disk that is this much smaller than another counts as equal, so that small differences cause no moves. */
const capacityTolerance = 1 / 32;

/** The loads of all stores except tombstones. */
export function storeLoads(view: ClusterView, operators: OperatorTable): Map<number, StoreLoad> {
  const loads = new Map<number, StoreLoad>();
  const stores = view.state.stores.withoutTombstones();
  const readCapacity = ({ storeId }: StoreRecord): number => view.report(storeId)?.capacityBytes ?? 0;
  const weights = weighCapacities(stores.map(readCapacity));
  for (const store of stores) {
    loads.set(store.storeId, {
      store: view.state.migration.withListedForce(view.state, store),
      // A store that has not reported its capacity gets the highest weight until its next heartbeat.
      weight: weights.get(readCapacity(store)) ?? 1,
      replicas: view.state.shards.idsOn(store.storeId).size,
      bytes: view.usage.on(store.storeId).bytes,
      spareBytes: spareBytes(view.capacityBytes(store.storeId), view.report(store.storeId)),
      freeBytes: view.disks.freeBytes(store.storeId, view.report(store.storeId)),
      leaders: view.leaders.countOn(store.storeId),
      work: view.usage.on(store.storeId).work,
      incoming: 0,
      outgoing: 0,
      sending: 0,
      transfers: 0,
      isDown: view.isDown(store.storeId),
      acceptsReplicas: view.acceptsReplicas(store),
      acceptsLeaders: view.acceptsLeaders(store),
    });
  }
  for (const operator of operators.running()) addInFlight(loads, view, operator.plan);
  return loads;
}

/** Whether the store has enough space to accept replicas that other stores could also accept. */
export function hasSpace(load: StoreLoad | undefined): boolean {
  return load?.acceptsReplicas === true && load.spareBytes > 0;
}

/** A store that has not reported its disk usage is assumed to have space. */
function spareBytes(capacityBytes: number, report: StoreReport | undefined): number {
  if (report === undefined || capacityBytes === 0 || report.usedBytes === 0) return Infinity;
  return capacityBytes * diskBalanceRatioMax - countKeptBytes(report);
}

/** Adds a planned change to the loads as if it were complete. */
export function addInFlight(loads: StoreLoads, view: ClusterView, plan: Pick<OperatorPlan, 'shardId' | 'steps'>): void {
  const { shardId } = plan;
  const effect = computePlanEffect(plan);
  const bytes = view.status(shardId)?.approximateBytes ?? 0;
  const count = (storeIds: readonly number[], moves: 'incoming' | 'outgoing', by: 1 | -1): void => {
    for (const storeId of storeIds) {
      const load = loads.get(storeId);
      if (load === undefined) continue;
      load[moves]++;
      // A learner is a member before its data has arrived.
      if (by === 1) load.freeBytes -= bytes;
      const hasReplica = view.state.shards.idsOn(storeId).has(shardId);
      if (hasReplica === (by === 1)) continue;
      load.replicas += by;
      load.bytes += by * bytes;
      load.spareBytes -= by * bytes;
      load.work += by * (view.status(shardId)?.writesPerS ?? 0);
    }
  };
  count(effect.adds, 'incoming', 1);
  count(effect.removes, 'outgoing', -1);
  const from = loads.get(view.findLeader(shardId)?.leaderStoreId ?? 0);
  if (from !== undefined) from.sending += effect.adds.length;
  const to = loads.get(effect.leaderTo);
  if (to === undefined) return;
  to.transfers++;
  if (from === to) return;
  to.leaders++;
  to.work += view.shardOpsPerSecond(shardId);
  if (from !== undefined) {
    from.transfers++;
    from.leaders--;
    from.work -= view.shardOpsPerSecond(shardId);
  }
}

/** Returns the weight of each reported capacity. */
function weighCapacities(capacities: readonly number[]): Map<number, number> {
  const descending = capacities.filter((bytes) => bytes > 0).sort((a, b) => b - a);
  const [largest = 1] = descending;
  const weights = new Map<number, number>();
  let counted = largest;
  for (const bytes of descending) {
    if (bytes < counted * (1 - capacityTolerance)) counted = bytes;
    weights.set(bytes, counted / largest);
  }
  return weights;
}
