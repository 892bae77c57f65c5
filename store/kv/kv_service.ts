import type { Permissions } from '../../src/access/permissions.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { encodeKey } from '../../src/base/encoded_key.js';
import type { Identity } from '../../src/base/identity.js';
import {
  clusterMismatch,
  diskFull,
  invalidArgument,
  keyspaceRateLimit,
  serverIsBusy,
  shardNotFound,
  storeNotMatch,
  type TypedError,
  undetermined,
} from '../../src/base/wire_errors.js';
import { Consistency } from '../../src/gen/skerry/v1/kv.js';
import { ForwardError } from '../../src/multiraft/turn/forwarding.js';
import type { Command } from '../../src/wire/entry_codec.js';
import {
  contentBytes,
  decodeCopyOp,
  decodeKeyList,
  decodeOp,
  decodeResult,
  decodeScanOp,
  decodeWriteCommand,
  encodeErrorResult,
  encodeOp,
  encodeResult,
  type Mutation,
  OpKind,
  ResultKind,
  WireError,
  type WireOp,
} from '../../src/wire/kv_codec.js';
import {
  authorizeOperation,
  authorizeReads,
  authorizeRoutes,
  authorizeScan,
  authorizeWrite,
} from '../access/key_authorization.js';
import type { StoreAccess, Requester } from '../access/store_access.js';
import { deletesRange, type RangeDeleteAudit } from '../activity/range_delete_audit.js';
import type { RequestMeter } from '../activity/request_meter.js';
import {
  busyRetryAfterMs,
  engineBacklogBytesMax,
  opTimeoutDefaultMs,
  opTimeoutMaxMs,
  writeBytesMax,
} from '../limits.js';
import { HistoryService } from '../history/history_service.js';
import { ReadSnapshots } from '../history/read_snapshots.js';
import { LoadMeter } from '../load_meter.js';
import { KeyspaceLimiters } from '../quotas/keyspace_limiter.js';
import { mayGrow } from '../quotas/write_growth.js';
import type { Replicas } from '../replicas/replicas.js';
import { getEpoch } from '../shard/descriptor.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { ShardGroup } from '../shard/write_outcome.js';
import { ShardWrite } from '../shard/shard_write.js';
import type { StoreParts } from '../store_parts.js';
import { Watches } from '../watches/watches.js';
import { type Caller, KvCall, type LockListener, noKvCounts } from './kv_call.js';
import { DeadlineWheel } from './deadline_wheel.js';
import { checkKeys, checkSpan, checkVersion, checkWrite, writeTooLarge } from './kv_checks.js';
import { KvReads } from './kv_reads.js';
import { KvWrites } from './kv_writes.js';
import { ReadBatcher } from './read_batcher.js';
import { type Load, StoreAdmission } from './store_admission.js';
import { findPriority, type Priority } from './write_priority.js';
import { followingCommands } from './write_run.js';
import { epochError, leaderError, needsLeader, routedByEpoch } from './wrong_replica.js';
import type { ClusterClock } from '../clock/cluster_clock.js';
import { RevisionBounds } from '../clock/revision_bounds.js';
import { checkTime } from './time_checks.js';
import { addsData } from '../shard/adds_data.js';
import { Reservations } from '../transactions/reservations.js';

const noCommands: readonly Command[] = [];
const linearizableGet = { kind: OpKind.get, consistency: Consistency.LINEARIZABLE };

/** The identity for forwarded operations. The forwarding store has already authorized the client. */
const otherStore: Identity = Object.freeze({ kind: 'server', role: 'store' });

export interface KvServiceOptions extends Pick<StoreParts, 'clusterId' | 'storeId' | 'runtime' | 'clusterVersion'> {
  readonly clock: ClusterClock;
  readonly replicas: Replicas;
  readonly access: StoreAccess;
  readonly meter: RequestMeter;
  readonly audit: RangeDeleteAudit;
  readonly lockConflict: LockListener;
  readonly forward: (storeId: number, payload: Buffer, timeoutMs: number) => Promise<Buffer>;
  readonly fatal: (error: unknown) => void;
}

/**
 * Executes key-value operations from batch streams, unary calls and other stores.
 *
 *   op ─▶ cluster, store ─▶ shard ─▶ epoch ─▶ leader ─▶ key range ─▶ sizes ─▶ admission
 *                                               │                              ├─ write ─▶ propose ─▶ apply
 *                                     forward or NotLeader                     └─ read ─▶ read index ─▶ rows
 *
 * Admission includes the rate limit and the storage quota of the keyspace, if it has any (../quotas).
 *
 * A read that can be served from memory takes a fast path before admission (KvReads.serveFromCache()).
 *
 * The first check that fails returns a typed error, which tells the client how to recover.
 */
export class KvService {
  readonly clusterId: number;
  readonly storeId: number;
  readonly counters = { ...noKvCounts };
  readonly load: LoadMeter;
  readonly meter: RequestMeter;
  readonly admission = new StoreAdmission();
  readonly limiters: KeyspaceLimiters;
  readonly deadlines: DeadlineWheel;
  readonly watches: Watches;
  readonly history: HistoryService;
  readonly readSnapshots: ReadSnapshots;
  readonly reservations: Reservations;
  readonly lockConflict: LockListener;
  /** True while only the disk reserve is left. Writes that need space are rejected. */
  diskFull = false;
  /** When true, new operations are rejected and those in flight continue. */
  stopping = false;
  readonly #replicas: Replicas;
  readonly #access: StoreAccess;
  readonly #batcher: ReadBatcher;
  readonly #reads: KvReads;
  readonly #writes: KvWrites;
  readonly #revisionBounds: RevisionBounds;
  /** Used outside the hot path. */
  readonly #options: KvServiceOptions;

  constructor(options: KvServiceOptions) {
    const { runtime, replicas, access } = options;
    this.clusterId = options.clusterId;
    this.storeId = options.storeId;
    this.#replicas = replicas;
    this.#access = access;
    this.lockConflict = options.lockConflict;
    this.meter = options.meter;
    this.load = new LoadMeter(this.counters, runtime.nowMs());
    this.limiters = new KeyspaceLimiters(runtime);
    this.deadlines = new DeadlineWheel(runtime);
    this.reservations = new Reservations(runtime, this.deadlines, ({ machine, group }, encodedKey) => {
      const key = machine.shardKeys.fromEncoded(encodedKey);
      if (machine.isMerging || !machine.shardKeys.contains(key)) return null;
      return this.#reads.cachedRows(linearizableGet, machine, group, [key])?.[0] ?? null;
    });
    this.#batcher = new ReadBatcher(replicas, options.fatal);
    this.watches = new Watches(replicas, access, this.admission);
    this.#reads = new KvReads(runtime, replicas, this, this.#batcher);
    this.#revisionBounds = new RevisionBounds(options.clock, options.clusterVersion);
    const { deadlines, admission } = this;
    const batcher = this.#batcher;
    const revisionBounds = this.#revisionBounds;
    const auditOutcome = this.#auditOutcome.bind(this);
    this.#writes = new KvWrites({ runtime, replicas, context: this, batcher, auditOutcome, fatal: options.fatal });
    this.history = new HistoryService({ ...options, batcher, deadlines, revisionBounds });
    this.readSnapshots = new ReadSnapshots({ ...options, admission, deadlines });
    this.#options = options;
  }

  /**
   * Authenticates the sender of a frame and checks its cluster and store ids. A store id of 0 is not checked.
   */
  checkTarget(clusterId: number, storeId: number, requester: Requester): TypedError | null {
    const { error } = this.#access.admit(requester);
    if (error !== undefined) return error;
    if (clusterId !== this.clusterId) return clusterMismatch(clusterId, this.clusterId);
    if (storeId !== 0 && storeId !== this.storeId) return storeNotMatch(storeId, this.storeId);
    return null;
  }

  /** Returns the local shard that holds a user key, or 0. It serves callers that do not specify a shard. */
  findShard(keyspaceId: number, userKey: Buffer): number {
    const any = this.#replicas.ranges.anyShard(keyspaceId);
    const partitioning = any === undefined ? undefined : this.#replicas.machine(any.shardId)?.shard.partitioning;
    if (partitioning === undefined) return 0;
    return this.#replicas.ranges.find(keyspaceId, encodeKey(partitioning, userKey))?.shardId ?? 0;
  }

  /**
   * Like findShard(), for an encoded key. With `reverse`, it finds the shard just below the key, and an empty
   * key means the end of the keyspace.
   */
  findShardByEncodedKey(keyspaceId: number, encodedKey: Buffer, reverse = false): number {
    const { ranges } = this.#replicas;
    return (reverse ? ranges.below(keyspaceId, encodedKey) : ranges.find(keyspaceId, encodedKey))?.shardId ?? 0;
  }

  /**
   * Reads a key synchronously for a caller in this process. The buffer must be used immediately. Returns
   * undefined if the read needs a regular operation.
   */
  getNow(keyspaceId: number, userKey: Buffer): Buffer | null | undefined {
    const shardId = this.stopping ? 0 : this.findShard(keyspaceId, userKey);
    const machine = this.#replicas.machine(shardId);
    const group = this.#replicas.group(shardId);
    if (machine === undefined || group === undefined || machine.isMerging) return undefined;
    const engineKey = machine.shardKeys.engineKey(userKey);
    if (!machine.shardKeys.contains(engineKey)) return undefined;
    const limiter = this.limiters.find(keyspaceId);
    if (limiter?.hasCapacity === false) return undefined;
    const row = this.#reads.cachedRows(linearizableGet, machine, group, [engineKey])?.[0];
    if (row !== undefined) limiter?.charge(1);
    return row;
  }

  /**
   * Executes one operation. The response may be synchronous. The caller must call flush() in the same turn.
   */
  execute(op: WireOp, caller: Caller): void {
    const error = this.#tryExecute(op, caller);
    if (error === null) return;
    // A keyspace at its rate limit does not mean that the store is overloaded.
    if (error.detail?.$case === 'serverIsBusy' && error.detail.value.limit !== keyspaceRateLimit) this.counters.busy++;
    this.meter.countError(error);
    caller.respond(op, ResultKind.error, encodeErrorResult(error));
  }

  /** Starts the reads of the current frame. */
  flush(): void {
    this.#batcher.flush();
  }

  /** Accounts for response bytes that a client has not read yet. A negative number releases them. */
  trackResponseBytes(stream: Load, bytes: number): void {
    this.admission.trackResponseBytes(stream, bytes);
    if (bytes >= 0) return;
    this.#batcher.resume();
    this.watches.resume();
  }

  /** Executes an operation that another store forwarded. It is never forwarded again. */
  forwarded(payload: Buffer): Promise<Buffer> {
    return new Promise((resolve) => {
      const respond = ({ id }: WireOp, kind: ResultKind, body: Buffer, tail: readonly Buffer[] = []): void =>
        resolve(encodeResult({ id, kind, body: tail.length === 0 ? body : Buffer.concat([body, ...tail]) }));
      this.execute({ ...decodeOp(payload), allowForward: false }, { identity: otherStore, load: null, respond });
      this.flush();
    });
  }

  #tryExecute(op: WireOp, caller: Caller): TypedError | null {
    if (this.stopping) return serverIsBusy('stopping', busyRetryAfterMs);
    const { error, permissions } = this.#access.admit(caller);
    if (error !== undefined) return error;
    if (op.kind === OpKind.readSnapshot) return this.readSnapshots.execute(op, caller, permissions);
    const machine = this.#replicas.machine(op.shardId);
    if (machine === undefined || machine.phase === 'removed' || machine.phase === 'uninitialized') {
      return shardNotFound(op.shardId);
    }
    if (!routedByEpoch(op, getEpoch(machine.shard))) {
      return authorizeRoutes(permissions, machine.shard) ?? epochError(this.#replicas, machine);
    }
    if (machine.isMerging) return serverIsBusy('shard_merging', busyRetryAfterMs);
    const group = this.#replicas.group(op.shardId);
    if (group === undefined) return leaderError(machine, group);
    try {
      if (needsLeader(op) && !group.isLeader()) return this.#forwardToLeader(op, machine, group, caller, permissions);
      return this.#begin(op, machine, group, caller, permissions);
    } catch (error) {
      if (error instanceof WireError) return invalidArgument('op', 'MALFORMED', error.message);
      throw error;
    }
  }

  /** `permissions` is null if the caller is unrestricted. */
  #begin(
    op: WireOp,
    machine: ShardStateMachine,
    group: ShardGroup,
    caller: Caller,
    permissions: Permissions | null,
  ): TypedError | null {
    const { shard, shardKeys: keys } = machine;
    const reads = this.#reads;
    switch (op.kind) {
      case OpKind.write:
        return this.#beginWrite(op, machine, group, caller, permissions);
      case OpKind.get:
      case OpKind.exists:
      case OpKind.batchGet: {
        const userKeys = op.kind === OpKind.batchGet ? decodeKeyList(op.body) : [op.body];
        const denied = permissions === null ? null : authorizeReads(permissions, shard, userKeys);
        if (denied !== null) return denied;
        const engineKeys = checkKeys(shard, keys, userKeys);
        if (!Array.isArray(engineKeys)) return engineKeys;
        const throttled = this.limiters.find(shard.keyspaceId)?.admit(userKeys.length) ?? null;
        if (throttled !== null) return throttled;
        if (reads.serveFromCache(op, machine, group, userKeys, engineKeys, caller)) return null;
        return this.#admit(op, caller, machine, group, (call) => reads.read(call, userKeys, engineKeys));
      }
      case OpKind.scan: {
        const scan = decodeScanOp(op.body);
        const rejection = findSpanError(permissions, shard, scan) ?? this.limiters.find(shard.keyspaceId)?.admit(1);
        return rejection ?? this.#admit(op, caller, machine, group, (call) => reads.scan(call, scan));
      }
      case OpKind.watch: {
        if (caller.watches === undefined) return invalidArgument('op', 'NEEDS_STREAM', 'a watch needs a batch stream');
        const scan = decodeScanOp(op.body);
        const rejection = findSpanError(permissions, shard, scan);
        if (rejection !== null) return rejection;
        const { version } = getEpoch(shard);
        return this.#admit(op, caller, machine, group, (call) => {
          const finish = (): void => this.watches.begin(call, version, permissions, scan);
          // The read index covers every change that other stores have delivered to watchers of this range.
          this.#batcher.add({ call, engineKeys: [], finish });
        });
      }
      case OpKind.copy: {
        const copy = decodeCopyOp(op.body);
        const rejection = findSpanError(permissions, shard, copy);
        return rejection ?? this.#admit(op, caller, machine, group, (call) => reads.copy(call, copy));
      }
      case OpKind.history: {
        const request = this.history.check(op.body, machine, permissions);
        if ('message' in request) return request;
        return this.#admit(op, caller, machine, group, (call) => this.history.start(call, request));
      }
      case OpKind.readSnapshot:
      case OpKind.watchMore:
      case OpKind.unknown:
        return invalidArgument('op', 'MALFORMED', 'this store does not support this kind of operation');
    }
  }

  #beginWrite(
    op: WireOp,
    machine: ShardStateMachine,
    group: ShardGroup,
    caller: Caller,
    permissions: Permissions | null,
  ): TypedError | null {
    if (op.body.length > writeBytesMax) return writeTooLarge();
    const write = new ShardWrite(decodeWriteCommand(op.body), machine.shardKeys);
    const priority = findPriority(write);
    // This check comes early, because rejections must be cheap under overload.
    const waitMs = this.admission.writeRetryDelayMs(priority);
    if (waitMs > 0) return serverIsBusy('write_delay', waitMs);
    const limiter = this.limiters.find(machine.shard.keyspaceId);
    const rejection = this.#checkProposal(machine, write, permissions) ?? limiter?.admitWrite(write, priority) ?? null;
    if (rejection !== null) return this.#auditRejection(caller, machine, write.mutations, rejection);
    const step = write.step?.content;
    if (step?.$case === 'reserve') {
      return this.#admit(op, caller, machine, group, (call) => this.reservations.execute(call, step.value));
    }
    const following =
      op.followingWrites === undefined
        ? noCommands
        : followingCommands(
            op,
            write,
            machine.shardKeys,
            (one) => this.#checkProposal(machine, one, permissions) === null && (limiter?.admitFollowing(one) ?? true),
          );
    if ('message' in following) return following;
    const start = (call: KvCall): void => {
      if (limiter?.isQuotaReached === true && mayGrow(write))
        this.#writes.startAtQuota(call, write, following, limiter);
      else this.#writes.start(call, write, following);
    };
    return this.#admit(op, caller, machine, group, start, priority);
  }

  #admit(
    op: WireOp,
    caller: Caller,
    machine: ShardStateMachine,
    group: ShardGroup,
    start: (call: KvCall) => void,
    priority?: Priority,
  ): TypedError | null {
    const limit = this.admission.admit(caller.load, op.shardId, contentBytes(op), priority);
    if (limit !== null) return serverIsBusy(limit, busyRetryAfterMs);
    const call = new KvCall(this, op, caller, machine, group);
    this.deadlines.add(call, opTimeoutMs(op));
    start(call);
    return null;
  }

  /** On a follower, forwards the operation if the caller allows it, and otherwise returns NotLeader. */
  #forwardToLeader(
    op: WireOp,
    machine: ShardStateMachine,
    group: ShardGroup,
    caller: Caller,
    permissions: Permissions | null,
  ): TypedError | null {
    const storeId = machine.findHost(group.leaderId());
    const rejection = leaderError(machine, group);
    if (!op.allowForward || op.kind === OpKind.watch || storeId === 0 || storeId === this.storeId) return rejection;
    // Authorize here, because the leader does not learn the client's identity.
    const denied = permissions === null ? null : authorizeOperation(permissions, machine, op, this.#revisionBounds);
    const mutations = op.kind === OpKind.write ? decodeWriteCommand(op.body).mutations : [];
    if (denied !== null) return this.#auditRejection(caller, machine, mutations, denied);
    return this.#admit(op, caller, machine, group, (call) => {
      this.counters.forwards++;
      call.isForwarded = true;
      this.#auditOutcome(call, mutations);
      call.proposed = true;
      const timeoutMs = opTimeoutMs(op);
      const payload = encodeOp({ ...op, allowForward: false, timeoutMs });
      this.#options
        .forward(storeId, payload, timeoutMs)
        .then(decodeResult)
        .then(
          ({ kind, body }) => call.complete(kind, body),
          (error: unknown) => {
            const unsent =
              error instanceof ForwardError && (error.reason === 'busy' || error.reason === 'notConnected');
            // If the request was sent, the connection failed or the response is malformed, so the outcome is
            // unknown.
            call.fail(op.kind === OpKind.write && !unsent ? undetermined(op.shardId, storeId) : rejection);
          },
        );
    });
  }

  /** Returns the error, after recording it for the audit log if the write is a client's range delete. */
  #auditRejection(
    caller: Caller,
    machine: ShardStateMachine,
    mutations: readonly Mutation[],
    error: TypedError,
  ): TypedError {
    if (isAudited(caller, mutations)) this.#options.audit.rejected(caller, machine, mutations, error);
    return error;
  }

  #auditOutcome(call: KvCall, mutations: readonly Mutation[]): void {
    if (isAudited(call.caller, mutations)) this.#options.audit.follow(call, mutations);
  }

  #checkProposal(machine: ShardStateMachine, write: ShardWrite, permissions: Permissions | null): TypedError | null {
    return (
      (permissions === null ? null : authorizeWrite(permissions, machine, write, this.#revisionBounds)) ??
      checkWrite(machine.shard, machine.shardKeys, write, this.#revisionBounds) ??
      checkVersion(write, this.#options.clusterVersion.current) ??
      checkTime(this.#options.clock, machine, write) ??
      this.#checkSpace(machine, write)
    );
  }

  #checkSpace({ shardId }: ShardStateMachine, write: ShardWrite): TypedError | null {
    if (this.#replicas.engine.writeBacklogBytes > engineBacklogBytesMax) {
      return serverIsBusy('engine_write_backlog', busyRetryAfterMs);
    }
    const isFull = this.diskFull || this.#replicas.group(shardId)?.needsFullDisk() === true;
    if (!isFull || !addsData(write.mutations)) return null;
    if (this.diskFull) return diskFull(this.storeId);
    const message = `the disks of other stores of shard ${shardId} are nearly full: delete data, or add a store`;
    return { ...diskFull(this.storeId), message };
  }
}

/** A forwarded range delete is recorded by the store that forwarded it, which knows the user. */
function isAudited({ identity }: Caller, mutations: readonly Mutation[]): boolean {
  return deletesRange(mutations) && identity !== otherStore;
}

/** Authorizes and validates a range read. */
function findSpanError(
  permissions: Permissions | null,
  shard: Shard,
  span: Parameters<typeof authorizeScan>[2],
): TypedError | null {
  return (permissions === null ? null : authorizeScan(permissions, shard, span)) ?? checkSpan(span);
}

function opTimeoutMs(op: WireOp): number {
  return op.timeoutMs === 0 ? opTimeoutDefaultMs : Math.min(op.timeoutMs, opTimeoutMaxMs);
}
