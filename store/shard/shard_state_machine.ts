import { assert } from '../../src/base/assert.js';
import { noKey } from '../../src/model/encoded_key.js';
import { initialPosition } from '../../src/model/initial_position.js';
import { cacheOf } from '../../src/storage/cached_engine.js';
import { lockKey, replicaKey, sessionKey } from '../../src/storage/keys.js';
import type { ChecksumCommand, CommitMergeCommand, SplitCommand } from '../../src/gen/skerry/v1/kv.js';
import { ConfChangeContext, ReplicaState } from '../../src/gen/skerry/v1/kv.js';
import type { HistoryCommand, TimelineCommand } from '../../src/gen/skerry/v1/history.js';
import { Shard } from '../../src/gen/skerry/v1/meta.js';
import type { MirrorCommand } from '../../src/gen/skerry/v1/mirror.js';
import type {
  ApplyContext,
  GroupSpec,
  Readiness,
  StagedSnapshot,
  StagingFile,
  StagingWriter,
  StateMachine,
  StateMachineHooks,
  StateSnapshot,
} from '../../src/consensus/host/host.js';
import type { ConfChange } from '../../src/raft/confchange/conf_change.js';
import type { ConfState, LogEntry, SnapshotMeta } from '../../src/raft/message.js';
import type { Command, EntryStamp } from '../../src/net/wire/entry_codec.js';
import { LeaderClock } from '../clock/leader_clock.js';
import { TtlIndexer } from '../expiry/ttl_index.js';
import { ChangeLogWriter } from '../history/log_rows.js';
import { applyHistoryCommand, dropChanges, listStreams } from '../history/shard_history.js';
import { applyMirrorCommand, isIncomplete } from '../mirror/shard_mirror.js';
import { giveUpRows, installShardSnapshot } from '../snapshots/install_snapshot.js';
import { openShardSnapshot, snapshotFormatVersion } from '../snapshots/shard_snapshot.js';
import { TableStaging } from '../snapshots/table_staging.js';
import { LockTable } from '../transactions/lock_table.js';
import { AppliedChanges } from './applied_changes.js';
import { applyArchiving, createArchiveWriter, findArchiving } from './apply_archiving.js';
import { applyExpiry, listExpiryKeys } from './apply_expiry.js';
import { type ApplyRules, presentRules, selectRules } from './apply_rules.js';
import { applyTimeline } from './apply_timeline.js';
import { applyRenewal } from './apply_renewal.js';
import { applyRepair, findRepair, isRepair } from './apply_repair.js';
import { addSessionKeys, applyWrite, type WriteTarget } from './apply_write.js';
import { RowChanges } from './row_changes.js';
import { acceptableChange, getEpoch, toReplicas, sameEpoch } from './descriptor.js';
import { checkCommit, findBoundary, forbidMerge, type MergeRejection, rollbackMerge } from './merge_rules.js';
import { decodeAdmin, tryDecode } from './own_proposals.js';
import { addReplica, tombstoneReplica } from './replica_records.js';
import { encodeReplicaRecord, encodeSessionRecord, recordAt } from './replica_records.js';
import type { RowChange } from './session_table.js';
import type { ShardHost } from './shard_host.js';
import { ShardKeys } from './shard_keys.js';
import { ShardState } from './shard_state.js';
import { ShardWrite } from './shard_write.js';
import { addKeysToRead } from './write_effects.js';
import { splitShard } from './split_shard.js';
import { mayApplyUnsynced } from './unsynced_apply.js';
import type { WriteOutcome } from './write_outcome.js';

export type ReadObstacle = 'installing' | 'absent' | 'merging' | 'incomplete';

/**
 *   uninitialized ──first snapshot──▶ installing ──▶ normal ──removed from the group──▶ removed
 *                                         ▲            │
 *                                         └──snapshot──┘
 *
 * A displaced replica starts in that phase, and leaves it like an uninitialized one.
 */
export type ReplicaPhase =
  | 'uninitialized'
  /** It has given up its rows and its state, and waits for a snapshot (store/replicas/displacements.ts). */
  | 'displaced'
  | 'normal'
  | 'installing'
  /** It has applied its own removal. It serves no requests, but votes until it is destroyed. */
  | 'leaving'
  | 'removed';

interface ReplicaSpec {
  readonly replicaId: number;
  readonly shard: Shard;
  readonly phase: 'uninitialized' | 'displaced' | 'normal';
  readonly applied: GroupSpec['applied'];
  readonly state: ShardState;
}

/**
 * The replicated state machine of one shard, with its rows, its descriptor and the rest of its state
 * (shard_state.ts).
 *
 * All effects of a batch of entries go into one engine batch together with the applied position (INV-21), so
 * the two are always consistent after a crash. The in-memory state (`shard`, `state` and the position) may
 * be ahead of the engine by the batch that is being built, but is never behind it.
 *
 * This class changes the descriptor. apply_write.ts applies the writes of clients,
 * apply_archiving.ts archives sessions, apply_expiry.ts logs expiries, and apply_repair.ts sets the time back.
 */
export class ShardStateMachine implements StateMachine<WriteOutcome>, Required<StateMachineHooks>, WriteTarget {
  readonly replicaId: number;
  readonly snapshotFormatVersion = snapshotFormatVersion;
  /** Reads served and writes applied since the start. */
  readCount = 0;
  writeCount = 0;
  /** The size of the rows when it was last measured (store/size_refresher.ts). */
  measuredBytes = Infinity;
  /** Every change to this replica's rows passes through here. */
  readonly changes = new AppliedChanges();
  /** True while the leader blocks new transactions, so that it can repair the shard's time. */
  isAwaitingRepair = false;
  /** True if this only copy has unreadable rows. It serves the others, and accepts no writes of clients. */
  isDamaged = false;
  readonly #host: ShardHost<ShardStateMachine>;
  /** Null unless this replica is the leader. */
  #leaderClock: LeaderClock | null = null;
  #current: Shard;
  #currentPhase: Exclude<ReplicaPhase, 'leaving'>;
  #isMember: boolean;
  /** Created lazily. */
  #cachedKeys: ShardKeys | null = null;
  #state: ShardState;
  /** The encoded replica record without its position. Created lazily. */
  #recordHead: Buffer | null = null;
  #appliedIndex = 0;
  #appliedTerm = 0;
  /** The applied index at the latest split since the start. */
  #splitIndex = -1;
  /** The unapplied entries whose writes are rejected if they need rows, because some of those are unreadable. */
  #rejectedIndexes: Set<number> | null = null;
  /** The current batch's changes to rows and sessions. Tracked only if the batch has a checksum command. */
  #batchChanges: RowChanges | null = null;

  constructor(host: ShardHost<ShardStateMachine>, spec: ReplicaSpec) {
    this.#host = host;
    this.replicaId = spec.replicaId;
    // The list is copied, because the decoder leaves spare capacity in it.
    this.#current = { ...spec.shard, replicas: spec.shard.replicas.slice() };
    this.#currentPhase = spec.phase;
    this.#isMember = hasReplica(spec.shard, spec.replicaId);
    this.#state = spec.state;
    this.#moveTo(spec.applied.index, spec.applied.term);
    this.changes.subscribe(new TtlIndexer(host.ttlIndex, this));
    this.changes.subscribe(new ChangeLogWriter(this));
  }

  /** The descriptor as of the last applied entry. */
  get shard(): Shard {
    return this.#current;
  }

  get shardId(): number {
    return this.#current.shardId;
  }

  get phase(): ReplicaPhase {
    return this.#currentPhase === 'normal' && !this.#isMember ? 'leaving' : this.#currentPhase;
  }

  get applied(): GroupSpec['applied'] {
    return { index: this.#appliedIndex, term: this.#appliedTerm };
  }

  get shardKeys(): ShardKeys {
    return (this.#cachedKeys ??= new ShardKeys(this.#current));
  }

  /** True while the shard is neither read nor written because it waits for its merge. */
  get isMerging(): boolean {
    return this.#current.merge?.into !== undefined;
  }

  /**
   * Returns why this replica's entries must not be read now, or null if they may. Every read path asks this.
   * While a shard is merging, its neighbour may already serve its keys (INV-46). A standby is incomplete
   * while a mirror copies it (INV-72).
   */
  findReadObstacle(): ReadObstacle | null {
    const { phase } = this;
    if (phase !== 'normal') return phase === 'installing' ? 'installing' : 'absent';
    if (this.isMerging) return 'merging';
    return isIncomplete(this.#state.mirror) ? 'incomplete' : null;
  }

  /** Whether entries may have an expiry. */
  get mayExpire(): boolean {
    return this.#state.mayExpire;
  }

  /** The last revision: microseconds since the Unix epoch. */
  get revision(): number {
    return this.#state.clock.revision;
  }

  /** The time that decides what has expired: microseconds since the Unix epoch. */
  get timeUs(): number {
    return this.#state.clock.timeUs;
  }

  /** How often the time has been set back. */
  get timeEpoch(): number {
    return this.#state.clock.epoch;
  }

  /** True if the engine has the shard's rows as of the applied position. */
  get hasRows(): boolean {
    return this.#currentPhase === 'normal';
  }

  get needsSnapshot(): boolean {
    return this.#currentPhase === 'displaced';
  }

  /**
   * The time that the next write would give the shard, in milliseconds. A follower knows only the current
   * one.
   */
  nextTimeMs(): number {
    const { clock } = this.#state;
    return this.#leaderClock?.nowMs(clock) ?? clock.timeMs;
  }

  /**
   * How far the shard's time is ahead of the cluster time, in milliseconds; 0 if it is not, or that is
   * unknown.
   */
  aheadMs(): number {
    const { clock } = this.#host.time;
    return clock.isVerified ? Math.max(0, this.nextTimeMs() - clock.nowMs()) : 0;
  }

  stamp(): EntryStamp {
    const { clock } = this.#state;
    return (this.#leaderClock ?? new LeaderClock(this.#host.time, clock)).stamp(clock);
  }

  /** The shard's transaction locks and commit records, as of the last applied entry. */
  get locks(): LockTable {
    return this.#state.locks;
  }

  /** Installing a snapshot replaces this object. */
  get state(): ShardState {
    return this.#state;
  }

  readiness(commands: readonly Command[]): Readiness {
    const repair = findRepair(this, commands);
    if (repair !== null && !this.#host.repairs.isPrepared(this, repair.timeMs)) return 'later';
    for (const { kind, bytes } of commands) {
      const command = kind === 'admin' ? decodeAdmin(bytes) : undefined;
      if (command?.$case !== 'commitMerge') continue;
      const merge = checkCommit(this.#current, command.value);
      return typeof merge === 'string' ? 'ownPass' : this.#host.merges.readiness(merge.source, merge.into);
    }
    // Whether a repair has an effect can depend on the entries before it, so it never shares their batch.
    if (commands.some(isRepair)) return 'ownPass';
    // Archiving changes which rows the entries after it must declare.
    return findArchiving(commands) === undefined ? 'any' : 'ownPass';
  }

  mayApplyUnsynced(entry: LogEntry): boolean {
    return mayApplyUnsynced(entry);
  }

  keysToRead(commands: readonly Command[], isWhole = false): readonly Buffer[] | null {
    const keys: Buffer[] = [];
    const { sessions } = this.#state;
    for (const command of commands) {
      const admin = command.kind === 'admin' ? decodeAdmin(command.bytes) : undefined;
      if (admin?.$case === 'checksum') this.#trackBatchChanges();
      if (admin?.$case === 'archiveSessions') sessions.addSurplusKeys(keys);
      if (admin?.$case === 'expireEntries' && !isWhole) keys.push(...listExpiryKeys(admin.value, this.shardKeys));
      const write = ShardWrite.fromCommand(command, this.shardKeys);
      if (write === null) continue;
      addKeysToRead(write, keys, isWhole);
      addSessionKeys(sessions, write, keys);
    }
    return keys.length === 0 ? null : keys;
  }

  rejectUnreadable(index: number): boolean {
    // Any other replica, even a learner, would apply the writes.
    if (this.#current.replicas.length > 1 || !this.#isMember) return false;
    (this.#rejectedIndexes ??= new Set()).add(index);
    return true;
  }

  /** Returns the rules for an entry, or without a stamp those for work outside the log. */
  selectRules(stamp?: EntryStamp): ApplyRules {
    return selectRules(this.#host.migration, stamp?.clusterVersion);
  }

  apply(index: number, term: number, commands: readonly Command[], ctx: ApplyContext): readonly WriteOutcome[] {
    if (this.#currentPhase === 'removed') return commands.map(() => ({ kind: 'removed' }));
    // The empty entry of a new leader has no stamp.
    const rules = commands.length === 0 ? presentRules : this.selectRules(ctx.stamp);
    this.#moveTo(index, term);
    // The repair goes first, because the rows were prepared for the state before this entry.
    const repair = findRepair(this, commands);
    if (repair !== null) applyRepair(this, repair.timeMs, this.#host.repairs.takeRows(this), ctx);
    const isRejected = this.#rejectedIndexes?.delete(index) === true;
    const { sessions } = this.#state;
    const archiving = isRejected ? undefined : findArchiving(commands);
    const surplus = archiving === undefined ? null : sessions.listSurplus();
    const outcomes = commands.map((command): WriteOutcome => {
      const write = ShardWrite.fromCommand(command, this.shardKeys);
      if (write === null) return this.#applyAdmin(command.bytes, isRejected, rules, ctx);
      if (isRejected && this.#needsRows(write)) return { kind: 'damaged' };
      // A merge in this entry may have added archives, whose rows the write has not declared.
      if (this.#state.sessions !== sessions && this.#state.sessions.archives.length > 0)
        return { kind: 'keyNotInShard', key: noKey };
      this.writeCount++;
      return applyWrite(this, index, write, rules, ctx);
    });
    if (archiving !== undefined && surplus !== null) applyArchiving(this, archiving, surplus, ctx);
    return outcomes;
  }

  #needsRows(write: ShardWrite): boolean {
    const keys: Buffer[] = [];
    addSessionKeys(this.#state.sessions, write, keys);
    return keys.length + write.mutations.length + write.checkKeys.length > 0;
  }

  acceptConfChange(change: ConfChange): boolean {
    if (this.#currentPhase === 'removed' || this.isMerging || !acceptableChange(this.#current, change)) return false;
    const context = tryDecode(ConfChangeContext, change.context);
    return context !== undefined && sameEpoch(context.epoch, this.#current.epoch);
  }

  applyConfChange(index: number, term: number, change: ConfChange | null, confState: ConfState): WriteOutcome {
    if (this.#currentPhase === 'removed') return { kind: 'removed' };
    this.#moveTo(index, term);
    if (change === null) return { kind: 'refused', reason: 'epoch' };
    const context = tryDecode(ConfChangeContext, change.context);
    const added = new Map(context?.replicas.map((r) => [r.replicaId, r.storeId]) ?? []);
    const replicas = toReplicas(confState, (id) => added.get(id) ?? this.findHost(id));
    const { confVer, version } = getEpoch(this.#current);
    this.#setShard({ ...this.#current, replicas, epoch: { confVer: confVer + 1, version } });
    this.#host.descriptorChanged(this);
    return { kind: 'changed', shard: this.#current };
  }

  finishBatch(ctx: ApplyContext): void {
    if (this.#currentPhase === 'removed') return;
    assert(this.#currentPhase === 'normal', 'entries are applied to an initialized replica only');
    this.#writeState(ctx);
    this.#forgetBatchChanges();
    const { replicaId } = this;
    const shard = this.#current;
    this.#recordHead ??= encodeReplicaRecord({ replicaId, state: ReplicaState.NORMAL, shard });
    ctx.batch.put(replicaKey(shard.shardId), recordAt(this.#recordHead, this.#appliedIndex, this.#appliedTerm));
  }

  leaveContext(): Buffer {
    return Buffer.from(ConfChangeContext.encode({ epoch: this.#current.epoch, replicas: [] }).finish());
  }

  findHost(replicaId: number): number {
    // There are few replicas: a loop costs less time and memory than a map.
    for (const replica of this.#current.replicas) if (replica.replicaId === replicaId) return replica.storeId;
    return 0;
  }

  leaderRank(replicaId: number): number {
    if (this.needsSnapshot) return replicaId === this.replicaId ? Infinity : 0;
    return this.#host.leaderRanks.rank(this.#current.keyspaceId, this.findHost(replicaId), this.#current.startKey);
  }

  /** A change log has the same writes as the Raft log, and a follower that skips a split must copy both halves. */
  estimateSnapshotBytes(afterIndex: number): number {
    return this.#state.history === null && afterIndex > this.#splitIndex ? this.measuredBytes : Infinity;
  }

  openSnapshot(): Promise<StateSnapshot> {
    return openShardSnapshot(this.#host.engine, this.shardId);
  }

  wrapStagingFile(descriptor: Buffer, file: StagingFile): StagingWriter {
    const { engine } = this.#host;
    return engine.stats.isAccelerated ? new TableStaging(engine, Shard.decode(descriptor), file) : file;
  }

  async installSnapshot(meta: SnapshotMeta, descriptor: Buffer, staged: StagedSnapshot): Promise<void> {
    assert(this.#currentPhase !== 'removed', 'a removed replica gets no snapshot');
    const { engine, merges } = this.#host;
    cacheOf(engine).writeHeld();
    const { replicaId, applied, state, isDamaged } = this;
    const previous = this.hasRows ? { replicaId, shard: this.#current, applied, state, isDamaged } : null;
    if (this.phase !== 'uninitialized') this.#host.giveUp(this, { kind: 'snapshot', index: meta.index });
    this.#currentPhase = 'installing';
    this.#forgetBatchChanges();
    this.#setShard(Shard.decode(descriptor));
    const absorbed = merges.takeMerged(this.#current);
    this.#host.descriptorChanged(this);
    const shard = this.#current;
    const installation = {
      replicaId,
      shard,
      appliedIndex: meta.index,
      appliedTerm: meta.term,
      previous,
      taken: absorbed,
    };
    const { sessions, locks } = await installShardSnapshot(this.#host, installation, staged);
    merges.installed(absorbed);
    // Another part of the store may have destroyed the replica in the meantime.
    if (this.phase === 'removed') return;
    this.#state = new ShardState(sessions, LockTable.load(locks));
    this.#moveTo(meta.index, meta.term);
    this.#currentPhase = 'normal';
    this.#host.descriptorChanged(this);
  }

  leaderChanged(leaderId: number, _term: number, isLeader: boolean): void {
    this.#leaderClock = isLeader ? new LeaderClock(this.#host.time, this.#state.clock) : null;
    this.#host.leaderChanged(this, leaderId);
  }

  /** Stops applying and serving. Only the host's giveUp() calls it. */
  markRemoved(): void {
    // Flush the applied changes and their position while this is still a live replica.
    cacheOf(this.#host.engine).writeHeld();
    this.#currentPhase = 'removed';
  }

  locksChanged(): void {
    this.#host.locksChanged(this.shardId);
  }

  trim(): void {
    this.#cachedKeys = null;
    this.#recordHead = null;
  }

  #moveTo(index: number, term: number): void {
    assert(index >= this.#appliedIndex && term >= this.#appliedTerm, 'the applied position does not go back');
    this.#appliedIndex = index;
    this.#appliedTerm = term;
  }

  #setShard(shard: Shard): void {
    this.#current = shard;
    this.#isMember = hasReplica(shard, this.replicaId);
    this.trim();
  }

  #writeState(ctx: ApplyContext, changes: readonly RowChange[] = this.#state.takeChanges()): void {
    for (const [rowId, record] of changes) {
      const value = record === null ? null : encodeSessionRecord(record);
      this.changes.apply({ kind: 'internal', key: sessionKey(this.shardId, rowId), value }, ctx.batch);
    }
  }

  #trackBatchChanges(): void {
    if (this.#batchChanges !== null) return;
    this.#batchChanges = new RowChanges(this.#appliedIndex);
    this.changes.subscribe(this.#batchChanges);
  }

  #forgetBatchChanges(): void {
    if (this.#batchChanges !== null) this.changes.unsubscribe(this.#batchChanges);
    this.#batchChanges = null;
  }

  #applyAdmin(bytes: Buffer, lacksRows: boolean, rules: ApplyRules, ctx: ApplyContext): WriteOutcome {
    this.changes.announceAdminCommand();
    const command = decodeAdmin(bytes);
    switch (command.$case) {
      case 'split':
        return this.#applySplit(command.value, rules, ctx);
      case 'checksum':
        return this.#applyChecksum(command.value, ctx);
      case 'prepareMerge':
        return this.#changeTo(rules.prepareMerge(this.#current, command.value, this.#appliedIndex, this.#appliedTerm));
      case 'commitMerge':
        return this.#applyCommitMerge(command.value, rules, ctx);
      case 'forbidMerge':
        return this.#changeTo(forbidMerge(this.#current, command.value.epoch));
      case 'rollbackMerge':
        return this.#changeTo(rollbackMerge(this.#current, command.value.epoch));
      case 'renew': {
        const outcome = this.#changeTo(applyRenewal(this, command.value, rules, ctx.stamp));
        this.#host.historyChanged(this.shardId);
        return outcome;
      }
      case 'expireSessions':
      case 'ageEvictions':
        // The sessions of a merging shard must not change, because stores absorb it at different positions.
        if (this.isMerging) return { kind: 'refused', reason: 'merging' };
        if (command.$case === 'expireSessions')
          this.#state.sessions.expire(command.value.lastIndex, rules, command.value.oldDigests);
        else this.#state.ageEvictions(command.value.lastIndex, this.#appliedIndex, rules);
        return { kind: 'changed', shard: this.#current };
      case 'archiveSessions':
        // It takes effect after the other commands of its entry.
        return { kind: 'changed', shard: this.#current };
      case 'expireEntries':
        return lacksRows ? { kind: 'damaged' } : applyExpiry(this, command.value, rules, ctx);
      case 'repairTime':
        return { kind: 'repairTime' };
      case 'history':
        return this.#applyHistory(command.value, rules, ctx);
      case 'mirror':
        return this.#applyMirror(rules.readMirrorCommand(command.value), rules, ctx);
      case 'addGuard':
      case 'liftGuard':
        if (this.isMerging) return { kind: 'refused', reason: 'merging' };
        rules.tick(this.#state.clock, ctx.stamp);
        if (command.$case === 'addGuard') this.#state.addGuard(command.value);
        else this.#state.guards?.lift(command.value.prefix, command.value.slot);
        return { kind: 'changed', shard: this.#current };
      case 'timeline':
        return this.#applyTimeline(command.value, rules, ctx);
    }
  }

  #applyTimeline(command: TimelineCommand, rules: ApplyRules, ctx: ApplyContext): WriteOutcome {
    if (this.isMerging) return { kind: 'refused', reason: 'merging' };
    applyTimeline(this, command, rules, ctx.stamp);
    this.#host.historyChanged(this.shardId);
    return { kind: 'changed', shard: this.#current };
  }

  #applyMirror(command: MirrorCommand, rules: ApplyRules, ctx: ApplyContext): WriteOutcome {
    if (this.isMerging) return { kind: 'refused', reason: 'merging' };
    const state = this.#state;
    const { clock, history, mirror } = state;
    const { revision } = clock;
    rules.tick(clock, ctx.stamp);
    state.setMirror(applyMirrorCommand(mirror, command, clock.timeMs));
    // The log of a copy passes through inconsistent states, so no feed may read it.
    if (history !== null && isIncomplete(mirror)) state.setHistory(dropChanges(history, revision));
    this.#host.historyChanged(this.shardId);
    return { kind: 'changed', shard: this.#current };
  }

  #applyHistory(command: HistoryCommand, rules: ApplyRules, ctx: ApplyContext): WriteOutcome {
    // Stores absorb the shard at different log positions, so its state must not change any more (INV-46).
    if (this.isMerging) return { kind: 'refused', reason: 'merging' };
    const state = this.#state;
    // A new log begins at the current time, even in a shard that has been idle.
    if (state.history === null && command.change !== undefined) rules.tick(state.clock, ctx.stamp);
    state.setHistory(applyHistoryCommand(state.history, command, this));
    this.#host.historyChanged(this.shardId);
    return { kind: 'changed', shard: this.#current };
  }

  /** Writes the state now, so that `batchChanges` has it. The end of the batch would write it anyway. */
  #applyChecksum({ checkId, bytesPerSecond }: ChecksumCommand, ctx: ApplyContext): WriteOutcome {
    this.#writeState(ctx);
    const { replicaId, timeUs } = this;
    const shard = this.#current;
    const index = this.#appliedIndex;
    const changes = this.#batchChanges?.copy() ?? null;
    const streams = this.#state.history === null ? [] : listStreams(this.#state.history, this);
    const archives = this.#state.sessions.archives.map(({ rows }) => rows);
    this.#host.takeChecksum({ checkId, bytesPerSecond, shard, replicaId, index, timeUs, streams, archives, changes });
    return { kind: 'checksum' };
  }

  #changeTo(shard: Shard | MergeRejection): WriteOutcome {
    if (typeof shard === 'string') return { kind: 'refused', reason: shard };
    this.#setShard(shard);
    this.#host.descriptorChanged(this);
    return { kind: 'changed', shard };
  }

  /** Absorbs a neighbour (merge_rules.ts, INV-46). Sessions are rewritten, but data rows do not move. */
  #applyCommitMerge(command: CommitMergeCommand, rules: ApplyRules, ctx: ApplyContext): WriteOutcome {
    const merge = rules.commitMerge(this.#current, command);
    if (typeof merge === 'string') return { kind: 'refused', reason: merge };
    assert(!this.isMerging, 'INV-46: a shard that waits for its own merge absorbs no other');
    const source = this.#host.merges.takeSource(merge.source, merge.into);
    const boundary = findBoundary(merge.source, this.#current);
    const writer = createArchiveWriter(this, null, ctx);
    const index = this.#appliedIndex;
    this.#writeState(
      ctx,
      this.#state.merge(this.shardId, source.state, source.shardId, index, boundary, rules, writer),
    );
    tombstoneReplica(ctx.batch, source.shard, source.replicaId);
    ctx.after(() => this.#host.merges.done(this.shardId, source));
    return this.#changeTo(merge.shard);
  }

  /** Splits this shard and makes the new right-hand one. No row moves, because rows are keyed by keyspace. */
  #applySplit(command: SplitCommand, rules: ApplyRules, ctx: ApplyContext): WriteOutcome {
    const split = splitShard(this.#current, command);
    if (split.kind === 'refused') return split;
    const { left, right } = split;
    this.#setShard(left);
    this.#splitIndex = this.#appliedIndex;
    const { right: state, leftRows, boundaryRow } = this.#state.split(left.shardId, this.shardKeys.end, rules);
    for (const { key, row } of leftRows)
      this.changes.apply({ kind: 'internal', key: lockKey(key), value: row }, ctx.batch);
    const own = right.replicas.find((r) => r.storeId === this.#host.storeId);
    assert(own !== undefined, 'the new shard has a replica wherever the old one has one');
    if (this.#host.reserveChild(right, own.replicaId)) {
      addReplica(ctx.batch, right, own.replicaId, state.rows());
      if (boundaryRow !== null) ctx.batch.put(lockKey(this.shardKeys.end), boundaryRow);
      const child = { parentShardId: left.shardId, shard: right, replicaId: own.replicaId, state };
      ctx.after(() => this.#host.splitDone(child));
    } else {
      // A recovery compares the position of a remnant with the logs of its own shard.
      const half = { replicaId: own.replicaId, shard: right, applied: initialPosition, state };
      giveUpRows(this.#host, ctx.batch, { ...half, isDamaged: this.isDamaged });
    }
    this.#host.descriptorChanged(this);
    return split;
  }
}

function hasReplica(shard: Shard, replicaId: number): boolean {
  return shard.replicas.some((r) => r.replicaId === replicaId);
}
