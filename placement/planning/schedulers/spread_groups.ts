import { getOrInsert } from '../../../src/base/maps.js';
import { replicaOn } from '../../../src/model/shard_rules.js';
import { computePlanEffect } from '../../operators/operator.js';
import type { ShardRecord } from '../../state/state_records.js';
import type { ClusterView } from '../../view/cluster_view.js';
import type { RangeCounts } from '../../view/range_replicas.js';
import type { StoreLoad } from '../../view/store_loads.js';
import type { PlanningContext } from '../planning_context.js';

/** Shards that should be spread over the stores: a keyspace by its id, or one range of its policy. */
export type SpreadGroup = number | Readonly<RangeCounts>;

/** The shard's range, or its keyspace if that has no ranges. */
export function findNarrowestGroup(view: ClusterView, { shardId, keyspaceId }: ShardRecord): SpreadGroup {
  return view.census.findRange(shardId) ?? keyspaceId;
}

/** The replicas that the group has on the store now. */
export function countReplicas(view: ClusterView, group: SpreadGroup, storeId: number): number {
  return typeof group === 'number'
    ? view.state.shards.countReplicas(group, storeId)
    : (group.replicas.get(storeId) ?? 0);
}

/** The replicas that each group will have on each store once the running operators have ended. */
export class PlannedSpread {
  readonly #context: PlanningContext;
  readonly #changes = new Map<SpreadGroup, Map<number, number>>();

  constructor(context: PlanningContext) {
    const { view, operators } = (this.#context = context);
    for (const { plan } of operators.running()) {
      const shard = view.state.shards.get(plan.shardId);
      if (shard === undefined) continue;
      const { adds, removes } = computePlanEffect(plan);
      for (const storeId of adds) if (replicaOn(shard, storeId) === undefined) this.#add(shard, storeId, 1);
      for (const storeId of removes) if (replicaOn(shard, storeId) !== undefined) this.#add(shard, storeId, -1);
    }
  }

  count(group: SpreadGroup, { store: { storeId } }: StoreLoad): number {
    return countReplicas(this.#context.view, group, storeId) + (this.#changes.get(group)?.get(storeId) ?? 0);
  }

  /** By how much a move lowers the sum of the group's squared counts per weight. An even spread has the lowest. */
  computeGain(group: SpreadGroup, source: StoreLoad, target: StoreLoad): number {
    return (2 * this.count(group, source) - 1) / source.weight - (2 * this.count(group, target) + 1) / target.weight;
  }

  #add(shard: ShardRecord, storeId: number, by: 1 | -1): void {
    for (const group of new Set([shard.keyspaceId, findNarrowestGroup(this.#context.view, shard)])) {
      const changes = getOrInsert(this.#changes, group, () => new Map<number, number>());
      changes.set(storeId, (changes.get(storeId) ?? 0) + by);
    }
  }
}
