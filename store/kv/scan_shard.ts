import { hasPrefix } from '../../src/base/encoded_key.js';
import type { Engine, RangePage } from '../../src/engine/engine.js';
import { keyAfter } from '../../src/engine/scan_options.js';
import { encodedKeyOf } from '../../src/engine/keys.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import type { KeyRow, RowsResult, ScanOp } from '../../src/wire/kv_codec.js';
import { isExpired, rowHeadBytesMax, rowHeadOf } from '../../src/wire/row_codec.js';
import { scanBytesMax, scanRowsDefault, scanRowsMax } from '../../src/base/limits.js';
import type { ExpiryFilter } from './expiry_filter.js';
import { scanStepRowsMax, scanVisitedRowsMax } from '../limits.js';
import { ShardKeys } from '../shard/shard_keys.js';
import { type LockConflict, type LockTable, prepareTimeUs } from '../transactions/lock_table.js';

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
  judge: ExpiryFilter,
  scan: ScanOp,
  locks: LockTable | null,
): Promise<RowsResult | LockConflict> {
  const keys = new ShardKeys(shard);
  let { start, end } = keys.rangeOfScan(scan);
  const limit = scan.limit === 0 ? scanRowsDefault : Math.min(scan.limit, scanRowsMax);
  const filter = keys.hashed && scan.prefix.length > 0 ? scan.prefix : null;
  const rows: KeyRow[] = [];
  let bytes = 0;
  let visited = 0;
  let last: Buffer | null = null;
  let more = Buffer.compare(start, end) < 0;
  while (more && rows.length < limit && bytes < scanBytesMax && visited < scanVisitedRowsMax) {
    const wanted = filter === null ? limit : Math.min(Math.max(limit, visited), scanVisitedRowsMax - visited);
    const rowsMax = Math.min(wanted, scanStepRowsMax);
    // Capture the locks at the same point in time as the rows.
    const held = locks === null || locks.isEmpty ? [] : locks.within(start, end);
    const page = await engine.scan({
      start,
      end,
      limit: rowsMax,
      maxBytes: scanBytesMax - bytes,
      reverse: scan.reverse,
      // The row header is needed to check the expiry.
      ...(scan.keysOnly ? { valueBytesMax: rowHeadBytesMax } : {}),
    });
    more = page.more;
    for (const [at, { key, value: row }] of page.rows.entries()) {
      visited++;
      last = key;
      const userKey = keys.userKey(key);
      if (judge.hasExpired(row) || (filter !== null && !hasPrefix(userKey, filter))) continue;
      const found = { key: userKey, row: scan.keysOnly ? rowHeadOf(row) : row };
      rows.push(found);
      bytes += userKey.length + found.row.length;
      if (rows.length === limit) {
        more ||= at < page.rows.length - 1;
        break;
      }
    }
    const conflict = held.find((one) => isInWay(one, page, last, scan.reverse, judge));
    if (conflict !== undefined) return conflict;
    // An unfiltered page must be a consistent snapshot, so it is read in a single step.
    if (last === null || filter === null) break;
    if (scan.reverse) end = last;
    else start = keyAfter(last);
  }
  const next = more && last !== null ? (scan.reverse ? last : keyAfter(last)) : null;
  return { rows, more: next !== null, nextKey: next === null ? Buffer.alloc(0) : encodedKeyOf(next) };
}

/**
 * Whether a lock is on a row of the page, or on a key that could appear in it. `last` is the last row that
 * was examined. If this page is empty, it may belong to an earlier page.
 */
function isInWay(
  { key, lock }: LockConflict,
  { rows, more }: RangePage,
  last: Buffer | null,
  reverse: boolean,
  judge: ExpiryFilter,
): boolean {
  const isPast = last !== null && (reverse ? key.compare(last) < 0 : key.compare(last) > 0);
  const isCutShort = rows.length > 0 && rows.at(-1)?.key !== last;
  if (isPast && (more || isCutShort)) return false;
  if (lock.write !== undefined) return true;
  const row = rows.find((one) => one.key.equals(key))?.value;
  return row !== undefined && judge.hasExpired(row) && !isExpired(row, prepareTimeUs(lock));
}
