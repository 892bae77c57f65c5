import { readFileSync, writeFileSync } from 'node:fs';
import { hasCode, tryCall } from '../thrown.js';

/** A pid file has one line: the pid, the start time and this word. */
const kernelLockMark = 'flock';

interface Holder {
  readonly pid: number;
  readonly start: string;
  /** Whether the process also took the kernel's lock. */
  readonly hasKernelLock: boolean;
}

/** Writes the pid file of this process. Returns false if the file exists. */
export function createPidFile(path: string, hasKernelLock: boolean): boolean {
  const fields = [process.pid, readProcessStartTime(process.pid), ...(hasKernelLock ? [kernelLockMark] : [])];
  try {
    writeFileSync(path, `${fields.join(' ')}\n`, { flag: 'wx' });
    return true;
  } catch (error) {
    if (hasCode(error, 'EEXIST')) return false;
    throw error;
  }
}

/** Returns the writer of a pid file, or null if the file is missing or its pid is unused or reused. */
export function readPidFile(path: string): Holder | null {
  const text = tryCall(() => readFileSync(path, 'utf8'), 'ENOENT');
  if (text === null) return null;
  const [pid = '', start = '', mark] = text.trim().split(' ');
  const holder = { pid: Number(pid), start, hasKernelLock: mark === kernelLockMark };
  return Number.isSafeInteger(holder.pid) && holder.pid > 0 && isAlive(holder) ? holder : null;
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
