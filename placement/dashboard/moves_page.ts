import { toCopyView } from '../../src/model/copy_view.js';
import type { Balance, Drain, Moves, OperatorRow, PendingChange } from '../../src/model/dashboard_responses.js';
import { rowsShownMax } from '../limits.js';
import { measureOperator } from '../operators/copy_progress.js';
import { findEndpoints, isFinished, type Operator } from '../operators/operator.js';
import { describeStep } from '../operators/step.js';
import type { Steps } from '../paced_work.js';
import { describeBlockingReason } from '../planning/blocking_reason.js';
import type { Decision } from '../planning/explain.js';
import { findKeyspaceName } from '../calls/convert.js';
import type { ClusterView } from '../view/cluster_view.js';
import type { PageContext } from './page_query.js';

export function* buildMovesPage(context: PageContext): Steps<Moves> {
  const balance = yield* buildBalance(context);
  const { view, planner, monitor } = context.work;
  const running = [...planner.table.running()];
  const rows = (operators: readonly Operator[]): OperatorRow[] =>
    operators.map((operator) => buildOperatorRow(operator, view));
  return {
    running: rows(running.slice(0, rowsShownMax)),
    runningLeftOut: Math.max(0, running.length - rowsShownMax),
    ended: rows(planner.table.history().slice(-rowsShownMax).reverse()),
    drains: listDrains(context, rowsShownMax),
    ...balance,
    policies: monitor.copies
      .listPolicies(rowsShownMax)
      .map(({ keyspace, progress }) => ({ keyspace, progress: toCopyView(progress) })),
  };
}

export function buildOperatorRow(operator: Operator, view: ClusterView): OperatorRow {
  const { nowMs } = view;
  const progress = measureOperator(operator, view);
  const { operatorId, plan, currentStep, state, reason, createdAtMs, finishedAtMs } = operator;
  const step = plan.steps[currentStep];
  const hasEnded = isFinished(operator);
  return {
    operatorId,
    shardId: plan.shardId,
    keyspace: findKeyspaceName(operator, view.state) ?? '',
    progress: progress === undefined ? null : toCopyView(progress),
    kind: plan.kind,
    state,
    source: plan.user ?? plan.source,
    ...findEndpoints(plan),
    reason,
    step: hasEnded || step === undefined ? '' : describeStep(step, operator),
    stepNumber: Math.min(currentStep + 1, plan.steps.length),
    steps: plan.steps.length,
    ageMs: Math.round(nowMs - createdAtMs),
    endedAgeMs: hasEnded ? Math.round(nowMs - finishedAtMs) : null,
  };
}

export function listDrains({ member, work: { monitor } }: PageContext, limit: number): Drain[] {
  const rows: Drain[] = [];
  for (const { storeId, state: recorded } of member.state.stores.withoutTombstones()) {
    const drain = monitor.measureDrain(storeId);
    if (drain === null) continue;
    const state = monitor.view.isDrained(storeId) ? 'drained' : recorded;
    const progress = drain.copies === undefined ? null : toCopyView(drain.copies);
    if (rows.push({ storeId, state, ...drain.left, remainingMs: drain.remainingMs, progress }) === limit) break;
  }
  return rows;
}

/** Leaves the balance out if balancing has nothing to do. Drains and repairs are shown elsewhere. */
export function* buildBalance({ work }: PageContext): Steps<{ balance?: Balance }> {
  const { replicas, leaders, copies, remainingMs, obstacles } = yield* work.monitor.balance.glance();
  if (replicas + leaders === 0) return {};
  const progress = toCopyView(copies);
  return { balance: { replicas, leaders, progress, remainingMs, obstacles: listPendingChanges(work, obstacles) } };
}

/** Omits decisions that have neither a goal nor a blocking reason. */
export function listPendingChanges({ view }: PageContext['work'], decisions: readonly Decision[]): PendingChange[] {
  const notable = decisions.filter(({ proposal, blocker }) => proposal !== '' || blocker !== null);
  return notable.slice(0, rowsShownMax).map(({ by, proposal, blocker }) => ({
    by,
    wants: proposal,
    heldBy: blocker === null ? '' : describeBlockingReason(blocker, view.nowMs),
  }));
}
