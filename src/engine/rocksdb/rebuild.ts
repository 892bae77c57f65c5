import { closeSync, existsSync, fsyncSync, openSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import {
  allRows,
  called,
  codeOf,
  type Database,
  directoryBytes,
  freeBytes,
  type RocksdbBinding,
} from './rocksdb_binding.js';
import { mergedBatchBytesMax } from '../limits.js';
import { pastEveryKey, type RowRange } from '../keys.js';
import { keyAfter } from '../scan_options.js';

/**
 * RocksDB cannot drop a damaged table file. Reads of other rows work, but the next compaction that meets the
 * damage stops all writes, after every start again. So a read that finds damage leaves a mark, and the next
 * start copies all readable rows to a new database:
 *
 *   DIRECTORY ──rows from the first up, and from the last down, as far as they can be read──▶ DIRECTORY.new
 *   DIRECTORY ──▶ DIRECTORY.old, DIRECTORY.new ──▶ DIRECTORY, remove DIRECTORY.old
 *
 * Without room for a second database the store starts with the damaged one, as long as that works.
 *
 * The rows in between are lost. Their range is kept in a file until the store has made sure that none of its
 * replicas goes on without them. A crash at any point leaves the old database or the new one whole.
 */
const markName = 'DAMAGED';
const lostName = 'LOST';
const firstOfAll = Buffer.from([0]);

/** [start, end) of rows that are lost. */
export type LostRows = RowRange;

/** Makes the next start rebuild the database. */
export function markDamaged(directory: string): void {
  writeFileSync(`${directory}/${markName}`, '');
}

/** The range of rows that were lost, until forgetLostRows(). */
export function readLostRows(directory: string): LostRows | null {
  const path = `${directory}/${lostName}`;
  if (!existsSync(path)) return null;
  const [start = '', end = ''] = readFileSync(path, 'utf8').split('\n');
  return { start: Buffer.from(start, 'hex'), end: Buffer.from(end, 'hex') };
}

export function forgetLostRows(directory: string): void {
  rmSync(`${directory}/${lostName}`, { force: true });
}

/** Rebuilds a database that was marked as damaged. It must not be open. */
export async function rebuildIfDamaged(
  binding: RocksdbBinding,
  directory: string,
  open: (path: string) => Promise<Database>,
  freeBytesOf = freeBytes,
): Promise<void> {
  const [fresh, old] = [`${directory}.new`, `${directory}.old`];
  // A crash came between the two renames: the new database is complete.
  if (existsSync(old) && !existsSync(directory)) renameSync(fresh, directory);
  rmSync(old, { recursive: true, force: true });
  rmSync(fresh, { recursive: true, force: true });
  if (!existsSync(`${directory}/${markName}`) || freeBytesOf(directory) < directoryBytes(directory)) return;
  const from = await open(directory);
  const to = await open(fresh);
  const start = copyRows(binding, from, to, firstOfAll, false);
  // Null, too, if damage was no more to be seen: then all rows were copied after all.
  const end = start === null ? null : copyRows(binding, from, to, start, true);
  for (const db of [from, to]) await called((done) => binding.db_close(db, done));
  // Rows that an earlier start lost are still lost until forgetLostRows().
  const before = readLostRows(directory);
  const lost = [before, start === null || end === null ? null : { start, end }].filter((range) => range !== null);
  if (lost.length > 0) {
    writeFileSync(`${fresh}/${lostName}`, textOf(lost));
    syncPath(`${fresh}/${lostName}`);
  }
  renameSync(directory, old);
  renameSync(fresh, directory);
  syncPath(dirname(directory));
  rmSync(old, { recursive: true });
}

/** One range around all of them. */
function textOf(ranges: readonly LostRows[]): string {
  const starts = ranges.map(({ start }) => start).sort((a, b) => Buffer.compare(a, b));
  const ends = ranges.map(({ end }) => end).sort((a, b) => Buffer.compare(a, b));
  return `${starts[0]?.toString('hex') ?? ''}\n${ends.at(-1)?.toString('hex') ?? ''}`;
}

/** Copies from `start` up, or from the last row down to it. Returns where damage stopped it, or null. */
function copyRows(
  binding: RocksdbBinding,
  from: Database,
  to: Database,
  start: Buffer,
  reverse: boolean,
): Buffer | null {
  const batch = binding.batch_init();
  const flush = (sync: boolean): void => {
    binding.batch_write(to, batch, { sync });
    binding.batch_clear(batch);
  };
  let bytes = 0;
  let edge = reverse ? pastEveryKey : start;
  const iterator = binding.iterator_init(from, { ...allRows, gte: start, lt: pastEveryKey, reverse });
  try {
    for (;;) {
      // One by one, since a call that meets damage loses all of its rows.
      const [key, value] = binding.iterator_nextv_sync(iterator, 1).rows;
      if (key === undefined || value === undefined) return null;
      edge = reverse ? key : keyAfter(key);
      binding.batch_put(batch, key, value, null);
      bytes += key.length + value.length;
      if (bytes < mergedBatchBytesMax) continue;
      flush(false);
      bytes = 0;
    }
  } catch (error) {
    if (codeOf(error) !== 'corruption') throw error;
    return edge;
  } finally {
    binding.iterator_close(iterator);
    flush(true);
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
