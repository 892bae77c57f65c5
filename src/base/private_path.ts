import { chmodSync, mkdirSync, statSync } from 'node:fs';
import { tryCall } from './thrown.js';

const groupAndOthers = 0o077;
const stickyBit = 0o1000;

/**
 * Takes all permissions for a file or directory from other users, if it exists. It follows a link, which may put
 * a part of a data directory on another disk.
 *
 * It leaves a directory that is meant to be shared, such as /tmp, and one that belongs to another user, such as the
 * root of a Kubernetes volume. Callers therefore also restrict the entries that hold data.
 */
export function restrictToOwner(path: string): void {
  const stats = statSync(path, { throwIfNoEntry: false });
  if (stats === undefined || (stats.mode & groupAndOthers) === 0) return;
  if (!stats.isFile() && (!stats.isDirectory() || (stats.mode & stickyBit) !== 0)) return;
  tryCall(() => chmodSync(path, stats.mode & 0o7777 & ~groupAndOthers), 'EPERM', 'ENOTSUP');
}

/** Creates a directory that only its owner can use, or restricts an existing one. */
export function makePrivateDirectory(path: string): void {
  mkdirSync(path, { recursive: true, mode: 0o700 });
  restrictToOwner(path);
}

/** Makes all files private that this process creates from now on. A library must not call it. */
export function restrictNewFiles(): void {
  process.umask(groupAndOthers);
}
