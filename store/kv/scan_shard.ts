import { hasPrefix, keyAfter, noKey } from '../../src/model/encoded_key.js';
import { isIndexRow, mayContainIndexRows } from '../../src/model/index_rows.js';
import { scanEncoded } from '../../src/storage/encoded_page.js';
import type { Engine } from '../../src/storage/engine.js';
import { toEncodedKey } from '../../src/storage/keys.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import type { KeyRow, RowsResult, ScanOp } from '../../src/net/wire/kv_codec.js';
import { countRowsBelow, decodeRowsResult, encodeRowsResult } from '../../src/net/wire/kv_codec.js';
import { toCountResult } from '../../src/net/wire/read_codec.js';
import { mayExpire, rowHeaderBytesMax, sliceRowHeader } from '../../src/net/wire/row_codec.js';
import { scanBytesMax, scanRowsDefault, scanRowsMax } from '../../src/base/limits.js';
import type { ExpiryFilter } from './expiry_filter.js';
import { scanStepRowsMax, scanVisitedRowsMax } from '../limits.js';
import { ShardKeys } from '../shard/shard_keys.js';
import type { LockConflict, LockTable } from '../transactions/lock_table.js';
import { findRangeBlocker } from '../transactions/visibility.js';

/**
 * A page that includes later writes is the shard's state at some moment during the scan, but the locks and
 * the time were captured before it. It is valid only if neither can matter: no lock was taken meanwhile, and
 * no row has an expiry. Otherwise the result is `overtaken`, and the scan must be repeated with `inOrder`.
 */
export type Overtaken = 'overtaken';

export interface ShardScan {
  readonly shard: Shard;
  readonly scan: ScanOp;
  readonly expiry: ExpiryFilter;
  /** Null if the scan ignores locks. */
  readonly locks: LockTable | null;
  readonly inOrder?: boolean;
  readonly lockHorizon?: number;
}

/**
 * Returns the encoded result of scanShard(), or the lock that blocks it. If no row has to be examined, the
 * engine encodes the page and the event loop only passes it on.
 */
export async function scanShardEncoded(engine: Engine, request: ShardScan): Promise<Buffer | LockConflict | Overtaken> {
  const { shard, expiry, scan, locks, inOrder = false } = request;
  const keys = new ShardKeys(shard);
  const { start, end } = keys.scanRange(scan);
  const { reverse, keysOnly, countWithoutIndexRows = false, countBelow = noKey } = scan;
  const countOnly = countWithoutIndexRows || scan.countOnly === true;
  const encode = (page: RowsResult): Buffer => {
    const rows = countWithoutIndexRows ? page.rows.filter(({ key }) => !isIndexRow(key)) : page.rows;
    return encodeRowsResult(countOnly ? { ...page, rows: [], count: countRowsBelow(rows, countBelow) } : page);
  };
  const isFiltered = keys.hashed && scan.prefix.length > 0;
  if (isFiltered || locks?.isEmpty === false || Buffer.compare(start, end) >= 0) {
    const page = await scanShard(engine, request);
    return page === 'overtaken' || !('rows' in page) ? page : encode(page);
  }
  const limit = Math.min(pageRows(scan), scanStepRowsMax);
  const options = { start, end, limit, maxBytes: scanBytesMax, reverse, userKeyAt: keys.userKeyAt, inOrder };
  const lockPuts = locks?.putCount;
  const reading = scanEncoded(engine, keysOnly ? { ...options, valueBytesMax: rowHeaderBytesMax } : options);
  const { body, mayExpire: hasExpiry, isLate } = await reading;
  if (isLate && (hasExpiry || locks?.putCount !== lockPuts)) return 'overtaken';
  const isAllBelow = countBelow.length === 0 || (!keys.hashed && end.compare(keys.engineKey(countBelow)) <= 0);
  const countsAll = countOnly && isAllBelow && !(countWithoutIndexRows && mayContainIndexRows(body));
  if (!hasExpiry && countsAll) return toCountResult(body);
  if (!hasExpiry && !countOnly && !keysOnly) return body;
  const page = decodeRowsResult(body);
  const rows = page.rows.filter(({ row }) => !expiry.hasExpired(row));
  if (countOnly) return encode({ ...page, rows });
  if (keysOnly) return encode({ ...page, rows: rows.map(({ key, row }) => ({ key, row: sliceRowHeader(row) })) });
  return rows.length === page.rows.length ? body : encode({ ...page, rows });
}

function pageRows({ limit }: ScanOp): number {
  return limit === 0 ? scanRowsDefault : Math.min(limit, scanRowsMax);
}

/**
 * Reads one page of a scan within the shard, and omits expired entries. The bounds are encoded keys.
 *
 * - In a range keyspace, a prefix narrows the bounds.
 * - In a hash keyspace, rows with a common prefix are scattered, so they are filtered. They are read in steps
 *   that double in size. The page ends after a bounded number of rows and may be empty with `more` set.
 *
 * nextKey is the startKey of the next forward page, or the endKey of the next reverse page. If a lock blocks
 * a row of the page, the lock is returned instead.
 */
export async function scanShard(engine: Engine, request: ShardScan): Promise<RowsResult | LockConflict | Overtaken> {
  const { shard, expiry, scan, locks, inOrder = false, lockHorizon = Infinity } = request;
  const keys = new ShardKeys(shard);
  let { start, end } = keys.scanRange(scan);
  const limit = pageRows(scan);
  const filter = keys.hashed && scan.prefix.length > 0 ? scan.prefix : null;
  // A page is a consistent snapshot only if it is read in a single step.
  const isOneStep = filter === null || scan.mark !== undefined;
  const rows: KeyRow[] = [];
  let bytes = 0;
  let visited = 0;
  let last: Buffer | null = null;
  let more = Buffer.compare(start, end) < 0;
  while (more && rows.length < limit && bytes < scanBytesMax && visited < scanVisitedRowsMax) {
    const rowLimit = filter === null ? limit : Math.min(Math.max(limit, visited), scanVisitedRowsMax - visited);
    const rowsMax = filter !== null && isOneStep ? scanStepRowsMax : Math.min(rowLimit, scanStepRowsMax);
    // Capture the locks at the same point in time as the rows.
    const lockSnapshot = locks === null || locks.isEmpty ? null : locks.snapshot();
    const lockPuts = locks?.putCount;
    const page = await engine.scan({
      start,
      end,
      limit: rowsMax,
      maxBytes: scanBytesMax - bytes,
      reverse: scan.reverse,
      inOrder,
      // The row header is needed to check the expiry.
      ...(scan.keysOnly ? { valueBytesMax: rowHeaderBytesMax } : {}),
    });
    if (page.isLate && (locks?.putCount !== lockPuts || page.rows.some(({ value }) => mayExpire(value))))
      return 'overtaken';
    more = page.more;
    const visitedBefore = visited;
    for (const [at, { key, value: row }] of page.rows.entries()) {
      visited++;
      last = key;
      const userKey = keys.userKey(key);
      if (expiry.hasExpired(row) || (filter !== null && !hasPrefix(userKey, filter))) continue;
      const found = { key: userKey, row: scan.keysOnly ? sliceRowHeader(row) : row };
      rows.push(found);
      bytes += userKey.length + found.row.length;
      if (rows.length === limit) {
        more ||= at < page.rows.length - 1;
        break;
      }
    }
    if (lockSnapshot !== null) {
      // A lock beyond the last row that was examined concerns the next page.
      const bound = !more || last === null ? {} : scan.reverse ? { start: last } : { end: keyAfter(last) };
      const range = { start, end, prefix: filter ?? undefined, ...bound };
      const conflict = findRangeBlocker(
        lockSnapshot,
        range,
        page.rows.slice(0, visited - visitedBefore),
        expiry.timeUs,
        lockHorizon,
      );
      if (conflict !== null) return conflict;
    }
    if (last === null || isOneStep) break;
    if (scan.reverse) end = last;
    else start = keyAfter(last);
  }
  const next = more && last !== null ? (scan.reverse ? last : keyAfter(last)) : null;
  return { rows, more: next !== null, nextKey: next === null ? Buffer.alloc(0) : toEncodedKey(next) };
}
