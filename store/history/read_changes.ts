import { assert } from '../../src/base/assert.js';
import {
  endOfPrefix,
  hasPrefix,
  type KeySpan,
  partitioningHash,
  tokenBytes,
  keyAfter,
} from '../../src/model/encoded_key.js';
import type { Engine, Row } from '../../src/storage/engine.js';
import type { ChangeRecord, HistoryResult, LogStream } from '../../src/gen/skerry/v1/history.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { asBuffer } from '../../src/net/wire/generated_messages.js';
import { pageRowsMax } from '../limits.js';
import { streamsPerPageMax } from './limits.js';
import { affectsSpan, decodeChange, keyAtPosition, readRowPosition, readRowRevision, streamRange } from './log_rows.js';

const noPosition: Buffer = Buffer.alloc(0);

export interface ChangeQuery extends KeySpan {
  readonly prefix: Buffer;
  readonly after: number;
  /** If not empty, the position of the last delivered change, if the previous page ended within a revision. */
  readonly position: Buffer;
  /** It must not be above the resolved revision. */
  readonly upTo: number;
  readonly pageBytes: number;
}

export type ChangePage = Pick<HistoryResult, 'changes' | 'resolved' | 'position' | 'more'>;

/**
 * Reads the next changes of a span, merged from the shard's streams in revision order. A page ends between
 * two revisions, unless a single revision fills it.
 */
export async function readChanges(
  engine: Pick<Engine, 'scan'>,
  { keyspaceId, partitioning }: Shard,
  streams: readonly LogStream[],
  query: ChangeQuery,
): Promise<ChangePage> {
  const { after, position, pageBytes } = query;
  let { upTo } = query;
  let rows: Row[] = [];
  /** The earliest row at which a stream's page ended. Nothing beyond it is known to be complete. */
  let lastKnown: Buffer | null = null;
  const relevant = streams.filter((stream) => stream.upTo > after).sort((a, b) => a.after - b.after);
  for (const [at, stream] of relevant.entries()) {
    if (at >= streamsPerPageMax && stream.after > after) upTo = Math.min(upTo, stream.after);
    const bound: number = lastKnown === null ? upTo : Math.min(upTo, readRowRevision(lastKnown));
    if (stream.after >= bound) break;
    const { shardId } = stream;
    const range = streamRange(keyspaceId, {
      shardId,
      after: Math.max(after, stream.after),
      upTo: Math.min(bound, stream.upTo),
    });
    const resumed = keyAfter(keyAtPosition(keyspaceId, shardId, position));
    const start = resumed.compare(range.start) > 0 ? resumed : range.start;
    if (start.compare(range.end) >= 0) continue;
    const page = await engine.scan({ start, end: range.end, limit: pageRowsMax, maxBytes: pageBytes, reverse: false });
    const last = page.more ? page.rows.at(-1)?.key : undefined;
    if (last !== undefined && (lastKnown === null || compareRows(last, lastKnown) < 0)) lastKnown = last;
    rows = rows.concat(page.rows.filter((row) => affectsSpan(row, query)));
  }
  if (relevant.length > 1) rows.sort((a, b) => compareRows(a.key, b.key));
  const cut = lastKnown !== null && readRowRevision(lastKnown) <= upTo ? lastKnown : null;
  const resolved = cut === null ? upTo : readRowRevision(cut) - 1;
  const isWithinRevision = cut !== null && !rows.some(({ key }) => readRowRevision(key) <= resolved);
  rows = rows.filter(({ key }) => (isWithinRevision ? compareRows(key, cut) <= 0 : readRowRevision(key) <= resolved));
  let changes = rows.map((row) => decodeChange(row, query));
  assert(
    changes.every(({ revision }, at) => revision >= (changes[at - 1]?.revision ?? after + 1) && revision <= query.upTo),
    'INV-70: a page has the changes between the cursor and the resolved revision, in order',
  );
  if (partitioning === partitioningHash && query.prefix.length > 0) {
    changes = changes.flatMap((change) => narrowToPrefix(change, query.prefix) ?? []);
  }
  return {
    changes,
    resolved,
    position: isWithinRevision ? readRowPosition(cut) : noPosition,
    more: resolved < query.upTo,
  };
}

function compareRows(one: Buffer, other: Buffer): number {
  return readRowPosition(one).compare(readRowPosition(other));
}

/** In a hash keyspace a prefix is not a span, so it is applied to each change. */
function narrowToPrefix(change: ChangeRecord, prefix: Buffer): ChangeRecord | null {
  const key = asBuffer(change.key);
  if (change.endKey === undefined) return hasPrefix(key.subarray(tokenBytes), prefix) ? change : null;
  const endKey = asBuffer(change.endKey);
  const token = key.subarray(0, tokenBytes);
  if (token.length < tokenBytes || !hasPrefix(endKey, token)) return change;
  const first = Buffer.concat([token, prefix]);
  const prefixEnd = endOfPrefix(first);
  const start = key.compare(first) < 0 ? first : key;
  const end = prefixEnd.length > 0 && prefixEnd.compare(endKey) < 0 ? prefixEnd : endKey;
  return start.compare(end) < 0 ? { ...change, key: start, endKey: end } : null;
}
