import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { tryCall } from '../../base/thrown.js';

/** A running process. */
export interface ProcessEntry {
  readonly pid: number;
  readonly parent: number;
  readonly group: number;
  /** The session id, or null if the system does not report sessions. */
  readonly session: number | null;
  /** Distinguishes this process from a later one with the same pid. */
  readonly started: string;
}

const hasProcFiles = existsSync('/proc/self/stat');

/**
 * Lists the running processes; null if this system cannot. Zombies are omitted: in a container without an
 * init process they are never reaped.
 */
export function listProcesses(): ProcessEntry[] | null {
  return hasProcFiles ? listFromProc() : listFromPs();
}

/** Whether a process was started with this `NAME=value`. False if its environment cannot be read. */
export function hasVariable(pid: number, assignment: string): boolean {
  return readProcFile(pid, 'environ')?.split('\0').includes(assignment) ?? false;
}

function listFromProc(): ProcessEntry[] {
  const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name));
  return pids.map(Number).flatMap((pid) => {
    const stat = readProcFile(pid, 'stat');
    if (stat === null || stat === '') return [];
    // See proc(5). The fields follow the command name, which may contain spaces and parentheses.
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    const [state, parent, group, session] = fields;
    const [threads, started = ''] = [fields[17], fields[19]];
    // A process whose main thread has exited is shown as a zombie while its other threads run.
    if ((state === 'Z' || state === 'X') && Number(threads) <= 1) return [];
    return [{ pid, parent: Number(parent), group: Number(group), session: Number(session), started }];
  });
}

function readProcFile(pid: number, name: string): string | null {
  // The process may have exited, or may belong to another user.
  return tryCall(() => readFileSync(`/proc/${pid}/${name}`, 'latin1'), 'ENOENT', 'ESRCH', 'EACCES', 'EPERM');
}

/** Lists the processes with ps(1), for systems without /proc. */
export function listFromPs(): ProcessEntry[] | null {
  const columns = ['pid=', 'ppid=', 'pgid=', 'stat=', 'lstart='].flatMap((column) => ['-o', column]);
  const { status, stdout } = spawnSync('ps', ['-A', ...columns], { encoding: 'utf8' });
  if (status !== 0) return null;
  return stdout.split('\n').flatMap((line) => {
    const [pid, parent, group, state, ...started] = line.trim().split(/\s+/);
    if (state === undefined || state.startsWith('Z')) return [];
    const ids = { pid: Number(pid), parent: Number(parent), group: Number(group) };
    return [{ ...ids, session: null, started: started.join(' ') }];
  });
}
