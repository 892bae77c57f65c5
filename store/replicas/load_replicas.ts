import { markReached } from '../../src/base/coverage_marks.js';
import type { Engine, Row } from '../../src/storage/engine.js';
import {
  ttlIndexRange,
  keyedRanges,
  ttlIndexEndSecond,
  locksRange,
  replicaKey,
  replicaRange,
  type RowRange,
  sessionRange,
  readShardId,
} from '../../src/storage/keys.js';
import { findLostParts, isLost, type LostRows } from '../../src/storage/rocksdb/rebuild.js';
import { type ReplicaRecord, ReplicaState } from '../../src/gen/skerry/v1/kv.js';
import { Shard } from '../../src/gen/skerry/v1/meta.js';
import { openStagedSnapshot, StagedFileError } from '../../src/consensus/host/snapshots/staging.js';
import type { LogRecord } from '../../src/consensus/log/raft_log.js';
import { isOnlyCopy } from '../../src/model/shard_rules.js';
import { initialPosition } from '../../src/model/initial_position.js';
import { startingGroupsMax } from '../limits.js';
import { decodeReplicaRecord, encodeReplicaRecord } from '../shard/replica_records.js';
import { rebuildTtlIndex } from '../expiry/ttl_index.js';
import type { Replicas } from './replicas.js';
import { listArchiveRanges } from '../shard/session_archive.js';
import { historyRowId, ShardState } from '../shard/shard_state.js';
import { ShardStateMachine } from '../shard/shard_state_machine.js';
import { installShardSnapshot, type ShardTables } from '../snapshots/install_snapshot.js';
import { loadSessions, rowsIn, SnapshotFormatError } from '../snapshots/shard_snapshot.js';
import type { StoreParts } from '../store_parts.js';
import { LockTable } from '../transactions/lock_table.js';
import { keyspaceLog } from '../history/log_rows.js';

/** A name that no staged file has, so that the installation can never complete. */
const noFile = 'lost-to-damage';

/** The lost ranges of the replicas that keep running without them, by shard id. */
export type ShardHoles = ReadonlyMap<number, readonly RowRange[]>;

type LoadOptions = StoreParts & { readonly replicas: Replicas; readonly holes: ShardHoles };

/**
 * Finds the only copies that have lost entries, and can still serve the others. Without its locks or its
 * sessions, which include its clock, a replica could return wrong results, so it is quarantined instead.
 */
export async function findHoles({ engine, lostRows = null }: StoreParts): Promise<ShardHoles> {
  const holes = new Map<number, RowRange[]>();
  if (lostRows === null) return holes;
  for await (const { shardId, record } of replicaRecords(engine)) {
    const { replicaId, state, shard } = record;
    if (state !== ReplicaState.NORMAL || shard === undefined || !isOnlyCopy(shard, replicaId)) continue;
    const [data, locks] = keyedRanges(shard.keyspaceId, shard.startKey, shard.endKey);
    if (isLost(locks, lostRows) || isLost(sessionRange(shardId), lostRows)) continue;
    const sessions = await loadSessions(engine, sessionRange(shardId));
    if (listArchiveRanges(sessions.get(shardId) ?? []).some((range) => isLost(range, lostRows))) continue;
    const hasHistory = sessions.get(shardId)?.get(historyRowId)?.history !== undefined;
    const ranges = hasHistory ? [data, keyspaceLog(shard.keyspaceId)] : [data];
    const parts = ranges.flatMap((range) => findLostParts(range, lostRows));
    if (parts.length > 0) holes.set(shardId, parts);
  }
  return holes;
}

/** Lists each hole once. The shards of a keyspace share those of its change log. */
export function listHoles(holes: ShardHoles): RowRange[] {
  const name = ({ start, end }: RowRange): string => `${start.toString('hex')}-${end.toString('hex')}`;
  return [...new Map([...holes.values()].flat().map((hole) => [name(hole), hole])).values()];
}

/**
 * Restores the store's replicas after a shutdown or crash. The action depends on the replica's record:
 *
 *   NORMAL          start at the engine's applied index and replay the rest from the log
 *   INSTALLING      install the staged file again, then start as above. If the file is missing or corrupt,
 *                   quarantine the replica and drop its old rows
 *   UNINITIALIZED   start it empty
 *   DISPLACED       start it with its descriptor and its log, but without rows
 *   TOMBSTONE       remember it and drop its remaining log
 *
 * The staging directory is emptied afterwards.
 */
export async function loadReplicas(options: LoadOptions): Promise<void> {
  const { engine, raftLog, disk, stagingDirectory, replicas, lostRows = null } = options;
  // A killed process can leave engine writes that a power cut would still lose. They must be durable before
  // a log that is behind them discards its entries (INV-28).
  await engine.sync();
  // Load the sessions of all shards in one scan instead of one scan per shard.
  const allSessions = { start: sessionRange(0).start, end: sessionRange(Number.MAX_SAFE_INTEGER - 1).end };
  const sessions = await loadSessions(engine, allSessions);
  if (lostRows !== null) await markLostReplicas(options, lostRows, sessions);
  await replicas.remnants.load(lostRows, listOccupied(engine));
  for await (const { record } of replicaRecords(engine))
    if (record.state === ReplicaState.DISPLACED && record.shard !== undefined) replicas.displacements.add(record.shard);
  const locks: Row[] = [];
  for await (const row of rowsIn(engine, locksRange())) locks.push(row);
  const drops: LogRecord[] = [];
  let starting: Promise<void>[] = [];
  for await (const { shardId, record } of replicaRecords(engine)) {
    if (record.state === ReplicaState.TOMBSTONE) {
      replicas.tombstones.add(shardId, record.replicaId, record.shard?.keyspaceId ?? 0);
      if (raftLog.group(shardId) !== undefined) drops.push({ kind: 'drop', groupId: shardId });
      continue;
    }
    const tables = {
      sessions: sessions.get(shardId) ?? new Map(),
      locks: record.shard === undefined || locks.length === 0 ? [] : selectLocks(record.shard, locks),
    };
    starting.push(startReplica(options, shardId, record, tables));
    if (starting.length >= startingGroupsMax) {
      await Promise.all(starting);
      starting = [];
    }
  }
  await Promise.all(starting);
  if (drops.length > 0) await raftLog.write(drops);
  if (lostRows !== null && isLost(ttlIndexRange(0, ttlIndexEndSecond), lostRows)) {
    for (const { shard, mayExpire, isDamaged } of replicas.machines()) {
      if (mayExpire && !isDamaged) await rebuildTtlIndex(engine, replicas.ttlIndex, shard);
    }
  }
  for (const name of await disk.list(stagingDirectory)) await disk.unlink(`${stagingDirectory}/${name}`);
}

/**
 * Marks the replicas that lost rows. Each gets an INSTALLING record that can never complete, so every start
 * quarantines the replica until it is replaced.
 */
async function markLostReplicas(
  { engine, holes }: LoadOptions,
  lost: LostRows,
  sessions: ReadonlyMap<number, ShardTables['sessions']>,
): Promise<void> {
  const batch = engine.newBatch();
  for await (const { shardId, record } of replicaRecords(engine)) {
    const { replicaId, state, shard, appliedIndex, appliedTerm } = record;
    if (state !== ReplicaState.NORMAL || shard === undefined || holes.has(shardId)) continue;
    const keyed = keyedRanges(shard.keyspaceId, shard.startKey, shard.endKey);
    const rows = sessions.get(shardId);
    const log = rows?.get(historyRowId)?.history === undefined ? [] : [keyspaceLog(shard.keyspaceId)];
    const archives = listArchiveRanges(rows ?? []);
    if (![...keyed, ...log, ...archives, sessionRange(shardId)].some((range) => isLost(range, lost))) continue;
    const position = { appliedIndex, appliedTerm };
    const marker = { replicaId, state: ReplicaState.INSTALLING, shard, ...position, stagedFile: noFile };
    batch.put(replicaKey(shardId), encodeReplicaRecord(marker));
  }
  await engine.write(batch);
  await engine.sync();
}

function selectLocks({ keyspaceId, startKey, endKey }: Shard, locks: readonly Row[]): readonly Row[] {
  const [, { start, end }] = keyedRanges(keyspaceId, startKey, endKey);
  return locks.filter(({ key }) => key.compare(start) >= 0 && key.compare(end) < 0);
}

async function startReplica(
  options: LoadOptions,
  shardId: number,
  record: ReplicaRecord,
  tables: ShardTables,
): Promise<void> {
  const { replicas, logger, disk, stagingDirectory } = options;
  const { replicaId, appliedIndex, appliedTerm, stagedFile } = record;
  const shard = record.shard ?? Shard.fromPartial({ shardId });
  const applied = { index: appliedIndex, term: appliedTerm };
  let rows = tables;
  if (record.state === ReplicaState.INSTALLING) {
    markReached('snapshot-installed-again');
    logger.info({ shardId, replicaId, stagedFile }, 'installing a staged snapshot again');
    try {
      const staged = await openStagedSnapshot(disk, `${stagingDirectory}/${stagedFile}`);
      const installation = { replicaId, shard, appliedIndex, appliedTerm, previous: null, taken: [] };
      rows = await installShardSnapshot(replicas, installation, staged);
    } catch (error) {
      // Any other error comes from the engine or the disk and is not specific to this replica.
      if (!(error instanceof StagedFileError || error instanceof SnapshotFormatError)) throw error;
      // Report nothing as applied, so that a merge target does not treat its data as complete (INV-46).
      const applied = { index: 0, term: 0 };
      const lost = { replicaId, shard, phase: 'normal', applied, state: new ShardState() } as const;
      replicas.addQuarantined(new ShardStateMachine(replicas, lost), error.message);
      return;
    }
  }
  if (record.state === ReplicaState.DISPLACED) return replicas.displacements.start({ replicaId, shard, applied });
  const phase = record.state === ReplicaState.UNINITIALIZED ? 'uninitialized' : 'normal';
  const state = new ShardState(rows.sessions, LockTable.load(rows.locks));
  const machine = new ShardStateMachine(replicas, { replicaId, shard, phase, applied, state });
  if (options.holes.has(shardId)) replicas.markDamaged(machine);
  // The store may have crashed after creating the shard but before creating its log.
  const isNew = phase === 'normal' && applied.index === initialPosition.index;
  await replicas.start(machine, isNew ? { bootstrap: initialPosition } : {});
}

async function* listOccupied(engine: Engine): AsyncIterable<Shard> {
  for await (const { record } of replicaRecords(engine)) {
    const hasRange = record.state === ReplicaState.NORMAL || record.state === ReplicaState.INSTALLING;
    if (hasRange && record.shard !== undefined) yield record.shard;
  }
}

async function* replicaRecords(engine: Engine): AsyncIterable<{ shardId: number; record: ReplicaRecord }> {
  for await (const { key, value } of rowsIn(engine, replicaRange())) {
    yield { shardId: readShardId(key), record: decodeReplicaRecord(value) };
  }
}
