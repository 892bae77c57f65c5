import { markReached } from '../../src/base/coverage_marks.js';
import type { Permissions } from '../../src/access/permissions.js';
import {
  deadlineExceeded,
  invalidArgument,
  permissionDenied,
  requirements,
  serverIsBusy,
  shardNotFound,
  type TypedError,
} from '../../src/model/wire_errors.js';
import { EngineError, isCorruptionError } from '../../src/storage/engine.js';
import type { UnconfirmedRead } from '../../src/net/rpc/own_store.js';
import { Consistency } from '../../src/gen/skerry/v1/kv.js';
import type { Command } from '../../src/net/wire/entry_codec.js';
import {
  contentBytes,
  decodeWriteCommand,
  encodeErrorResult,
  type Mutation,
  OpKind,
  ResultKind,
  WireError,
  type WireOp,
} from '../../src/net/wire/kv_codec.js';
import { authorizeRoutes } from '../access/key_authorization.js';
import { deletesRange, type AuditRecords } from '../activity/audit_records.js';
import { busyRetryAfterMs } from '../limits.js';
import type { KeyspaceLimiter, KeyspaceLimiters } from '../quotas/keyspace_limiter.js';
import { grows, mayGrow } from '../quotas/write_growth.js';
import type { Replicas } from '../replicas/replicas.js';
import { getEpoch } from '../shard/descriptor.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import { ShardWrite } from '../shard/shard_write.js';
import type { ShardGroup } from '../shard/write_outcome.js';
import { notInWheel } from './deadline_wheel.js';
import { type Forward, forwardCall } from './forward_call.js';
import { type Caller, KvCall, type KvCallContext, opTimeoutMs } from './kv_call.js';
import { checkWriteLimits } from './kv_checks.js';
import type { KeyspaceOperation, ShardOperation } from './shard_operation.js';
import type { OperationTable } from './operations/operation_table.js';
import { findPriority, type Priority } from './write_priority.js';
import { followingCommands } from './write_run.js';
import { epochError, leaderError, readsAtLeader, routedByEpoch } from './wrong_replica.js';

const noCommands: readonly Command[] = [];
const noMutations: readonly Mutation[] = [];

interface PipelineParts {
  readonly operations: OperationTable;
  readonly context: KvCallContext;
  readonly replicas: Replicas;
  readonly limiters: KeyspaceLimiters;
  readonly audit: AuditRecords;
  readonly forward: Forward;
  readonly fatal: (error: unknown) => void;
}

/**
 * The one path of every operation. The kinds differ only in what they declare
 * (shard_operation.ts), so none of them can skip a step.
 *
 *   shard ─▶ epoch ─▶ leader ─▶ decode ─▶ authorize ─▶ validate ─▶ rate limit ─▶ admission ─▶ quota ─▶ run
 *                       │                                              │
 *             forward or NotLeader                             a read from memory
 *
 * The first check that fails returns a typed error, which tells the client how to recover. An admitted
 * operation is a KvCall, which has a deadline and is metered when it completes. Puts and gets pass through
 * here, so their path creates no closures.
 */
export class RequestPipeline {
  readonly #parts: PipelineParts;

  constructor(parts: PipelineParts) {
    this.#parts = parts;
  }

  /** Starts an operation, or returns why it is rejected. `permissions` is null for an unrestricted caller. */
  execute(op: WireOp, caller: Caller, permissions: Permissions | null): TypedError | null {
    const { operations } = this.#parts;
    try {
      return op.kind === OpKind.readSnapshot
        ? this.#serveOnKeyspace(operations[op.kind], op, caller, permissions)
        : this.#route(operations[op.kind], op, caller, permissions);
    } catch (error) {
      if (error instanceof WireError) return invalidArgument('op', 'MALFORMED', error.message);
      throw error;
    }
  }

  /**
   * Serves a linearizable get from memory, for an unrestricted caller in this process. It returns undefined
   * instead of an error or a wait, and charges nothing then, because the caller repeats it with execute().
   */
  getNow(shardId: number, userKey: Buffer, unconfirmed: UnconfirmedRead[]): Buffer | null | undefined {
    const { replicas, operations, limiters } = this.#parts;
    const machine = replicas.machine(shardId);
    const group = replicas.group(shardId);
    if (machine === undefined || group?.isLeader() !== true) return undefined;
    if (replicas.droppedKeyspaces.has(machine.shard.keyspaceId)) return undefined;
    const operation = operations[OpKind.get];
    const op = { kind: OpKind.get, body: userKey, consistency: Consistency.LINEARIZABLE };
    const request = operation.decode(op);
    const limiter = limiters.find(machine.shard.keyspaceId);
    if (limiter?.hasCapacity === false || check(operation, request, machine, null, Infinity) !== null) return undefined;
    const isAhead = group.readsAhead();
    const row = operation.readNow(request, op, machine, group, isAhead);
    if (row === undefined) return undefined;
    limiter?.charge(operation.cost(request));
    if (isAhead && unconfirmed.at(-1)?.leader !== group) unconfirmed.push({ leader: group, term: group.term() });
    return row;
  }

  #serveOnKeyspace(
    operation: KeyspaceOperation,
    op: WireOp,
    caller: Caller,
    permissions: Permissions | null,
  ): TypedError | null {
    const request = operation.decode(op);
    const denied = permissions === null ? null : operation.authorize(request, permissions);
    const rejection = denied ?? operation.validate(request);
    if (rejection !== null) return rejection;
    const { context, fatal } = this.#parts;
    const limit = context.admission.admit(caller.load, op.shardId, op.body.length);
    if (limit !== null) return serverIsBusy(limit, busyRetryAfterMs);
    let isDone = false;
    const complete = (outcome: Buffer | TypedError): void => {
      if (isDone) return;
      isDone = true;
      context.deadlines.remove(deadline);
      context.admission.release(caller.load, op.shardId, op.body.length);
      if (Buffer.isBuffer(outcome)) caller.respond(op, operation.resultKind, outcome);
      else caller.respond(op, ResultKind.error, encodeErrorResult(outcome));
    };
    const expire = (): void => {
      context.counters.expired++;
      complete(deadlineExceeded());
    };
    const deadline = { ...notInWheel, expire };
    context.deadlines.add(deadline, opTimeoutMs(op));
    operation.run(request, caller, permissions).then(complete).catch(fatal);
    return null;
  }

  #route(
    operation: ShardOperation | null,
    op: WireOp,
    caller: Caller,
    permissions: Permissions | null,
  ): TypedError | null {
    const { replicas } = this.#parts;
    const machine = replicas.machine(op.shardId);
    const isEmpty = machine?.phase === 'uninitialized' || machine?.phase === 'displaced';
    if (machine === undefined || machine.phase === 'removed' || isEmpty) {
      return replicas.findDamageError(op.shardId) ?? shardNotFound(op.shardId);
    }
    if (replicas.droppedKeyspaces.has(machine.shard.keyspaceId)) return shardNotFound(op.shardId);
    if (!routedByEpoch(op, getEpoch(machine.shard))) {
      return authorizeRoutes(permissions, machine.shard) ?? epochError(replicas, machine);
    }
    const group = replicas.group(op.shardId);
    if (group === undefined) return leaderError(machine, group);
    if (machine.isMerging) {
      // A client retries a busy store, and only the leader is sure to learn that the merge has ended.
      if (group.isLeader()) return serverIsBusy('shard_merging', busyRetryAfterMs);
      markReached('merging-follower-redirects');
      return leaderError(machine, group);
    }
    if (!group.isLeader() && (operation?.isLeaderOnly === true || readsAtLeader(op))) {
      return this.#forwardToLeader(operation, op, machine, group, caller, permissions);
    }
    if (operation !== null) return this.#serve(operation, op, machine, group, caller, permissions);
    return invalidArgument('op', 'MALFORMED', 'this store does not support this kind of operation');
  }

  #serve(
    operation: ShardOperation,
    op: WireOp,
    machine: ShardStateMachine,
    group: ShardGroup,
    caller: Caller,
    permissions: Permissions | null,
  ): TypedError | null {
    if (op.maxStalenessMs !== undefined && op.consistency === Consistency.STALE) {
      return invalidArgument('max_staleness_ms', 'CONTRADICTORY', 'a staleness bound needs CONSISTENCY_FOLLOWER');
    }
    const unfit = operation.precheck?.(op, caller) ?? null;
    if (unfit !== null) return unfit;
    const request = operation.decode(op, machine);
    const write = request instanceof ShardWrite ? request : null;
    const mutations = write?.mutations ?? noMutations;
    const priority = write === null ? 'ordinary' : findPriority(write);
    // This check comes early, because rejections must be cheap under overload.
    const { admission } = this.#parts.context;
    const waitMs = write === null ? 0 : admission.writeRetryDelayMs(priority);
    if (waitMs > 0) return serverIsBusy('write_delay', waitMs);
    const expiryMs = priority === 'upkeep' ? 0 : admission.expiryRetryDelayMs(this.#parts.replicas.ttlIndex, mutations);
    if (expiryMs > 0) return serverIsBusy('expiry_backlog', expiryMs);

    const limiter = this.#parts.limiters.find(machine.shard.keyspaceId);
    const rejection =
      check(operation, request, machine, permissions, opTimeoutMs(op)) ?? charge(operation, request, limiter, priority);
    if (rejection !== null) {
      operation.rejected?.(request, machine, caller, rejection);
      return this.#auditRejection(caller, machine, mutations, rejection);
    }
    if (operation.serveNow?.(request, op, machine, group, caller) === true) return null;
    const isRun = write !== null && op.followingWrites !== undefined && write.step?.content.$case !== 'reserve';
    const following = isRun ? admitRun(operation, op, write, machine, permissions, limiter) : noCommands;
    if ('message' in following) return following;

    const call = this.#admit(op, machine, group, caller, mutations, priority);
    if (!(call instanceof KvCall)) return call;
    if (write !== null && limiter?.isQuotaReached === true && mayGrow(write)) {
      this.#runAtQuota(operation, write, call, permissions, following, limiter);
    } else operation.run(request, call, permissions, following);
    return null;
  }

  /** On a follower, forwards the operation if the caller allows it, and otherwise returns NotLeader. */
  #forwardToLeader(
    operation: ShardOperation | null,
    op: WireOp,
    machine: ShardStateMachine,
    group: ShardGroup,
    caller: Caller,
    permissions: Permissions | null,
  ): TypedError | null {
    const storeId = machine.findHost(group.leaderId());
    const notLeader = leaderError(machine, group);
    const isElsewhere = storeId !== 0 && storeId !== this.#parts.replicas.storeId;
    if (!op.allowForward || operation?.forwardedFor === 'nobody' || !isElsewhere) return notLeader;
    // The leader authorizes the operation itself, with the client's credentials.
    const denied = permissions === null ? null : authorizeForwarding(operation, machine, permissions);
    const write = op.kind === OpKind.write ? decodeWriteCommand(op.body) : null;
    const mutations = write?.mutations ?? noMutations;
    // If the leader's rejection were lost, an invalid write would end as undetermined.
    const rejection = denied ?? (write === null || write.transaction !== undefined ? null : checkWriteLimits(write));
    if (rejection !== null) return this.#auditRejection(caller, machine, mutations, rejection);
    const call = this.#admit(op, machine, group, caller, mutations, 'ordinary');
    if (!(call instanceof KvCall)) return call;
    this.#parts.context.counters.forwards++;
    forwardCall(this.#parts.forward, call, storeId, notLeader);
    return null;
  }

  /** Returns a call with a deadline whose outcome is metered and audited, or the limit that it hit. */
  #admit(
    op: WireOp,
    machine: ShardStateMachine,
    group: ShardGroup,
    caller: Caller,
    mutations: readonly Mutation[],
    priority: Priority,
  ): KvCall | TypedError {
    const { context, audit } = this.#parts;
    const limit = context.admission.admit(caller.load, op.shardId, contentBytes(op), priority);
    if (limit !== null) return serverIsBusy(limit, busyRetryAfterMs);
    const call = new KvCall(context, op, caller, machine, group);
    context.deadlines.add(call, opTimeoutMs(op));
    if (isAudited(caller, mutations)) audit.follow(call, mutations);
    return call;
  }

  /** Runs a write to a keyspace at its quota, unless the write would increase its size. */
  #runAtQuota(
    operation: ShardOperation,
    write: ShardWrite,
    call: KvCall,
    permissions: Permissions | null,
    following: readonly Command[],
    limiter: KeyspaceLimiter,
  ): void {
    const { replicas, fatal } = this.#parts;
    grows(replicas.engine, write)
      .then(
        (isGrowing) => {
          if (call.isDone) return;
          if (isGrowing) call.fail(limiter.rejectForQuota());
          else operation.run(write, call, permissions, following);
        },
        (error: unknown) => {
          if (!(error instanceof EngineError)) throw error;
          if (isCorruptionError(error)) replicas.reportCorruption(call.machine.shardId, call.machine.replicaId);
          call.fail(serverIsBusy('engine_reads', busyRetryAfterMs));
        },
      )
      .catch(fatal);
  }

  /** Returns the error, after recording it for the audit log if the write is a client's range delete. */
  #auditRejection(
    caller: Caller,
    machine: ShardStateMachine,
    mutations: readonly Mutation[],
    error: TypedError,
  ): TypedError {
    if (isAudited(caller, mutations)) this.#parts.audit.rejected(caller, machine, mutations, error);
    return error;
  }
}

function check(
  operation: ShardOperation,
  request: unknown,
  machine: ShardStateMachine,
  permissions: Permissions | null,
  timeoutMs: number,
): TypedError | null {
  const denied = permissions === null ? null : operation.authorize(request, machine, permissions);
  return denied ?? operation.validate(request, machine, permissions, timeoutMs);
}

/** Counts a request against the rate limit of its keyspace, or returns the error if it is throttled. */
function charge(
  operation: ShardOperation,
  request: unknown,
  limiter: KeyspaceLimiter | undefined,
  priority: Priority,
): TypedError | null {
  if (limiter === undefined) return null;
  const cost = operation.cost(request);
  if (cost > 0 && operation.bypassesRateLimit?.(request) !== true) return limiter.admit(cost, priority);
  limiter.charge(cost);
  return null;
}

/** Returns the commands that follow the first write of a run, as far as they pass the same checks. */
function admitRun(
  operation: ShardOperation,
  op: WireOp,
  first: ShardWrite,
  machine: ShardStateMachine,
  permissions: Permissions | null,
  limiter: KeyspaceLimiter | undefined,
): readonly Command[] | TypedError {
  const isAcceptable = (write: ShardWrite): boolean =>
    check(operation, write, machine, permissions, opTimeoutMs(op)) === null && (limiter?.admitFollowing(write) ?? true);
  return followingCommands(op, first, machine.shardKeys, isAcceptable);
}

function authorizeForwarding(
  operation: ShardOperation | null,
  { shard }: ShardStateMachine,
  { user }: Permissions,
): TypedError | null {
  return operation?.forwardedFor === 'everyone' ? null : permissionDenied(user, requirements.server, shard.keyspaceId);
}

/** A forwarded range delete is recorded by the store that forwarded it. Its leader may be of 0.7.0, which does not. */
function isAudited(caller: Caller, mutations: readonly Mutation[]): boolean {
  return deletesRange(mutations) && caller.isRelayed !== true;
}
