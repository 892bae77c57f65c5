import { scanBytesMax } from '../../src/base/limits.js';
import type { Engine, EngineView, LoadTarget, PackedPage, Row } from '../../src/storage/engine.js';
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
import { ReplicaState, SessionRecord } from '../../src/gen/skerry/v1/kv.js';
import { Shard } from '../../src/gen/skerry/v1/meta.js';
import type { StateSnapshot } from '../../src/consensus/host/host.js';
import { pageRowsMax, snapshotChunkBytesMax, snapshotPageBytesMax } from '../limits.js';
import { toConfState } from '../shard/descriptor.js';
import { decodeReplicaRecord } from '../shard/replica_records.js';
import { packLog } from '../history/log_transfer.js';
import { packArchives } from './archive_transfer.js';

/**
 * The format of a shard's snapshot, version 2: packed rows (src/storage/packed_rows.ts) with a tag
 * for each kind, in this order, then the closing count.
 *
 *   session   key = session id u64, value = SessionRecord
 *   data      key = encoded key, value = user's value
 *   locks     key = encoded key, value = KeyLocks
 *   log       key = shard id u64 ‖ position, value = the change (store/history/log_rows.ts)
 *   archived  key = location ‖ session id u64, value = SessionRecord (archive_transfer.ts)
 *
 * Only a shard with history has log rows.
 */
export const snapshotFormatVersion = 2;

export const RowTag = Object.freeze({ session: 1, data: 2, locks: 4, log: 8, archived: 16 } as const);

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
    const chunks = readChunks(view, record.shard, record.appliedIndex);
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
async function* readChunks(view: EngineView, shard: Shard, index: number): AsyncGenerator<Buffer, null> {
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
  rows += yield* packArchives(view, { replicaId: 0, shardId: shard.shardId, index }, RowTag.archived);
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

/** All rows of a range, read in pages. */
export async function* rowsIn(engine: Engine, { start, end }: RowRange): AsyncIterable<Row> {
  for await (const page of pagesIn(engine, { start, end, limit: pageRowsMax, maxBytes: scanBytesMax }))
    yield* page.rows;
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
