/**
 * Keeps two programs from using one data directory at the same time. Every program takes the lock before it
 * reads or writes anything there. The lock is an flock(2) lock on the directory itself, so no file can become
 * stale or be deleted, and a reader needs no write access.
 *
 * Stores also write a pid file. It names the holder, and is the lock on a system without flock(2).
 */
import { closeSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { LockAttemptError, type LockMode, tryLock } from './kernel_lock.js';
import { createPidFile, readPidFile } from './pid_file.js';

const storePidFile = 'lock';

/** Another running process has the directory open. */
export class DirectoryInUseError extends Error {
  override readonly name = 'DirectoryInUseError';

  constructor(directory: string, pid: number | undefined) {
    const holder = pid === undefined ? 'another process, possibly in another container' : `process ${pid}`;
    super(`data directory ${directory} is in use by ${holder}: stop it, or use another directory`);
  }
}

export interface DirectoryLock {
  /** It is idempotent. */
  release(): void;
}

/**
 * Locks an existing directory without changing it. Programs that only read share the lock.
 * @throws DirectoryInUseError
 */
export function lockDirectory(directory: string, mode: LockMode): DirectoryLock {
  return acquire(directory, mode, findLockPaths(directory));
}

function findLockPaths(directory: string): LockPaths {
  return { target: directory, pidFile: join(directory, storePidFile) };
}

/** Locks a store's directory exclusively, and writes its pid file. @throws DirectoryInUseError */
export function lockStoreDirectory(directory: string): DirectoryLock {
  const paths = findLockPaths(directory);
  return withPidFile(acquire(directory, 'exclusive', paths), directory, paths.pidFile);
}

/**
 * Like lockStoreDirectory(), but never relies on the pid file alone. That file cannot decide between
 * processes that take over at the same moment, and it outlives a thread that ends before its process.
 * @throws DirectoryInUseError, LockAttemptError
 */
export function lockEmbeddedDirectory(directory: string): DirectoryLock {
  const paths = { ...findLockPaths(directory), needsKernelLock: true };
  return withPidFile(acquire(directory, 'exclusive', paths), directory, paths.pidFile);
}

/**
 * Keeps other supervisors out. It locks a file, because one of the stores may lock the directory itself. That
 * file is never deleted, or two supervisors could lock different files of the same name.
 * @throws DirectoryInUseError
 */
export function lockSupervisorDirectory(directory: string): DirectoryLock {
  const [target, pidFile] = [join(directory, 'supervisor.flock'), join(directory, 'supervisor.lock')];
  writeFileSync(target, '', { flag: 'a' });
  return withPidFile(acquire(directory, 'exclusive', { target, pidFile }), directory, pidFile);
}

/** Returns the id of the store that has a directory open, or null if this process can see none. */
export function findDirectoryHolder(directory: string): number | null {
  return readPidFile(join(directory, storePidFile))?.pid ?? null;
}

interface LockPaths {
  readonly target: string;
  readonly pidFile: string;
  readonly needsKernelLock?: boolean;
}

class HeldLock implements DirectoryLock {
  /** It is null if the system has no kernel locks. */
  readonly descriptor: number | null;
  pidFile: string | null = null;
  #isReleased = false;

  constructor(descriptor: number | null) {
    this.descriptor = descriptor;
  }

  release(): void {
    if (this.#isReleased) return;
    this.#isReleased = true;
    try {
      if (this.pidFile !== null) rmSync(this.pidFile, { force: true });
    } finally {
      if (this.descriptor !== null) closeSync(this.descriptor);
    }
  }
}

function acquire(directory: string, mode: LockMode, paths: LockPaths): HeldLock {
  const { target, pidFile, needsKernelLock = false } = paths;
  const attempt = tryLock(target, mode);
  if (attempt.kind === 'busy') throw new DirectoryInUseError(directory, readPidFile(pidFile)?.pid);
  if (attempt.kind === 'unsupported') {
    if (needsKernelLock) throw new LockAttemptError(`cannot lock ${directory}: ${attempt.reason}`);
    process.emitWarning(`cannot lock ${directory} against programs in other containers: ${attempt.reason}`);
  }
  const lock = new HeldLock(attempt.kind === 'acquired' ? attempt.descriptor : null);
  try {
    const holder = readPidFile(pidFile);
    // If its writer held the lock that this process now has, the file was copied or its pid was reused.
    const isStale = holder === null || (holder.hasKernelLock && lock.descriptor !== null);
    if (!isStale) throw new DirectoryInUseError(directory, holder.pid);
    return lock;
  } catch (error) {
    lock.release();
    throw error;
  }
}

/** Replaces the pid file, which acquire() has found to be stale or missing. */
function withPidFile(lock: HeldLock, directory: string, path: string): DirectoryLock {
  try {
    rmSync(path, { force: true });
    if (!createPidFile(path, lock.descriptor !== null))
      throw new DirectoryInUseError(directory, readPidFile(path)?.pid);
    lock.pidFile = path;
    return lock;
  } catch (error) {
    lock.release();
    throw error;
  }
}
