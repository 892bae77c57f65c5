import type { LimitFunction } from 'p-limit';
import { assert, must } from '../../src/base/assert.js';
import { scanBytesMax } from '../../src/base/limits.js';
import type { EngineBatch, EngineLoader, EngineView, LoadTarget, PackedPage, Row } from '../../src/storage/engine.js';
import { type Engine, EngineError, isCorruptionError } from '../../src/storage/engine.js';
import {
  dataKey,
  keyedRanges,
  lockKey,
  replicaKey,
  type RowRange,
  readSessionId,
  sessionRange,
  readShardId,
} from '../../src/storage/keys.js';
import { packedEnd } from '../../src/storage/packed_rows.js';
import { pagesIn, valueIn } from '../../src/storage/scan_options.js';
import { type ReplicaRecord, ReplicaState, SessionRecord } from '../../src/gen/skerry/v1/kv.js';
import { Shard } from '../../src/gen/skerry/v1/meta.js';
import type { GroupSpec, StagedSnapshot, StateSnapshot } from '../../src/consensus/host/host.js';
import { type TtlIndex, rebuildTtlIndex } from '../expiry/ttl_index.js';
import { pageRowsMax, snapshotChunkBytesMax, snapshotLoadBytesMax, snapshotPageBytesMax } from '../limits.js';
import { toConfState } from '../shard/descriptor.js';
import { decodeReplicaRecord, dropRows, encodeReplicaRecord, tombstoneReplica } from '../shard/replica_records.js';
import { headerRowId, type ShardState } from '../shard/shard_state.js';
import { logLoadTarget, packLog } from '../history/log_transfer.js';

/**
 * The format of a shard's snapshot, version 2: packed rows (src/storage/packed_rows.ts) with a tag
 * for each kind, in this order, then the closing count.
 *
 *   session   key = session id u64, value = SessionRecord
 *   data      key = encoded key, value = user's value
 *   locks     key = encoded key, value = KeyLocks
 *   log       key = shard id u64 ‖ position, value = the change (store/history/log_rows.ts)
 *
 * Only a shard with history has log rows, so they do not occur before cluster version 3.
 */
export const snapshotFormatVersion = 2;

export const RowTag = Object.freeze({ session: 1, data: 2, locks: 4, log: 8 } as const);

/** The snapshot is corrupt or has an unknown format version. */
export class SnapshotFormatError extends Error {
  override readonly name = 'SnapshotFormatError';
}

/** The engine ranges that a snapshot is read from and loaded into. */
export function snapshotTargets(shard: Shard): readonly LoadTarget[] {
  const sessions = sessionRange(shard.shardId);
  const prefix = dataKey(shard.keyspaceId, Buffer.alloc(0));
  const [values, locks] = keyedRanges(shard.keyspaceId, shard.startKey, shard.endKey);
  return [
    { tag: RowTag.session, prefix: sessions.start, ...sessions, keyBytes: 8 },
    { tag: RowTag.data, prefix, ...values, isSorted: true },
    { tag: RowTag.locks, prefix: lockKey(prefix), ...locks },
  ];
}

/**
 * Opens a snapshot of a shard at one applied index, from a consistent view of the engine. The view includes
 * the replica's record, so the position, descriptor and rows match even while more entries are applied.
 */
export async function openShardSnapshot(engine: Engine, shardId: number): Promise<StateSnapshot> {
  const view = await engine.openView();
  try {
    const bytes = await valueIn(view, replicaKey(shardId));
    const record = bytes === null ? null : decodeReplicaRecord(bytes);
    if (record?.state !== ReplicaState.NORMAL || record.shard === undefined) {
      throw new Error(`shard ${shardId} has no state to snapshot`);
    }
    const chunks = readChunks(view, record.shard);
    return {
      meta: { index: record.appliedIndex, term: record.appliedTerm, confState: toConfState(record.shard) },
      descriptor: Buffer.from(Shard.encode(record.shard).finish()),
      formatVersion: snapshotFormatVersion,
      next: async () => (await chunks.next()).value,
      close: () => view.close(),
    };
  } catch (error) {
    await view.close();
    throw error;
  }
}

/** Reads one page ahead, so that the engine's thread and the network work at the same time. */
async function* readChunks(view: EngineView, shard: Shard): AsyncGenerator<Buffer, null> {
  const targets = snapshotTargets(shard);
  let at = 0;
  let rows = 0;
  let nextPage = readPage(view, targets[at], null);
  while (nextPage !== null) {
    const page: PackedPage = await nextPage;
    rows += page.rows;
    if (page.next === null) at++;
    nextPage = readPage(view, targets[at], page.next);
    yield* page.chunks;
  }
  rows += yield* packLog(view, shard, RowTag.log);
  yield packedEnd(rows);
  return null;
}

/** Reads a page of a range, starting at `from` or at its beginning. Returns null if no range is left. */
function readPage(view: EngineView, range: LoadTarget | undefined, from: Buffer | null): Promise<PackedPage> | null {
  if (range === undefined) return null;
  const { start, end, tag, prefix } = range;
  const limits = { limit: pageRowsMax, maxBytes: snapshotPageBytesMax, chunkBytes: snapshotChunkBytesMax };
  const page = view.pack({ start: from ?? start, end, tag, skip: prefix.length, ...limits });
  // The consumer of the page sees the failure. If the snapshot is closed first, there is no consumer.
  page.catch(() => undefined);
  return page;
}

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
 * 2. The engine loads the new rows in bounded batches or as files, and their TTL index is rebuilt.
 * 3. A NORMAL record with the snapshot's position is written.
 *
 * A crash before step 1 leaves the old state, and a crash after step 3 leaves the new one. In between, the
 * record makes the next start repeat the installation from the same file. Step 1 therefore also clears the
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
  const tables = await loading(() => loadSnapshotRows(engine, shard, staged.read(true)));
  if (tables.sessions.get(headerRowId)?.mayExpire === true) await rebuildTtlIndex(engine, ttlIndex, shard);
  await engine.sync();
  const done = engine.newBatch();
  done.put(replicaKey(shard.shardId), encodeReplicaRecord({ ...installation, state: ReplicaState.NORMAL }));
  await engine.write(done);
  await engine.sync();
  return tables;
}

/**
 * Loads the rows of a snapshot into the shard's empty range of the engine. The event loop only forwards
 * chunks without decoding them. It then reads back the sessions and locks.
 */
async function loadSnapshotRows(engine: Engine, shard: Shard, chunks: AsyncIterable<Buffer>): Promise<ShardTables> {
  const { shardId } = shard;
  const loader = await engine.openLoader([...snapshotTargets(shard), logLoadTarget(shard, RowTag.log)]);
  try {
    await pipe(chunks, loader);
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

/** All rows of a range, read in pages. */
export async function* rowsIn(engine: Engine, { start, end }: RowRange): AsyncIterable<Row> {
  for await (const page of pagesIn(engine, { start, end, limit: pageRowsMax, maxBytes: scanBytesMax }))
    yield* page.rows;
}

/** Passes the chunks on in order, a few at a time. Rejects with the first failure. */
async function pipe(chunks: AsyncIterable<Buffer>, loader: EngineLoader): Promise<void> {
  const inFlight: { readonly bytes: number; readonly written: Promise<void> }[] = [];
  let bytes = 0;
  for await (const chunk of chunks) {
    const written = loader.write(chunk);
    // The failure is reported below, after those of earlier chunks.
    written.catch(() => undefined);
    inFlight.push({ bytes: chunk.length, written });
    bytes += chunk.length;
    while (bytes > snapshotLoadBytesMax) {
      const oldest = must(inFlight.shift(), 'bytes in flight belong to a chunk');
      bytes -= oldest.bytes;
      await oldest.written;
    }
  }
  for (const { written } of inFlight) await written;
}

/** The sessions in a range of rows, by shard. */
export async function loadSessions(engine: Engine, range: RowRange): Promise<Map<number, Map<number, SessionRecord>>> {
  const shards = new Map<number, Map<number, SessionRecord>>();
  for await (const { key, value } of rowsIn(engine, range)) {
    const shardId = readShardId(key);
    const sessions = shards.get(shardId) ?? new Map<number, SessionRecord>();
    shards.set(shardId, sessions.set(readSessionId(key), SessionRecord.decode(value)));
  }
  return shards;
}
