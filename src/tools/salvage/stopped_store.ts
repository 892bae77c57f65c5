import { join } from 'node:path';
import { toConfState } from '../../../store/shard/descriptor.js';
import { decodeReplicaRecord } from '../../../store/shard/replica_records.js';
import { ShardState } from '../../../store/shard/shard_state.js';
import { ShardStateMachine } from '../../../store/shard/shard_state_machine.js';
import { installShardSnapshot } from '../../../store/snapshots/install_snapshot.js';
import { rowsIn } from '../../../store/snapshots/shard_snapshot.js';
import { LockTable } from '../../../store/transactions/lock_table.js';
import { must } from '../../base/assert.js';
import type { Runtime } from '../../base/runtime.js';
import { errorMessage } from '../../base/thrown.js';
import { toMapKey } from '../../model/encoded_key.js';
import type { Engine, Row } from '../../storage/engine.js';
import { keyedRanges, replicaKey, replicaRange, type RowRange, sessionRange, readShardId } from '../../storage/keys.js';
import { isLost } from '../../storage/rocksdb/rebuild.js';
import { type ReplicaRecord, ReplicaState } from '../../gen/skerry/v1/kv.js';
import type { Shard } from '../../gen/skerry/v1/meta.js';
import { hostLimits } from '../../consensus/host/limits.js';
import { ApplyPass } from '../../consensus/host/turn/apply_pass.js';
import { readHeads, readKeys } from '../../consensus/host/turn/prefetch.js';
import { confStateAfter } from '../../raft/confchange/apply_conf_change.js';
import { decodeConfChange } from '../../raft/confchange/conf_change.js';
import { type LogEntry, EntryType } from '../../raft/message.js';
import type { Command } from '../../net/wire/entry_codec.js';
import { isOnlyCopy, replicaOn } from '../../model/shard_rules.js';
import { initialPosition } from '../../model/initial_position.js';
import type { DecodedPayload, StoreFormat } from './directory_format.js';
import { closeEngineCopy, type EngineCopy, openEngineCopy } from './engine_copy.js';
import { replayBacklogBytes } from './limits.js';
import { ReplayHost, type ReplayParts } from './replay_host.js';
import type { SourceDirectory } from './source_directory.js';
import { emptyLog, type ReplicaLog, StoppedLog } from './stopped_log.js';

/** A replica in a stopped store. */
export interface StoppedReplica {
  readonly store: StoppedStore;
  readonly machine: ShardStateMachine;
  readonly log: ReplicaLog;
  /** Why some of its rows may be absent or wrong, or null. Such a replica is read only as a last resort. */
  corruption: string | null;
  /** Why it cannot apply its next entry, or null. */
  blocker: string | null;
}

/** A stopped store whose replicas can apply their logs, in a copy of its engine. */
export class StoppedStore {
  readonly source: SourceDirectory;
  readonly engine: Engine;
  readonly format: StoreFormat;
  readonly host: ReplayHost;
  readonly log: StoppedLog;
  /** What is wrong with its files. */
  readonly problems: readonly string[];
  readonly #runtime: Runtime;
  readonly #lostRows: RowRange | null;
  readonly #replicas = new Map<number, StoppedReplica>();
  /** The shards whose replica, and with it its log, was destroyed. */
  readonly #tombstones = new Set<number>();

  /** @throws EngineError if the engine or its replica records cannot be read */
  static async open(source: SourceDirectory, workPath: string, parts: ReplayParts): Promise<StoppedStore> {
    const copy = await openEngineCopy(source, workPath);
    const store = new StoppedStore(source, copy, await StoppedLog.open(source.logPath, [source.format]), parts);
    try {
      for await (const { key, value } of rowsIn(store.engine, replicaRange())) {
        const record = decodeReplicaRecord(Buffer.from(value));
        if (record.state === ReplicaState.TOMBSTONE) store.#tombstones.add(readShardId(key));
        else if (record.state !== ReplicaState.UNINITIALIZED && record.state !== ReplicaState.DISPLACED)
          await store.#load(record);
      }
      return store;
    } catch (error) {
      await store.close();
      throw error;
    }
  }

  private constructor(
    source: SourceDirectory,
    { engine, lostRows, droppedTables }: EngineCopy,
    log: StoppedLog,
    parts: ReplayParts,
  ) {
    this.source = source;
    this.engine = engine;
    this.log = log;
    const effect = 'so the ranges that are reported as corrupt can have outdated or deleted entries';
    this.problems = [...droppedTables.map((name) => `table file ${name} cannot be read, ${effect}`), ...log.problems];
    this.format = source.format.createStoreFormat();
    this.#runtime = parts.runtime;
    this.#lostRows = lostRows;
    this.host = new ReplayHost(source.id, engine, parts, (machine) => this.#add(machine, null));
  }

  /** Takes the descriptors of only copies from placement if the engine has lost the store's own records. */
  addUnrecorded(shards: Iterable<Shard>): void {
    if (this.#lostRows === null || !isLost(replicaRange(), this.#lostRows)) return;
    for (const shard of shards) {
      const replicaId = replicaOn(shard, this.source.id)?.replicaId ?? 0;
      const isRecorded = this.#replicas.has(shard.shardId) || this.#tombstones.has(shard.shardId);
      if (isRecorded || !isOnlyCopy(shard, replicaId)) continue;
      const spec = { replicaId, shard, phase: 'normal', applied: initialPosition, state: new ShardState() } as const;
      this.#add(new ShardStateMachine(this.host, spec), 'the engine has lost its record');
    }
  }

  /** The replicas that have rows, except those that a merge has absorbed. */
  replicas(): StoppedReplica[] {
    return [...this.#replicas.values()].filter((replica) => replica.corruption !== null || this.#isHosted(replica));
  }

  /**
   * Applies a replica's log up to an index. It stops early at a merge whose source has not applied enough of
   * its own log, and can be called again after that. Returns true if it applied an entry.
   */
  async replay(replica: StoppedReplica, lastIndex: number): Promise<boolean> {
    const { machine, log } = replica;
    if (replica.corruption !== null || !this.#isHosted(replica) || machine.applied.index >= lastIndex) return false;
    const before = machine.applied.index;
    replica.blocker = null;
    try {
      for await (const entry of log.entries(before + 1, lastIndex)) {
        // The entries after a replica's own removal are not meant for it.
        if (machine.phase === 'leaving') break;
        if (entry.type !== EntryType.EntryNormal) applyMembershipChange(machine, entry);
        else if (!(await this.#applyEntry(replica, entry))) break;
      }
    } catch (error) {
      replica.blocker = errorMessage(error);
    }
    return machine.applied.index > before;
  }

  /** Applies commands to a state machine, and writes their effects. */
  async apply(machine: ShardStateMachine, entry: LogEntry, { commands, stamp }: DecodedPayload): Promise<void> {
    const { engine, format } = this;
    const overlay = await this.#readRows(machine, commands);
    const batch = engine.newBatch();
    const pass = new ApplyPass(batch, overlay);
    pass.stamp = stamp;
    format.apply(machine, entry, commands, pass);
    machine.finishBatch(pass);
    const written = engine.write(batch);
    // A failed write is fatal for the engine, so a later call reports it.
    written.catch(() => undefined);
    pass.runEffects();
    if (engine.writeBacklogBytes > replayBacklogBytes) await written;
  }

  async loadLocks({ keyspaceId, startKey, endKey }: Shard): Promise<LockTable> {
    const [, range] = keyedRanges(keyspaceId, startKey, endKey);
    const rows: Row[] = [];
    for await (const row of rowsIn(this.engine, range)) rows.push(row);
    return LockTable.load(rows);
  }

  /** Whether the engine may have lost rows in one of these ranges. */
  hasLost(ranges: readonly RowRange[]): boolean {
    const lost = this.#lostRows;
    return lost !== null && ranges.some(({ start, end }) => start.compare(lost.end) < 0 && lost.start.compare(end) < 0);
  }

  async close(): Promise<void> {
    await this.log.close();
    await closeEngineCopy(this.engine);
  }

  #isHosted({ machine }: StoppedReplica): boolean {
    return this.host.machine(machine.shardId) === machine;
  }

  async #load(record: ReplicaRecord): Promise<void> {
    const { replicaId, appliedIndex: index, appliedTerm: term } = record;
    const shard = must(record.shard, 'the descriptor of a replica');
    const spec = { replicaId, shard, phase: 'normal', applied: { index, term } } as const;
    try {
      if (record.state === ReplicaState.INSTALLING) await this.#install(record, shard);
      else if (this.#hasLostRows(shard)) throw new Error('the engine has lost some of its rows');
      const sessions = await this.format.loadSessions(this.engine, shard.shardId);
      const state = new ShardState(sessions, await this.loadLocks(shard));
      if (this.hasLost(state.sessions.archives.map(({ rows }) => rows)))
        throw new Error('the engine has lost some of its archived sessions');
      const machine = new ShardStateMachine(this.host, { ...spec, state });
      this.host.add(machine);
      this.#add(machine, null);
    } catch (error) {
      this.#add(new ShardStateMachine(this.host, { ...spec, state: new ShardState() }), errorMessage(error));
    }
  }

  /** Repeats the installation of a snapshot that a crash interrupted. */
  async #install(record: ReplicaRecord, shard: Shard): Promise<void> {
    try {
      const staged = await this.format.openStaged(join(this.source.path, 'staging', record.stagedFile));
      await installShardSnapshot(this.host, { ...record, shard, previous: null, taken: [] }, staged);
    } catch (cause) {
      throw new Error(`it lost rows, or was installing a snapshot: ${errorMessage(cause)}`, { cause });
    }
  }

  #hasLostRows({ shardId, keyspaceId, startKey, endKey }: Shard): boolean {
    const record = { start: replicaKey(shardId), end: replicaKey(shardId + 1) };
    return this.hasLost([...keyedRanges(keyspaceId, startKey, endKey), sessionRange(shardId), record]);
  }

  #add(machine: ShardStateMachine, corruption: string | null): void {
    const { shardId, applied } = machine;
    const log = this.#tombstones.has(shardId)
      ? emptyLog(applied, false)
      : this.log.replicaLog(shardId, applied, applied.index === initialPosition.index);
    this.#replicas.set(shardId, { store: this, machine, log, corruption, blocker: null });
  }

  /** Returns false if the entry has to wait for another replica. */
  async #applyEntry(replica: StoppedReplica, entry: LogEntry): Promise<boolean> {
    const { machine } = replica;
    const payload = this.format.decode(entry.data);
    let readiness = machine.readiness(payload.commands);
    while (await this.host.awaitPreparation()) readiness = machine.readiness(payload.commands);
    if (readiness === 'later' || readiness === 'never') {
      replica.blocker = `entry ${entry.index} merges a shard that this store does not have in full`;
      return false;
    }
    await this.apply(machine, entry, payload);
    return true;
  }

  /** Reads the rows that the commands need, as the store's apply loop does. */
  async #readRows(machine: ShardStateMachine, commands: readonly Command[]) {
    const keys = this.format.keysToRead(machine, commands, false);
    if (keys.length === 0) return null;
    const from = { engine: this.engine, runtime: this.#runtime };
    const bytesMax = hostLimits.applyReadBytes;
    const whole = (): Set<string> => new Set(this.format.keysToRead(machine, commands, true).map(toMapKey));
    return (await readKeys(from, keys, bytesMax)) ?? (await readHeads(from, keys, bytesMax, whole()));
  }
}

function applyMembershipChange(machine: ShardStateMachine, { index, term, data }: LogEntry): void {
  const change = must(decodeConfChange(data), 'a membership change that can be decoded');
  const before = toConfState(machine.shard);
  if (machine.acceptConfChange(change)) machine.applyConfChange(index, term, change, confStateAfter(before, change));
  else machine.applyConfChange(index, term, null, before);
}
