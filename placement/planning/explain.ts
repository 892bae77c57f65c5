import type { PlanningContext } from './planning_context.js';
import type { Blocked, CheckResult } from './checkers/check_result.js';
import { leaderless, selectCheckers } from './checkers/check_shard.js';
import {
  leaderCount,
  findLowestScore,
  findRejection,
  replicaScore,
  eligibleSuccessors,
  storeUsage,
} from './choose_target.js';
import type { BlockingReason, Rejection } from './blocking_reason.js';
import { explainPolicy } from './explain_policy.js';
import { checkLimitReached } from './move_limits.js';
import { describeStep, evaluateStep } from '../operators/step.js';
import { successorBlocker, leaderPairBlocker, transferBlocker } from './schedulers/balance_leaders.js';
import { mayMoveBetween, moveBlocker, pairBlocker, locationRejection } from './schedulers/balance_replicas.js';
import { evictionReason } from './schedulers/evict_leaders.js';
import type { ShardRecord, StoreRecord } from '../state/state_records.js';
import type { StoreLoad } from '../view/store_loads.js';
import { plural } from '../../src/base/plural.js';
import { ShardLayout } from './shard_layout.js';
import { computeFairShares } from './store_peers.js';

/** The change that one checker or scheduler would make, and what blocks it. */
export interface Decision {
  /** The name of a checker or scheduler, or `operator`, `policy`, `spread` or `leader-order`. */
  readonly by: string;
  /** The desired change, or an empty string if there is none. */
  readonly proposal: string;
  /** The blocking reason, or null if the change is not blocked. */
  readonly blocker: BlockingReason | null;
}

export interface ExplainContext {
  readonly planning: PlanningContext;
  /** Why the schedulers are paused, or null if they are running. */
  readonly balance: BlockingReason | null;
  /** The shards whose repair is blocked, by shard id. */
  readonly blocked: ReadonlyMap<number, Blocked>;
}

/** Explains each checker's and balancing scheduler's decision on a shard, using the planner's own functions. */
export function explainShard(context: ExplainContext, shard: ShardRecord): Decision[] {
  const { view, operators } = context.planning;
  const running = operators.onShard(shard.shardId);
  const decisions: Decision[] = [];
  if (running !== undefined) {
    const { rollback, plan } = running;
    const step = plan.steps[running.currentStep];
    const at = step === undefined || rollback !== null ? null : evaluateStep(step, shard, view);
    const action =
      (step === undefined ? 'finishing' : describeStep(step)) + (at?.state === 'wait' ? `: ${at.reason}` : '');
    const purpose = rollback === null ? `${action}; ${plan.reason}` : `roll back: ${action}; ${rollback.why}`;
    const blocker: BlockingReason = { kind: 'operatorRunning', operatorId: running.operatorId };
    decisions.push({ by: 'operator', proposal: `${plan.kind}: ${purpose}`, blocker });
  }
  decisions.push(...explainPolicy(context.planning, shard).map((decision) => ({ ...decision, blocker: null })));
  if (view.findLiveLeader(shard.shardId) === undefined)
    return [...decisions, toDecision(context, 'leader', leaderless)];
  const layout = new ShardLayout(context.planning, shard);
  for (const [name, check] of selectCheckers(context.planning, shard))
    decisions.push(toDecision(context, name, check(layout)));
  decisions.push(explainReplicas(context, shard), explainLeader(context, shard));
  return decisions;
}

function toDecision(context: ExplainContext, by: string, result: CheckResult): Decision {
  if (result.kind === 'healthy') return { by, proposal: '', blocker: null };
  if (result.kind !== 'plan')
    return { by, proposal: `${result.desired.kind}: ${result.desired.reason}`, blocker: result.blocker };
  const proposal = `${result.plan.kind}: ${result.plan.steps.map(describeStep).join('; ')}; ${result.plan.reason}`;
  return { by, proposal, blocker: checkLimitReached(result.plan, context.planning) };
}

function explainReplicas({ planning, balance }: ExplainContext, shard: ShardRecord): Decision {
  const by = 'balance-replicas';
  const held = balance ?? moveBlocker(planning, shard);
  if (held !== null) return { by, proposal: '', blocker: held };
  const stores = [...planning.loads.values()].filter((load) => load.store.state === 'up');
  const sources = stores.filter((load) => shard.replicas.some((r) => r.storeId === load.store.storeId));
  const source = findLowestScore(sources, (load) => -replicaScore(load));
  if (source === null) return { by, proposal: '', blocker: { kind: 'noShard' } };
  const layout = new ShardLayout(planning, shard);
  const rejected: Rejection[] = [];
  let best: StoreLoad | null = null;
  for (const target of stores) {
    const { storeId } = target.store;
    const kind = mayMoveBetween(source, target)
      ? locationRejection(layout, source, target)
      : (findRejection(planning.view, target) ?? 'diskFilling');
    if (kind !== null) rejected.push({ storeId, kind });
    else if (best === null || replicaScore(target) < replicaScore(best)) best = target;
  }
  if (best === null) return { by, proposal: '', blocker: { kind: 'noCandidate', rejected } };
  const proposal =
    `move a replica from store ${source.store.storeId} to store ${best.store.storeId}, ` +
    'if the scheduler selects this shard';
  const blocker = pairBlocker(planning, source, best);
  return { by, proposal: blocker?.kind === 'tolerance' ? '' : proposal, blocker };
}

function explainLeader({ planning, balance }: ExplainContext, shard: ShardRecord): Decision {
  const by = 'balance-leaders';
  const held = balance ?? transferBlocker(planning, shard);
  if (held !== null) return { by, proposal: '', blocker: held };
  const { view, loads } = planning;
  const source = loads.get(view.findLeader(shard.shardId)?.leaderStoreId ?? 0);
  if (source === undefined) return { by, proposal: '', blocker: { kind: 'noLeader' } };
  const successor = findLowestScore(eligibleSuccessors(planning, shard, source.store.storeId), leaderCount);
  if (successor === null) return { by, proposal: '', blocker: { kind: 'noSuccessor' } };
  const blocker = successorBlocker(planning, shard, source, successor);
  const proposal = `transfer leadership to store ${successor.store.storeId}, if the scheduler selects this shard`;
  return { by, proposal: blocker?.kind === 'tolerance' ? '' : proposal, blocker };
}

/** Explains a store's eviction or drain, its blocked shards, and its balancing targets. */
export function explainStore(context: ExplainContext, store: StoreRecord): Decision[] {
  const { planning, balance } = context;
  const { view, loads } = planning;
  const decisions: Decision[] = [];
  const eviction = evictionReason(view, store);
  const leaders = view.leaders.countOn(store.storeId);
  if (eviction !== null) {
    decisions.push({
      by: 'evict-leaders',
      proposal: `${plural(leaders, 'leader')} left to transfer; ${eviction}`,
      blocker: null,
    });
  }
  const waiting = blockedOnStore(context, store);
  if (store.state === 'draining') {
    const left = view.state.shards.idsOn(store.storeId).size;
    decisions.push({
      by: 'replicas',
      proposal: `${plural(left, 'replica')} left to move`,
      blocker: waiting[0]?.blocker ?? null,
    });
  }
  decisions.push(...waiting);
  const load = loads.get(store.storeId);
  if (store.state !== 'up' || load === undefined) return decisions;
  const up = planning.peers.listClosest(load, 'replicas').filter((l) => l.store.state === 'up');
  const use = computeFairShares(up).usage;
  decisions.push({
    by: 'balance-replicas',
    proposal: `replica score ${storeUsage(load).toFixed(1)}, target ${(use * load.weight).toFixed(1)}`,
    blocker: balance ?? against(load, up, replicaScore, (a, b) => pairBlocker(planning, a, b)),
  });
  const leading = planning.peers.listClosest(load, 'leaders').filter((l) => l.acceptsLeaders);
  const fair = computeFairShares(leading).leaders;
  decisions.push({
    by: 'balance-leaders',
    proposal: `${plural(load.leaders, 'leader')}, target ${fair.toFixed(1)}`,
    blocker: balance ?? against(load, leading, leaderCount, (a, b) => leaderPairBlocker(planning, a, b)),
  });
  return decisions;
}

/** Evaluates the pair of this store and the one whose score differs most from it, the higher score first. */
function against(
  load: StoreLoad,
  stores: readonly StoreLoad[],
  getScore: (load: StoreLoad) => number,
  pair: (larger: StoreLoad, smaller: StoreLoad) => BlockingReason | null,
): BlockingReason | null {
  const others = stores.filter((other) => other !== load);
  const other = findLowestScore(others, (o) => -Math.abs(getScore(o) - getScore(load)));
  if (other === null) return { kind: 'noCandidate', rejected: [] };
  return getScore(other) > getScore(load) ? pair(other, load) : pair(load, other);
}

/** Returns one decision per kind of blocking reason, with the number of shards and the first of them. */
function blockedOnStore({ planning, blocked }: ExplainContext, { storeId }: StoreRecord): Decision[] {
  const byKind = new Map<string, Blocked & { readonly first: number; count: number }>();
  for (const shardId of planning.view.state.shards.idsOn(storeId)) {
    const found = blocked.get(shardId);
    if (found === undefined) continue;
    const known = byKind.get(found.blocker.kind);
    if (known === undefined) byKind.set(found.blocker.kind, { ...found, first: shardId, count: 1 });
    else known.count++;
  }
  return [...byKind.values()].map(({ first, count, desired, blocker }) => ({
    by: 'checkers',
    proposal: `${plural(count, 'shard is', 'shards are')} blocked, including shard ${first}: ${desired.reason}`,
    blocker,
  }));
}
