import { existsSync, lstatSync, mkdirSync, readdirSync, renameSync, rmdirSync } from 'node:fs';
import { join } from 'node:path';
import { syncPath } from '../../src/base/file_calls.js';
import { lockStoreDirectory } from '../../src/base/locks/directory_lock.js';
import { errorMessage } from '../../src/base/thrown.js';

/*
 * A store that ran without a supervisor has its files in the data directory itself. The supervisor moves them
 * into `process-0`, because deleting or emptying that store's directory would otherwise delete all stores.
 *
 * The files are collected in a temporary directory, which gets its name last. No store thus opens a part of
 * them, and the next start finishes an interrupted move.
 */

const temporaryName = 'process-0.moving';
/** The entries of store_directory.ts, and their temporary names. A user's `identity.pem` must stay. */
const storeEntry = /^(identity|raftlog|engine|staging)(\.new|\.old)?$/;

export function hasUnfinishedMove(dataDir: string): boolean {
  return existsSync(join(dataDir, temporaryName));
}

/**
 * Moves the store of the data directory, if there is one. Returns why it stays where it is, or null.
 * @throws DirectoryInUseError
 */
export function moveSingleStore(dataDir: string): string | null {
  if (!existsSync(join(dataDir, 'identity')) && !hasUnfinishedMove(dataDir)) return null;
  const lock = lockStoreDirectory(dataDir);
  const temporary = join(dataDir, temporaryName);
  try {
    const link = listEntries(dataDir).find((name) => lstatSync(join(dataDir, name)).isSymbolicLink());
    // A relative link would point elsewhere after the move.
    if (link !== undefined && !hasUnfinishedMove(dataDir)) return `${join(dataDir, link)} is a symbolic link`;
    mkdirSync(temporary, { recursive: true, mode: 0o700 });
    syncPath(dataDir);
    try {
      moveEntries(dataDir, temporary);
      renameSync(temporary, join(dataDir, 'process-0'));
      return null;
    } catch (error) {
      // A mount point can be neither moved nor replaced.
      moveEntries(temporary, dataDir);
      rmdirSync(temporary);
      return errorMessage(error);
    } finally {
      syncPath(dataDir);
    }
  } finally {
    lock.release();
  }
}

function listEntries(directory: string): string[] {
  return readdirSync(directory).filter((name) => storeEntry.test(name));
}

function moveEntries(from: string, to: string): void {
  for (const name of listEntries(from)) renameSync(join(from, name), join(to, name));
  syncPath(to);
  syncPath(from);
}
