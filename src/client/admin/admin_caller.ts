import { errorMessage } from '../../base/thrown.js';
import { type Operator, OperatorState } from '../../gen/skerry/v1/admin.js';
import type { RpcMethod } from '../../net/rpc/channel.js';
import { AdminChanges } from '../core/admin_changes.js';
import type { PlacementConnection } from '../core/connections/cluster_options.js';
import type { CallLimits, TypedReply } from '../core/connections/placement_members.js';
import { invalidArgument } from '../errors.js';
import { CallAbort } from '../core/call_abort.js';
import { type OperatorInfo, toOperatorInfo } from './results.js';

/** Sends the requests of an AdminClient, each with the time limits of its kind. */
export class AdminCaller {
  readonly connection: PlacementConnection;
  readonly changes: AdminChanges;
  readonly abort: CallAbort;
  readonly #waitMs: number;

  constructor(connection: PlacementConnection, waitMs: number, abort = new CallAbort()) {
    this.connection = connection;
    this.changes = new AdminChanges(connection, abort);
    this.abort = abort;
    this.#waitMs = waitMs;
  }

  /** Returns the caller for one call of AdminClient, all of whose requests and pauses the signal aborts. */
  withSignal(signal: AbortSignal): AdminCaller {
    return new AdminCaller(this.connection, this.#waitMs, new CallAbort(signal));
  }

  limits(repeatable: boolean, wait: boolean): CallLimits {
    const { runtime, timeoutMs } = this.connection;
    const deadlineMs = runtime.nowMs() + (wait ? this.#waitMs : timeoutMs);
    return wait ? { deadlineMs, repeatable, attemptMs: this.#waitMs } : { deadlineMs, repeatable };
  }

  /** Placement needs seconds to plan thousands of ranges, so one attempt may take the whole timeout. */
  planningLimits(isDryRun: boolean): CallLimits {
    return { ...this.limits(isDryRun, false), attemptMs: this.connection.timeoutMs };
  }

  /** Adds the cluster id. @throws SkerryError INVALID_ARGUMENT if the request cannot be encoded */
  #complete<Request>(
    method: RpcMethod<Request & { clusterId: number }, unknown>,
    request: Request,
  ): Request & { clusterId: number } {
    const complete = { ...request, clusterId: this.connection.placement.clusterId };
    try {
      method.requestSerialize(complete);
    } catch (error) {
      const message = `the arguments do not have the fields and types of ${method.path}: ${errorMessage(error)}`;
      throw invalidArgument('request', 'WRONG_TYPE', message);
    }
    return complete;
  }

  async call<Request, Reply extends TypedReply>(
    method: RpcMethod<Request & { clusterId: number }, Reply>,
    request: Request,
    limits: CallLimits,
  ): Promise<Reply> {
    return this.connection.placement.members.call(method, this.#complete(method, request), {
      ...limits,
      abort: this.abort,
    });
  }

  read<Request, Reply extends TypedReply>(
    method: RpcMethod<Request & { clusterId: number }, Reply>,
    request: Request,
  ): Promise<Reply> {
    return this.call(method, request, this.limits(true, false));
  }

  async change<Request, Reply extends TypedReply>(
    method: RpcMethod<Request & { clusterId: number }, Reply>,
    request: Request,
    limits = this.limits(false, false),
  ): Promise<Reply> {
    return this.changes.send(method, this.#complete(method, request), limits);
  }

  /** Sends a change that is idempotent, and so needs no request id. */
  changeIdempotently<Request, Reply extends TypedReply>(
    method: RpcMethod<Request & { clusterId: number }, Reply>,
    request: Request,
    wait: boolean,
  ): Promise<Reply> {
    return this.call(method, request, { ...this.limits(true, wait), isChange: true });
  }

  async operator<Request extends { wait: boolean }, Reply extends TypedReply & { operator?: Operator | undefined }>(
    method: RpcMethod<Request & { clusterId: number }, Reply>,
    request: Request,
    wanted: OperatorState = OperatorState.SUCCESS,
  ): Promise<OperatorInfo> {
    const limits = this.limits(false, request.wait);
    return toOperatorInfo(await this.changes.runOperator(method, this.#complete(method, request), limits, wanted));
  }
}
