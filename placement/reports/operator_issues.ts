import type { HealthWarning } from '../../src/gen/skerry/v1/admin.js';
import { listedIssuesMax, operatorFailuresMin, operatorFailureWindowMs, stepOverdueMs } from '../limits.js';
import { hasFailed, type Operator } from '../operators/operator.js';
import type { OperatorTable } from '../operators/operator_table.js';
import { describeStep, stepCopyMs } from '../operators/step.js';

/** Names the operators whose step has stalled for long. A step that copies data takes much longer to time out. */
export function findHangingOperators(table: OperatorTable, nowMs: number): HealthWarning[] {
  const found: HealthWarning[] = [];
  for (const { operatorId, plan, currentStep, stepStartedAtMs, advancedAtMs, stepShardBytes } of table.running()) {
    const step = plan.steps[currentStep];
    const waitedMs = nowMs - stepStartedAtMs;
    if (step === undefined || nowMs - advancedAtMs <= stepOverdueMs + stepCopyMs(step, stepShardBytes ?? 0)) continue;
    const name = `operator ${operatorId} (${plan.kind}) of shard ${plan.shardId}`;
    const seconds = Math.round(waitedMs / 1_000);
    found.push({
      problem: `${name} has been at the step "${describeStep(step, { operatorId })}" for ${seconds} s`,
      command: `skerry shard why ${plan.shardId}`,
    });
  }
  return shorten(found, 'overdue operators', 'skerry operator list');
}

/** Names the changes of a shard that have recently failed several times without a success in between. */
export function findFailingOperators(
  table: OperatorTable,
  nowMs: number,
  hasShard: (shardId: number) => boolean,
): HealthWarning[] {
  const failures = new Map<string, { readonly count: number; readonly last: Operator }>();
  for (const operator of table.history()) {
    const { kind, shardId, steps } = operator.plan;
    // A store routinely refuses to split a shard for load, if the load is on one key.
    const isLoadSplit = steps.some((step) => step.kind === 'splitShard' && step.byLoad);
    if (isLoadSplit || nowMs - operator.finishedAtMs > operatorFailureWindowMs || !hasShard(shardId)) continue;
    const name = `${kind} of shard ${shardId}`;
    if (operator.state === 'success') failures.delete(name);
    else if (hasFailed(operator)) failures.set(name, { count: (failures.get(name)?.count ?? 0) + 1, last: operator });
  }
  const found = [...failures]
    .filter(([, { count }]) => count >= operatorFailuresMin)
    .map(([name, { count, last }]) => ({
      problem: `${name} has failed ${count} times in a row: ${last.reason}`,
      command: `skerry operator history --shard ${last.plan.shardId}`,
    }));
  return shorten(found, 'changes that keep failing', 'skerry operator history');
}

function shorten(found: HealthWarning[], what: string, command: string): HealthWarning[] {
  if (found.length <= listedIssuesMax) return found;
  return [...found.slice(0, listedIssuesMax), { problem: `there are ${found.length} ${what} in all`, command }];
}
