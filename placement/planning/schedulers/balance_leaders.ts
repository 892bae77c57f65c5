import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import { isJointShard } from '../../../src/model/shard_rules.js';
import { leadersComparedMax } from '../../limits.js';
import { leaderCount, findRejection, eligibleSuccessors } from '../choose_target.js';
import type { BlockingReason } from '../blocking_reason.js';
import { clusterTransfersReached, limitBlocker } from '../move_limits.js';
import type { OperatorPlan } from '../../operators/operator.js';
import type { ShardRecord } from '../../state/state_records.js';
import type { StoreLoad } from '../../view/store_loads.js';
import type { PlanningContext } from '../planning_context.js';
import { leaderRank, neverRank } from '../rules/leader_rank.js';
import { type Balancer, block, decline, planUnless, type TargetVerdict, type ChangeVerdict } from './balancer.js';
import { balanceTolerance, planRound, wouldOverload } from './scheduler.js';

/**
 * Equalizes the number of leaders per store, using only leader transfers. Among a few candidates, it
 * picks the shard that also evens out the load best. A hot shard is transferred only if no other shard can
 * be, and only if that evens out the load. Otherwise hotShards would move it back.
 */
export function balanceLeaders(context: PlanningContext): Iterable<OperatorPlan> {
  return planRound(context, (plannedShardIds) => nextTransfer(context, plannedShardIds));
}

export const leaderBalancer: Balancer = {
  name: 'balance-leaders',
  action: 'transfer leadership',
  getScore: leaderCount,
  findClusterBlocker: ({ loads, limits }) => clusterTransfersReached(loads, limits),
  findShardBlocker: transferBlocker,
  checkTolerance,
  selectTargets: (context, source, stores) => {
    const end = stores.findIndex((target) => checkTolerance(context, source, target) !== null);
    return stores.slice(0, end === -1 ? undefined : end);
  },
  listShards: ({ view }, { store }) => view.leaders.ledBy(store.storeId),
  decide: (context, shard, source, targets) =>
    decideTransfers(context, shard, source).filter(({ target }) => targets.includes(target)),
};

function nextTransfer(context: PlanningContext, plannedShardIds: ReadonlySet<number>): OperatorPlan | null {
  const { loads, cursors } = context;
  if (leaderBalancer.findClusterBlocker(context) !== null) return null;
  const stores = [...loads.values()].filter((load) => findStoreBlocker(context, load) === null);
  stores.sort((a, b) => b.leaders - a.leaders);
  const smallest = stores.at(-1);
  if (smallest === undefined) return null;
  const sources = stores.filter((source) => checkTolerance(context, source, smallest) === null);
  for (const source of cursors.takeTurns('transfer', sources)) {
    const plan = findTransfer(context, source, plannedShardIds);
    if (plan !== null) return plan;
  }
  return null;
}

function checkTolerance({ peers }: PlanningContext, source: StoreLoad, target: StoreLoad): BlockingReason | null {
  const [larger, smaller] = [source.leaders, target.leaders];
  const tolerance = balanceTolerance(peers.targetScore(source, 'leaders'));
  return larger - smaller <= tolerance ? { kind: 'tolerance', larger, smaller, tolerance } : null;
}

/** Returns why balancing neither gives leaders to the store nor takes them from it now, or null. */
function findStoreBlocker({ view, limits }: PlanningContext, load: StoreLoad): BlockingReason | null {
  const { storeId } = load.store;
  const cause = load.acceptsLeaders ? null : (findRejection(view, load) ?? view.findLeaderHandicap(storeId));
  if (cause !== null) return { kind: 'store', storeId, cause };
  return load.transfers >= limits.transfersPerStore ? limitBlocker('transfersPerStore', storeId, limits) : null;
}

/** Decides on a transfer to each other voter. Whether it is wanted comes first, and then what holds it back. */
function decideTransfers(context: PlanningContext, shard: ShardRecord, source: StoreLoad): TargetVerdict[] {
  const { view, loads } = context;
  const rules = view.effectiveRules(shard);
  const eligible = eligibleSuccessors(context, shard, source.store.storeId);
  const rankMax = leaderRank(rules, (eligible[0] ?? source).store);
  const decide = (target: StoreLoad): ChangeVerdict => {
    const { storeId } = target.store;
    const even = checkTolerance(context, source, target);
    if (even !== null) return decline(even);
    const rank = leaderRank(rules, target.store);
    if (rank === neverRank || rank > rankMax) return decline({ kind: 'leaderRank' });
    const plan = planTransfer(shard.shardId, source, target);
    if (wouldUnbalanceLoad(context, plan, source, target)) return decline({ kind: 'hot' });
    const blocker = findStoreBlocker(context, target) ?? findStoreBlocker(context, source);
    if (blocker !== null) return block(blocker);
    if (view.returning.has(storeId)) return block({ kind: 'store', storeId, cause: 'returning' });
    if (!eligible.includes(target)) return block({ kind: 'store', storeId, cause: 'lagging' });
    if (view.slowStores.delays.isBusyReceiving(storeId, view.nowMs)) return block({ kind: 'receiving' });
    return planUnless(transferBlocker(context, shard), plan);
  };
  return shard.replicas.flatMap(({ storeId, role }) => {
    const target = role === ReplicaRole.LEARNER ? undefined : loads.get(storeId);
    return target === undefined || target === source ? [] : { target, verdict: decide(target) };
  });
}

function findTransfer(
  context: PlanningContext,
  source: StoreLoad,
  plannedShardIds: ReadonlySet<number>,
): OperatorPlan | null {
  const { view, cursors } = context;
  const from = source.store.storeId;
  let hot: OperatorPlan | null = null;
  let best: OperatorPlan | null = null;
  let smallestMiss = Infinity;
  let compared = 0;
  for (const shardId of cursors.iterate(`transfer ${from}`, view.leaders.ledBy(from))) {
    if (plannedShardIds.has(shardId)) continue;
    const shard = view.state.shards.get(shardId);
    if (shard === undefined || transferBlocker(context, shard) !== null) continue;
    const [choice] = decideTransfers(context, shard, source)
      .flatMap(({ target, verdict }) => (verdict.kind === 'plan' ? { successor: target, plan: verdict.plan } : []))
      .sort((a, b) => a.successor.leaders - b.successor.leaders);
    if (choice === undefined) continue;
    if (view.isHot(shardId)) {
      hot ??= choice.plan;
      continue;
    }
    const miss = Math.abs(view.shardOpsPerSecond(shardId) - fittingWork(source, choice.successor));
    if (miss < smallestMiss) {
      best = choice.plan;
      smallestMiss = miss;
    }
    if (miss === 0 || ++compared === leadersComparedMax) break;
  }
  return best ?? hot;
}

/** The ideal load of a transferred leader, with which load and leader count become even at the same time. */
function fittingWork(source: StoreLoad, successor: StoreLoad): number {
  return (source.work - successor.work) / (source.leaders - successor.leaders);
}

function planTransfer(shardId: number, source: StoreLoad, successor: StoreLoad): OperatorPlan {
  const [from, to] = [source.store.storeId, successor.store.storeId];
  const reason = `store ${from} leads ${source.leaders} shards, store ${to} leads ${successor.leaders}`;
  return {
    shardId,
    kind: 'balance-leader',
    source: 'scheduler',
    steps: [{ kind: 'transferLeader', storeId: to }],
    reason,
  };
}

/** Returns why balancing may not transfer the shard's leadership, or null if it may. */
export function transferBlocker(
  { view, operators }: Pick<PlanningContext, 'view' | 'operators'>,
  shard: ShardRecord,
): BlockingReason | null {
  const blocker = operators.transferBlocker(shard.shardId, view.nowMs);
  if (blocker !== null) return blocker;
  return isJointShard(shard) ? { kind: 'unhealthy' } : null;
}

/** Whether hotShards would undo the transfer. */
function wouldUnbalanceLoad(
  context: PlanningContext,
  plan: OperatorPlan,
  source: StoreLoad,
  successor: StoreLoad,
): boolean {
  if (wouldOverload(context, plan)) return true;
  const work = context.view.shardOpsPerSecond(plan.shardId);
  return context.view.isHot(plan.shardId) && source.work - work < successor.work + work;
}
