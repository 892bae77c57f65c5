import type { Permissions } from '../../src/access/permissions.js';
import type { TypedError } from '../../src/model/wire_errors.js';
import type { Command } from '../../src/net/wire/entry_codec.js';
import type { ResultKind, WireOp } from '../../src/net/wire/kv_codec.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { ShardGroup } from '../shard/write_outcome.js';
import type { Caller, KvCall } from './kv_call.js';

/**
 * One kind of operation on a shard. It declares which keys a request touches, what it costs and how it runs.
 * The pipeline (request_pipeline.ts) calls the methods in the order in which they are listed here. A check
 * returns null if the request passes. `permissions` is null if the caller is unrestricted.
 *
 * A request that is a ShardWrite also gets a priority, counts against the storage quota, and is audited.
 */
export interface ShardOperation<Request = unknown> {
  /** Whether it needs the leader even if it asks for a follower read or a stale read. */
  readonly isLeaderOnly: boolean;
  /** The callers for which a follower passes it on to the leader. */
  readonly forwardedFor: 'everyone' | 'unrestricted' | 'nobody';
  /** Rejects an operation that must not even be decoded. */
  precheck?(op: WireOp, caller: Caller): TypedError | null;
  /** @throws WireError */
  decode(op: WireOp, machine: ShardStateMachine): Request;
  /** Checks every key and range of the request against the grants (../access/key_authorization.ts). */
  authorize(request: Request, machine: ShardStateMachine, permissions: Permissions): TypedError | null;
  /** Checks that the keys are in the shard, that the sizes are within limits, and that it can run now. */
  validate(
    request: Request,
    machine: ShardStateMachine,
    permissions: Permissions | null,
    timeoutMs: number,
  ): TypedError | null;
  /** The number of keys that count against the keyspace's rate limit. With 0, it is never throttled. */
  cost(request: Request): number;
  /** Whether the request is counted, but admitted even above the rate limit. */
  bypassesRateLimit?(request: Request): boolean;
  /** Is notified if the grants, the validation or the rate limit have rejected the request. */
  rejected?(request: Request, machine: ShardStateMachine, caller: Caller, error: TypedError): void;
  /** The fast path: responds synchronously, without admission or a deadline, or returns false. */
  serveNow?(request: Request, op: WireOp, machine: ShardStateMachine, group: ShardGroup, caller: Caller): boolean;
  /** Runs an admitted request and eventually completes the call. `following` is the rest of a write run. */
  run(request: Request, call: KvCall, permissions: Permissions | null, following: readonly Command[]): void;
}

/**
 * An operation on all replicas of a keyspace on this store. It has no shard, epoch or leader, and passes
 * through the same steps otherwise, except for the rate limit.
 */
export interface KeyspaceOperation<Request = unknown> {
  readonly resultKind: ResultKind;
  /** @throws WireError */
  decode(op: WireOp): Request;
  authorize(request: Request, permissions: Permissions): TypedError | null;
  validate(request: Request): TypedError | null;
  /** Runs an admitted request, and resolves with the body of its result or with its error. */
  run(request: Request, caller: Caller, permissions: Permissions | null): Promise<Buffer | TypedError>;
}
