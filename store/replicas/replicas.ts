import pLimit from 'p-limit';
import { assert } from '../../src/base/assert.js';
import { BoundedMap } from '../../src/base/bounded_map.js';
import { markReached } from '../../src/base/coverage_marks.js';
import { RepeatFilter } from '../../src/base/repeat_filter.js';
import { failedPrecondition, type TypedError } from '../../src/model/wire_errors.js';
import { initialPosition } from '../../src/model/initial_position.js';
import { emptyTombstoneId } from '../../src/model/shard_lifecycle.js';
import { isOnlyCopy, replicaOn } from '../../src/model/shard_rules.js';
import { describeSalvage } from '../../src/model/only_copy.js';
import type { Engine, EngineBatch } from '../../src/storage/engine.js';
import { Shard } from '../../src/gen/skerry/v1/meta.js';
import type { GroupSpec } from '../../src/consensus/host/host.js';
import type { MultiRaft } from '../../src/consensus/host/multiraft.js';
import { ReplicaDataLostError } from '../../src/consensus/host/replica/prepare_log.js';
import type { Message } from '../../src/raft/message.js';
import type { SnapshotHeadInfo } from '../../src/net/transport/transport.js';
import type { ShardMigration } from '../shard/apply_rules.js';
import type { ChecksumRequest } from '../shard/checksums.js';
import { toConfState, getEpoch } from '../shard/descriptor.js';
import { droppedKeyspacesMax, snapshotsLoadingMax, staleQueriesMax, tombstonesPerBatchMax } from '../limits.js';
import { Arrivals } from './arrivals.js';
import { Displacements } from './displacements.js';
import { type LocalReplicaState, Merges } from './merges.js';
import { NewHalves } from './new_halves.js';
import { TtlIndex } from '../expiry/ttl_index.js';
import { LocalRanges, type RangeSide } from './held_ranges.js';
import { type QuarantineKind, Quarantines } from './quarantines.js';
import { RecoveryFences } from './recovery_fences.js';
import { Remnants } from './remnants.js';
import { isUninitialized, ReplicaEntries, type ReplicaIds } from './replica_entries.js';
import type { RecordSource } from './shard_records.js';
import { SnapshotClaims } from './snapshot_claims.js';
import { Tombstones } from './tombstones.js';
import { isAdministrative, type ReplicaProof } from '../shard/replica_proof.js';
import { addReplica, dropRows, tombstoneReplica } from '../shard/replica_records.js';
import { ShardState } from '../shard/shard_state.js';
import type { TimeSource } from '../clock/leader_clock.js';
import type { RepairHost, ShardHost, SplitChild } from '../shard/shard_host.js';
import { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { ShardGroup, WriteOutcome } from '../shard/write_outcome.js';
import { LeaderRanks } from '../placement/leader_ranks.js';
import type { StoreParts } from '../store_parts.js';

interface ReplicasOptions extends Pick<
  StoreParts,
  'storeId' | 'incarnation' | 'engine' | 'raftLog' | 'runtime' | 'logger' | 'root' | keyof RecordSource
> {
  readonly migration?: ShardMigration | undefined;
  readonly multi: MultiRaft<WriteOutcome>;
  readonly repairs: RepairHost<ShardStateMachine>;
  readonly time: TimeSource;
  /** Called when a shard's descriptor or leader changes, or its replica is created or destroyed. */
  readonly changed: (shardId: number) => void;
  readonly locksChanged: (shardId: number) => void;
  readonly historyChanged: (shardId: number) => void;
  /** A replica applied a checksum command. */
  readonly onChecksumRequest: (request: ChecksumRequest) => void;
  /** A snapshot overlaps this replica, which may be stale. */
  readonly onBlocksSnapshot: (shardId: number, replicaId: number) => void;
  /** The engine failed, or a peer could not be started. */
  readonly fatal: (error: unknown) => void;
}

/**
 * Manages the lifecycle of every replica that this store has or had:
 *
 *   placement creates a shard ─┐
 *   a split's right-hand side ─┼─▶ running ──removed, destroyed──▶ tombstone
 *   its group's first message ─┘      │   or merged into a neighbour  ▲
 *                                     └─data is corrupt────▶ quarantined ──replaced by placement
 *          an installation that cannot be finished ──────────────▲
 *
 * A running replica can also be empty (arrivals.ts), or have given up its rows (displacements.ts).
 *
 * Every path that destroys or overwrites a replica leads through giveUp(), with a proof (replica_proof.ts).
 *
 * A quarantined replica has no Raft peer, and its log is dropped only when it becomes a tombstone. It stays
 * quarantined after a restart: the log's corruption marker is durable, missing entries and staged files stay
 * missing, and all other causes are recorded (quarantines.ts). A replica whose history is contradicted is
 * quarantined too, but not replaced.
 *
 * Nothing can replace the only copy of a shard. If a read finds its rows corrupt, it keeps running as
 * damaged: it serves the intact rows, and rejects writes, because applying one might need a corrupt row.
 *
 * A replica's record is written to the engine before its peer runs, and synced before the peer responds to
 * anything. (The child of a split is an exception, because replaying the split recreates it.) A tombstone
 * keeps the replica's id, so that delayed messages cannot recreate it (INV-43, tombstones.ts). The rows
 * of a destroyed replica stay until their keys are known to have another copy (remnants.ts).
 */
export class Replicas implements ShardHost<ShardStateMachine> {
  readonly storeId: number;
  readonly engine: Engine;
  readonly migration: ShardMigration | undefined;
  readonly ranges = new LocalRanges();
  readonly ttlIndex = new TtlIndex();
  /** The ids of the shards of each recently dropped keyspace. Its remaining replicas serve no request. */
  readonly droppedKeyspaces = new BoundedMap<number, ReadonlySet<number>>(droppedKeyspacesMax);
  readonly loading = pLimit(snapshotsLoadingMax);
  readonly leaderRanks: LeaderRanks;
  readonly quarantines: Quarantines;
  readonly fences: RecoveryFences;
  readonly tombstones: Tombstones;
  readonly remnants: Remnants;
  readonly merges = new Merges(this);
  readonly displacements: Displacements;
  readonly arrivals: Arrivals;
  readonly newHalves: NewHalves;
  readonly repairs: RepairHost<ShardStateMachine>;
  readonly time: TimeSource;
  readonly fail: (error: unknown) => void;
  readonly takeChecksum: (request: ChecksumRequest) => void;
  readonly locksChanged: (shardId: number) => void;
  readonly historyChanged: (shardId: number) => void;
  readonly #multi: MultiRaft<WriteOutcome>;
  readonly #options: ReplicasOptions;
  readonly #entries: ReplicaEntries;
  readonly #claims: SnapshotClaims;
  readonly #waitingSnapshots = new RepeatFilter();

  constructor(options: ReplicasOptions) {
    this.#options = options;
    this.storeId = options.storeId;
    this.engine = options.engine;
    this.migration = options.migration;
    this.leaderRanks = new LeaderRanks(options.engine);
    this.quarantines = new Quarantines(options.engine, options.incarnation);
    this.fences = new RecoveryFences(options.engine);
    this.remnants = new Remnants(options.engine, options.time);
    this.tombstones = new Tombstones(options.engine, options.runtime);
    this.#entries = new ReplicaEntries(this.tombstones);
    this.fail = options.fatal;
    this.takeChecksum = options.onChecksumRequest;
    this.locksChanged = options.locksChanged;
    this.historyChanged = options.historyChanged;
    this.#multi = options.multi;
    this.repairs = options.repairs;
    this.time = options.time;
    this.displacements = new Displacements(this, options);
    this.arrivals = new Arrivals(this, this.#entries, options);
    this.newHalves = new NewHalves(this, options);
    this.#claims = new SnapshotClaims(options.runtime);
  }

  /** All running replicas. */
  *machines(): IterableIterator<ShardStateMachine> {
    for (const entry of this.#entries.present.values()) if (entry.kind === 'running') yield entry.machine;
  }

  machine(shardId: number): ShardStateMachine | undefined {
    const entry = this.#entries.get(shardId);
    return entry?.kind === 'running' ? entry.machine : undefined;
  }

  /** The running peer; undefined while it is being started. */
  group(shardId: number): ShardGroup | undefined {
    return this.#multi.group(shardId);
  }

  /** Whether a replica has had no leader for `forMs`, is quarantined, or knows that it was removed. */
  isLeaderless(shardId: number, forMs: number): boolean {
    const entry = this.#entries.present.get(shardId);
    if (entry?.kind !== 'running') return entry?.kind === 'quarantined';
    const { machine, leaderlessSinceMs } = entry;
    if (machine.phase === 'leaving') return true;
    if (machine.phase === 'removed' || leaderlessSinceMs === null) return false;
    return this.#options.runtime.nowMs() - leaderlessSinceMs >= forMs;
  }

  *leaderless(forMs: number): IterableIterator<ReplicaIds> {
    for (const [shardId, { replicaId }] of this.#entries.present)
      if (this.isLeaderless(shardId, forMs)) yield { shardId, replicaId };
  }

  /** The running replica that shares this bound of a shard. */
  findNeighbour(shard: Shard, side: RangeSide): ShardStateMachine | undefined {
    const range = this.ranges.adjoining(shard, side);
    return range === undefined ? undefined : this.machine(range.shardId);
  }

  /** Returns the state machine of a local replica, even if it is quarantined. */
  findLocalMachine(shardId: number, replicaId: number): ShardStateMachine | undefined {
    const held = this.held(shardId);
    return held?.replicaId === replicaId ? held.machine : undefined;
  }

  /** Replicas that lost data to corruption, or were contradicted. */
  *quarantined(): IterableIterator<ShardStateMachine> {
    for (const entry of this.#entries.present.values()) if (entry.kind === 'quarantined') yield entry.machine;
  }

  /** The quarantined replicas, and the damaged ones that keep running. */
  *impaired(): IterableIterator<ShardStateMachine> {
    for (const entry of this.#entries.present.values()) {
      if (entry.kind === 'quarantined' || (entry.kind === 'running' && entry.machine.isDamaged)) yield entry.machine;
    }
  }

  /** Whether a replica has rows, but no state machine yet, like the new half of a split. */
  get hasReserved(): boolean {
    return [...this.#entries.present.values()].some(({ kind }) => kind === 'reserved');
  }

  /** Whether a restart would find a replica with keys of the keyspace. */
  holdsKeyspace(keyspaceId: number): boolean {
    return (
      this.ranges.anyShard(keyspaceId) !== undefined ||
      this.#entries.present.values().some((entry) => entry.kind === 'reserved' && entry.keyspaceId === keyspaceId)
    );
  }

  get quarantinedCount(): number {
    return [...this.impaired()].length;
  }

  /** Starts the peer of a replica whose record is in the engine. */
  async start(machine: ShardStateMachine, extra: Pick<GroupSpec, 'bootstrap' | 'campaign'> = {}): Promise<void> {
    // The store may have begun to stop while the record was written. Its next start loads the replica.
    if (this.#multi.isClosed) return;
    const { shardId, replicaId } = machine;
    if (this.quarantines.get(replicaId) !== undefined) {
      this.addQuarantined(machine, 'it was quarantined before the store restarted');
      return;
    }
    this.#entries.set(shardId, {
      kind: 'running',
      replicaId,
      machine,
      leaderlessSinceMs: this.#options.runtime.nowMs(),
    });
    if (machine.hasRows) this.ranges.set(machine.shard);
    this.merges.replicaChanged(machine);
    const { applied, shard } = machine;
    try {
      const spec = { groupId: shardId, replicaId, stateMachine: machine, applied, confState: toConfState(shard) };
      await this.#multi.addGroup({ ...spec, ...extra });
    } catch (error) {
      if (!(error instanceof ReplicaDataLostError)) throw error;
      this.quarantine(shardId, replicaId, error.message);
    }
    this.#options.changed(shardId);
  }

  /** Handles corrupt rows that a read has found. */
  reportCorruption(shardId: number, replicaId: number): void {
    const machine = this.findLocalMachine(shardId, replicaId);
    if (machine !== undefined && isOnlyCopy(machine.shard, replicaId)) this.markDamaged(machine);
    else this.stopCorrupt(shardId, replicaId);
  }

  markDamaged(machine: ShardStateMachine): void {
    if (machine.isDamaged) return;
    machine.isDamaged = true;
    const fields = { shardId: machine.shardId, remedy: describeSalvage(this.#options.root) };
    this.#options.logger.error(fields, 'the only copy of a shard has corrupt rows; it serves only reads of the others');
  }

  /** Returns the error for a request that fails because the only copy of its shard is corrupt, or null. */
  findDamageError(shardId: number): TypedError | null {
    const entry = this.#entries.get(shardId);
    if (entry?.kind !== 'quarantined' && !(entry?.kind === 'running' && entry.machine.isDamaged)) return null;
    if (!isOnlyCopy(entry.machine.shard, entry.replicaId) || this.quarantines.isContradicted(entry.replicaId))
      return null;
    const effect = entry.kind === 'running' ? 'serves only reads of its intact keys' : 'has stopped';
    const problem = `the only copy of shard ${shardId} has corrupt data on disk, and ${effect}`;
    return failedPrecondition('DATA_CORRUPT', `${problem}: ${describeSalvage(this.#options.root)}`, [this.storeId]);
  }

  /** Quarantines a replica whose rows are corrupt, in the same way as one whose log is corrupt. */
  stopCorrupt(shardId: number, replicaId: number): void {
    const group = this.group(shardId);
    if (group?.replicaId === replicaId) group.reportCorruption();
  }

  /** Quarantines a running replica. Its peer has already stopped. Without a kind, a start detects it again. */
  quarantine(shardId: number, replicaId: number, reason: string, kind?: QuarantineKind): void {
    const entry = this.#entries.get(shardId);
    // A replica that was removed from its group is about to be dropped with its log.
    if (entry?.kind !== 'running' || entry.replicaId !== replicaId || entry.machine.phase === 'removed') return;
    const { phase, shard } = entry.machine;
    // A replica that waits for its first snapshot has no data to keep, so placement may replace it.
    const recorded = phase === 'uninitialized' ? 'corrupt' : kind;
    // No replica can overwrite an only copy, and a start lets it serve its intact rows (load_replicas.ts).
    const isExempt = recorded === 'corrupt' && isOnlyCopy(shard, replicaId);
    if (recorded !== undefined && !isExempt) this.quarantines.add(replicaId, recorded).catch(this.fail);
    this.#setQuarantined(entry.machine, reason);
  }

  /** Whether only an administrator may destroy the replica. */
  mustKeep(replicaId: number): boolean {
    return this.quarantines.isContradicted(replicaId);
  }

  /** Adds a replica found on disk that must not be started. */
  addQuarantined(machine: ShardStateMachine, reason: string): void {
    if (machine.hasRows) this.ranges.set(machine.shard);
    this.#setQuarantined(machine, reason);
  }

  #setQuarantined(machine: ShardStateMachine, reason: string): void {
    const { shardId, replicaId } = machine;
    const { logger } = this.#options;
    markReached('replica-quarantined');
    const message = this.quarantines.isContradicted(replicaId)
      ? 'a replica contradicts its group; it is quarantined, and its data is kept'
      : 'a replica lost data; it is quarantined until it is replaced';
    logger.error({ shardId, replicaId, reason, quarantineId: this.quarantines.get(replicaId)?.quarantineId }, message);
    this.#entries.set(shardId, { kind: 'quarantined', replicaId, machine });
    this.#options.changed(shardId);
  }

  /** Creates and starts the initial replicas of new shards, unless they exist. Returns the first failure. */
  async create(shards: readonly Shard[], firstLeaders: readonly number[]): Promise<TypedError | null> {
    let failure: TypedError | null = null;
    const starts: (() => Promise<void>)[] = [];
    const batch = this.engine.newBatch();
    for (const [at, shard] of shards.entries()) {
      const replicaId = replicaOn(shard, this.storeId)?.replicaId ?? 0;
      const reason = replicaId === 0 ? 'NOT_A_MEMBER' : this.#blocker(shard, replicaId);
      if (reason === 'PRESENT') continue;
      if (reason !== null) {
        failure ??= failedPrecondition(reason, `shard ${shard.shardId}: ${reason}`);
        continue;
      }
      this.reserve(shard, replicaId);
      // Reserve the range now, so that two shards of one command cannot overlap either.
      this.ranges.set(shard);
      const spec = { replicaId, shard, applied: initialPosition, state: new ShardState() };
      const machine = new ShardStateMachine(this, { ...spec, phase: 'normal' });
      if (this.remnants.cede(batch, shard)) dropRows(batch, shard);
      addReplica(batch, shard, replicaId);
      const campaign = replicaId === firstLeaders[at];
      starts.push(() => this.start(machine, { bootstrap: initialPosition, campaign }));
    }
    if (starts.length > 0) {
      await this.engine.write(batch);
      await this.engine.sync();
      await Promise.all(starts.map((start) => start()));
    }
    return failure;
  }

  #blocker(shard: Shard, replicaId: number): string | null {
    const overlapping = this.ranges.overlapping(shard.keyspaceId, shard.startKey, shard.endKey, 1);
    const blocker = this.#occupant(shard.shardId, replicaId) ?? (overlapping.length > 0 ? 'RANGE_OVERLAP' : null);
    return blocker ?? (this.tombstones.admit(shard.shardId, replicaId) ? null : 'REPLICA_UNCONFIRMED');
  }

  /** Returns what prevents creating this replica, or null. An uninitialized replica can be replaced. */
  #occupant(shardId: number, replicaId: number): 'REPLICA_GONE' | 'OTHER_REPLICA' | 'PRESENT' | null {
    const entry = this.#entries.get(shardId);
    if (entry === undefined) return null;
    if (entry.kind === 'tombstone') return entry.replicaId >= replicaId ? 'REPLICA_GONE' : null;
    if (entry.replicaId !== replicaId) return 'OTHER_REPLICA';
    return isUninitialized(entry) ? null : 'PRESENT';
  }

  /** Reserves a shard for a new replica, which replaces any uninitialized one when it starts. */
  reserve({ shardId, keyspaceId }: Shard, replicaId: number): void {
    const entry = this.#entries.get(shardId);
    if (entry?.kind === 'running' && isUninitialized(entry)) this.giveUp(entry.machine, { kind: 'initialized' });
    this.arrivals.cancel(shardId);
    this.#entries.set(shardId, { kind: 'reserved', replicaId, keyspaceId });
  }

  /**
   * Gives up what a replica has, which only a proof allows (INV-75). The replica stops applying entries and
   * serving requests, unless a snapshot overwrites it. The caller then writes what takes its place.
   */
  giveUp(machine: ShardStateMachine, proof: ReplicaProof): void {
    const { shardId, replicaId, hasRows } = machine;
    assert(this.#accepts(replicaId, proof), 'INV-75: only an administrator gives up a contradicted replica');
    const isForEmpty = proof.kind === 'initialized' || proof.kind === 'unlisted';
    assert(!isForEmpty || machine.phase === 'uninitialized', 'INV-75: the proof holds only for an empty replica');
    this.#options.logger[hasRows ? 'info' : 'debug']({ shardId, replicaId, proof }, 'giving up a replica');
    if (proof.kind === 'snapshot') return;
    machine.markRemoved();
    this.ranges.delete(shardId);
    this.merges.replicaChanged(machine);
  }

  #accepts(replicaId: number, proof: ReplicaProof): boolean {
    return isAdministrative(proof) || !this.mustKeep(replicaId);
  }

  /**
   * Gives up replicas, and leaves their tombstones. Returns false if one of them is absent, must be kept or
   * cannot be destroyed now. The tombstones are synced before the logs are dropped, because a crash must not
   * leave a record without a log. `onDurable` is called in between.
   */
  async destroy(replicas: readonly ReplicaIds[], proof: ReplicaProof, onDurable?: () => void): Promise<boolean> {
    const writes: Promise<void>[] = [];
    const tombstoneIds = new Map<ShardStateMachine, number>();
    for (let at = 0; at < replicas.length; at += tombstonesPerBatchMax) {
      const batch = this.engine.newBatch();
      for (const { shardId, replicaId } of replicas.slice(at, at + tombstonesPerBatchMax)) {
        const machine = this.findLocalMachine(shardId, replicaId);
        // A snapshot installation would keep writing. The caller retries later.
        if (machine === undefined || machine.phase === 'removed' || machine.phase === 'installing') continue;
        if (this.#accepts(replicaId, proof)) tombstoneIds.set(machine, this.#bury(batch, machine, proof));
      }
      if (batch.count > 0) writes.push(this.engine.write(batch));
    }
    if (tombstoneIds.size === 0) return replicas.length === 0;
    await Promise.all(writes);
    await this.engine.sync();
    onDurable?.();
    await Promise.all([...tombstoneIds].map(([machine, tombstoneId]) => this.forget(machine, tombstoneId)));
    return tombstoneIds.size === replicas.length;
  }

  /** Adds the destruction of a replica to a batch. Returns the highest replica id that its tombstone rejects. */
  #bury(batch: EngineBatch, machine: ShardStateMachine, proof: ReplicaProof): number {
    const { shardId, replicaId, shard, hasRows } = machine;
    this.giveUp(machine, proof);
    let tombstoneId = replicaId;
    if (proof.kind === 'unlisted') {
      tombstoneId = emptyTombstoneId(replicaId, this.group(shardId)?.mayHaveVoted() ?? true);
      // The peer must not vote while its tombstone is written.
      this.#multi.stopGroup(shardId).catch(this.fail);
    } else if (proof.kind === 'dropped') {
      if (hasRows) dropRows(batch, shard);
    } else {
      markReached('stale-replica-destroyed');
      if (hasRows) this.remnants.keep(batch, machine);
    }
    tombstoneReplica(batch, shard, tombstoneId);
    return tombstoneId;
  }

  /** Drops the log of a replica whose tombstone is durable. */
  async forget({ shardId, replicaId, shard }: ShardStateMachine, tombstoneId: number = replicaId): Promise<void> {
    await this.#multi.removeGroup(shardId);
    this.#entries.present.delete(shardId);
    this.tombstones.add(shardId, tombstoneId, shard.keyspaceId);
    this.#claims.release(shardId);
    this.displacements.end(shardId);
    this.#options.changed(shardId);
    this.quarantines.delete(replicaId).catch(this.fail);
  }

  held(shardId: number): LocalReplicaState | undefined {
    return this.#entries.get(shardId);
  }

  // Calls from the shards' state machines.

  reserveChild(shard: Shard, replicaId: number): boolean {
    // Messages from other replicas of the new shard may have arrived before the split was applied. In that
    // case an uninitialized replica exists already.
    if (this.#occupant(shard.shardId, replicaId) !== null) return false;
    this.reserve(shard, replicaId);
    return true;
  }

  /**
   * Starts the new shard's replica once the split is durable. If its log were created earlier, a power
   * failure could leave votes and acknowledged entries for a shard that the engine does not know.
   */
  splitDone(child: SplitChild): void {
    this.ranges.set(child.shard);
    // The parent serves fewer keys from now on.
    this.group(child.parentShardId)?.invalidateLease();
    // The other stores must apply the split before the new half can commit anything.
    this.group(child.parentShardId)?.announceCommit();
    const begin = async (): Promise<void> => {
      await this.engine.sync();
      const campaign = this.group(child.parentShardId)?.isLeader() ?? false;
      const machine = new ShardStateMachine(this, { ...child, phase: 'normal', applied: initialPosition });
      machine.isDamaged = this.machine(child.parentShardId)?.isDamaged === true;
      await this.start(machine, { bootstrap: initialPosition, campaign });
    };
    begin().catch(this.fail);
  }

  descriptorChanged(machine: ShardStateMachine): void {
    if (machine.phase === 'removed') {
      this.ranges.delete(machine.shardId);
    } else {
      this.ranges.set(machine.shard);
      this.#claims.release(machine.shardId);
      this.displacements.end(machine.shardId);
    }
    this.merges.replicaChanged(machine);
    if (machine.isMerging) {
      this.group(machine.shardId)?.invalidateLease();
      // A target on this store may have waited for this replica.
      this.#multi.retryBlocked();
    }
    this.#options.changed(machine.shardId);
  }

  leaderChanged(machine: ShardStateMachine, leaderId: number): void {
    const entry = this.#entries.get(machine.shardId);
    if (entry?.kind !== 'running' || entry.machine !== machine) return;
    // A displaced replica cannot serve as the leader. Empty voters can keep it in office after its shard is gone.
    const hasLeader = leaderId !== 0 && !(machine.needsSnapshot && leaderId === machine.replicaId);
    if (hasLeader) entry.leaderlessSinceMs = null;
    else entry.leaderlessSinceMs ??= this.#options.runtime.nowMs();
    this.#options.changed(machine.shardId);
  }

  // Calls from the host.

  /**
   * Rejects a snapshot that overlaps another local replica, until that catches up, leaves or is displaced. A new
   * half can also have to wait for its parent (new_halves.ts), and a recovery can fence a shard (recovery_fences.ts).
   */
  acceptSnapshot(groupId: number, head: SnapshotHeadInfo): boolean {
    const machine = this.machine(groupId);
    // A removed replica still receives messages until its tombstone is durable.
    if (machine === undefined || machine.phase === 'removed') return false;
    if (this.fences.has(groupId)) return false;
    const shard = Shard.decode(head.descriptor);
    if (this.droppedKeyspaces.has(shard.keyspaceId)) return false;
    const others = this.merges.findSnapshotBlockers(shard, machine.phase !== 'uninitialized');
    const hasCommitted = (head.message.snapshot?.index ?? 0) > initialPosition.index;
    others.push(...this.displacements.findSnapshotBlockers(shard, hasCommitted));
    if (others.length === 0 && !hasCommitted && !this.newHalves.admits(machine, shard)) return false;
    if (others.length === 0 && this.#claims.claim(groupId, shard)) return true;
    this.displacements.makeRoom(shard, hasCommitted, others);
    const { logger, runtime } = this.#options;
    const overlaps = others.slice(0, staleQueriesMax);
    for (const shardId of overlaps) this.#options.onBlocksSnapshot(shardId, this.held(shardId)?.replicaId ?? 0);
    markReached('snapshot-overlaps-replica');
    if (this.#waitingSnapshots.admit(`${groupId} ${overlaps.join()}`, runtime.nowMs()))
      logger.info({ shardId: groupId, overlaps }, 'a snapshot must wait: its range overlaps another replica');
    return false;
  }

  /** Returns the epoch if a vote request comes from a non-member, which probably missed its own removal. */
  onUnknownSender(groupId: number, message: Message): { confVer: number; version: number } | null {
    const machine = this.machine(groupId);
    if (machine?.phase !== 'normal' || machine.findHost(message.from) !== 0) return null;
    return getEpoch(machine.shard);
  }
}
