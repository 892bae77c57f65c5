/**
 * The directory of an embedded database:
 *
 *     placement/   the data directory of a placement member
 *     store/       the data directory of a store
 *     lock         the pid of the owner, which holds the kernel's lock on the directory (directory_lock.ts)
 *     run/         accessible only to its user, and not needed in a copy
 *       placement.sock, store.sock    the sockets of an embedded owner
 *       served                        the address of placement, while `skerry serve` is the owner
 */
import { existsSync, lstatSync, mkdirSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { syncPath } from '../base/file_calls.js';
import { tryCall } from '../base/thrown.js';
import { restrictToOwner } from '../base/private_path.js';

/** The addresses that the servers record for themselves. The reserved domain never resolves. */
export const embeddedAddresses = {
  placement: 'placement.embedded.invalid:1',
  store: 'store.embedded.invalid:1',
} as const;

export type UnusableReason =
  | 'DIRECTORY_UNUSABLE'
  | 'DIRECTORY_IN_USE'
  | 'DIRECTORY_SERVED'
  | 'JOINED_CLUSTER'
  | 'ENGINE_UNSUPPORTED'
  | 'DATABASE_FAILED';

/** A database cannot be opened or has stopped. The message says what to do. */
export class DatabaseUnusableError extends Error {
  override readonly name = 'DatabaseUnusableError';
  readonly reason: UnusableReason;

  constructor(reason: UnusableReason, message: string, options?: ErrorOptions) {
    super(message, options);
    this.reason = reason;
  }
}

export function findPaths(root: string): Readonly<Record<'placement' | 'store' | 'run' | 'served', string>> {
  const run = join(root, 'run');
  return { placement: join(root, 'placement'), store: join(root, 'store'), run, served: join(run, 'served') };
}

/** @throws Error for an address from the time when the directory was served over TCP */
export function findSocketPath(socketDirectory: string, address: string): string {
  if (address === embeddedAddresses.placement) return join(socketDirectory, 'placement.sock');
  if (address === embeddedAddresses.store) return join(socketDirectory, 'store.sock');
  throw new Error(`${address} is not a server of this embedded database`);
}

export function isDatabase(root: string): boolean {
  return existsSync(join(findPaths(root).placement, 'identity.json'));
}

/** Returns the directories of the servers that an embedded database still has, or any other path itself. */
export function listDataDirectories(path: string): string[] {
  const { placement, store } = findPaths(path);
  if (!hasStore(path)) return [path];
  return isDatabase(path) ? [store, placement] : [store];
}

/** A directory with only a store has lost its placement member, which the servers report. */
export function hasStore(root: string): boolean {
  return existsSync(join(findPaths(root).store, 'identity'));
}

/** Entries that file systems and tools leave in an empty directory. The servers never touch them. */
const ignoredEntry = /^(lost\+found|\..*)$/;

/**
 * Whether a first owner can have left this entry before it wrote an identity. The name is not enough, because
 * an owner replaces `lock`, deletes files in `store`, and changes the mode of `run`.
 */
function isEarlyEntry(root: string, name: string): boolean {
  const path = join(root, name);
  const { placement, store, run } = findPaths(root);
  const holdsOnly = (allowed?: string): boolean =>
    statSync(path).isDirectory() &&
    (hasStore(root) || readdirSync(path).every((entry) => entry === allowed || ignoredEntry.test(entry)));
  switch (name) {
    case 'run':
      return holdsOnly('served') && (hasStore(root) || (statSync(path).mode & 0o077) === 0);
    case 'placement':
      return holdsOnly('identity.json.new');
    case 'store':
      return holdsOnly();
    case 'lock':
      return [run, placement, store].every((one) => existsSync(one)) && mayBePidFile(path);
    default:
      return ignoredEntry.test(name);
  }
}

/** Its owner may be writing or removing the file right now. */
function mayBePidFile(path: string): boolean {
  const matches = (): boolean => lstatSync(path).isFile() && /^(\d+ \w+( flock)?\n)?$/.test(readFileSync(path, 'utf8'));
  return tryCall(matches, 'ENOENT') ?? true;
}

/** Creates the directories that are missing, durably. It needs no lock. @throws DatabaseUnusableError */
export function prepareLayout(root: string): void {
  const firstCreated = mkdirSync(root, { recursive: true, mode: 0o700 });
  const foreign = isDatabase(root) ? undefined : readdirSync(root).find((name) => !isEarlyEntry(root, name));
  // Another process may have created the database meanwhile.
  if (foreign !== undefined && !isDatabase(root)) {
    const problem = `${root} is not an embedded database, and is not empty (it contains ${foreign})`;
    throw new DatabaseUnusableError('DIRECTORY_UNUSABLE', `${problem}: use a new or empty directory`);
  }
  const { placement, store, run } = findPaths(root);
  if (lstatSync(run, { throwIfNoEntry: false })?.isDirectory() === false) {
    throw new DatabaseUnusableError('DIRECTORY_UNUSABLE', `${run} must be a directory, and not a link: remove it`);
  }
  for (const path of [root, placement, store]) restrictToOwner(path);
  const missing = [run, placement, store].filter((path) => !existsSync(path));
  if (missing.length === 0) return;
  checkUser(root);
  for (const path of missing) mkdirSync(path, { recursive: true, mode: 0o700 });
  const top = dirname(firstCreated ?? root);
  syncPath(root);
  // The parent of a directory that already existed need not be readable.
  for (let path = root; firstCreated !== undefined && path !== top; path = dirname(path)) syncPath(dirname(path));
}

/** Files that root creates would keep the application out of its database. @throws DatabaseUnusableError */
export function checkUser(root: string): void {
  const uid = statSync(findPaths(root).store, { throwIfNoEntry: false })?.uid ?? 0;
  if (process.geteuid?.() !== 0 || uid === 0) return;
  const problem = `${root} belongs to user ${uid}, who could not use files that root writes there`;
  throw new DatabaseUnusableError('DIRECTORY_UNUSABLE', `${problem}: run as that user, or change the owner with chown`);
}

/** Returns what distinguishes a directory from a later one with its path, or '' if it is absent. */
export function identifyDirectory(path: string): string {
  const stats = statSync(path, { bigint: true, throwIfNoEntry: false });
  return stats === undefined ? '' : `${stats.dev}:${stats.ino}`;
}

export function replacedError(root: string): DatabaseUnusableError {
  return new DatabaseUnusableError('DATABASE_FAILED', `${root} was deleted or moved while it was open: open it again`);
}
