import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { hasCode } from '../src/base/thrown.js';
import { StoreDirectoryInUseError } from './directory_errors.js';

/** Returns the id of the running process that has a directory open, or null. */
export function findDirectoryHolder(path: string): number | null {
  const holder = readHolder(join(path, 'lock'));
  return holder !== null && (isAlive(holder) || holder.pid === process.pid) ? holder.pid : null;
}

/**
 * Acquires a lock file. A lock is stale, and is replaced, if its pid is unused or has been reused.
 * @throws StoreDirectoryInUseError
 */
export function lockDirectory(directory: string, fileName: string): void {
  const path = join(directory, fileName);
  for (;;) {
    try {
      writeFileSync(path, `${process.pid} ${readProcessStartTime(process.pid)}\n`, { flag: 'wx' });
      return;
    } catch (error) {
      if (!hasCode(error, 'EEXIST')) throw error;
    }
    const holder = readHolder(path);
    if (holder !== null && isAlive(holder)) {
      throw new StoreDirectoryInUseError(
        `data directory ${directory} is in use by process ${holder.pid}: stop it, or use another directory`,
      );
    }
    rmSync(path, { force: true });
  }
}

interface Holder {
  readonly pid: number;
  readonly start: string;
}

function readHolder(path: string): Holder | null {
  try {
    const [pid = '', start = ''] = readFileSync(path, 'utf8').trim().split(' ');
    return Number.isSafeInteger(Number(pid)) && Number(pid) > 0 ? { pid: Number(pid), start } : null;
  } catch (error) {
    if (hasCode(error, 'ENOENT')) return null;
    throw error;
  }
}

function isAlive({ pid, start }: Holder): boolean {
  // The file can hold our own pid because of this process, or from before the machine or container restarted.
  if (pid === process.pid) return start !== '' && start === readProcessStartTime(pid) && start !== 'unknown';
  try {
    process.kill(pid, 0);
  } catch (error) {
    if (hasCode(error, 'ESRCH')) return false;
  }
  const now = readProcessStartTime(pid);
  return start === 'unknown' || now === 'unknown' || now === start;
}

/** Returns a process's start time in kernel ticks since boot, or `unknown` if it is not available. */
function readProcessStartTime(pid: number): string {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    // The process name in parentheses may contain anything. Field 22 of the line is the 20th one after it.
    return stat.slice(stat.lastIndexOf(')') + 2).split(' ')[19] ?? 'unknown';
  } catch {
    return 'unknown';
  }
}
