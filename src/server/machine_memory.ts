import { readFileSync } from 'node:fs';
import { totalmem } from 'node:os';

/** The memory that a process may use. */
export interface AvailableMemory {
  readonly memoryBytes: number;
  /** True if that is the limit of its container or control group, and not the size of the machine. */
  readonly isConfined: boolean;
}

/** The errors of a file that this system does not have, or does not show to this process. */
const invisibleCodes: ReadonlySet<string | undefined> = new Set(['ENOENT', 'ENOTDIR', 'EACCES', 'EPERM']);

/**
 * Takes the lowest limit of the process's control group and its visible ancestors.
 * process.constrainedMemory() ignores the ancestors, and obeys the soft limit of cgroup v1, which confines
 * nothing. `memory.high` of cgroup v2 does count, because the kernel stalls a process that exceeds it.
 */
export function measureMemory(root = '', machineBytes: number = totalmem()): AvailableMemory {
  const groups = readIfVisible(`${root}/proc/self/cgroup`);
  const v1Group = /^\d+:(?:[^:\n]*,)?memory(?:,[^:\n]*)?:(.*)$/m.exec(groups)?.[1];
  const parts = (v1Group ?? /^0::(.*)$/m.exec(groups)?.[1] ?? '').split('/');
  const mount = v1Group === undefined ? '/sys/fs/cgroup' : '/sys/fs/cgroup/memory';
  const files = v1Group === undefined ? ['memory.max', 'memory.high'] : ['memory.limit_in_bytes'];
  // The first directory is the mount itself, which is the own group in a container.
  const directories = parts.map((_, at) => root + mount + parts.slice(0, at + 1).join('/'));
  const limits = directories.flatMap((directory) => files.map((file) => Number(readIfVisible(`${directory}/${file}`))));
  const memoryBytes = Math.min(machineBytes, ...limits.filter((bytes) => bytes > 0));
  return { memoryBytes, isConfined: memoryBytes < machineBytes };
}

function readIfVisible(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    const { code, name } = error as NodeJS.ErrnoException;
    // The permission models of Node.js and Deno can hide the files from an embedded database.
    if (invisibleCodes.has(code) || code === 'ERR_ACCESS_DENIED' || name === 'NotCapable') return '';
    throw error;
  }
}
