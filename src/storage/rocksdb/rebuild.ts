import { closeSync, existsSync, fsyncSync, openSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { type Database, toErrorCode } from './rocksdb_binding.js';
import { directoryBytes, freeBytes } from '../directory_space.js';
import { mergedBatchBytesMax } from '../limits.js';
import { afterAllKeys, type RowRange } from '../keys.js';
import { keyAfter } from '../../model/encoded_key.js';

/**
 * Rebuilds a corrupt database. RocksDB cannot drop a corrupt table file. Other rows remain readable, but the
 * next compaction that reads the file stops all writes, and does so again after every restart. A read that
 * detects corruption therefore creates a marker file, and the next start copies all readable rows to a new
 * database:
 *
 *   DIRECTORY ──copy forwards from the first row and backwards from the last, up to the corruption──▶ .new
 *   DIRECTORY ──▶ DIRECTORY.old, DIRECTORY.new ──▶ DIRECTORY, remove DIRECTORY.old
 *
 * If there is no space for a second database, the store runs on the corrupt one for as long as it can.
 *
 * The rows in between are lost. Their range is recorded in a file until the store has ensured that no replica
 * keeps running without them. A crash at any point leaves either the old or the new database intact.
 */
const markerName = 'DAMAGED';
const lostName = 'LOST';
const lowestKey = Buffer.from([0]);

/** The range [start, end) of lost rows. */
export type LostRows = RowRange;

/** Makes the next start rebuild the database. */
export function markCorrupt(directory: string): void {
  writeFileSync(`${directory}/${markerName}`, '');
}

/** Returns the recorded range of lost rows, or null. The record remains until forgetLostRows(). */
export function readLostRows(directory: string): LostRows | null {
  const path = `${directory}/${lostName}`;
  if (!existsSync(path)) return null;
  const [start = '', end = ''] = readFileSync(path, 'utf8').split('\n');
  return { start: Buffer.from(start, 'hex'), end: Buffer.from(end, 'hex') };
}

export function forgetLostRows(directory: string): void {
  rmSync(`${directory}/${lostName}`, { force: true });
}

/** Rebuilds the database if it is marked as corrupt. It must not be open. */
export async function rebuildIfCorrupt(
  directory: string,
  open: (path: string) => Promise<Database>,
  getFreeBytes = freeBytes,
): Promise<void> {
  const [fresh, old] = [`${directory}.new`, `${directory}.old`];
  // After a crash between the two renames, the new database is complete.
  if (existsSync(old) && !existsSync(directory)) renameSync(fresh, directory);
  rmSync(old, { recursive: true, force: true });
  rmSync(fresh, { recursive: true, force: true });
  if (!existsSync(`${directory}/${markerName}`) || getFreeBytes(directory) < directoryBytes(directory)) return;
  const from = await open(directory);
  const to = await open(fresh);
  const start = copyRows(from, to, lowestKey, false);
  // `start` is null if the corruption did not reappear, in which case all rows were copied.
  const end = start === null ? null : copyRows(from, to, start, true);
  for (const db of [from, to]) await db.close();
  // Keep the range from an earlier rebuild if forgetLostRows() has not cleared it.
  const before = readLostRows(directory);
  const lost = [before, start === null || end === null ? null : { start, end }].filter((range) => range !== null);
  if (lost.length > 0) {
    writeFileSync(`${fresh}/${lostName}`, encodeLostRows(lost));
    syncPath(`${fresh}/${lostName}`);
    // If the file's name were lost, replicas would keep running without their lost rows.
    syncPath(fresh);
  }
  renameSync(directory, old);
  renameSync(fresh, directory);
  syncPath(dirname(directory));
  rmSync(old, { recursive: true });
}

/** Encodes the smallest range that covers all of the given ranges. */
function encodeLostRows(ranges: readonly LostRows[]): string {
  const starts = ranges.map(({ start }) => start).sort((a, b) => Buffer.compare(a, b));
  const ends = ranges.map(({ end }) => end).sort((a, b) => Buffer.compare(a, b));
  return `${starts[0]?.toString('hex') ?? ''}\n${ends.at(-1)?.toString('hex') ?? ''}`;
}

/**
 * Copies rows from `start` forwards, or backwards down to it. Returns where corruption stopped it, or null.
 */
function copyRows(from: Database, to: Database, start: Buffer, reverse: boolean): Buffer | null {
  const batch = to.newBatch();
  let bytes = 0;
  let edge = reverse ? afterAllKeys : start;
  const cursor = from.openCursor({ start, end: afterAllKeys, reverse, values: true, stepBytes: mergedBatchBytesMax });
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
    batch.write(true);
  }
}

function syncPath(path: string): void {
  const file = openSync(path, 'r');
  try {
    fsyncSync(file);
  } finally {
    closeSync(file);
  }
}
