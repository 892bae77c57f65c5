import { filledShareMax } from '../limits.js';
import type { ClusterView } from './cluster_view.js';
import { computePlanEffect, type OperatorPlan } from '../operators/operator.js';
import type { OperatorTable } from '../operators/operator_table.js';
import type { StoreRecord } from '../state/state_records.js';
import type { StoreReport } from '../../src/gen/skerry/v1/placement.js';

/** A store's share of the cluster, as it will be when everything in flight is done. */
export interface StoreLoad {
  readonly store: StoreRecord;
  /** The share that the store should have, relative to the largest store (1). */
  readonly weight: number;
  replicas: number;
  /** Bytes of its replicas, as their leaders estimate them. */
  bytes: number;
  /** Bytes that it can take before its disk counts as nearly full. */
  spareBytes: number;
  leaders: number;
  /** Operations per second in which it takes part. */
  work: number;
  /** Replica moves in flight to the store, and from it. */
  incoming: number;
  outgoing: number;
  /** Leader transfers in flight, to the store or from it. */
  transfers: number;
  readonly acceptsReplicas: boolean;
  readonly acceptsLeaders: boolean;
}

export type StoreLoads = ReadonlyMap<number, StoreLoad>;

/** Weights change in steps of a sixteenth, so that a disk that grows a little does not cause moves. */
const weightSteps = 16;

/** The loads of all stores except tombstones. */
export function storeLoads(view: ClusterView, operators: OperatorTable): Map<number, StoreLoad> {
  const loads = new Map<number, StoreLoad>();
  const capacityMax = Math.max(
    1,
    ...[...view.state.stores.all()].map((s) => view.report(s.storeId)?.capacityBytes ?? 0),
  );
  for (const store of view.state.stores.all()) {
    if (store.state === 'tombstone') continue;
    loads.set(store.storeId, {
      store,
      weight: capacityWeight(view.report(store.storeId)?.capacityBytes ?? 0, capacityMax),
      replicas: view.state.shards.idsOn(store.storeId).size,
      bytes: view.useOf(store.storeId).bytes,
      spareBytes: spareBytes(view.report(store.storeId)),
      leaders: view.leaders.countOn(store.storeId),
      work: view.useOf(store.storeId).work,
      incoming: 0,
      outgoing: 0,
      transfers: 0,
      acceptsReplicas: view.acceptsReplicas(store),
      acceptsLeaders: view.acceptsLeaders(store),
    });
  }
  for (const operator of operators.running()) addInFlight(loads, view, operator.plan);
  return loads;
}

/** True when the store may get replicas that other stores could take as well. */
export function hasSpace(load: StoreLoad | undefined): boolean {
  return load?.acceptsReplicas === true && load.spareBytes > 0;
}

/** A store that has not reported its disk has space. */
function spareBytes(report: StoreReport | undefined): number {
  if (report === undefined || report.capacityBytes === 0 || report.usedBytes === 0) return Infinity;
  return report.capacityBytes * filledShareMax - report.usedBytes;
}

/** Counts a planned change as if it were done. */
export function addInFlight(loads: StoreLoads, view: ClusterView, plan: Pick<OperatorPlan, 'shardId' | 'steps'>): void {
  const { shardId } = plan;
  const effect = computePlanEffect(plan);
  const bytes = view.status(shardId)?.approximateBytes ?? 0;
  const count = (storeIds: readonly number[], moves: 'incoming' | 'outgoing', by: 1 | -1): void => {
    for (const load of storeIds.flatMap((storeId) => loads.get(storeId) ?? [])) {
      load[moves]++;
      const isThere = view.state.shards.idsOn(load.store.storeId).has(shardId);
      if (isThere === (by === 1)) continue;
      load.replicas += by;
      load.bytes += by * bytes;
      load.spareBytes -= by * bytes;
    }
  };
  count(effect.adds, 'incoming', 1);
  count(effect.removes, 'outgoing', -1);
  if (effect.leaderTo === 0) return;
  const from = loads.get(view.leaderOf(shardId)?.leaderStoreId ?? 0);
  const to = loads.get(effect.leaderTo);
  if (to === undefined) return;
  to.transfers++;
  if (from === to) return;
  to.leaders++;
  to.work += view.workOf(shardId);
  if (from !== undefined) {
    from.transfers++;
    from.leaders--;
    from.work -= view.workOf(shardId);
  }
}

function capacityWeight(capacityBytes: number, capacityMax: number): number {
  // A store that has not reported its capacity counts as a large one. It will report it with its next
  // heartbeat.
  if (capacityBytes === 0) return 1;
  return Math.max(1, Math.round((capacityBytes / capacityMax) * weightSteps)) / weightSteps;
}
