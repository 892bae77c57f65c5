import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { pause } from './bench_cluster.js';
import { evictionPauseMs } from './limits.js';

/** Drops the data files under a directory from the page cache. It needs GNU dd, but no privileges. */
export async function evictDataFiles(directory: string): Promise<void> {
  // A compaction may delete a file at any time.
  const script = 'for f; do dd if="$f" iflag=nocache count=0 status=none || [ ! -e "$f" ] || exit; done';
  const action = ['-exec', 'sh', '-c', script, 'sh', '{}', '+'];
  await promisify(execFile)('find', [
    directory,
    '-ignore_readdir_race',
    '(',
    '-name',
    '*.sst',
    '-o',
    '-name',
    '*.blob',
    ')',
    ...action,
  ]);
}

/** Runs `work` while the data files are evicted again and again, as if they were much larger than memory. */
export async function whileEvicting<T>(directory: string, work: () => Promise<T>): Promise<T> {
  await evictDataFiles(directory);
  const finished = new AbortController();
  const keepEvicting = async (): Promise<void> => {
    while (!finished.signal.aborted) {
      await pause(evictionPauseMs);
      await evictDataFiles(directory);
    }
  };
  const [result] = await Promise.all([work().finally(() => finished.abort()), keepEvicting()]);
  return result;
}
