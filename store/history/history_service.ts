import type { Permissions } from '../../src/access/permissions.js';
import { classifyRoleChange, compareClaims, compareRecords } from '../../src/model/mirror_state.js';
import type { MirrorCommand, ShardMirror } from '../../src/gen/skerry/v1/mirror.js';
import { collectionGuardVersion } from '../../src/model/cluster_version.js';
import { encodeKey, inRange, type KeySpan, noKey } from '../../src/model/encoded_key.js';
import { historyStepMs, holdTtlMsMax, retainMsMax, retainMsMin } from '../../src/base/limits.js';
import { randomInt } from '../../src/base/runtime.js';
import { clipTimelines, cursorExpiredReason, describeNewTimeline, timelineIdEnd } from '../../src/model/timeline.js';
import { inMicrotask } from '../../src/base/microtask.js';
import {
  failedPrecondition,
  invalidArgument,
  keyNotInShard,
  permissionDenied,
  serverIsBusy,
  type TypedError,
} from '../../src/model/wire_errors.js';
import { toEncodedKey } from '../../src/storage/keys.js';
import {
  type CollectionGuard,
  type HistoryCommand,
  HistoryOp,
  HistoryResult,
  type ReadChanges,
  type ShardPosition,
} from '../../src/gen/skerry/v1/history.js';
import type { ProposalOutcome } from '../../src/consensus/host/host.js';
import { toDefinitionKey } from '../../src/net/wire/collection_rows.js';
import { ResultKind, WireError, type WireOp } from '../../src/net/wire/kv_codec.js';
import { decodeGenerated, encodeGenerated, asBuffer } from '../../src/net/wire/generated_messages.js';
import { authorizeRoutes, authorizeScan } from '../access/key_authorization.js';
import type { StoreAccess } from '../access/store_access.js';
import type { AuditRecords } from '../activity/audit_records.js';
import type { ClusterClock } from '../clock/cluster_clock.js';
import type { RevisionBounds } from '../clock/revision_bounds.js';
import type { Caller, KvCall } from '../kv/kv_call.js';
import { type DeadlineWheel, notInWheel } from '../kv/deadline_wheel.js';
import { checkSpan } from '../kv/kv_checks.js';
import type { ShardRead } from '../kv/fetch_queue.js';
import type { ShardOperation } from '../kv/shard_operation.js';
import type { ReadBatcher } from '../kv/read_batcher.js';
import { droppedError, epochError, leaderError, unreadableError } from '../kv/wrong_replica.js';
import { busyRetryAfterMs, clockAheadMsMax, guardsPerShardMax, nonAdminRevisionLeadMsMax } from '../limits.js';
import { checkPublishedRecord, markNewTimeline, reportDamage } from '../mirror/shard_mirror.js';
import type { Replicas } from '../replicas/replicas.js';
import type { ChangeListener } from '../shard/applied_changes.js';
import { needsTimeline, readPosition } from '../shard/apply_timeline.js';
import { getEpoch } from '../shard/descriptor.js';
import { proposeAdmin, proposeWrite } from '../shard/own_proposals.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { StoreParts } from '../store_parts.js';
import type { LockConflict } from '../transactions/lock_table.js';
import type { WriteOutcome } from '../shard/write_outcome.js';
import { changePageBytesMax, changeWaitMsMax, holdIdLengthMax, holdsMax } from './limits.js';
import { positionHeadBytes } from './log_rows.js';
import { type ChangePage, readChanges } from './read_changes.js';
import type { RestoredReplicas } from './restored_replicas.js';
import { comparePositions, findLastStart } from './shard_timelines.js';
import { findRecoveryBound, listStreams, resolvedRevision } from './shard_history.js';
import { pendingWrites } from '../transactions/visibility.js';

const noChanges: ChangePage = { changes: [], resolved: 0, position: noKey, more: false };

/** A decoded HistoryOp. */
export interface HistoryRequest extends KeySpan {
  readonly prefix: Buffer;
  readonly request: NonNullable<HistoryOp['request']>;
  /** The shard's version when the request arrived. */
  readonly version: number;
}

export interface HistoryServiceOptions extends Pick<StoreParts, 'runtime' | 'ancestry' | 'clusterVersion'> {
  readonly restored: Pick<RestoredReplicas, 'awaitsTimeline'>;
  readonly clock: ClusterClock;
  readonly replicas: Replicas;
  readonly access: StoreAccess;
  readonly audit: Pick<AuditRecords, 'roleChanged' | 'roleChangeRejected'>;
  readonly batcher: ReadBatcher;
  readonly deadlines: DeadlineWheel;
  readonly revisionBounds: RevisionBounds;
}

/** The requests that wait for the next changes of one replica. */
class ChangeWaiters implements ChangeListener {
  readonly checks = new Set<() => void>();
  #isPlanned = false;

  /** The checks run after the current apply pass, so that one response covers all of its changes. */
  changed(): void {
    if (this.#isPlanned) return;
    this.#isPlanned = true;
    inMicrotask(() => {
      this.#isPlanned = false;
      for (const check of [...this.checks]) check();
    });
  }
}

/**
 * Serves the history operations of the shards that this store leads: closing revisions, changing the
 * retention, the holds, the timeline and the mirroring state, adding guards, and reading the change log.
 *
 * A feed is a sequence of long polls that read from the log. The store keeps nothing for a consumer between
 * two requests, so a slow one costs no memory. A poll does not involve Raft and lets its shard hibernate.
 */
export class HistoryService implements ShardOperation<HistoryRequest> {
  readonly isLeaderOnly = true;
  /** The leader checks the permissions again after a wait, so it must know the caller. */
  readonly forwardedFor = 'unrestricted';
  /** The number of changes that were sent to clients. */
  changesSent = 0;
  readonly #options: HistoryServiceOptions;
  readonly #waiters = new Map<number, { readonly machine: ShardStateMachine; readonly waiters: ChangeWaiters }>();
  /** The replicas that have proposed a timeline while the clock was not verified. */
  readonly #unverifiedStarts = new WeakSet<ShardStateMachine>();

  constructor(options: HistoryServiceOptions) {
    this.#options = options;
  }

  decode({ body }: WireOp, { shard }: ShardStateMachine): HistoryRequest {
    const { request, ...op } = decodeGenerated(HistoryOp, body);
    if (request === undefined) throw new WireError('this store does not support this request: upgrade the store');
    const span = { startKey: asBuffer(op.startKey), endKey: asBuffer(op.endKey), prefix: asBuffer(op.prefix) };
    return { ...span, request, version: getEpoch(shard).version };
  }

  authorize(op: HistoryRequest, { shard }: ShardStateMachine, permissions: Permissions): TypedError | null {
    const keyspacePermissions = permissions.forKeyspace(shard.keyspaceId);
    switch (op.request.$case) {
      case 'status':
      case 'close':
        return authorizeRoutes(permissions, shard);
      case 'read':
        return authorizeScan(permissions, shard, op);
      case 'hold':
      case 'release':
        return keyspacePermissions.read.isAll ? null : permissionDenied(permissions.user, 'read', shard.keyspaceId);
      case 'guard':
        return keyspacePermissions.write.has(asBuffer(op.request.value.prefix))
          ? null
          : permissionDenied(permissions.user, 'write', shard.keyspaceId);
      case 'setRetention':
      case 'mirror':
      case 'startTimeline':
        return keyspacePermissions.admin ? null : permissionDenied(permissions.user, 'admin', shard.keyspaceId);
    }
  }

  validate(op: HistoryRequest, machine: ShardStateMachine, permissions: Permissions | null): TypedError | null {
    const { shard } = machine;
    const record = op.request.$case === 'mirror' ? op.request.value.record : undefined;
    return (
      checkSpan(op) ??
      (inRange(op.startKey, shard.startKey, shard.endKey) ? null : keyNotInShard(shard, op.startKey)) ??
      this.#checkArguments(op.request, permissions === null || permissions.forKeyspace(shard.keyspaceId).admin) ??
      (op.request.$case === 'guard' ? this.#checkGuard(op.request.value, machine) : this.#checkRestore(op, machine)) ??
      checkPublishedRecord(this.#readMirror(machine), record)
    );
  }

  cost(): number {
    return 0;
  }

  /** A command takes the claim before it asks for a role, so most rejections have no change to name. */
  rejected({ request }: HistoryRequest, machine: ShardStateMachine, caller: Caller, error: TypedError): void {
    if (request.$case !== 'mirror') return;
    const { claim, record } = request.value;
    const before = machine.state.mirror?.record;
    const change = (record === undefined ? null : classifyRoleChange(before, record)) ?? 'Claim';
    const details = {
      change,
      peer: before?.peer,
      claimEpoch: claim?.epoch ?? 0,
      claimSessionId: claim?.sessionId ?? 0,
    };
    this.#options.audit.roleChangeRejected(caller, machine, details, error);
  }

  run(op: HistoryRequest, call: KvCall): void {
    const { request } = op;
    if (request.$case === 'status') this.#status(call, op, request.value);
    else if (request.$case === 'close') this.#close(call, op, request.value);
    else if (request.$case === 'read') this.#poll(call, op, request.value);
    else if (request.$case === 'mirror') this.#mirror(call, op, request.value);
    else if (request.$case === 'startTimeline') this.#startTimeline(call, op, request.value);
    else if (request.$case === 'guard') this.#guard(call, op, request.value);
    else this.#configure(call, op, request);
  }

  /** Must be called when a shard's descriptor, leader or history has changed. */
  shardChanged(shardId: number): void {
    this.#waiters.get(shardId)?.waiters.changed();
  }

  #checkArguments(request: HistoryRequest['request'], isAdmin: boolean): TypedError | null {
    switch (request.$case) {
      case 'close':
        // A revision far in the future would make the transactions of other users miss their deadline.
        return this.#options.revisionBounds.allows(request.value, isAdmin ? clockAheadMsMax : nonAdminRevisionLeadMsMax)
          ? null
          : invalidArgument('revision', 'REVISION_TOO_LATE', 'the revision is too far ahead of the clock');
      case 'read': {
        const { position, after } = request.value;
        if (after < Number.MAX_SAFE_INTEGER && (position.length === 0 || position.length >= positionHeadBytes)) {
          return checkSpan({ startKey: asBuffer(position).subarray(positionHeadBytes), endKey: noKey });
        }
        return invalidArgument('position', 'MALFORMED', 'the position must be one that an earlier page returned');
      }
      case 'setRetention':
        return request.value === 0 || (request.value >= retainMsMin && request.value <= retainMsMax)
          ? null
          : invalidArgument('retention', 'OUT_OF_RANGE', `the retention must be ${retainMsMin} to ${retainMsMax} ms`);
      case 'hold':
        return request.value.ttlMs > 0 && request.value.ttlMs <= holdTtlMsMax
          ? checkHoldId(request.value.id)
          : invalidArgument('ttl_ms', 'OUT_OF_RANGE', `a hold must last 1 to ${holdTtlMsMax} ms`);
      case 'release':
        return checkHoldId(request.value);
      case 'mirror':
        return checkMirrorCommand(request.value);
      case 'guard':
      case 'startTimeline':
      case 'status':
        return null;
    }
  }

  #checkGuard(guard: CollectionGuard, { shard, state }: ShardStateMachine): TypedError | null {
    if (this.#options.clusterVersion.current.active < collectionGuardVersion) {
      return failedPrecondition('VERSION_UNSUPPORTED', `a guard needs cluster version ${collectionGuardVersion}`);
    }
    if ((state.guards?.size ?? 0) >= guardsPerShardMax) {
      const message = `a shard guards at most ${guardsPerShardMax} collections with indexes: split it, or delete some`;
      return failedPrecondition('TOO_MANY_COLLECTIONS', message);
    }
    const prefix = asBuffer(guard.prefix);
    if (!encodeKey(shard.partitioning, toDefinitionKey(prefix)).equals(guard.definitionKey)) {
      return invalidArgument('definition_key', 'MALFORMED', 'the definition must be that of the prefix');
    }
    return checkSpan({ startKey: asBuffer(guard.startKey), endKey: asBuffer(guard.endKey), prefix });
  }

  #guard(call: KvCall, op: HistoryRequest, value: CollectionGuard): void {
    const applied = ({ kind }: WriteOutcome): void => {
      if (kind === 'refused') call.fail(serverIsBusy('shard_merging', busyRetryAfterMs));
      else this.#respond(call, op);
    };
    proposeAdmin(call.group, { $case: 'addGuard', value }, whenApplied(call, applied));
  }

  /** A restored replica serves nothing of its history until it is on a new timeline (INV-74). */
  #checkRestore({ request }: HistoryRequest, machine: ShardStateMachine): TypedError | null {
    return request.$case !== 'startTimeline' && this.#options.restored.awaitsTimeline(machine)
      ? serverIsBusy('restore', busyRetryAfterMs)
      : null;
  }

  /** Until the new timeline has started, only this store knows that its replica has gone back. */
  #readMirror(machine: ShardStateMachine): ShardMirror | null {
    const { mirror } = machine.state;
    return mirror !== null && this.#options.restored.awaitsTimeline(machine) ? markNewTimeline(mirror) : mirror;
  }

  #startTimeline(call: KvCall, op: HistoryRequest, position: ShardPosition): void {
    const { machine, group } = call;
    const { clock, runtime } = this.#options;
    const restored = { keyspaceId: machine.shard.keyspaceId, startKey: op.startKey, endKey: op.endKey, position };
    // The timeline must start after the restored position, or the restored store would request another.
    const isEarly = comparePositions(readPosition(machine), position) < 0;
    if (!needsTimeline(machine, restored)) this.#respond(call, op);
    else if (isEarly || (!clock.isVerified && this.#unverifiedStarts.has(machine))) {
      call.fail(serverIsBusy(isEarly ? 'restore' : 'clock_unverified', busyRetryAfterMs));
    } else {
      if (!clock.isVerified) this.#unverifiedStarts.add(machine);
      const value = { id: randomInt(runtime, 1, timelineIdEnd), restored };
      proposeAdmin(
        group,
        { $case: 'timeline', value },
        whenApplied(call, () => this.#respond(call, op)),
      );
    }
  }

  /** A write lock can belong to an acknowledged transaction whose revision this shard has not seen yet. */
  #status(call: KvCall, op: HistoryRequest, waitsForLocks: boolean): void {
    const { machine } = call;
    const { batcher } = this.#options;
    let existing: readonly LockConflict[] | undefined;
    const finish = (): void => {
      existing ??= waitsForLocks ? writeLocksIn(machine, op) : [];
      const lock = existing.find((one) => machine.locks.has(one));
      // Snapshots and feeds begin with the request that waits for locks.
      const obstacle = waitsForLocks ? machine.findReadObstacle() : null;
      if (obstacle !== null) call.fail(unreadableError(machine, obstacle));
      else if (lock === undefined) this.#respond(call, op);
      else batcher.waitForLock(read, lock);
    };
    const read: ShardRead = { call, engineKeys: [], finish };
    batcher.add(read);
  }

  /** Raises the shard's revision through its log, and then waits for the transactions that began earlier. */
  #close(call: KvCall, op: HistoryRequest, revision: number): void {
    const { machine, group } = call;
    const waitForLocks = (): void => {
      const older = writeLocksIn(machine, op).find(({ lock }) => lock.revision < revision);
      if (older === undefined) this.#respond(call, op);
      else call.waitForLock(older, waitForLocks);
    };
    if (machine.revision >= revision) {
      waitForLocks();
      return;
    }
    const applied = (): void => {
      this.shardChanged(machine.shardId);
      if (machine.revision >= revision) waitForLocks();
      else call.fail(epochError(this.#options.replicas, machine));
    };
    proposeWrite(group, [], whenApplied(call, applied), revision - 1);
  }

  #configure(call: KvCall, op: HistoryRequest, change: NonNullable<HistoryCommand['change']>): void {
    const { machine, group } = call;
    const applied = (): void => {
      const holds = machine.state.history?.holds ?? [];
      if (change.$case === 'hold' && holds.length >= holdsMax && holds.every(({ id }) => id !== change.value.id)) {
        const message = `the keyspace already has ${holdsMax} holds on its history: wait until a backup has finished`;
        call.fail(failedPrecondition('TOO_MANY_HOLDS', message));
      } else this.#respond(call, op);
    };
    const command = { nowMs: machine.nextTimeMs(), change };
    proposeAdmin(group, { $case: 'history', value: command }, whenApplied(call, applied));
  }

  #mirror(call: KvCall, op: HistoryRequest, value: MirrorCommand): void {
    const applied = ({ kind }: WriteOutcome): void => {
      if (kind === 'refused') call.fail(serverIsBusy('shard_merging', busyRetryAfterMs));
      else this.#respond(call, op);
    };
    const before = call.machine.state.mirror?.record;
    proposeAdmin(call.group, { $case: 'mirror', value }, (outcome) => {
      // The change is recorded even if its caller has gone, as after Ctrl-C.
      const after = call.machine.state.mirror?.record;
      if (outcome.status === 'applied' && after !== undefined && compareRecords(after, value.record) === 0) {
        const change = classifyRoleChange(before, after);
        const details = { peer: after.peer ?? before?.peer, claimEpoch: after.claim?.epoch ?? 0 };
        if (change !== null) this.#options.audit.roleChanged(call.caller, call.machine, { change, ...details });
      }
      whenApplied(call, applied)(outcome);
    });
  }

  /** Waits until there is something to report, or until the request's waiting time has passed. */
  #poll(call: KvCall, op: HistoryRequest, read: ReadChanges): void {
    const { machine, group } = call;
    const { batcher, deadlines } = this.#options;
    const range = machine.shardKeys.scanRange(op);
    const isReady = (): boolean =>
      call.isDone ||
      !group.isLeader() ||
      (this.#checkShard(call, op) ?? checkLog(machine, op, read)) !== null ||
      resolvedRevision(machine, range) > read.after;
    const respond = (): void => {
      if (group.isLeader()) batcher.run({ call, engineKeys: [], finish: () => this.#readPage(call, op, read) });
      else call.fail(leaderError(machine, group));
    };
    const { endKey } = machine.shard;
    const spansShards = endKey.length > 0 && (op.endKey.length === 0 || op.endKey.compare(endKey) > 0);
    if (read.waitMs === 0 || spansShards || isReady()) {
      respond();
      return;
    }
    const stopWaiting = (): void => {
      deadlines.remove(timeout);
      unsubscribe();
      respond();
    };
    const timeout = { ...notInWheel, expire: stopWaiting };
    const unsubscribe = this.#subscribe(machine, () => {
      if (isReady()) stopWaiting();
    });
    deadlines.add(timeout, Math.min(read.waitMs, changeWaitMsMax));
    this.#refreshIdleShard(call);
  }

  /**
   * Advances the revision of an idle shard once per retention step. A cursor would otherwise keep an old
   * revision for it, and would expire when the shard is merged with a busy one.
   */
  #refreshIdleShard({ machine, group }: KvCall): void {
    const retainMs = machine.state.history?.retainMs ?? 0;
    if (retainMs === 0 || machine.nextTimeMs() - machine.timeUs / 1000 < historyStepMs(retainMs)) return;
    // If the proposal fails, the next poll repeats it.
    proposeWrite(group, [], () => this.shardChanged(machine.shardId));
  }

  /** Calls `check` after changes to the replica. Returns a function that unsubscribes. */
  #subscribe(machine: ShardStateMachine, check: () => void): () => void {
    const { shardId, changes } = machine;
    const known = this.#waiters.get(shardId);
    const waiters = known?.machine === machine ? known.waiters : new ChangeWaiters();
    if (waiters.checks.size === 0) {
      this.#waiters.set(shardId, { machine, waiters });
      changes.subscribe(waiters);
    }
    waiters.checks.add(check);
    return () => {
      waiters.checks.delete(check);
      if (waiters.checks.size > 0) return;
      changes.unsubscribe(waiters);
      if (this.#waiters.get(shardId)?.waiters === waiters) this.#waiters.delete(shardId);
    };
  }

  async #readPage(call: KvCall, op: HistoryRequest, read: ReadChanges): Promise<void> {
    const { machine } = call;
    const { replicas, access } = this.#options;
    const { after } = read;
    const check = (): TypedError | null => this.#checkShard(call, op) ?? checkLog(machine, op, read);
    const { state } = machine;
    const range = machine.shardKeys.scanRange(op);
    const upTo = Math.min(resolvedRevision(machine, range), read.upTo ?? Infinity);
    let error = check();
    let page = { ...noChanges, resolved: after, position: read.position };
    if (error === null && state.history !== null && upTo > after) {
      const span = { startKey: toEncodedKey(range.start), endKey: toEncodedKey(range.end), prefix: op.prefix };
      const pageBytes = Math.min(read.pageBytes || changePageBytesMax, changePageBytesMax);
      const query = { ...span, after, position: asBuffer(read.position), upTo, pageBytes };
      const isEmpty = range.start.compare(range.end) >= 0;
      page = await readChanges(
        replicas.engine,
        machine.shard,
        isEmpty ? [] : listStreams(state.history, machine),
        query,
      );
      // The rows may have been trimmed or replaced by a Raft snapshot while they were read.
      error = check() ?? (machine.state === state ? null : serverIsBusy('snapshot', busyRetryAfterMs));
    }
    // The caller's permissions may have changed while the request waited.
    const { error: unauthenticated, permissions = null } = access.admit(call.caller);
    error = unauthenticated ?? (permissions === null ? null : this.authorize(op, machine, permissions)) ?? error;
    if (error !== null) call.fail(error);
    else {
      this.changesSent += page.changes.length;
      this.#respond(call, op, page);
    }
  }

  /** Returns the error if the replica no longer has the keys for which the request was admitted. */
  #checkShard({ machine }: KvCall, { version }: HistoryRequest): TypedError | null {
    const { replicas } = this.#options;
    const obstacle = replicas.machine(machine.shardId) === machine ? machine.findReadObstacle() : 'absent';
    // A mirror reads and changes the state of a standby during its copy.
    if (obstacle !== null && obstacle !== 'incomplete') return unreadableError(machine, obstacle);
    return getEpoch(machine.shard).version === version ? null : epochError(replicas, machine);
  }

  #respond(call: KvCall, op: HistoryRequest, page = noChanges): void {
    const error = this.#checkShard(call, op);
    if (error !== null) {
      call.fail(error);
      return;
    }
    const { machine } = call;
    const { history } = machine.state;
    const isRead = op.request.$case === 'read';
    const timelines = clipTimelines(machine.state.timelines, op);
    const startedAt = findLastStart(timelines);
    const result: HistoryResult = {
      shardId: machine.shardId,
      endKey: machine.shard.endKey,
      revision: machine.revision,
      timeMs: machine.nextTimeMs(),
      logFrom: history === null ? undefined : Math.max(history.logFrom, startedAt),
      retainMs: history?.retainMs ?? 0,
      holds: history?.holds.length ?? 0,
      mirror: isRead ? undefined : (reportDamage(this.#readMirror(machine)) ?? undefined),
      // Clients of 0.7.0 ignore the timelines without this flag.
      hasTimelines: true,
      timelines: isRead ? [] : timelines,
      ...page,
    };
    if (op.request.$case === 'status' || op.request.$case === 'mirror') {
      result.restoredAtMs = this.#options.ancestry.lastRestoreAtMs;
      const bound = history === null ? 0 : findRecoveryBound(history, getEpoch(machine.shard), result.mirror?.record);
      result.recoveredUpTo = Math.max(bound, startedAt);
    }
    call.complete(ResultKind.history, encodeGenerated(HistoryResult, result));
  }
}

function checkMirrorCommand({ claim, record }: MirrorCommand): TypedError | null {
  const isValid = (claim?.sessionId ?? 0) > 0 && (record === undefined || compareClaims(record.claim, claim) === 0);
  return isValid ? null : invalidArgument('claim', 'MALFORMED', 'a command and its record must have the same claim');
}

function checkHoldId(id: string): TypedError | null {
  if (id.length > 0 && id.length <= holdIdLengthMax) return null;
  return invalidArgument('id', 'OUT_OF_RANGE', `the id of a hold must have 1 to ${holdIdLengthMax} characters`);
}

/** Returns the error if the shard's log does not continue what a reader has received. */
function checkLog(
  machine: ShardStateMachine,
  span: KeySpan,
  { after, timelines: known }: ReadChanges,
): TypedError | null {
  const { shardId } = machine;
  const { history } = machine.state;
  const timelines = clipTimelines(machine.state.timelines, span);
  const isUnknown = known !== undefined && timelines.some(({ id }) => !known.ids.includes(id));
  // A bare revision, and a client of an earlier release, can be judged only by the revision.
  if (isUnknown || after < findLastStart(timelines))
    return failedPrecondition(cursorExpiredReason, describeNewTimeline(`shard ${shardId}`));
  if (history === null) {
    const remedy = 'turn it on with `skerry keyspace history set NAME --retain 24h`';
    return failedPrecondition('HISTORY_OFF', `shard ${shardId} keeps no history of its changes: ${remedy}`);
  }
  if (after >= history.logFrom) {
    const obstacle = machine.findReadObstacle();
    return obstacle === null ? null : unreadableError(machine, obstacle);
  }
  const problem = `the changes after ${formatRevisionTime(after)} are no longer available`;
  const window = `the history of shard ${shardId} begins at ${formatRevisionTime(history.logFrom)}`;
  return failedPrecondition(cursorExpiredReason, `${problem}; ${window}: start again from a snapshot`);
}

function formatRevisionTime(revision: number): string {
  return new Date(revision / 1000).toISOString();
}

function writeLocksIn({ locks, shardKeys }: ShardStateMachine, span: KeySpan): LockConflict[] {
  return [...pendingWrites(locks, shardKeys.scanRange(span))];
}

/** All history commands are idempotent, so the client retries one whose outcome is unknown. */
function whenApplied(
  call: KvCall,
  applied: (result: WriteOutcome) => void,
): (outcome: ProposalOutcome<WriteOutcome>) => void {
  return (outcome) => {
    if (outcome.status !== 'applied') {
      call.fail(droppedError(call, outcome.status === 'dropped' ? outcome.reason : 'notLeader', outcome.leaderId));
    } else if (!call.isDone) applied(outcome.result);
  };
}
