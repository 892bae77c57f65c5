import { plural } from '../../../src/base/plural.js';
import { isJointShard } from '../../../src/model/shard_rules.js';
import { findCommonBlocker } from '../balance_survey.js';
import { chooseSuccessor } from '../choose_target.js';
import type { ClusterView } from '../../view/cluster_view.js';
import { operatorsPerRoundMax } from '../../limits.js';
import { clusterTransfersReached, limitReached } from '../move_limits.js';
import type { OperatorPlan } from '../../operators/operator.js';
import type { ShardRecord, StoreRecord } from '../../state/state_records.js';
import { addInFlight } from '../../view/store_loads.js';
import type { PlanningContext } from '../planning_context.js';
import { leaderRank, neverRank } from '../rules/leader_rank.js';
import { block, planUnless, type ChangeVerdict } from './balancer.js';
import type { Scheduler } from './scheduler.js';

export const evictionScheduler: Scheduler = {
  name: 'evict-leaders',
  plan: evictLeaders,
  explainShard({ planning }, shard) {
    const { view, loads } = planning;
    const store = loads.get(view.findLeader(shard.shardId)?.leaderStoreId ?? 0)?.store;
    const reason = store === undefined ? null : evictionReason(view, store);
    if (store === undefined || reason === null) return [];
    const verdict = decideEviction(planning, shard, store, reason);
    return [{ proposal: `transfer leadership; ${reason}`, blocker: verdict.kind === 'plan' ? null : verdict.blocker }];
  },
  *explainStore({ planning }, { store }) {
    const reason = evictionReason(planning.view, store);
    if (reason === null) return [];
    const led = planning.view.leaders.ledBy(store.storeId);
    const proposal = `${plural(led.size, 'leader')} left to transfer; ${reason}`;
    const blocker = yield* findCommonBlocker(planning, led, 1, (shard) =>
      decideEviction(planning, shard, store, reason),
    );
    return [{ proposal, blocker }];
  },
  // The stores that it empties take no part in balancing.
  awaited: null,
};

/**
 * Transfers leadership away from five kinds of stores:
 *
 * - stores that are being drained, so that requests leave them before their replicas do;
 * - stores in maintenance, which keep their replicas;
 * - stores that are much slower than the others (view/slow_stores.ts);
 * - stores to which most others, and so probably the clients, cannot connect (view/store_links.ts);
 * - stores whose clock is wrong (view/wall_clocks.ts).
 *
 * The stores share the round's budget equally, so one whose leaders cannot move does not starve the others.
 */
export function evictLeaders(context: PlanningContext): OperatorPlan[] {
  const { view, limits, loads, cursors } = context;
  const plans: OperatorPlan[] = [];
  const sources = [...loads.values()].flatMap(({ store }) => {
    const reason = evictionReason(view, store);
    return reason === null ? [] : [{ store, reason }];
  });
  for (const { store, reason } of sources) {
    cursors.refill(1 / sources.length);
    for (const shardId of cursors.iterate(`evict ${store.storeId}`, view.leaders.ledBy(store.storeId))) {
      if (plans.length >= operatorsPerRoundMax) return plans;
      const shard = view.state.shards.get(shardId);
      const verdict = shard && decideEviction(context, shard, store, reason);
      if (verdict?.kind !== 'plan') continue;
      plans.push(verdict.plan);
      addInFlight(loads, view, verdict.plan);
      if (clusterTransfersReached(loads, limits) !== null) return plans;
    }
  }
  return plans;
}

/** Decides on the transfer of one leadership from a store that should not lead. */
function decideEviction(
  { view, operators, limits, loads }: PlanningContext,
  shard: ShardRecord,
  store: StoreRecord,
  reason: string,
): ChangeVerdict {
  const { shardId } = shard;
  const running = operators.onShard(shardId);
  if (running !== undefined) return block({ kind: 'operatorRunning', operatorId: running.operatorId });
  if (isJointShard(shard)) return block({ kind: 'unhealthy' });
  const successor = chooseSuccessor(view, shard, store.storeId, loads);
  if (successor === null) return block({ kind: 'noSuccessor' });
  // Only a store that is about to stop gives way to one that should never lead.
  if (store.state === 'up' && leaderRank(view.effectiveRules(shard), successor) === neverRank)
    return block({ kind: 'leaderRank' });
  const steps = [{ kind: 'transferLeader', storeId: successor.storeId } as const];
  const plan: OperatorPlan = { shardId, kind: 'evict-leader', source: 'checker', steps, reason };
  return planUnless(limitReached(plan, loads, limits), plan);
}

/** Returns why a store should not lead any shard, or null if it may lead. */
export function evictionReason(view: ClusterView, store: StoreRecord): string | null {
  if (store.state === 'draining') return `store ${store.storeId} is being drained`;
  if (store.state === 'maintenance') return `store ${store.storeId} is in maintenance`;
  if (view.links.isUnreachable(store.storeId)) return `store ${store.storeId} is unreachable`;
  if (view.clockErrorS(store.storeId) !== 0) return `the clock of store ${store.storeId} is wrong`;
  return view.isTooSlowToLead(store.storeId) ? `store ${store.storeId} is slow` : null;
}
