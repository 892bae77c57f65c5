import { toCopyView } from '../../src/model/copy_view.js';
import type { Drain, Moves, OperatorRow } from '../../src/model/dashboard_responses.js';
import { rowsShownMax } from '../limits.js';
import { measureOperator } from '../operators/copy_progress.js';
import { findEndpoints, isFinished, type Operator } from '../operators/operator.js';
import { describeStep } from '../operators/step.js';
import { findKeyspaceName } from '../services/convert.js';
import type { ClusterView } from '../view/cluster_view.js';
import type { PageContext } from './page_query.js';

export function buildMovesPage(context: PageContext): Moves {
  const { view, planner, monitor } = context.work;
  const running = [...planner.table.running()];
  const rows = (operators: readonly Operator[]): OperatorRow[] =>
    operators.map((operator) => buildOperatorRow(operator, view));
  return {
    running: rows(running.slice(0, rowsShownMax)),
    runningLeftOut: Math.max(0, running.length - rowsShownMax),
    ended: rows(planner.table.history().slice(-rowsShownMax).reverse()),
    drains: listDrains(context, rowsShownMax),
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
    step: hasEnded || step === undefined ? '' : describeStep(step),
    stepNumber: Math.min(currentStep + 1, plan.steps.length),
    steps: plan.steps.length,
    ageMs: Math.round(nowMs - createdAtMs),
    endedAgeMs: hasEnded ? Math.round(nowMs - finishedAtMs) : null,
  };
}

export function listDrains({ member, work: { monitor } }: PageContext, limit: number): Drain[] {
  const rows: Drain[] = [];
  for (const { storeId, state } of member.state.stores.withoutTombstones()) {
    const drain = monitor.measureDrain(storeId);
    if (drain === null) continue;
    const { copies } = drain;
    const progress = copies === undefined ? null : toCopyView(copies);
    if (rows.push({ storeId, state, ...drain.left, remainingMs: drain.remainingMs, progress }) === limit) break;
  }
  return rows;
}
