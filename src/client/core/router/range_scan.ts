import { assert } from '../../../base/assert.js';
import { scanRowsDefault, scanRowsMax } from '../../../base/limits.js';
import { encodeKey, endOfPrefix, type KeySpan, noKey, partitioningHash, keyAfter } from '../../../model/encoded_key.js';
import { findIndexSpan, isIndexRow, mayContainIndexRows } from '../../../model/index_rows.js';
import type { KeyRow } from '../../../net/wire/kv_codec.js';
import * as check from '../arguments.js';
import { computeDeadlineMs, type KeyBounds, type ScanOptions, type TimeLimits } from '../arguments.js';
import type { ClientCore } from '../client_core.js';
import { invalidArgument } from '../../errors.js';
import { isTracing, trace } from '../tracing.js';
import type { CallAdmission, Lane, OnSilentShard } from './operation.js';
import { ScanOperation, type ScanPage } from './repeatable_operations.js';

/** Carries the marks of a forward scan from page to page. See ScanOp in kv.proto. */
export interface PageMarks {
  /** Returns the mark for the request of a span, and the function that receives its page. That may throw. */
  begin(span: KeySpan): { readonly mark: Buffer; readonly accept: (page: ScanPage) => void };
}

interface ScanRequest extends KeyBounds {
  /** The encoded keys to read, if they are only a part of the bounds. */
  readonly span?: KeySpan;
  /** The user key after which the scan continues. */
  readonly after?: Buffer | undefined;
  /** The maximum number of rows, or Infinity. */
  readonly limit: number;
  readonly reverse: boolean;
  readonly keysOnly: boolean;
  readonly pageSize: number;
  readonly consistency: number;
  readonly maxStalenessMs?: number | undefined;
  /** The timeout of each page, and the deadline of the scan. */
  readonly time: TimeLimits;
  readonly signal: AbortSignal | undefined;
  readonly onSilentShard?: OnSilentShard | undefined;
  readonly lane?: Lane;
  readonly call?: CallAdmission | undefined;
  readonly onLockedKey?: 'wait' | 'fail';
  readonly prefersLeader?: boolean;
  readonly marks?: PageMarks | undefined;
  readonly hidesIndexRows?: boolean | undefined;
}

/** @throws SkerryError INVALID_ARGUMENT */
export function toScanRequest(core: ClientCore, { start, end, prefix }: KeyBounds, options: ScanOptions): ScanRequest {
  return {
    start,
    end,
    prefix,
    fullScan: options.fullScan ?? true,
    after: options.after === undefined ? undefined : check.toKeyBytes(options.after, 'after'),
    limit: options.limit === undefined ? Infinity : check.validatePositiveInteger(options.limit, 'limit'),
    reverse: options.reverse ?? false,
    keysOnly: options.keysOnly ?? false,
    hidesIndexRows: options.hidesIndexRows,
    pageSize: check.validatePositiveInteger(options.pageSize ?? scanRowsDefault, 'pageSize', scanRowsMax),
    consistency: check.parseConsistency(options),
    maxStalenessMs: check.parseMaxStaleness(options),
    time: check.resolveTimeLimits(options, core.timeoutMs, core.runtime),
    signal: options.signal,
  };
}

/**
 * Scans shards in the order of their encoded keys, one page at a time, and prefetches the next page. Each
 * page is a consistent snapshot, but the scan as a whole is not. The rows are views of the response, so copy
 * those that you keep.
 */
export async function* scanPages(
  core: ClientCore,
  request: ScanRequest,
): AsyncGenerator<readonly KeyRow[], void, undefined> {
  const { partitioning } = core.keyspace;
  let range: KeySpan | null = request.span ?? encodedRange(partitioning, request);
  if (range !== null && request.after !== undefined) {
    range = rangeAfterKey(range, encodeKey(partitioning, request.after), request.reverse);
  }
  let remaining = request.limit;
  let pending = range === null ? null : fetchTracedPage(core, request, range, remaining);
  while (pending !== null && range !== null) {
    const page: ScanPage = await pending;
    remaining -= page.rows.length;
    range = remaining > 0 ? rangeAfter(page, range, request.reverse) : null;
    pending = range === null ? null : fetchTracedPage(core, request, range, remaining);
    // Avoid an unhandled rejection if the prefetch fails before it is awaited, or after the caller has
    // stopped.
    pending?.catch(() => undefined);
    yield page.rows;
  }
}

/**
 * A cursor may come from an untrusted source, so it can only narrow the range. Returns null if nothing is
 * left.
 */
export function rangeAfterKey({ startKey, endKey }: KeySpan, last: Buffer, reverse: boolean): KeySpan | null {
  if (reverse) {
    if (last.compare(startKey) <= 0) return null;
    return { startKey, endKey: endKey.length === 0 || last.compare(endKey) < 0 ? last : endKey };
  }
  const next = keyAfter(last);
  if (endKey.length > 0 && next.compare(endKey) >= 0) return null;
  return { startKey: next.compare(startKey) > 0 ? next : startKey, endKey };
}

/** Returns the span of encoded keys that a scan reads, or null if it is empty. */
export function encodedRange(partitioning: number, { start, end, prefix, fullScan }: KeyBounds): KeySpan | null {
  if (partitioning === partitioningHash) {
    if (start.length > 0 || end.length > 0) {
      const message =
        'a hash keyspace is unordered and does not support start or end; scan by prefix, or use an ordered keyspace';
      throw invalidArgument(start.length > 0 ? 'start' : 'end', 'NEEDS_RANGE_KEYSPACE', message);
    }
    // All keys whose prefix contains a complete hash tag have the same hash token.
    if (!hasHashTag(prefix)) {
      if (prefix.length === 0 || fullScan) return { startKey: noKey, endKey: noKey };
      const message =
        'a hash keyspace spreads the keys with a prefix over all shards: set fullScan (--full-scan) to scan ' +
        'the whole keyspace, give these keys the same {hash tag}, or use an ordered keyspace';
      throw invalidArgument('prefix', 'NEEDS_FULL_SCAN', message);
    }
    const startKey = encodeKey(partitioning, prefix);
    return { startKey, endKey: endOfPrefix(startKey) };
  }
  const prefixEnd = endOfPrefix(prefix);
  const startKey = start.compare(prefix) > 0 ? start : prefix;
  const endKey = end.length === 0 || (prefixEnd.length > 0 && prefixEnd.compare(end) < 0) ? prefixEnd : end;
  return endKey.length > 0 && startKey.compare(endKey) >= 0 ? null : { startKey, endKey };
}

/** Whether the prefix contains a complete hash tag, so that all of its keys have the same hash token. */
export function hasHashTag(prefix: Buffer): boolean {
  const open = prefix.indexOf('{');
  return open !== -1 && prefix.indexOf('}', open + 1) > open + 1;
}

/** The parameters that all pages of a scan share. */
export interface ScanPageRequest extends Omit<ScanRequest, 'start' | 'end' | 'fullScan' | 'limit' | 'after'> {
  /** If this is given, the store counts the rows instead of returning them. See ScanOp. */
  readonly countBelow?: Buffer;
}

/** Each page is traced by itself, because the time between two pages belongs to the caller. */
function fetchTracedPage(
  core: ClientCore,
  request: ScanPageRequest,
  range: KeySpan,
  remaining: number,
): Promise<ScanPage> {
  if (!isTracing()) return fetchPage(core, request, range, remaining);
  return trace(core, { operation: 'scan', keys: [] }, () => fetchPage(core, request, range, remaining));
}

export function fetchPage(
  core: ClientCore,
  request: ScanPageRequest,
  range: KeySpan,
  remaining: number,
): Promise<ScanPage> {
  const { prefix, reverse, keysOnly, pageSize, consistency, maxStalenessMs, time, countBelow, marks } = request;
  const { hidesIndexRows = false } = request;
  const counting =
    countBelow === undefined ? {} : { countOnly: !hidesIndexRows, countWithoutIndexRows: hidesIndexRows, countBelow };
  const { startKey, endKey } = range;
  const limit = Math.min(pageSize, remaining);
  const marked = marks?.begin(range);
  const bounds = { startKey, endKey, prefix, reverse, keysOnly, limit, mark: marked?.mark, ...counting };
  const key = reverse ? noKey : startKey;
  const bytes = startKey.length + endKey.length;
  const fetched = new Promise<ScanPage>((resolve, reject) => {
    const init = { key, consistency, maxStalenessMs, deadlineMs: computeDeadlineMs(time, core.runtime), bytes, reject };
    const operation = new ScanOperation(init, bounds, resolve);
    operation.prefersLeader = request.prefersLeader ?? false;
    core.submit(operation, request);
  });
  if (marked === undefined && !hidesIndexRows) return fetched;
  return fetched.then((page) => {
    marked?.accept(page);
    return hidesIndexRows ? skipIndexRows(core.keyspace.partitioning, page, reverse) : page;
  });
}

/** Removes the index rows of a page. If it ends among such rows, the scan continues beyond all of them. */
function skipIndexRows(partitioning: number, page: ScanPage, reverse: boolean): ScanPage {
  const rows = mayContainIndexRows(page.body) ? page.rows.filter(({ key }) => !isIndexRow(key)) : page.rows;
  const skipped = findIndexSpan(partitioning, findNextKey(page, reverse));
  if (skipped === null) return { ...page, rows };
  return { ...page, rows, more: true, nextKey: reverse ? skipped.startKey : skipped.endKey };
}

function findNextKey({ more, nextKey, shard }: ScanPage, reverse: boolean): Buffer {
  if (more) return nextKey;
  return reverse ? shard.startKey : shard.endKey;
}

/** Returns the part of the range that remains after a page, or null if the scan is complete. */
export function rangeAfter(page: ScanPage, range: KeySpan, reverse: boolean): KeySpan | null {
  const { startKey, endKey } = range;
  const next = findNextKey(page, reverse);
  if (reverse) {
    assert(endKey.length === 0 || next.compare(endKey) < 0, 'each page of a reverse scan lowers the end key');
    return next.length === 0 || next.compare(startKey) <= 0 ? null : { startKey, endKey: Buffer.from(next) };
  }
  assert(next.length === 0 || next.compare(startKey) > 0, 'each page of a scan advances the start key');
  const isDone = next.length === 0 || (endKey.length > 0 && next.compare(endKey) >= 0);
  return isDone ? null : { startKey: Buffer.from(next), endKey };
}
