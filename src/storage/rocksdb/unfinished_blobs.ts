import { readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { type GetProperty, parseFileList } from './file_list.js';

/** Call it before the database is opened, so that the result has no file that RocksDB is still writing. */
export function listBlobFiles(directory: string): string[] {
  return readdirSync(directory).filter((name) => /^\d+\.blob$/.test(name));
}

/**
 * Removes those of the files that the open database does not use. A crash or a close during a flush or a
 * compaction leaves an unfinished blob file of up to 256 MiB, which the RocksDB of `harper` never deletes.
 */
export function removeUnfinishedBlobs(directory: string, names: readonly string[], getProperty: GetProperty): void {
  const text = getProperty('rocksdb.sstables') ?? '';
  // A list in an unknown format must not make every file look unused.
  if (!text.startsWith('--- level 0 ')) return;
  const { tables, blobs } = parseFileList(text);
  const lines = text.split('\n').filter((line) => line !== '' && !line.startsWith('--- '));
  if (lines.length !== tables.length + blobs.length) return;
  const used = new Set(blobs.map(({ number }) => number));
  for (const name of names) if (!used.has(parseInt(name, 10))) rmSync(join(directory, name), { force: true });
}
