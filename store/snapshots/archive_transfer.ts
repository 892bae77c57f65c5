import { SessionRecord } from '../../src/gen/skerry/v1/kv.js';
import type { EngineBatch, EngineView, LoadTarget } from '../../src/storage/engine.js';
import {
  archiveKeyBytes,
  type ArchiveOrigin,
  archivePrefixBytes,
  originRange,
  readSessionId,
  sessionKey,
} from '../../src/storage/keys.js';
import { cutChunks, packedBytes, packRows } from '../../src/storage/packed_rows.js';
import { pagesIn } from '../../src/storage/scan_options.js';
import { pageRowsMax, snapshotChunkBytesMax, snapshotPageBytesMax } from '../limits.js';
import { encodeSessionRecord } from '../shard/replica_records.js';
import { locateArchive, SessionArchive, summaryRange } from '../shard/session_archive.js';

/**
 * The archived sessions in a Raft snapshot (../shard/session_archives.ts). The receiver stores them at the
 * locations that its own replica and the snapshot's index name. The sender gives the rows those keys, apart from
 * the replica's id at their beginning.
 */

const pageLimits = { limit: pageRowsMax, maxBytes: snapshotPageBytesMax };

export function archiveLoadTarget(origin: ArchiveOrigin, tag: number): LoadTarget {
  const range = originRange(origin);
  const prefix = range.start.subarray(0, archivePrefixBytes);
  return { tag, prefix, ...range, keyBytes: archiveKeyBytes - archivePrefixBytes };
}

export async function readArchives(view: EngineView, shardId: number): Promise<SessionArchive[]> {
  const archives: SessionArchive[] = [];
  for await (const page of pagesIn(view, { ...summaryRange(shardId), ...pageLimits })) {
    for (const { key, value } of page.rows) {
      const { lastIndex, archive } = SessionRecord.decode(value);
      if (archive !== undefined) archives.push(new SessionArchive(readSessionId(key), lastIndex, archive));
    }
  }
  return archives;
}

/** Yields the archived sessions of a shard as chunks of packed rows, and returns the number of rows. */
export async function* packArchives(
  view: EngineView,
  origin: ArchiveOrigin,
  tag: number,
): AsyncGenerator<Buffer, number> {
  let count = 0;
  for (const archive of await readArchives(view, origin.shardId)) {
    const location = locateArchive(origin, archive.rowId);
    for await (const page of pagesIn(view, { ...archive.rows, ...pageLimits })) {
      const rows = page.rows.map(({ key, value }) => ({
        key: Buffer.concat([location, key.subarray(location.length)]),
        value,
      }));
      const packed = Buffer.allocUnsafe(packedBytes(rows, archivePrefixBytes));
      packRows(packed, 0, rows, tag, archivePrefixBytes);
      count += rows.length;
      if (rows.length > 0) yield* cutChunks(packed, snapshotChunkBytesMax);
    }
  }
  return count;
}

/** Replaces the sender's locations in the summaries of a loaded snapshot, both in `rows` and in the engine. */
export function relocateArchives(rows: Map<number, SessionRecord>, origin: ArchiveOrigin, batch: EngineBatch): void {
  for (const [rowId, record] of rows) {
    if (record.archive === undefined) continue;
    record.archive.location = locateArchive(origin, rowId);
    batch.put(sessionKey(origin.shardId, rowId), encodeSessionRecord(record));
  }
}
