import { assert, must } from '../../src/base/assert.js';
import { describeVersionRange, supportedVersions } from '../../src/base/cluster_version.js';
import type { Row } from '../../src/engine/engine.js';
import { lockKey, replicaKey, type RowRange, sessionKey } from '../../src/engine/keys.js';
import type {
  ChecksumCommand,
  CommitMergeCommand,
  RepairTimeCommand,
  SessionRecord,
  SplitCommand,
} from '../../src/gen/skerry/v1/kv.js';
import { ConfChangeContext, ReplicaState } from '../../src/gen/skerry/v1/kv.js';
import { type MergingInto, Shard } from '../../src/gen/skerry/v1/meta.js';
import type {
  ApplyContext,
  GroupSpec,
  Readiness,
  StagedSnapshot,
  StateMachine,
  StateSnapshot,
} from '../../src/multiraft/host.js';
import type { Command, EntryStamp } from '../../src/wire/entry_codec.js';
import type { Finding } from '../../src/wire/kv_codec.js';
import type { ConfChange } from '../../src/raft/confchange/conf_change.js';
import type { ConfState, SnapshotMeta } from '../../src/raft/message.js';
import { decodeRow, expiresAtMsOf, isExpired, mayExpire, rowHead } from '../../src/wire/row_codec.js';
import { type ChecksumRequest, RowChanges } from './checksums.js';
import { acceptableChange, epochOf, replicasOf, sameEpoch } from './descriptor.js';
import { commitMerge, forbidMerge, type MergeRefusal, prepareMerge, rollbackMerge } from './merge_rules.js';
import { decodeAdmin, decoded } from './own_proposals.js';
import { addReplica, buryReplica, dropRows, initialPosition } from './replica_records.js';
import { encodeReplicaRecord, encodeSessionRecord, recordAt } from './replica_records.js';
import { mergeSessions } from './session_merge.js';
import { type SessionChange, SessionTable } from './session_table.js';
import { ShardKeys } from './shard_keys.js';
import {
  addKeysToRead,
  applyToRow,
  highestStepRevision,
  endsOrAsks,
  checkConditions,
  ShardWrite,
} from './shard_write.js';
import type { RowWatcher, RowWriter } from './shard_write.js';
import { installShardSnapshot, openShardSnapshot, snapshotFormatVersion } from '../snapshots/shard_snapshot.js';
import type { SnapshotHost } from '../snapshots/shard_snapshot.js';
import { splitShard } from './split_shard.js';
import { conclude, findWriteBlocker, prepare, recordCommit, type StepTarget } from '../transactions/apply_step.js';
import { LockTable } from '../transactions/lock_table.js';
import { LeaderClock, type TimeSource } from '../clock/leader_clock.js';
import type { ShardInstant } from './shard_clock.js';
import { UnknownCommandError } from './unknown_command.js';
import { clockLeadUsMax, revisionLeadUsMax } from '../limits.js';
import type { WriteOutcome } from './write_outcome.js';

const noKey: Buffer = Buffer.alloc(0);

/**
 *   uninitialized ──first snapshot──▶ installing ──▶ normal ──removed from the group──▶ removed
 *                                         ▲            │
 *                                         └──snapshot──┘
 */
export type ReplicaPhase =
  | 'uninitialized'
  | 'normal'
  | 'installing'
  /** It has applied its own removal. It serves no requests, but votes until it is destroyed. */
  | 'leaving'
  | 'removed';

export interface ShardState {
  readonly replicaId: number;
  readonly shard: Shard;
  readonly phase: 'uninitialized' | 'normal';
  readonly applied: GroupSpec['applied'];
  readonly sessions: SessionTable;
  /** Defaults to an empty table. */
  readonly locks?: LockTable;
}

/** What a shard needs from its store. */
export interface ShardHost extends SnapshotHost {
  readonly storeId: number;
  /**
   * Reserves the right-hand replica of a split until splitDone(). Returns false if this store has or had a
   * later replica of that shard, in which case the caller drops the rows.
   */
  reserveChild(shardId: number, replicaId: number): boolean;
  /** The batch with the child's record was handed to the engine. Starts the child's peer. */
  splitDone(child: SplitChild): void;
  readonly merges: MergeHost;
  readonly repairs: RepairHost;
  readonly time: TimeSource;
  /** The shard has a new descriptor, and perhaps a new range. */
  descriptorChanged(replica: ShardStateMachine): void;
  leaderChanged(replica: ShardStateMachine, leaderId: number): void;
  /** The shard's lock table has changed. */
  locksChanged(shardId: number): void;
  /** Requests a checksum as of this entry. Called before the current batch is handed to the engine. */
  takeChecksum(request: ChecksumRequest): void;
}

/** What a shard needs from its store to merge (merge_rules.ts). */
export interface MergeHost {
  /** Whether the local replica of the source has applied enough of its log for the merge. */
  readiness(source: Shard, into: MergingInto): Readiness;
  /** Retires the replica of a source that is ready, and transfers its keys to the caller. */
  takeSource(source: Shard, into: MergingInto): ShardStateMachine;
  /** Called when the batch with the merged shard and the source's tombstone is in the engine. */
  done(targetShardId: number, source: ShardStateMachine): void;
  /**
   * Retires and returns the local replicas that were merged into `shard`, whose snapshot contains their rows.
   */
  takeMerged(shard: Shard): readonly ShardStateMachine[];
  /** The snapshot is installed, and with it the tombstones of these replicas. */
  installed(taken: readonly ShardStateMachine[]): void;
}

/** What a shard needs from its store to set its time back (store/clock/repair_preparation.ts). */
export interface RepairHost {
  /**
   * Whether the replica's expired rows are deleted. If not, this starts the work, and the entry is retried.
   */
  isPrepared(machine: ShardStateMachine, timeMs: number): boolean;
  /** Returns the rows whose expiry must move back; null if the replica is not prepared. */
  takeRows(machine: ShardStateMachine): readonly Row[] | null;
}

export interface SplitChild extends Required<Omit<ShardState, 'phase' | 'applied'>> {
  readonly parentShardId: number;
}

/**
 * The replicated state machine of one shard, with its rows, sessions, locks and descriptor.
 *
 * All effects of a batch of entries go into one engine batch together with the applied position (INV-21), so
 * the two are always consistent after a crash. The in-memory state (`shard`, `sessions` and the position) may
 * be ahead of the engine by the batch that is being built, but is never behind it.
 */
export class ShardStateMachine implements StateMachine {
  readonly replicaId: number;
  readonly snapshotFormatVersion = snapshotFormatVersion;
  /** Reads served and writes applied since the start. */
  readsTaken = 0;
  writesTaken = 0;
  /** Null if the shard has no watches. */
  watcher: RowWatcher | null = null;
  /**
   * The engine keys, as strings, that the expiry sweeper is reading outside the log order. A write removes
   * its key from the set. It is null if no such read is running or the descriptor has changed since.
   */
  unwritten: Set<string> | null = null;
  /** True while the leader keeps new transactions out, so that it can repair the shard's time. */
  isAwaitingRepair = false;
  private readonly host: ShardHost;
  /** Null unless this replica is the leader. */
  private leaderClock: LeaderClock | null = null;
  private current: Shard;
  private currentPhase: Exclude<ReplicaPhase, 'leaving'>;
  private isMember: boolean;
  /** Created lazily. */
  private keysMade: ShardKeys | null = null;
  private sessions: SessionTable;
  private lockTable: LockTable;
  /** The encoded replica record without its position. Created lazily. */
  private recordHead: Buffer | null = null;
  private appliedIndex = 0;
  private appliedTerm = 0;
  /** The current batch's changes to rows and sessions. Tracked only if the batch has a checksum command. */
  private changes: RowChanges | null = null;

  constructor(host: ShardHost, state: ShardState) {
    this.host = host;
    this.replicaId = state.replicaId;
    // A copy, because a list made by the decoder has spare capacity.
    this.current = { ...state.shard, replicas: state.shard.replicas.slice() };
    this.currentPhase = state.phase;
    this.isMember = isMemberOf(state.shard, state.replicaId);
    this.sessions = state.sessions;
    this.lockTable = state.locks ?? new LockTable();
    this.moveTo(state.applied.index, state.applied.term);
  }

  /** The descriptor as of the last applied entry. */
  get shard(): Shard {
    return this.current;
  }

  get shardId(): number {
    return this.current.shardId;
  }

  get phase(): ReplicaPhase {
    return this.currentPhase === 'normal' && !this.isMember ? 'leaving' : this.currentPhase;
  }

  get applied(): GroupSpec['applied'] {
    return { index: this.appliedIndex, term: this.appliedTerm };
  }

  get shardKeys(): ShardKeys {
    return (this.keysMade ??= new ShardKeys(this.current));
  }

  /** True while the shard is neither read nor written because it waits for its merge. */
  get isMerging(): boolean {
    return this.current.merge?.into !== undefined;
  }

  /** Whether entries may have an expiry. */
  get mayExpire(): boolean {
    return this.sessions.mayExpire;
  }

  /** The last revision: microseconds since the Unix epoch. */
  get revision(): number {
    return this.sessions.clock.revision;
  }

  /** The time that decides what has expired: microseconds since the Unix epoch. */
  get timeUs(): number {
    return this.sessions.clock.timeUs;
  }

  /** How often the time has been set back. */
  get timeEpoch(): number {
    return this.sessions.clock.epoch;
  }

  /** True if the engine has the shard's rows as of the applied position. */
  get hasRows(): boolean {
    return this.currentPhase === 'normal';
  }

  /**
   * The time that the next write would give the shard, in milliseconds. A follower knows only the current
   * one.
   */
  nextTimeMs(): number {
    const { clock } = this.sessions;
    return this.leaderClock?.nowMs(clock) ?? clock.timeMs;
  }

  /**
   * How far the shard's time is ahead of the cluster time, in milliseconds; 0 if it is not, or that is
   * unknown.
   */
  leadMs(): number {
    const { clock } = this.host.time;
    return clock.isVerified ? Math.max(0, this.nextTimeMs() - clock.nowMs()) : 0;
  }

  stamp(): EntryStamp {
    const { clock } = this.sessions;
    return (this.leaderClock ?? new LeaderClock(this.host.time, clock)).stamp(clock);
  }

  /** The shard's transaction locks and commit records, as of the last applied entry. */
  get locks(): LockTable {
    return this.lockTable;
  }

  sessionRows(): IterableIterator<[sessionId: number, record: SessionRecord]> {
    return this.sessions.rows();
  }

  readiness(commands: readonly Command[]): Readiness {
    const repair = this.repairIn(commands);
    if (repair !== null && !this.host.repairs.isPrepared(this, repair.timeMs)) return 'later';
    for (const { kind, bytes } of commands) {
      const command = kind === 'admin' ? decodeAdmin(bytes) : undefined;
      if (command?.$case !== 'commitMerge') continue;
      const merge = commitMerge(this.current, command.value);
      return typeof merge === 'string' ? 'alone' : this.host.merges.readiness(merge.source, merge.into);
    }
    // Whether a repair has an effect can depend on the entries before it, so it never shares their batch.
    return commands.some(isRepair) ? 'alone' : 'any';
  }

  keysToRead(commands: readonly Command[], isWhole = false): readonly Buffer[] | null {
    const keys: Buffer[] = [];
    for (const command of commands) {
      if (command.kind === 'admin' && decodeAdmin(command.bytes).$case === 'checksum')
        this.changes ??= new RowChanges(this.appliedIndex);
      const write = ShardWrite.of(command, this.shardKeys);
      if (write !== null) addKeysToRead(write, keys, isWhole);
    }
    return keys.length === 0 ? null : keys;
  }

  apply(index: number, term: number, commands: readonly Command[], ctx: ApplyContext): readonly WriteOutcome[] {
    if (this.currentPhase === 'removed') return commands.map(() => ({ kind: 'removed' }));
    const { clusterVersion } = ctx.stamp;
    if (clusterVersion > supportedVersions.max) {
      const supported = describeVersionRange(supportedVersions);
      throw new UnknownCommandError(`an entry of cluster version ${clusterVersion}, and it supports ${supported}`);
    }
    this.moveTo(index, term);
    // The repair goes first, because the rows were prepared for the state before this entry.
    const repair = this.repairIn(commands);
    if (repair !== null) this.repairTime(repair.timeMs, ctx);
    return commands.map((command) => {
      const write = ShardWrite.of(command, this.shardKeys);
      return write === null ? this.applyAdmin(command.bytes, ctx) : this.applyWrite(index, write, ctx);
    });
  }

  acceptConfChange(change: ConfChange): boolean {
    if (this.currentPhase === 'removed' || this.isMerging || !acceptableChange(this.current, change)) return false;
    const context = decoded(ConfChangeContext, change.context);
    return context !== undefined && sameEpoch(context.epoch, this.current.epoch);
  }

  applyConfChange(index: number, term: number, change: ConfChange | null, confState: ConfState): WriteOutcome {
    if (this.currentPhase === 'removed') return { kind: 'removed' };
    this.moveTo(index, term);
    if (change === null) return { kind: 'refused', reason: 'epoch' };
    const context = decoded(ConfChangeContext, change.context);
    const added = new Map(context?.replicas.map((r) => [r.replicaId, r.storeId]) ?? []);
    const replicas = replicasOf(confState, (id) => added.get(id) ?? this.hostOf(id));
    const { confVer, version } = epochOf(this.current);
    this.setShard({ ...this.current, replicas, epoch: { confVer: confVer + 1, version } });
    this.host.descriptorChanged(this);
    return { kind: 'changed', shard: this.current };
  }

  finishBatch(ctx: ApplyContext): void {
    if (this.currentPhase === 'removed') return;
    assert(this.currentPhase === 'normal', 'entries are applied to an initialized replica only');
    this.writeSessions(ctx);
    this.changes = null;
    const { replicaId, current: shard } = this;
    this.recordHead ??= encodeReplicaRecord({ replicaId, state: ReplicaState.NORMAL, shard });
    ctx.batch.put(replicaKey(shard.shardId), recordAt(this.recordHead, this.appliedIndex, this.appliedTerm));
  }

  hostOf(replicaId: number): number {
    // There are few replicas: a loop costs less time and memory than a map.
    for (const replica of this.current.replicas) if (replica.replicaId === replicaId) return replica.storeId;
    return 0;
  }

  openSnapshot(): Promise<StateSnapshot> {
    return openShardSnapshot(this.host.engine, this.shardId);
  }

  async installSnapshot(meta: SnapshotMeta, descriptor: Buffer, staged: StagedSnapshot): Promise<void> {
    assert(this.currentPhase !== 'removed', 'a removed replica gets no snapshot');
    const { engine, merges } = this.host;
    engine.writeHeld();
    const previous = this.currentPhase === 'uninitialized' ? null : this.current;
    this.currentPhase = 'installing';
    this.changes = null;
    this.setShard(Shard.decode(descriptor));
    const taken = merges.takeMerged(this.current);
    this.host.descriptorChanged(this);
    const { replicaId, current: shard } = this;
    const installation = { replicaId, shard, appliedIndex: meta.index, appliedTerm: meta.term, previous, taken };
    const { sessions, locks } = await installShardSnapshot(this.host, installation, staged);
    merges.installed(taken);
    // Another part of the store may have destroyed the replica in the meantime.
    if (this.phase === 'removed') return;
    this.sessions = SessionTable.load(sessions);
    this.lockTable = LockTable.load(locks);
    this.moveTo(meta.index, meta.term);
    this.currentPhase = 'normal';
    this.host.descriptorChanged(this);
  }

  leaderChanged(leaderId: number, _term: number, isLeader: boolean): void {
    this.leaderClock = isLeader ? new LeaderClock(this.host.time, this.sessions.clock) : null;
    this.host.leaderChanged(this, leaderId);
  }

  /** Stops applying and serving, because the store is destroying the replica outside the log order. */
  markRemoved(): void {
    // Flush the applied changes and their position while this is still a live replica.
    this.host.engine.writeHeld();
    this.currentPhase = 'removed';
  }

  trim(): void {
    this.keysMade = null;
    this.recordHead = null;
  }

  private moveTo(index: number, term: number): void {
    assert(index >= this.appliedIndex && term >= this.appliedTerm, 'the applied position does not go back');
    this.appliedIndex = index;
    this.appliedTerm = term;
  }

  private setShard(shard: Shard): void {
    this.current = shard;
    this.isMember = isMemberOf(shard, this.replicaId);
    this.unwritten = null;
    this.trim();
  }

  /** Applies a write only if its keys are in the range (INV-45), and only once (INV-44). */
  private applyWrite(index: number, write: ShardWrite, ctx: ApplyContext): WriteOutcome {
    const { command, step } = write;
    this.writesTaken++;
    // The clock must not advance either, because stores absorb the shard at different log positions (INV-46).
    if (this.isMerging) return { kind: 'keyNotInShard', key: noKey };
    const { clock } = this.sessions;
    clock.tick(ctx.stamp);
    this.sessions.clockChanged();
    const ranges = write.rangesIn(this.shardKeys);
    if ('kind' in ranges) return ranges;
    if (step !== null) {
      clock.pass(highestStepRevision(step));
      if (endsOrAsks(step)) return conclude(step, clock, ctx, this.stepTarget(ctx));
    } else if (command.after !== undefined && mayPass(clock, command.after)) clock.pass(command.after);
    const verdict = this.sessions.judge(command);
    if (verdict === 'duplicate') return { kind: 'written', ...this.sessions.answerOf(command) };
    if (verdict === 'expired') return { kind: 'sessionExpired', sessionId: command.sessionId };
    if (step !== null || !this.lockTable.isEmpty) {
      const blocker = findWriteBlocker(write, ranges, clock, this.lockTable, ctx);
      if (blocker !== null) return blocker;
    }
    const refusal = checkConditions(write, clock.timeUs, ctx);
    if (refusal !== null) {
      this.sessions.record(command, index, null);
      return refusal;
    }
    // The client may already have been told that this write failed.
    if (verdict === 'refused') return { kind: 'sessionExpired', sessionId: command.sessionId };
    const written = {
      kind: 'written',
      revision: clock.revision,
      findings: this.takeEffect(write, ranges, ctx),
    } as const;
    this.sessions.record(command, index, written);
    return written;
  }

  private takeEffect(write: ShardWrite, ranges: readonly RowRange[], ctx: ApplyContext): readonly Finding[] {
    const { clock } = this.sessions;
    const { revision } = clock;
    const { mutations, step } = write;
    if (step?.content.$case === 'prepare') return prepare(write, step.content.value, clock, ctx, this.stepTarget(ctx));
    const { report = false } = write.command;
    const findings: Finding[] = [];
    const rows = this.rowWriter(revision, ctx);
    let range = 0;
    for (let at = 0; at < mutations.length; at++) {
      const mutation = must(mutations[at], 'a mutation');
      if (mutation.kind === 'deleteRange') this.deleteRows(must(ranges[range++], 'a range'), ctx);
      else {
        const finding = applyToRow(mutation, write.keyAt(at), clock, report, ctx, rows);
        if (report) findings.push(finding);
      }
    }
    if (step?.content.$case === 'commit')
      recordCommit(step.content.value, must(step.keys[0], 'the primary key'), revision, this.stepTarget(ctx));
    return findings;
  }

  private rowWriter(revision: number, ctx: ApplyContext): RowWriter {
    return {
      put: (key, value, head, earlierMs = 0) => {
        this.writeRow(key, value, ctx, head);
        if (mayExpire(head)) this.hint(key, expiresAtMsOf(head), earlierMs, ctx);
        if (this.watcher === null) return;
        // Report the expiry now. The clock may not advance before the sweep, and watchers would then ignore
        // it.
        if (isExpired(head, this.sessions.clock.hasOwnTime ? this.timeUs : revision))
          this.watcher.gone(key, 'expire', revision);
        else this.watcher.set(key, head, value, revision);
      },
      delete: (key) => {
        this.writeRow(key, null, ctx);
        if (this.watcher !== null) this.watcher.gone(key, 'delete', revision);
      },
    };
  }

  /** Adds a TTL index hint, unless the entry already has an earlier one (INV-50). */
  private hint(key: Buffer, expiresAtMs: number, earlierMs: number, ctx: ApplyContext): void {
    if (earlierMs > 0 && earlierMs <= expiresAtMs) return;
    this.sessions.noteExpiry();
    this.host.hints.add(ctx.batch, key, expiresAtMs, expiresAtMs - this.timeUs / 1000);
  }

  private stepTarget(ctx: ApplyContext): StepTarget {
    return {
      locks: this.lockTable,
      rowsAt: (revision) => this.rowWriter(revision, ctx),
      writeLocks: (key, row) => {
        this.writeRow(lockKey(key), row, ctx);
        this.host.locksChanged(this.shardId);
      },
    };
  }

  private writeSessions(ctx: ApplyContext, changes: readonly SessionChange[] = this.sessions.takeChanges()): void {
    for (const [sessionId, record] of changes)
      this.writeRow(sessionKey(this.shardId, sessionId), record === null ? null : encodeSessionRecord(record), ctx);
  }

  private writeRow(key: Buffer, value: Buffer | null, ctx: ApplyContext, head?: Buffer): void {
    if (value === null) ctx.batch.delete(key);
    else ctx.batch.put(key, value, head);
    this.unwritten?.delete(key.toString('latin1'));
    this.changes?.note(key, value === null || head === undefined ? value : Buffer.concat([head, value]));
  }

  private deleteRows({ start, end }: RowRange, ctx: ApplyContext): void {
    ctx.batch.deleteRange(start, end);
    this.unwritten?.clear();
    this.changes?.noteRange(start, end);
    this.watcher?.rangeGone(start, end);
  }

  private applyAdmin(bytes: Buffer, ctx: ApplyContext): WriteOutcome {
    const command = decodeAdmin(bytes);
    switch (command.$case) {
      case 'split':
        return this.applySplit(command.value, ctx);
      case 'checksum':
        return this.applyChecksum(command.value, ctx);
      case 'prepareMerge':
        return this.changeTo(prepareMerge(this.current, command.value, this.appliedIndex, this.appliedTerm));
      case 'commitMerge':
        return this.applyCommitMerge(command.value, ctx);
      case 'forbidMerge':
        return this.changeTo(forbidMerge(this.current, command.value.epoch));
      case 'rollbackMerge':
        return this.changeTo(rollbackMerge(this.current, command.value.epoch));
      case 'repairTime':
        return { kind: 'repairTime' };
    }
  }

  /**
   * Returns the repair among the commands of the next entry, if it has an effect. It has none while a
   * transaction holds locks, because those depend on which entries were alive when they were taken.
   */
  private repairIn(commands: readonly Command[]): RepairTimeCommand | null {
    for (const { kind, bytes } of commands) {
      const command = kind === 'admin' ? decodeAdmin(bytes) : undefined;
      if (command?.$case !== 'repairTime') continue;
      const { timeMs, timeEpoch } = command.value;
      const { clock } = this.sessions;
      const isAhead = timeEpoch === clock.epoch && timeMs > 0 && timeMs < clock.timeMs;
      return isAhead && !this.isMerging && !this.lockTable.hasLocks ? command.value : null;
    }
    return null;
  }

  /** Sets the time back. Entries that were written under the wrong time keep their remaining lifetime. */
  private repairTime(timeMs: number, ctx: ApplyContext): void {
    const { clock } = this.sessions;
    const leadMs = clock.timeMs - timeMs;
    clock.setBack(timeMs);
    this.sessions.clockChanged();
    const rows = this.rowWriter(clock.revision, ctx);
    for (const row of must(this.host.repairs.takeRows(this), 'a replica is prepared before it applies a repair')) {
      const { tag, revision, expiresAtMs, value } = decodeRow(row.value);
      rows.put(row.key, value, rowHead(tag, revision, expiresAtMs - leadMs));
    }
  }

  /** Writes the sessions now, so that `changes` has them. The end of the batch would write them anyway. */
  private applyChecksum({ checkId, bytesPerSecond }: ChecksumCommand, ctx: ApplyContext): WriteOutcome {
    this.writeSessions(ctx);
    const { replicaId, current: shard, appliedIndex: index, timeUs } = this;
    const changes = this.changes?.copy() ?? null;
    this.host.takeChecksum({ checkId, bytesPerSecond, shard, replicaId, index, timeUs, changes });
    return { kind: 'checksum' };
  }

  private changeTo(shard: Shard | MergeRefusal): WriteOutcome {
    if (typeof shard === 'string') return { kind: 'refused', reason: shard };
    this.setShard(shard);
    this.host.descriptorChanged(this);
    return { kind: 'changed', shard };
  }

  /** Absorbs a neighbour (merge_rules.ts, INV-46). Sessions are rewritten, but data rows do not move. */
  private applyCommitMerge(command: CommitMergeCommand, ctx: ApplyContext): WriteOutcome {
    const merge = commitMerge(this.current, command);
    if (typeof merge === 'string') return { kind: 'refused', reason: merge };
    const source = this.host.merges.takeSource(merge.source, merge.into);
    this.writeSessions(ctx);
    const rows = mergeSessions(this.sessions.rows(), source.sessions.rows(), this.appliedIndex);
    const gone = [...this.sessions.rows()].filter(([sessionId]) => !rows.has(sessionId));
    this.writeSessions(ctx, [...gone.map(([sessionId]): SessionChange => [sessionId, null]), ...rows]);
    this.sessions = SessionTable.load(rows);
    this.lockTable.take(source.locks);
    buryReplica(ctx.batch, source.shard, source.replicaId);
    ctx.after(() => this.host.merges.done(this.shardId, source));
    return this.changeTo(merge.shard);
  }

  /** Splits this shard and makes the new right-hand one. No row moves, because rows are keyed by keyspace. */
  private applySplit(command: SplitCommand, ctx: ApplyContext): WriteOutcome {
    const split = splitShard(this.current, command);
    if (split.kind === 'refused') return split;
    const { left, right } = split;
    this.setShard(left);
    const locks = this.lockTable.splitAt(this.shardKeys.end);
    const own = right.replicas.find((r) => r.storeId === this.host.storeId);
    assert(own !== undefined, 'the new shard has a replica wherever the old one has one');
    if (this.host.reserveChild(right.shardId, own.replicaId)) {
      const sessions = this.sessions.copyFor(initialPosition.index);
      addReplica(ctx.batch, right, own.replicaId, sessions.rows());
      const child = { parentShardId: left.shardId, shard: right, replicaId: own.replicaId, sessions, locks };
      ctx.after(() => this.host.splitDone(child));
    } else dropRows(ctx.batch, right);
    this.host.descriptorChanged(this);
    return split;
  }
}

function isRepair({ kind, bytes }: Command): boolean {
  return kind === 'admin' && decodeAdmin(bytes).$case === 'repairTime';
}

/** Whether a write may raise the shard's revision above `after`. */
function mayPass({ revision, timeUs, hasOwnTime }: ShardInstant, after: number): boolean {
  return after - revision <= clockLeadUsMax || (hasOwnTime && after - timeUs <= revisionLeadUsMax);
}

function isMemberOf(shard: Shard, replicaId: number): boolean {
  return shard.replicas.some((r) => r.replicaId === replicaId);
}
