import { keyAfter } from '../../model/encoded_key.js';
import { countSharedBytes, GapSearch, type Probe, type ProbeResult } from '../gap_search.js';
import { afterAllKeys, type RowRange } from '../keys.js';
import { mergedBatchBytesMax, rebuildProbeBytesMax, rebuildProbesMax } from '../limits.js';
import { type Database, type RowCursor, toErrorCode } from './rocksdb_binding.js';

/**
 * Copies the readable rows of a corrupt database, and returns the ranges that it could not read.
 *
 * A cursor cannot pass a corrupt block, so a range is copied forwards from its start and backwards from its
 * end. The gap that remains may have intact rows between several corrupt blocks. The bindings do not reveal
 * where a block ends, so such a row is found by probing, and the ranges on both sides are copied in the same
 * way. A gap in which no probe succeeds is returned, without the intact kinds of rows at its ends.
 *
 * An unreadable blob file leaves thousands of gaps of one row, which would use up the probes. Each gap is
 * therefore given to a GapSearch first, which takes few seeks.
 */
export function copyReadableRows(from: Database, to: Database, probesMax = rebuildProbesMax): RowRange[] {
  let probes = 0;
  const gaps = new GapSearch();
  const findReadableKey = (gap: RowRange): Buffer | null => {
    if (probesMax === 0) return null;
    const search = gaps.findKey(gap);
    let step = search.next();
    while (step.done !== true) step = search.next(readFirstKey(from, step.value));
    if (step.value === 'empty') return null;
    // Copying has already failed at the start of the gap, and would do so again.
    if (step.value !== 'corrupt' && !step.value.equals(gap.start)) return step.value;
    for (const start of generateProbeKeys(gap)) {
      if (++probes > probesMax) break;
      const key = readFirstKey(from, { start, end: gap.end, reverse: false });
      if (typeof key !== 'string') return key;
    }
    return null;
  };
  const unreadable: RowRange[] = [];
  // The loop also visits the ranges that it appends, so the widest gaps get their probes first.
  const ranges: RowRange[] = [{ start: Buffer.from([0]), end: afterAllKeys }];
  for (const range of ranges) {
    const start = copyRows(from, to, range, false);
    if (start === null) continue;
    const end = copyRows(from, to, { start, end: range.end }, true);
    if (end === null) continue;
    const key = findReadableKey({ start, end });
    if (key === null) unreadable.push(trimGap({ start, end }, (part) => copyRows(from, to, part, false) !== null));
    else ranges.push({ start, end: key }, { start: key, end });
  }
  to.newBatch().write(true);
  return unreadable;
}

/**
 * Removes the kinds of rows (keys.ts) that read without an error from both ends of a gap. A gap reaches to
 * the nearest live rows, so one among the deleted rows of the TTL index would also condemn intact shards.
 */
function trimGap(gap: RowRange, isCorrupt: (part: RowRange) => boolean): RowRange {
  const kinds = Array.from({ length: 0x100 }, (_, byte) => Buffer.of(byte));
  const borders = kinds.filter((key) => gap.start.compare(key) < 0 && key.compare(gap.end) < 0);
  const parts = [gap.start, ...borders].map((start, at) => ({ start, end: borders[at] ?? gap.end }));
  return { start: (parts.find(isCorrupt) ?? gap).start, end: (parts.findLast(isCorrupt) ?? gap).end };
}

/** Yields the keys inside a range that consist of a prefix of a bound and one more byte, shortest first. */
function* generateProbeKeys({ start, end }: RowRange): Iterable<Buffer> {
  const shared = countSharedBytes({ start, end });
  for (let length = shared; length < shared + rebuildProbeBytesMax; length++) {
    for (const bound of length === shared ? [start] : [start, end]) {
      if (length > bound.length) continue;
      for (let byte = 0; byte <= 0xff; byte++) {
        const key = Buffer.concat([bound.subarray(0, length), Buffer.of(byte)]);
        if (start.compare(key) < 0 && key.compare(end) < 0) yield key;
      }
    }
  }
}

function readFirstKey(db: Database, probe: Probe): ProbeResult {
  let cursor: RowCursor | undefined;
  try {
    if (probe.keyOnly === true) {
      const keys = db.accelerator?.listKeys(probe, 1, 0) ?? null;
      return keys === null ? 'corrupt' : (keys[0] ?? 'empty');
    }
    cursor = db.openCursor({ ...probe, values: true, stepBytes: mergedBatchBytesMax });
    return cursor.read(1).rows[0] ?? 'empty';
  } catch (error) {
    if (toErrorCode(error) !== 'corruption') throw error;
    return 'corrupt';
  } finally {
    cursor?.close();
  }
}

/** Copies a range in one direction, without a sync. Returns where corruption stopped it, or null. */
function copyRows(from: Database, to: Database, range: RowRange, reverse: boolean): Buffer | null {
  const batch = to.newBatch();
  let bytes = 0;
  let edge = reverse ? range.end : range.start;
  const cursor = from.openCursor({ ...range, reverse, values: true, stepBytes: mergedBatchBytesMax });
  try {
    for (;;) {
      // Read one row at a time, because a call that hits corruption returns none of its rows.
      const [key, value] = cursor.read(1).rows;
      if (key === undefined || value === undefined) return null;
      edge = reverse ? key : keyAfter(key);
      batch.put(key, value);
      bytes += key.length + value.length;
      if (bytes < mergedBatchBytesMax) continue;
      batch.write(false);
      bytes = 0;
    }
  } catch (error) {
    if (toErrorCode(error) !== 'corruption') throw error;
    return edge;
  } finally {
    cursor.close();
    batch.write(false);
  }
}
