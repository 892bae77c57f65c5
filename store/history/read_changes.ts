import { assert } from '../../src/base/assert.js';
import {
  endOfPrefix,
  hasPrefix,
  inRange,
  type KeySpan,
  noKey,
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
import {
  affectsSpan,
  decodeChange,
  deletesRange,
  keyAtPosition,
  positionHeadBytes,
  readRowPosition,
  readRowRevision,
  streamRange,
} from './log_rows.js';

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
  const prefix = partitioning === partitioningHash ? query.prefix : noKey;
  const { rows, resolved, position } = await readPage(
    (from) => scanStreams(engine, keyspaceId, streams, { ...query, position: from }),
    query,
    (key) => inRange(key, query.startKey, query.endKey) && hasPrefix(key.subarray(tokenBytes), prefix),
  );
  let changes = rows.map((row) => decodeChange(row, query));
  assert(
    changes.every(
      ({ revision }, at) => revision >= (changes[at - 1]?.revision ?? query.after + 1) && revision <= query.upTo,
    ),
    'INV-70: a page has the changes between the cursor and the resolved revision, in order',
  );
  if (prefix.length > 0) changes = changes.flatMap((change) => narrowToPrefix(change, prefix) ?? []);
  return { changes, resolved, position, more: resolved < query.upTo };
}

/**
 * Chooses the end of a page. A position contains a key, and the caller may be allowed to read only its own keys.
 * A page therefore ends within a revision only at such a key, and reads on through that revision if it has none.
 */
async function readPage(
  scan: (position: Buffer) => Promise<ScannedRows>,
  query: ChangeQuery,
  isOwnKey: (key: Buffer) => boolean,
): Promise<{ readonly rows: readonly Row[]; readonly resolved: number; readonly position: Buffer }> {
  const isOwnRow = ({ key }: Row): boolean => isOwnKey(readRowPosition(key).subarray(positionHeadBytes));
  /** Range deletions that begin at other keys, from the earlier scans of one revision. */
  let earlier: Row[] = [];
  for (let from = query.position; ;) {
    const { rows: scanned, upTo, cut } = await scan(from);
    const rows = [...earlier, ...scanned];
    const resolved = cut === null ? upTo : readRowRevision(cut) - 1;
    const whole = rows.filter(({ key }) => readRowRevision(key) <= resolved);
    if (cut === null || whole.length > 0) return { rows: whole, resolved, position: noKey };
    const known = rows.filter(({ key }) => compareRows(key, cut) <= 0);
    const last = known.findLast(isOwnRow);
    if (last !== undefined) {
      return { rows: known.slice(0, known.indexOf(last) + 1), resolved, position: readRowPosition(last.key) };
    }
    if (resolved > query.after) return { rows: [], resolved, position: noKey };
    earlier = known.filter(({ key }) => deletesRange(key));
    from = readRowPosition(cut);
  }
}

interface ScannedRows {
  /** The rows that affect the span, in the order of their positions. */
  readonly rows: readonly Row[];
  /** The rows are complete up to this revision, or only up to the row `cut` if that is not null. */
  readonly upTo: number;
  readonly cut: Buffer | null;
}

/** Reads one page of each stream. */
async function scanStreams(
  engine: Pick<Engine, 'scan'>,
  keyspaceId: number,
  streams: readonly LogStream[],
  query: ChangeQuery,
): Promise<ScannedRows> {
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
  return { rows, upTo, cut: lastKnown !== null && readRowRevision(lastKnown) <= upTo ? lastKnown : null };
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
