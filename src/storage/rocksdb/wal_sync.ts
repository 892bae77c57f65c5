import { constants } from 'node:fs';
import { join } from 'node:path';
import { hasCode } from '../../base/thrown.js';
import type { BlockingCalls, FileCalls } from '../../base/file_calls.js';

export const walName = /^\d+\.log$/;

/**
 * Makes all completed writes of an open database durable. A sync through either binding would always block
 * the calling thread and its reads, and would not flush the drive's cache on macOS.
 *
 * RocksDB passes each write to the operating system before it returns, so it is enough to sync the WAL files
 * and their directory entries. It deletes a WAL file only after its rows are durable in a table file.
 *
 * Returns false if the files cannot be opened, for example because the process has no free descriptor. The
 * caller must then sync through the binding. Rejects if a sync fails.
 */
export async function syncWalFiles(directory: string, calls: FileCalls | BlockingCalls): Promise<boolean> {
  let names: string[];
  try {
    names = await calls.readdir(directory);
  } catch {
    return false;
  }
  const paths = names.filter((name) => walName.test(name)).map((name) => join(directory, name));
  if (paths.length === 0) return false;
  // One at a time, so that a hung disk occupies only one thread of the pool that the Raft log also uses.
  for (const path of [...paths, directory]) {
    let fd: number;
    try {
      fd = await calls.open(path, constants.O_RDONLY);
    } catch (error) {
      if (path !== directory && hasCode(error, 'ENOENT')) continue;
      return false;
    }
    try {
      await (path === directory ? calls.fsync(fd) : calls.fdatasync(fd));
    } finally {
      await calls.close(fd);
    }
  }
  return true;
}
