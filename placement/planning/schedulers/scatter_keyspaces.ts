import { replicaScore, shardUsage, storeUsage } from '../choose_target.js';
import { scatterPairsPerRoundMax, scatterTolerance } from '../../limits.js';
import type { OperatorPlan } from '../../operators/operator.js';
import type { KeyspaceRecord, ShardRecord } from '../../state/state_records.js';
import { hasSpace, type StoreLoad } from '../../view/store_loads.js';
import { moveBlocker, locationRejection, planBalancingMove } from './balance_replicas.js';
import type { PlanningContext } from '../planning_context.js';
import { balanceTolerance } from './scheduler.js';
import { hasLabels } from '../rules/placement_rules.js';
import { compileSlots } from '../rules/slots.js';
import { ShardLayout } from '../shard_layout.js';

/**
 * Spreads each keyspace over the stores. A keyspace that grew from one shard by splits has all of its
 * replicas on a few stores, which cluster-wide balancing does not notice. This scheduler moves one replica
 * per round, and only if the stores stay within the balancing tolerance, so that balancing does not undo the
 * move.
 */
export function scatterKeyspaces(context: PlanningContext): OperatorPlan[] {
  const count = Math.ceil(scatterPairsPerRoundMax / Math.max(1, context.loads.size));
  for (const keyspace of context.cursors.nextKeyspaces(context.view.state.keyspaces, count)) {
    if (keyspace.phase !== 'ready') continue;
    if (context.cursors.isExhausted) break;
    for (const stores of listGroups(context, keyspace)) {
      const plan = scatter(context, keyspace, stores);
      if (plan !== null) return [plan];
    }
  }
  return [];
}

/** The stores of each slot. Replicas are not counted by range, so a keyspace with ranges has one group. */
function listGroups({ view, loads }: PlanningContext, { keyspaceId, ranges }: KeyspaceRecord): StoreLoad[][] {
  const stores = [...loads.values()].filter((l) => l.store.state === 'up');
  if (ranges !== undefined) return [stores];
  return compileSlots(view.keyspacePolicy(keyspaceId).base).all.map(({ on, count }) => {
    const matching = stores.filter(({ store }) => hasLabels(store, on));
    return matching.length < count ? stores : matching;
  });
}

interface Share {
  readonly load: StoreLoad;
  /** Replicas of the keyspace per unit of weight. */
  readonly share: number;
}

function scatter(
  context: PlanningContext,
  { keyspaceId }: KeyspaceRecord,
  stores: readonly StoreLoad[],
): OperatorPlan | null {
  const { view } = context;
  const shares: Share[] = stores.map((load) => ({
    load,
    share: view.state.shards.countReplicas(keyspaceId, load.store.storeId) / load.weight,
  }));
  shares.sort((a, b) => b.share - a.share);
  const [largest, smallest] = [shares[0], shares.at(-1)];
  if (largest === undefined || smallest === undefined) return null;
  const mean = shares.reduce((sum, s) => sum + s.share, 0) / shares.length;
  // Moving one replica changes the difference by two, so the tolerance must be at least two.
  const tolerance = Math.max(2, mean * scatterTolerance);
  if (largest.share - smallest.share <= tolerance) return null;
  for (const target of shares.toReversed()) {
    if (largest.share - target.share <= tolerance || context.cursors.isExhausted) break;
    const plan = findMove(context, keyspaceId, largest.load, target.load);
    if (plan !== null) return plan;
  }
  return null;
}

function findMove(
  context: PlanningContext,
  keyspaceId: number,
  source: StoreLoad,
  target: StoreLoad,
): OperatorPlan | null {
  if (!hasSpace(target)) return null;
  const { view, cursors } = context;
  const swaps = maySwap(context, keyspaceId, source, target);
  const [from, to] = [source.store.storeId, target.store.storeId];
  const reason = `its keyspace has more replicas on store ${from} than on store ${to}`;
  const move = { from, to, kind: 'scatter-replica', reason };
  let costly: ShardRecord | null = null;
  for (const shardId of cursors.iterate(`scatter ${keyspaceId} ${from}`, view.state.shards.idsOn(from))) {
    const shard = view.state.shards.get(shardId);
    if (shard?.keyspaceId !== keyspaceId) continue;
    if (!swaps && !staysEven(context, shardId, source, target)) continue;
    if (moveBlocker(context, shard) !== null) continue;
    if (locationRejection(new ShardLayout(context, shard), source, target) !== null) continue;
    const isCheap = view.findLeader(shardId)?.leaderStoreId !== from && !view.isHot(shardId);
    if (isCheap) return planBalancingMove(context, shard, move);
    costly ??= shard;
  }
  return costly === null ? null : planBalancingMove(context, costly, move);
}

/** Whether the stores stay within the balancing tolerance after the move, so that it is not undone. */
function staysEven({ view, peers }: PlanningContext, shardId: number, source: StoreLoad, target: StoreLoad): boolean {
  const use = shardUsage(view, shardId);
  const after = (storeUsage(target) + use) / target.weight - (storeUsage(source) - use) / source.weight;
  return after <= balanceTolerance(peers.targetScore(target, 'usage'));
}

/** Whether balancing can compensate by moving back a shard of a keyspace with too many on the target. */
function maySwap({ view }: PlanningContext, keyspaceId: number, source: StoreLoad, target: StoreLoad): boolean {
  if (Math.abs(replicaScore(source) - replicaScore(target)) > 1) return false;
  for (const other of view.state.keyspaces.all()) {
    const on = (load: StoreLoad): number =>
      view.state.shards.countReplicas(other.keyspaceId, load.store.storeId) / load.weight;
    if (other.keyspaceId !== keyspaceId && on(target) - on(source) >= 2) return true;
  }
  return false;
}
