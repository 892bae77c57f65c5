import { existsSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { must } from '../../base/assert.js';
import { syncPath } from '../../base/file_calls.js';
import { copyReadableRows } from './readable_rows.js';
import type { Database } from './rocksdb_binding.js';
import { directoryBytes, freeBytes } from '../directory_space.js';
import type { RowRange } from '../keys.js';

/**
 * Rebuilds a corrupt database. RocksDB cannot drop a corrupt table file. Other rows remain readable, but the
 * next compaction that reads the file stops all writes, and does so again after every restart. A read that
 * detects corruption therefore creates a marker file, and the next start copies all readable rows to a new
 * database:
 *
 *   DIRECTORY ──copy the readable rows (readable_rows.ts)──▶ DIRECTORY.new
 *   DIRECTORY ──▶ DIRECTORY.old, DIRECTORY.new ──▶ DIRECTORY, remove DIRECTORY.old
 *
 * If there is no space for a second database, the store runs on the corrupt one for as long as it can.
 *
 * The other rows are lost. Their ranges are recorded in a file until the store has ensured that no replica
 * keeps running without them, or for as long as an only copy does (holed_engine.ts).
 * A crash at any point leaves either the old or the new database intact.
 */
const markerName = 'DAMAGED';
const lostName = 'LOST';
/** Narrows the single range in LOST. */
const partsName = 'LOST_PARTS';

/** The range [start, end) that covers all lost rows. */
export interface LostRows extends RowRange {
  /** The ranges within it that lost rows. By default, all of it did. */
  readonly parts?: readonly RowRange[];
}

/** Makes the next start rebuild the database. */
export function markCorrupt(directory: string): void {
  writeFileSync(`${directory}/${markerName}`, '');
}

/** Returns the recorded range of lost rows, or null. The record remains until forgetLostRows(). */
export function readLostRows(directory: string): LostRows | null {
  const path = `${directory}/${lostName}`;
  if (!existsSync(path)) return null;
  const all = must(readRanges(path)[0], 'the range of lost rows');
  const partsPath = `${directory}/${partsName}`;
  return existsSync(partsPath) ? { parts: readRanges(partsPath), ...all } : all;
}

/** Whether a range may have lost rows. */
export function isLost({ start, end }: RowRange, lost: LostRows): boolean {
  return (lost.parts ?? [lost]).some((part) => start.compare(part.end) < 0 && part.start.compare(end) < 0);
}

/** Returns the parts of a range that may have lost rows. */
export function findLostParts(range: RowRange, lost: LostRows): RowRange[] {
  return (lost.parts ?? [lost])
    .filter((part) => isLost(range, part))
    .map(({ start, end }) => ({
      start: start.compare(range.start) > 0 ? start : range.start,
      end: end.compare(range.end) < 0 ? end : range.end,
    }));
}

/** Removes the record of lost rows, except for the parts in `kept`. */
export function forgetLostRows(directory: string, kept: readonly RowRange[] = []): void {
  if (kept.length === 0) {
    for (const name of [lostName, partsName]) rmSync(`${directory}/${name}`, { force: true });
    return;
  }
  writeRanges(`${directory}/${partsName}.new`, kept);
  renameSync(`${directory}/${partsName}.new`, `${directory}/${partsName}`);
}

/** Rebuilds the database if it is marked as corrupt. It must not be open. */
export async function rebuildIfCorrupt(
  directory: string,
  open: (path: string, isReadOnly?: boolean) => Promise<Database>,
  getFreeBytes = freeBytes,
): Promise<void> {
  const [fresh, old] = [`${directory}.new`, `${directory}.old`];
  // After a crash between the two renames, the new database is complete.
  if (existsSync(old) && !existsSync(directory)) renameSync(fresh, directory);
  rmSync(old, { recursive: true, force: true });
  rmSync(fresh, { recursive: true, force: true });
  if (!existsSync(`${directory}/${markerName}`) || getFreeBytes(directory) < directoryBytes(directory)) return;
  const from = await open(directory, true);
  const to = await open(fresh);
  const unreadable = copyReadableRows(from, to);
  for (const db of [from, to]) await db.close();
  // Keep the ranges from an earlier rebuild if forgetLostRows() has not cleared them.
  const before = readLostRows(directory);
  const lost = [...(before === null ? [] : (before.parts ?? [before])), ...unreadable];
  if (lost.length > 0) {
    writeRanges(`${fresh}/${lostName}`, [lost.reduce(coverRanges)]);
    if (lost.length > 1) writeRanges(`${fresh}/${partsName}`, lost);
    // If the file's name were lost, replicas would keep running without their lost rows.
    syncPath(fresh);
  }
  renameSync(directory, old);
  renameSync(fresh, directory);
  syncPath(dirname(directory));
  rmSync(old, { recursive: true });
}

export function coverRanges(a: RowRange, b: RowRange): RowRange {
  return { start: a.start.compare(b.start) < 0 ? a.start : b.start, end: a.end.compare(b.end) > 0 ? a.end : b.end };
}

/** Writes one bound per line, in hexadecimal. */
function writeRanges(path: string, ranges: readonly RowRange[]): void {
  writeFileSync(path, ranges.map(({ start, end }) => `${start.toString('hex')}\n${end.toString('hex')}`).join('\n'));
  syncPath(path);
}

function readRanges(path: string): RowRange[] {
  const lines = readFileSync(path, 'utf8').split('\n');
  const bound = (at: number): Buffer => Buffer.from(lines[at] ?? '', 'hex');
  return Array.from({ length: Math.ceil(lines.length / 2) }, (_, i) => ({
    start: bound(2 * i),
    end: bound(2 * i + 1),
  }));
}
