import { must } from '../../base/assert.js';
import { placementCallTimeoutMs } from '../../base/limits.js';
import { AdminService, type Operator, OperatorState } from '../../gen/skerry/v1/admin.js';
import { requestExpiredReason } from '../../model/wire_errors.js';
import type { RpcMethod } from '../../net/rpc/channel.js';
import { hasErrorCode, SkerryError } from '../errors.js';
import type { PlacementConnection } from './connections/cluster_options.js';
import type { CallLimits, TypedReply } from './connections/placement_members.js';
import type { CallAbort } from './call_abort.js';

/** How long one WaitOperator call waits. The client leaves a member that does not respond soon afterwards. */
const longPollMs = 5_000;

interface OperatorRequest {
  readonly wait: boolean;
}

/** Sends administrative changes with request ids, and waits for their operators through failovers. */
export class AdminChanges {
  readonly #connection: PlacementConnection;
  readonly #abort: CallAbort;

  constructor(connection: PlacementConnection, abort: CallAbort) {
    this.#abort = abort;
    this.#connection = connection;
  }

  /** Makes a change at most once. However long the change may take, placement must respond within the timeout. */
  async send<Request extends object, Reply extends TypedReply>(
    method: RpcMethod<Request, Reply>,
    request: Request,
    { deadlineMs }: Pick<CallLimits, 'deadlineMs'>,
  ): Promise<Reply> {
    const { runtime, timeoutMs, placement } = this.#connection;
    const { members, clusterId } = placement;
    const repeated = { deadlineMs, abort: this.#abort, repeatable: true };
    for (;;) {
      const soon = { ...repeated, deadlineMs: Math.min(deadlineMs, runtime.nowMs() + timeoutMs) };
      const { requestId } = await members.call(AdminService.newRequestId, { clusterId }, soon);
      try {
        return await members.call(method, request, { ...repeated, requestId });
      } catch (error) {
        // In a burst of changes, an id can expire before its first use. After that, the code is UNDETERMINED.
        if (!hasReason(error, requestExpiredReason)) throw error;
      }
    }
  }

  /** Starts or cancels an operator. With `request.wait`, resolves when it has reached the state `wanted`. */
  async runOperator<Request extends OperatorRequest>(
    method: RpcMethod<Request, TypedReply & { operator?: Operator | undefined }>,
    request: Request,
    limits: CallLimits,
    wanted: OperatorState,
  ): Promise<Operator> {
    const operator = must((await this.send(method, { ...request, wait: false }, limits)).operator, 'an operator');
    const { operatorId, warnings } = operator;
    // A change that needed no operator has ended, and has no id to wait for.
    if (!request.wait || operatorId === 0) return operator;
    const ended = await this.waitOperator(operatorId, limits.deadlineMs, wanted).catch((error: unknown) => {
      if (!hasErrorCode(error, 'OPERATOR_NOT_FOUND')) throw error;
      const message = `operator ${operatorId} has ended, but its result is no longer known: see skerry events`;
      throw new SkerryError('UNDETERMINED', message, { details: { reason: 'OPERATOR_FORGOTTEN' } });
    });
    // Only the response that starts an operator has its warnings.
    return { ...ended, warnings };
  }

  async waitOperator(operatorId: number, deadlineMs: number, wanted: OperatorState): Promise<Operator> {
    let status = 'continues';
    while (this.#connection.runtime.nowMs() < deadlineMs) {
      try {
        const operator = await this.#poll(operatorId, deadlineMs);
        if (operator.state === wanted) return operator;
        if (hasEnded(operator)) throw toOperatorFailure(operator);
      } catch (error) {
        if (!hasErrorCode(error, 'PLACEMENT_UNAVAILABLE')) throw error;
        status = 'may still be running';
      }
    }
    const message = `the wait has ended, but operator ${operatorId} ${status}: run skerry operator wait ${operatorId}`;
    throw new SkerryError('UNDETERMINED', message, { details: { reason: 'OPERATOR_UNFINISHED' } });
  }

  /** Returns the operator when it has ended, or after a while. */
  async #poll(operatorId: number, deadlineMs: number): Promise<Operator> {
    const { members, clusterId } = this.#connection.placement;
    const limits = { deadlineMs, abort: this.#abort, repeatable: true, attemptMs: longPollMs + placementCallTimeoutMs };
    const request = { clusterId, operatorId, timeoutMs: longPollMs };
    return must((await members.call(AdminService.waitOperator, request, limits)).operator, 'an operator');
  }
}

function hasReason(error: unknown, reason: string): error is SkerryError {
  return error instanceof SkerryError && error.code === 'FAILED_PRECONDITION' && error.details['reason'] === reason;
}

function hasEnded({ state }: Operator): boolean {
  return state !== OperatorState.CREATED && state !== OperatorState.RUNNING;
}

function toOperatorFailure({ state, reason }: Operator): SkerryError {
  const name = Object.entries(OperatorState).find(([, value]) => value === state)?.[0] ?? 'UNRECOGNIZED';
  return new SkerryError('FAILED_PRECONDITION', reason, { details: { reason: `OPERATOR_${name}` } });
}
