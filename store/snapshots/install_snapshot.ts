import type { LimitFunction } from 'p-limit';
import { assert } from '../../src/base/assert.js';
import type { EngineBatch, EngineLoader, Row } from '../../src/storage/engine.js';
import { type Engine, EngineError, isCorruptionError } from '../../src/storage/engine.js';
import { type ArchiveOrigin, keyedRanges, replicaKey, sessionRange } from '../../src/storage/keys.js';
import { type ReplicaRecord, ReplicaState, type SessionRecord } from '../../src/gen/skerry/v1/kv.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import type { GroupSpec, StagedSnapshot } from '../../src/consensus/host/host.js';
import { type TtlIndex, rebuildTtlIndex } from '../expiry/ttl_index.js';
import { dropRows, encodeReplicaRecord, tombstoneReplica } from '../shard/replica_records.js';
import { headerRowId, type ShardState } from '../shard/shard_state.js';
import { logLoadTarget } from '../history/log_transfer.js';
import { archiveLoadTarget, relocateArchives } from './archive_transfer.js';
import { ChunkWindow } from './chunk_window.js';
import { loadSessions, rowsIn, RowTag, SnapshotFormatError, snapshotTargets } from './shard_snapshot.js';
import { findDataTarget } from './table_staging.js';

/** The rows of a shard that its state machine also keeps in memory. */
export interface ShardTables {
  readonly sessions: Map<number, SessionRecord>;
  readonly locks: readonly Row[];
}

/** A replica at the moment at which it gives up keys. */
export interface FormerReplica {
  readonly replicaId: number;
  readonly shard: Shard;
  readonly applied: GroupSpec['applied'];
  readonly state: ShardState;
  readonly isDamaged: boolean;
}

/** Keeps rows that may be the last copy of their keys (store/replicas/remnants.ts). */
export interface RemnantHost {
  /** Takes over the rows of a replica, apart from those in the range of `except`. */
  keep(batch: EngineBatch, former: FormerReplica, except?: Shard): void;
  /** Leaves the rows of a range to the caller, without deleting them. Returns false if it had none. */
  cede(batch: EngineBatch, range: Shard): boolean;
}

/** Disposes of the rows that a replica gives up. The caller clears the range of `except` itself. */
export function giveUpRows(
  { remnants }: SnapshotHost,
  batch: EngineBatch,
  former: FormerReplica,
  except?: Shard,
): void {
  if (remnants === undefined) dropRows(batch, former.shard);
  else remnants.keep(batch, former, except);
}

/** The part of the store that the snapshot code uses. */
export interface SnapshotHost {
  readonly engine: Engine;
  readonly ttlIndex: TtlIndex;
  /** Limits concurrent loads. After an outage, a store may receive a snapshot for each of its shards. */
  readonly loading: LimitFunction;
  /** Absent in tools that work on a copy of the engine. */
  readonly remnants?: RemnantHost;
}

interface Installation extends Pick<ReplicaRecord, 'replicaId' | 'appliedIndex' | 'appliedTerm'> {
  /** The shard in the snapshot. */
  readonly shard: Shard;
  /** The replica's previous state, or null if it was uninitialized. */
  readonly previous: FormerReplica | null;
  /** Replicas of shards that were merged into the snapshot's shard. Step 1 destroys them. */
  readonly taken: readonly FormerReplica[];
}

/**
 * Installs a staged snapshot (INV-26) and returns its tables. Each step is durable before the next begins:
 *
 * 1. One batch writes an INSTALLING record with the staged file's name and gives up the old rows.
 * 2. The engine adopts the staged table files (table_staging.ts) and loads the rows of the staged file. Their
 *    TTL index is rebuilt.
 * 3. A NORMAL record with the snapshot's position is written, and the summaries of archives get their locations.
 *
 * A crash before step 1 leaves the old state, and a crash after step 3 leaves the new one. In between, the
 * record makes the next start repeat the installation from the same files. Step 1 therefore also clears the
 * new range.
 * @throws SnapshotFormatError if the snapshot is corrupt
 */
export async function installShardSnapshot(
  host: SnapshotHost,
  installation: Installation,
  staged: StagedSnapshot,
): Promise<ShardTables> {
  const { engine, ttlIndex, loading } = host;
  const { shard, previous, taken } = installation;
  const stagedFile = staged.path.slice(staged.path.lastIndexOf('/') + 1);
  assert(stagedFile !== '', 'a staged snapshot has a file name');
  const startBatch = engine.newBatch();
  for (const replaced of taken) tombstoneReplica(startBatch, replaced.shard, replaced.replicaId);
  for (const old of previous === null ? taken : [previous, ...taken]) giveUpRows(host, startBatch, old, shard);
  host.remnants?.cede(startBatch, shard);
  dropRows(startBatch, shard);
  const sessions = sessionRange(shard.shardId);
  startBatch.deleteRange(sessions.start, sessions.end);
  const installing = { ...installation, state: ReplicaState.INSTALLING, stagedFile };
  startBatch.put(replicaKey(shard.shardId), encodeReplicaRecord(installing));
  await engine.write(startBatch);
  await engine.sync();
  const origin = { replicaId: installation.replicaId, shardId: shard.shardId, index: installation.appliedIndex };
  const tables = await loading(() => loadSnapshotRows(engine, shard, origin, staged));
  if (tables.sessions.get(headerRowId)?.mayExpire === true) await rebuildTtlIndex(engine, ttlIndex, shard);
  await engine.sync();
  const done = engine.newBatch();
  relocateArchives(tables.sessions, origin, done);
  done.put(replicaKey(shard.shardId), encodeReplicaRecord({ ...installation, state: ReplicaState.NORMAL }));
  await engine.write(done);
  await engine.sync();
  return tables;
}

/**
 * Loads the rows of a snapshot into the shard's empty range of the engine. The event loop only forwards
 * chunks without decoding them. It then reads back the sessions and locks.
 */
async function loadSnapshotRows(
  engine: Engine,
  shard: Shard,
  origin: ArchiveOrigin,
  staged: StagedSnapshot,
): Promise<ShardTables> {
  const { shardId } = shard;
  const loader = await engine.openLoader([
    ...snapshotTargets(shard),
    logLoadTarget(shard, RowTag.log),
    archiveLoadTarget(origin, RowTag.archived),
  ]);
  try {
    if (staged.attachments !== undefined) await engine.loadTables(findDataTarget(shard), staged.attachments);
    await pipe(staged.read(true), loader);
    await loader.finish();
  } catch (error) {
    await loader.close();
    const isCorrupt = error instanceof EngineError && isCorruptionError(error);
    throw isCorrupt ? new SnapshotFormatError(`shard ${shardId}: ${error.message}`) : error;
  }
  const sessions = (await loadSessions(engine, sessionRange(shardId))).get(shardId) ?? new Map<number, SessionRecord>();
  const [, lockRange] = keyedRanges(shard.keyspaceId, shard.startKey, shard.endKey);
  const locks: Row[] = [];
  for await (const row of rowsIn(engine, lockRange)) locks.push(row);
  return { sessions, locks };
}

/** Passes the chunks on in order, a few at a time. Rejects with the first failure. */
async function pipe(chunks: AsyncIterable<Buffer>, loader: EngineLoader): Promise<void> {
  const window = new ChunkWindow();
  for await (const chunk of chunks) await window.add(chunk.length, loader.write(chunk));
  await window.drain();
}
