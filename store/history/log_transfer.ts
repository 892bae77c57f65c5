import type { EngineView, LoadTarget } from '../../src/storage/engine.js';
import { sessionKey } from '../../src/storage/keys.js';
import { cutChunks, packedBytes, packRows } from '../../src/storage/packed_rows.js';
import { pagesIn, valueIn } from '../../src/storage/scan_options.js';
import type { LogStream } from '../../src/gen/skerry/v1/history.js';
import { SessionRecord } from '../../src/gen/skerry/v1/kv.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { pageRowsMax, snapshotChunkBytesMax, snapshotPageBytesMax } from '../limits.js';
import { headerRowId, historyRowId } from '../shard/shard_state.js';
import { affectsSpan, keyspaceLog, streamRange } from './log_rows.js';
import { listStreams } from './shard_history.js';

/** The change log's part of a Raft snapshot. */

export function logLoadTarget({ keyspaceId }: Shard, tag: number): LoadTarget {
  const range = keyspaceLog(keyspaceId);
  return { tag, prefix: range.start, ...range };
}

/** Yields the shard's log as chunks of packed rows, and returns the number of rows. */
export async function* packLog(view: EngineView, shard: Shard, tag: number): AsyncGenerator<Buffer, number> {
  const skip = keyspaceLog(shard.keyspaceId).start.length;
  let count = 0;
  for (const stream of await streamsInView(view, shard.shardId)) {
    const { start, end } = streamRange(shard.keyspaceId, stream);
    if (stream.after >= stream.upTo) continue;
    for await (const page of pagesIn(view, { start, end, limit: pageRowsMax, maxBytes: snapshotPageBytesMax })) {
      const rows = page.rows.filter((row) => affectsSpan(row, shard));
      const packed = Buffer.allocUnsafe(packedBytes(rows, skip));
      packRows(packed, 0, rows, tag, skip);
      count += rows.length;
      // An inherited stream can have long runs of other shards' changes. An empty chunk keeps the transfer
      // from timing out meanwhile.
      if (rows.length > 0) yield* cutChunks(packed, snapshotChunkBytesMax);
      else if (page.more) yield packed;
    }
  }
  return count;
}

async function streamsInView(view: EngineView, shardId: number): Promise<LogStream[]> {
  const read = async (id: number): Promise<SessionRecord | null> => {
    const row = await valueIn(view, sessionKey(shardId, id));
    return row === null ? null : SessionRecord.decode(row);
  };
  const history = (await read(historyRowId))?.history;
  if (history === undefined) return [];
  return listStreams(history, { shardId, revision: (await read(headerRowId))?.clock ?? 0 });
}
