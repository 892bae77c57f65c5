import { type FileHandle, open, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { hasCode } from '../../base/thrown.js';

export const walName = /^\d+\.log$/;

/**
 * Makes all completed writes of an open database durable, without blocking the calling thread. A sync through
 * either binding would block it, and every read would then wait for the disk.
 *
 * RocksDB passes each write to the operating system before it returns, so it is enough to sync the WAL files
 * and their directory entries. It deletes a WAL file only after its rows are durable in a table file.
 *
 * Returns false if the files cannot be opened, for example because the process has no free descriptor. The
 * caller must then sync through the binding. Rejects if a sync fails.
 */
export async function syncWalFiles(directory: string): Promise<boolean> {
  const names = await readdir(directory).catch(() => []);
  const paths = names.filter((name) => walName.test(name)).map((name) => join(directory, name));
  if (paths.length === 0) return false;
  // One at a time, so that a hung disk occupies only one thread of the pool that the Raft log also uses.
  for (const path of [...paths, directory]) {
    let file: FileHandle;
    try {
      file = await open(path, 'r');
    } catch (error) {
      if (path !== directory && hasCode(error, 'ENOENT')) continue;
      return false;
    }
    try {
      await (path === directory ? file.sync() : file.datasync());
    } finally {
      await file.close();
    }
  }
  return true;
}
