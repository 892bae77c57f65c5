import { existsSync, readdirSync, readFileSync, realpathSync, statSync } from 'node:fs';
import { basename, dirname, join, resolve, sep } from 'node:path';
import { z } from 'zod';
import { storagePaths } from '../../../placement/group/member_directory.js';
import { supportedVersions } from '../../model/cluster_version.js';
import { DirectoryInUseError, type DirectoryLock, lockDirectory } from '../../base/locks/directory_lock.js';
import { type BindingName, bindingNames } from '../../storage/rocksdb/load_binding.js';
import { currentFormat, type DirectoryFormat, type OldDirectories } from './directory_format.js';
import { SalvageError } from './salvage_error.js';

/** The data directory of a stopped store or placement member. */
export interface SourceDirectory {
  readonly kind: 'store' | 'placement';
  readonly path: string;
  /** The store id or member id. It is 0 for a store that never registered. */
  readonly id: number;
  /** The cluster id of a store. A member has it in its engine, so this is 0. */
  readonly clusterId: number;
  /** True for a store without a readable identity file. The other fields are guesses until lost_identity.ts runs. */
  readonly isIdentityLost?: true;
  readonly format: DirectoryFormat;
  readonly binding: BindingName | undefined;
  readonly enginePath: string;
  readonly logPath: string;
  /** The names, sizes and modification times of its files when it was identified. */
  readonly fingerprint: string;
}

/** The fields that the identity files of all releases have in common. */
const engineBinding = z.enum(bindingNames).optional();
const storeIdentity = z.object({
  formatVersion: z.int(),
  clusterId: z.int(),
  storeId: z.int(),
  engineBinding,
  clusterVersion: z.object({ required: z.int() }).optional(),
});
const memberIdentity = z.object({
  memberId: z.int(),
  directoryId: z.string().optional(),
  recoveredGeneration: z.int().optional(),
  engineBinding,
});

/** Keeps servers from starting in a directory while it is read. @throws SalvageError */
export function lockSource(path: string, old: OldDirectories): DirectoryLock {
  if (statSync(path, { throwIfNoEntry: false })?.isDirectory() !== true) throw notDataDirectory(path);
  let lock: DirectoryLock | null = null;
  try {
    lock = lockDirectory(path, 'shared');
    old.checkStopped(path);
    return lock;
  } catch (error) {
    lock?.release();
    throw error instanceof DirectoryInUseError ? new SalvageError('IN_USE', error.message) : error;
  }
}

/** Identifies a directory by its identity file. @throws SalvageError */
export function identifyDirectory(path: string, old: OldDirectories): SourceDirectory {
  const identity = readIdentity(path, old);
  return { ...identity, path, fingerprint: computeFingerprint(identity) };
}

/** Detects a server that the lock does not exclude, such as one on another machine. @throws SalvageError */
export function checkUnchanged({ path, fingerprint, ...paths }: SourceDirectory): void {
  if (computeFingerprint(paths) === fingerprint) return;
  throw new SalvageError('IN_USE', `${path} changed while it was read: stop its server, and run the command again`);
}

/** Rejects an output path inside a source directory. @throws SalvageError */
export function checkOutside(output: string, sources: readonly SourceDirectory[]): void {
  const inside = sources.find(({ path }) =>
    `${resolveRealPath(output)}${sep}`.startsWith(`${resolveRealPath(path)}${sep}`),
  );
  if (inside === undefined) return;
  throw new SalvageError('INVALID', `${output} is inside the data directory ${inside.path}: choose another path`);
}

function readIdentity(path: string, old: OldDirectories): Omit<SourceDirectory, 'path' | 'fingerprint'> {
  if (existsSync(join(path, 'identity.json'))) {
    const member = parseFile(join(path, 'identity.json'), memberIdentity);
    if (member === null)
      throw new SalvageError('UNREADABLE', `${join(path, 'identity.json')} is corrupt: omit the directory`);
    const { memberId, engineBinding: binding } = member;
    const format = old.hasFormat('placement', member) ? old.format : currentFormat;
    return { kind: 'placement', id: memberId, clusterId: 0, format, binding, ...storagePaths(path, member) };
  }
  const store = { kind: 'store', enginePath: join(path, 'engine'), logPath: join(path, 'raftlog') } as const;
  const hasFile = existsSync(join(path, 'identity'));
  // The log of a placement member has another name.
  if (!hasFile && !existsSync(store.logPath)) throw notDataDirectory(path);
  const identity = hasFile ? parseFile(join(path, 'identity'), storeIdentity) : null;
  if (identity === null)
    return { ...store, id: 0, clusterId: 0, isIdentityLost: true, format: currentFormat, binding: undefined };
  checkClusterVersion(path, identity.clusterVersion?.required);
  const { storeId: id, clusterId, engineBinding: binding } = identity;
  return { ...store, id, clusterId, format: old.hasFormat('store', identity) ? old.format : currentFormat, binding };
}

/** @throws SalvageError if a later release has written the directory */
export function checkClusterVersion(path: string, required = 1): void {
  if (required <= supportedVersions.max) return;
  throw new SalvageError('UNREADABLE', `${path} has cluster version ${required}: use the release that wrote it`);
}

function notDataDirectory(path: string): SalvageError {
  const message = `${path} is not the data directory of a store or placement member: it has no identity file`;
  return new SalvageError('NOT_FOUND', message);
}

/** Returns null if the file is corrupt. */
function parseFile<T>(path: string, schema: z.ZodType<T>): T | null {
  const text = readFileSync(path, 'utf8');
  try {
    return schema.parse(JSON.parse(text));
  } catch {
    return null;
  }
}

function computeFingerprint({ enginePath, logPath }: Pick<SourceDirectory, 'enginePath' | 'logPath'>): string {
  const folders = [enginePath, logPath].filter((one) => existsSync(one));
  const files = folders.flatMap((folder) => readdirSync(folder).map((name) => join(folder, name)));
  return files
    .sort()
    .map((file) => {
      const stats = statSync(file, { throwIfNoEntry: false });
      return `${file} ${stats?.size ?? 0} ${stats?.mtimeMs ?? 0}`;
    })
    .join('\n');
}

/** Resolves the symbolic links in the part of a path that exists. */
function resolveRealPath(path: string): string {
  const absolute = resolve(path);
  return existsSync(absolute) ? realpathSync(absolute) : join(resolveRealPath(dirname(absolute)), basename(absolute));
}
