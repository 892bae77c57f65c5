import { must } from '../../src/base/assert.js';
import type { Operator as WireOperator, WaitOperatorRequest } from '../../src/gen/skerry/v1/admin.js';
import { failedPrecondition, operatorNotFound, type TypedError } from '../../src/model/wire_errors.js';
import { isFinished, type Operator } from '../operators/operator.js';
import { fromRecord, toRecord } from '../operators/operator_record.js';
import { TypedFailure } from '../typed_failure.js';
import { type CommittedChange, hasRequestId } from './changes.js';
import { operatorToWire } from './convert.js';
import { timeoutError } from '../leader/leader_call.js';
import { catchUp, type LeaderContext } from './unary.js';

/** The response of every call that starts, cancels or waits for an operator. */
export interface OperatorResponse {
  readonly operator: WireOperator | undefined;
}

/** Returns an operator of this or an earlier leader when it has ended, or as it is after the timeout. */
export async function waitOperator(
  ctx: LeaderContext,
  { operatorId, timeoutMs }: WaitOperatorRequest,
): Promise<OperatorResponse> {
  const operator = await findOperator(ctx, operatorId);
  if (!(await waitForEnd(ctx, operator, timeoutMs))) throw timeoutError(ctx);
  return { operator: operatorToWire(operator, ctx.work.view) };
}

/** Completes the response of a change. With `wait`, any end other than `wanted` is an error. */
export async function awaitOutcome(
  { wait }: { readonly wait: boolean },
  ctx: LeaderContext,
  { response }: CommittedChange<OperatorResponse>,
  wanted: 'success' | 'canceled' = 'success',
): Promise<OperatorResponse & { readonly error?: TypedError | undefined }> {
  if (!wait) return response;
  const started = must(response.operator, 'the operator of a change');
  const operator = await findOperator(ctx, started.operatorId);
  let error: TypedError | undefined;
  if (!(await waitForEnd(ctx, operator))) {
    // Clients retry after PlacementUnavailable, which is safe only with a request id.
    const message = `the placement leader changed; the next one continues operator ${operator.operatorId}`;
    error = hasRequestId(ctx) ? timeoutError(ctx).typed : failedPrecondition('OPERATOR_HANDED_OVER', message);
  } else if (isFinished(operator) && operator.state !== wanted) {
    error = failedPrecondition(`OPERATOR_${operator.state.toUpperCase()}`, operator.reason);
  }
  return { operator: { ...started, ...operatorToWire(operator, ctx.work.view) }, error };
}

async function findOperator(ctx: LeaderContext, operatorId: number): Promise<Operator> {
  const { member, work } = ctx;
  const { table } = work.planner;
  const known = table.byOperatorId(operatorId) ?? table.history().find((one) => one.operatorId === operatorId);
  if (known !== undefined) return known;
  // A later leader may have started the operator, or this one is recording that it cannot resume it.
  await catchUp(ctx);
  if (member.leading !== work || member.state.operators.isRunning(operatorId)) throw timeoutError(ctx);
  const record = member.state.operators.get(operatorId);
  const recorded = record === undefined ? null : fromRecord(record, work.clocks());
  if (recorded !== null) return recorded;
  const message = `operator ${operatorId} is neither running nor in the history: see skerry operator list --history`;
  throw new TypedFailure({ ...operatorNotFound(operatorId), message });
}

/** Waits until the log has the operator's end, or for the timeout. Returns false after a failover. */
async function waitForEnd(
  { member, work, until }: LeaderContext,
  operator: Operator,
  timeoutMs?: number,
): Promise<boolean> {
  await until(() => isFinished(operator), timeoutMs);
  if (member.leading !== work) return false;
  if (!isFinished(operator) || !member.state.operators.isRunning(operator.operatorId)) return true;
  // Until its result is in the log, the next leader would resume the operator, and might undo its override.
  try {
    await member.proposer.propose({ kind: 'recordOperators', operators: [toRecord(operator, work.clocks())] });
    return true;
  } catch (error) {
    if (error instanceof TypedFailure) return false;
    throw error;
  }
}
