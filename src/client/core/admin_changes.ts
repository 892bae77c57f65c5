import { must } from '../../base/assert.js';
import { placementCallTimeoutMs } from '../../base/limits.js';
import { AdminService, type Operator, OperatorState } from '../../gen/skerry/v1/admin.js';
import { ReplicaRole } from '../../gen/skerry/v1/meta.js';
import { adminRequestVersion } from '../../model/cluster_version.js';
import { requestExpiredReason } from '../../model/wire_errors.js';
import type { RpcMethod } from '../../net/rpc/channel.js';
import { hasErrorCode, SkerryError } from '../errors.js';
import type { PlacementConnection } from './connections/cluster_options.js';
import type { CallLimits, TypedReply } from './connections/placement_members.js';
import type { CallAbort } from './call_abort.js';

/** How long one WaitOperator call waits. The client leaves a member that does not respond soon afterwards. */
const longPollMs = 5_000;
/** The interval of polling in a cluster that may not have WaitOperator. */
const operatorPollMs = 200;

interface OperatorRequest {
  readonly wait: boolean;
  readonly shardId?: number;
  /** Only a move has this field. */
  readonly fromStoreId?: number;
}

/** Sends administrative changes with request ids, and waits for their operators through failovers. */
export class AdminChanges {
  readonly #connection: PlacementConnection;
  readonly #abort: CallAbort;

  constructor(connection: PlacementConnection, abort: CallAbort) {
    this.#abort = abort;
    this.#connection = connection;
  }

  /** Makes a change at most once. `limits.repeatable` applies only to a cluster without request ids. */
  async send<Request extends object, Reply extends TypedReply>(
    method: RpcMethod<Request, Reply>,
    request: Request,
    limits: CallLimits,
  ): Promise<Reply> {
    const { members, clusterId } = this.#connection.placement;
    const { deadlineMs } = limits;
    if (!(await this.#hasRequestIds(deadlineMs)))
      return members.call(method, request, { ...limits, isChange: true, abort: this.#abort });
    const repeated = { deadlineMs, abort: this.#abort, repeatable: true };
    for (;;) {
      const { requestId } = await members.call(AdminService.newRequestId, { clusterId }, repeated);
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
    const wait = request.wait && (await this.#mustWaitInCall(request, limits.deadlineMs));
    let operatorId: number;
    let warnings: Operator['warnings'];
    try {
      const operator = must((await this.send(method, { ...request, wait }, limits)).operator, 'an operator');
      // A change that needed no operator has ended, and has no id to wait for.
      if (!request.wait || operator.operatorId === 0 || (wait && hasEnded(operator))) return operator;
      ({ operatorId, warnings } = operator);
    } catch (error) {
      const named = hasReason(error, 'OPERATOR_HANDED_OVER') ? /operator (\d+)/.exec(error.message) : null;
      if (named === null) throw error;
      operatorId = Number(named[1]);
    }
    const ended = await this.waitOperator(operatorId, limits.deadlineMs, wanted, request.shardId).catch(
      (error: unknown) => {
        if (!hasErrorCode(error, 'OPERATOR_NOT_FOUND')) throw error;
        const message = `operator ${operatorId} has ended, but its result is no longer known: see skerry events`;
        throw new SkerryError('UNDETERMINED', message, { details: { reason: 'OPERATOR_FORGOTTEN' } });
      },
    );
    // Only the response that starts an operator has its warnings.
    return { ...ended, warnings };
  }

  /**
   * An earlier release makes a changed override durable only for a call that waits itself. Such a call does
   * not survive a crash of placement, so the move of a voter, which is long and changes no override, is
   * polled.
   */
  async #mustWaitInCall({ shardId = 0, fromStoreId }: OperatorRequest, deadlineMs: number): Promise<boolean> {
    if (await this.#hasRequestIds(deadlineMs)) return false;
    if (fromStoreId === undefined) return true;
    const { members, clusterId } = this.#connection.placement;
    const limits = { deadlineMs, abort: this.#abort, repeatable: true };
    const { shard } = await members.call(AdminService.getShard, { clusterId, shardId }, limits);
    return shard?.route?.shard?.replicas.find(({ storeId }) => storeId === fromStoreId)?.role !== ReplicaRole.VOTER;
  }

  /** The operator's shard, if it is known, shortens the lists that are polled from an earlier release. */
  async waitOperator(operatorId: number, deadlineMs: number, wanted: OperatorState, shardId = 0): Promise<Operator> {
    let status = 'continues';
    while (this.#connection.runtime.nowMs() < deadlineMs) {
      try {
        const operator = await this.#poll(operatorId, shardId, deadlineMs);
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
  async #poll(operatorId: number, shardId: number, deadlineMs: number): Promise<Operator> {
    const { runtime, placement } = this.#connection;
    const { members, clusterId } = placement;
    const limits = { deadlineMs, abort: this.#abort, repeatable: true, attemptMs: longPollMs + placementCallTimeoutMs };
    if (await this.#hasRequestIds(deadlineMs)) {
      const request = { clusterId, operatorId, timeoutMs: longPollMs };
      return must((await members.call(AdminService.waitOperator, request, limits)).operator, 'an operator');
    }
    const all = await members.call(AdminService.listOperators, { clusterId, history: true, shardId }, limits);
    const operator = all.operators.find((one) => one.operatorId === operatorId);
    if (operator === undefined)
      throw new SkerryError('OPERATOR_NOT_FOUND', `no operator ${operatorId}: see skerry operator list --history`);
    if (!hasEnded(operator)) await this.#abort.sleep(runtime, operatorPollMs);
    return operator;
  }

  /** Returns whether the cluster has request ids. Its version can rise while the client is connected. */
  async #hasRequestIds(deadlineMs: number): Promise<boolean> {
    return (
      (await this.#connection.placement.activeVersion(adminRequestVersion, deadlineMs, this.#abort)) >=
      adminRequestVersion
    );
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
