import { hasPrefix, keyAfter } from '../../src/model/encoded_key.js';
import type { Engine } from '../../src/storage/engine.js';
import { toEncodedKey } from '../../src/storage/keys.js';
import type { Shard } from '../../src/net/gen/skerry/v1/meta.js';
import type { KeyRow, RowsResult, ScanOp } from '../../src/net/wire/kv_codec.js';
import { countRowsBelow, decodeRowsResult, encodeRowsResult } from '../../src/net/wire/kv_codec.js';
import { rowHeaderBytesMax, sliceRowHeader } from '../../src/net/wire/row_codec.js';
import { scanBytesMax, scanRowsDefault, scanRowsMax } from '../../src/base/limits.js';
import type { ExpiryFilter } from './expiry_filter.js';
import { scanStepRowsMax, scanVisitedRowsMax } from '../limits.js';
import { ShardKeys } from '../shard/shard_keys.js';
import type { LockConflict, LockTable } from '../transactions/lock_table.js';
import { findRangeBlocker } from '../transactions/visibility.js';

/**
 * Returns the encoded result of scanShard(), or the lock that blocks it. If no row has to be examined, the
 * engine encodes the page and the event loop only passes it on.
 */
export async function scanShardEncoded(
  engine: Engine,
  shard: Shard,
  expiry: ExpiryFilter,
  scan: ScanOp,
  locks: LockTable | null,
): Promise<Buffer | LockConflict> {
  const keys = new ShardKeys(shard);
  const { start, end } = keys.scanRange(scan);
  const { reverse, keysOnly, countOnly = false, countBelow } = scan;
  const isFiltered = keys.hashed && scan.prefix.length > 0;
  if (keysOnly || countOnly || isFiltered || locks?.isEmpty === false || Buffer.compare(start, end) >= 0) {
    const page = await scanShard(engine, shard, expiry, scan, locks);
    if (!('rows' in page)) return page;
    return encodeRowsResult(countOnly ? { ...page, rows: [], count: countRowsBelow(page.rows, countBelow) } : page);
  }
  const limit = Math.min(pageRows(scan), scanStepRowsMax);
  const options = { start, end, limit, maxBytes: scanBytesMax, reverse, userKeyAt: keys.userKeyAt };
  const { body, mayExpire } = await engine.scanEncoded(options);
  if (!mayExpire) return body;
  const page = decodeRowsResult(body);
  const rows = page.rows.filter(({ row }) => !expiry.hasExpired(row));
  return rows.length === page.rows.length ? body : encodeRowsResult({ ...page, rows });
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
 * a row of the page, the lock is returned instead. Pass null as `locks` to ignore locks.
 */
export async function scanShard(
  engine: Engine,
  shard: Shard,
  expiry: ExpiryFilter,
  scan: ScanOp,
  locks: LockTable | null,
): Promise<RowsResult | LockConflict> {
  const keys = new ShardKeys(shard);
  let { start, end } = keys.scanRange(scan);
  const limit = pageRows(scan);
  const filter = keys.hashed && scan.prefix.length > 0 ? scan.prefix : null;
  const rows: KeyRow[] = [];
  let bytes = 0;
  let visited = 0;
  let last: Buffer | null = null;
  let more = Buffer.compare(start, end) < 0;
  while (more && rows.length < limit && bytes < scanBytesMax && visited < scanVisitedRowsMax) {
    const rowLimit = filter === null ? limit : Math.min(Math.max(limit, visited), scanVisitedRowsMax - visited);
    const rowsMax = Math.min(rowLimit, scanStepRowsMax);
    // Capture the locks at the same point in time as the rows.
    const lockSnapshot = locks === null || locks.isEmpty ? null : locks.snapshot();
    const page = await engine.scan({
      start,
      end,
      limit: rowsMax,
      maxBytes: scanBytesMax - bytes,
      reverse: scan.reverse,
      // The row header is needed to check the expiry.
      ...(scan.keysOnly ? { valueBytesMax: rowHeaderBytesMax } : {}),
    });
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
      );
      if (conflict !== null) return conflict;
    }
    // An unfiltered page must be a consistent snapshot, so it is read in a single step.
    if (last === null || filter === null) break;
    if (scan.reverse) end = last;
    else start = keyAfter(last);
  }
  const next = more && last !== null ? (scan.reverse ? last : keyAfter(last)) : null;
  return { rows, more: next !== null, nextKey: next === null ? Buffer.alloc(0) : toEncodedKey(next) };
}
