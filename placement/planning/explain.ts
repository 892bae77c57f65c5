import type { Blocked, CheckResult } from './checkers/check_result.js';
import { checkElection, selectCheckers } from './checkers/check_shard.js';
import type { Steps } from '../paced_work.js';
import type { BlockingReason } from './blocking_reason.js';
import { explainPolicy } from './explain_policy.js';
import { checkLimitReached } from './move_limits.js';
import { evaluateOperatorStep } from '../operators/operator_step.js';
import { describePlannedSteps, describeStep } from '../operators/step.js';
import { allSchedulers, balanceSchedulers, repairSchedulers } from './schedulers/all_schedulers.js';
import type { Explanation, Scheduler, SchedulerState } from './schedulers/scheduler.js';
import type { ShardRecord, StoreRecord } from '../state/state_records.js';
import type { StoreLoad } from '../view/store_loads.js';
import { plural } from '../../src/base/plural.js';
import { ShardLayout } from './shard_layout.js';

/** The change that one checker or scheduler would make, and what blocks it. */
export interface Decision extends Explanation {
  /** The name of a checker or scheduler, or `operator`, `policy`, `spread` or `leader-order`. */
  readonly by: string;
}

export interface ExplainContext extends SchedulerState {
  /** The shards whose repair is blocked, by shard id. */
  readonly blocked: ReadonlyMap<number, Blocked>;
}

/** Explains each checker's and scheduler's decision on a shard, using the planner's own functions. */
export function explainShard(context: ExplainContext, shard: ShardRecord): Decision[] {
  const { view, operators } = context.planning;
  const running = operators.onShard(shard.shardId);
  const decisions: Decision[] = [];
  if (running !== undefined) {
    const { rollback, plan } = running;
    const step = plan.steps[running.currentStep];
    const at = step === undefined || rollback !== null ? null : evaluateOperatorStep(running, step, shard, view);
    const action =
      (step === undefined ? 'finishing' : describeStep(step, running)) + (at?.state === 'wait' ? `: ${at.reason}` : '');
    const purpose = rollback === null ? `${action}; ${plan.reason}` : `roll back: ${action}; ${rollback.why}`;
    const blocker: BlockingReason = { kind: 'operatorRunning', operatorId: running.operatorId };
    decisions.push({ by: 'operator', proposal: `${plan.kind}: ${purpose}`, blocker });
  }
  decisions.push(...explainPolicy(context.planning, shard).map((decision) => ({ ...decision, blocker: null })));
  if (view.findLiveLeader(shard.shardId) === undefined)
    return [...decisions, toDecision(context, 'leader', checkElection(context.planning, shard))];
  const layout = new ShardLayout(context.planning, shard);
  // The planner checks no shard that has an operator. A checker would take its unfinished steps for faults.
  const checkers = running === undefined ? selectCheckers(context.planning, shard) : [];
  for (const [name, check] of checkers) decisions.push(toDecision(context, name, check(layout)));
  for (const scheduler of allSchedulers)
    for (const found of scheduler.explainShard(context, shard)) decisions.push({ by: scheduler.name, ...found });
  return decisions;
}

function toDecision(context: ExplainContext, by: string, result: CheckResult): Decision {
  if (result.kind === 'healthy') return { by, proposal: '', blocker: null };
  if (result.kind !== 'plan')
    return { by, proposal: `${result.desired.kind}: ${result.desired.reason}`, blocker: result.blocker };
  const proposal = `${result.plan.kind}: ${describePlannedSteps(result.plan.steps).join('; ')}; ${result.plan.reason}`;
  return { by, proposal, blocker: checkLimitReached(result.plan, context.planning) };
}

/** Explains a store's drain, its blocked shards, and what the schedulers want from it or for it. */
export function* explainStore(context: ExplainContext, store: StoreRecord): Steps<Decision[]> {
  const { view, loads } = context.planning;
  const load = loads.get(store.storeId);
  const decisions = load === undefined ? [] : yield* askSchedulers(repairSchedulers, context, load);
  const waiting = blockedOnStore(context, store);
  if (store.state === 'draining') {
    const proposal = `${plural(view.state.shards.idsOn(store.storeId).size, 'replica')} left to move`;
    decisions.push({ by: 'replicas', proposal, blocker: waiting[0]?.blocker ?? null });
  }
  decisions.push(...waiting);
  if (store.state !== 'up' || load === undefined) return decisions;
  return [...decisions, ...(yield* askSchedulers(balanceSchedulers, context, load))];
}

function* askSchedulers(schedulers: readonly Scheduler[], context: ExplainContext, load: StoreLoad): Steps<Decision[]> {
  const decisions: Decision[] = [];
  for (const scheduler of schedulers)
    for (const found of yield* scheduler.explainStore(context, load)) decisions.push({ by: scheduler.name, ...found });
  return decisions;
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
