import { randomUUID } from 'node:crypto';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { syncPath } from '../src/base/file_calls.js';
import {
  type ClusterVersion,
  initialClusterVersion,
  readableVersions,
  versionConflict,
} from '../src/model/cluster_version.js';
import { DirectoryFault } from '../src/model/only_copy.js';
import { type DirectoryLock, lockStoreDirectory } from '../src/base/locks/directory_lock.js';
import { hasCode, errorMessage } from '../src/base/thrown.js';
import { makePrivateDirectory, restrictToOwner } from '../src/base/private_path.js';
import { parseJson } from '../src/model/text_form/literals.js';
import { type BindingName, bindingNames } from '../src/storage/rocksdb/load_binding.js';
import { StoreDirectoryError } from './directory_errors.js';

/**
 * A store's data directory:
 *
 *     identity     JSON: format version, ids, number of starts, RocksDB binding, cluster version
 *     lock         pid of the process that has it open (directory_lock.ts)
 *     raftlog/ engine/ staging/
 *
 * A directory is rejected if another running process has it open, if it has another format version, or if its
 * identity file is corrupt. The version also covers the rows in the engine. Version 1 stored values without
 * revisions.
 */
const directoryFormatVersion = 2;
/** Version 2 with the harper binding. The number makes releases without that binding refuse the directory. */
const harperFormatVersion = 3;

/** The identity has a cluster version above 1. The number makes releases of version 1 refuse the directory. */
const raisedFormatVersion = 4;

function requiredFormatVersion({ engineBinding, clusterVersion }: Partial<StoreIdentity>): number {
  if (clusterVersion !== undefined && clusterVersion.required > 1) return raisedFormatVersion;
  return engineBinding === 'harper' ? harperFormatVersion : directoryFormatVersion;
}

export interface StoreIdentity {
  readonly formatVersion: number;
  /** Zero until the store has registered. */
  readonly clusterId: number;
  readonly storeId: number;
  /** A random id that makes registration idempotent: a retry gets the same store id. */
  readonly directoryId: string;
  /** Number of starts. */
  readonly incarnation: number;
  /** Absent until the binding is selected, and in directories of releases that had only nxtedition. */
  readonly engineBinding?: BindingName;
  /** Defaults to version 1. */
  readonly clusterVersion?: ClusterVersion;
}

export class StoreDirectory {
  readonly path: string;
  readonly identityPath: string;
  readonly raftLogPath: string;
  readonly enginePath: string;
  readonly stagingPath: string;
  identity: StoreIdentity;
  readonly #lock: DirectoryLock;

  private constructor(path: string, identity: StoreIdentity, lock: DirectoryLock) {
    this.#lock = lock;
    this.path = path;
    this.identityPath = join(path, 'identity');
    this.raftLogPath = join(path, 'raftlog');
    this.enginePath = join(path, 'engine');
    this.stagingPath = join(path, 'staging');
    this.identity = identity;
  }

  /**
   * Opens or creates a directory, and increments its incarnation.
   * @throws DirectoryInUseError, StoreDirectoryError
   */
  static open(path: string): StoreDirectory {
    makePrivateDirectory(path);
    const lock = lockStoreDirectory(path);
    try {
      const known = readStoreIdentity(path);
      const fresh = {
        formatVersion: directoryFormatVersion,
        clusterId: 0,
        storeId: 0,
        directoryId: randomUUID(),
        incarnation: 0,
      };
      const directory = new StoreDirectory(path, known ?? fresh, lock);
      for (const part of [directory.raftLogPath, directory.enginePath, directory.stagingPath]) restrictToOwner(part);
      directory.update({ incarnation: directory.identity.incarnation + 1 });
      return directory;
    } catch (error) {
      lock.release();
      throw error;
    }
  }

  /** Changes the identity. It is on disk when this returns. */
  update(change: Partial<StoreIdentity>): void {
    this.identity = { ...this.identity, ...change };
    const path = this.identityPath;
    writeFileSync(`${path}.new`, Buffer.from(`${JSON.stringify(this.identity, null, 2)}\n`), { flush: true });
    renameSync(`${path}.new`, path);
    syncPath(this.path);
  }

  /** Makes a directory without a store id differ from the other copies of its image. */
  renewDirectoryId(): void {
    this.update({ directoryId: randomUUID() });
  }

  /** Records the binding with which the engine will be created. */
  recordBinding(engineBinding: BindingName): void {
    this.update({ engineBinding, formatVersion: requiredFormatVersion({ ...this.identity, engineBinding }) });
  }

  recordClusterVersion(clusterVersion: ClusterVersion): void {
    this.update({ clusterVersion, formatVersion: requiredFormatVersion({ ...this.identity, clusterVersion }) });
  }

  /** Releases the lock. */
  close(): void {
    this.#lock.release();
  }
}

/** Whether no store has registered with this directory. An unreadable identity counts as a registered one. */
export function isNewDirectory(path: string): boolean {
  try {
    return (readStoreIdentity(path)?.storeId ?? 0) === 0;
  } catch (error) {
    if (error instanceof StoreDirectoryError) return false;
    throw error;
  }
}

/**
 * Reads a directory's identity. Returns null if it has none.
 * @throws StoreDirectoryError if its identity is corrupt or has another format version
 */
export function readStoreIdentity(path: string): StoreIdentity | null {
  let text: string;
  try {
    text = readFileSync(join(path, 'identity'), 'utf8');
  } catch (error) {
    if (hasCode(error, 'ENOENT')) return null;
    throw new StoreDirectoryError(`cannot read ${join(path, 'identity')}: ${errorMessage(error)}`);
  }
  const identity = parseIdentity(text);
  if (identity === null) {
    const cause = new DirectoryFault('damaged', `${join(path, 'identity')} is corrupt`);
    throw new StoreDirectoryError(`${cause.message}: restore it, or start with an empty data directory`, { cause });
  }
  const conflict = versionConflict('this store', readableVersions, identity.clusterVersion ?? initialClusterVersion);
  if (conflict !== null) throw new StoreDirectoryError(`cannot open data directory ${path}: ${conflict}`);
  const expectedVersion = requiredFormatVersion(identity);
  if (identity.formatVersion !== expectedVersion) {
    const cause = new DirectoryFault(
      'incompatible',
      `data directory ${path} has format version ${identity.formatVersion}; ` +
        `this program reads version ${expectedVersion}: ` +
        'use the version of Skerry that wrote it',
    );
    throw new StoreDirectoryError(`${cause.message}, or start with an empty data directory`, { cause });
  }
  return identity;
}

function parseIdentity(text: string): StoreIdentity | null {
  const parsed = (parseJson(text) ?? {}) as Partial<StoreIdentity>;
  const { formatVersion, clusterId, storeId, directoryId, incarnation, engineBinding, clusterVersion } = parsed;
  const { active, required } = clusterVersion ?? initialClusterVersion;
  const numbers = [formatVersion, clusterId, storeId, incarnation, active, required];
  if (!numbers.every((n) => Number.isSafeInteger(n)) || typeof directoryId !== 'string') return null;
  const version = clusterVersion === undefined ? {} : { clusterVersion };
  const identity = { formatVersion, clusterId, storeId, directoryId, incarnation, ...version } as StoreIdentity;
  if (engineBinding === undefined) return identity;
  return bindingNames.includes(engineBinding) ? { ...identity, engineBinding } : null;
}
