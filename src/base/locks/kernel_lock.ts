/**
 * Locks that the kernel holds. They apply to all processes that see the same file, whatever their namespaces,
 * and end with their holder. Node.js has no call for them, so these functions run standard programs.
 */
import { spawnSync } from 'node:child_process';
import { closeSync, constants, openSync } from 'node:fs';
import { hasCode } from '../thrown.js';

export type LockMode = 'shared' | 'exclusive';

export type LockAttempt =
  /** Closing the descriptor releases the lock. */
  | { readonly kind: 'acquired'; readonly descriptor: number }
  | { readonly kind: 'busy' }
  | { readonly kind: 'unsupported'; readonly reason: string };

/** It is unknown whether the lock is free, because the attempt could not be made. */
export class LockAttemptError extends Error {}

/** O_SHLOCK and O_EXLOCK, with which open(2) takes the lock on macOS. Node.js does not export them. */
const darwinLockFlags = { shared: 0x10, exclusive: 0x20 } as const;

/** Takes the flock(2) lock of a file or directory without waiting. It needs only read access. */
export function tryLock(path: string, mode: LockMode): LockAttempt {
  if (process.platform === 'darwin') return openLocked(path, mode);
  const descriptor = openSync(path, 'r');
  // The lock belongs to the open file, which the child shares with this process, so it outlives the child.
  const { error, status, signal, stderr } = spawnSync('flock', ['-n', mode === 'shared' ? '-s' : '-x', '3'], {
    stdio: ['ignore', 'ignore', 'pipe', descriptor],
    env: toolEnvironment(),
    encoding: 'utf8',
  });
  if (status === 0) return { kind: 'acquired', descriptor };
  closeSync(descriptor);
  if (hasCode(error, 'ENOENT')) return { kind: 'unsupported', reason: 'flock is not installed (package util-linux)' };
  // A missing program also fails like this if the PATH has a directory that this user cannot search.
  if (hasCode(error, 'EACCES')) return { kind: 'unsupported', reason: 'flock is missing or cannot be executed' };
  if (status === null)
    throw new LockAttemptError(`cannot lock ${path}: ${error?.message ?? `flock received ${signal}`}`);
  // BusyBox also exits with 1 after an error, but then prints it.
  return status === 1 && stderr === '' ? { kind: 'busy' } : { kind: 'unsupported', reason: stderr.trim() };
}

function openLocked(path: string, mode: LockMode): LockAttempt {
  try {
    const flags = constants.O_RDONLY | constants.O_NONBLOCK | darwinLockFlags[mode];
    return { kind: 'acquired', descriptor: openSync(path, flags) };
  } catch (error) {
    if (hasCode(error, 'EAGAIN')) return { kind: 'busy' };
    if (hasCode(error, 'ENOTSUP')) return { kind: 'unsupported', reason: 'its file system has no locks' };
    throw error;
  }
}

/** A service manager may start a server without a PATH. */
export function toolEnvironment(): NodeJS.ProcessEnv {
  return { PATH: ['/usr/bin', '/bin', ...(process.env['PATH'] ? [process.env['PATH']] : [])].join(':') };
}
