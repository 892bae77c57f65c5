import { randomUUID } from 'node:crypto';
import { mkdirSync } from 'node:fs';
import { mkdir, readFile, readdir, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { type DirectoryLock, lockDirectory } from '../../src/base/locks/directory_lock.js';
import { ignoreCodes } from '../../src/base/thrown.js';
import { syncDirectory } from '../../src/base/file_calls.js';
import { restrictToOwner } from '../../src/base/private_path.js';
import { parseJson } from '../../src/model/text_form/literals.js';
import { type BindingName, bindingNames } from '../../src/storage/rocksdb/load_binding.js';
import { supportedVersions } from '../../src/model/cluster_version.js';
import { DirectoryFault } from '../../src/model/only_copy.js';

export const identityName = 'identity.json';

/** A data directory that this server must not use. The message says what to do. */
export class MemberDirectoryError extends Error {
  override readonly name = 'MemberDirectoryError';
}

const firstDirectorySchema = z.object({
  memberId: z.int(),
  directoryId: z.string(),
  /** True if the group may have started without that member. */
  late: z.boolean(),
});
export type FirstDirectory = z.output<typeof firstDirectorySchema>;

const identitySchema = z.object({
  kind: z.literal('placement'),
  /**
   * Format 2 means that the engine uses the harper binding, and format 3 that a recovery wrote the directory.
   * Format 4 has `requiredVersion`. Releases without these features reject it.
   */
  format: z.literal([1, 2, 3, 4]),
  /** Set before this member takes part in the upgrade of a stopped cluster, which its rows may not show yet. */
  requiredVersion: z.int().optional(),
  engineBinding: z.enum(bindingNames).optional(),
  memberId: z.int(),
  /** The cluster id that the members use among themselves. */
  transportId: z.int().optional(),
  /** Set when the member joined a running cluster. */
  joinedClusterId: z.int().optional(),
  /** Set if a recovery made this member the first of that generation. It selects the engine and the log. */
  recoveredGeneration: z.int().optional(),
  /** True once the member has learned that a recovery replaced its group. */
  superseded: z.boolean().optional(),
  /** A random id, generated once per directory. */
  directoryId: z.string(),
  /** True if the member may have voted or acknowledged entries (see member_directories.ts). */
  takesPart: z.boolean(),
  /** The first directory seen for each of the other member ids. */
  firstDirectories: z.array(firstDirectorySchema),
});
export type MemberIdentity = z.output<typeof identitySchema>;

export function withBinding(identity: MemberIdentity, engineBinding: BindingName): MemberIdentity {
  return {
    ...identity,
    engineBinding,
    format: engineBinding === 'harper' && identity.format === 1 ? 2 : identity.format,
  };
}

export interface MemberDirectory {
  readonly identity: MemberIdentity;
  readonly enginePath: string;
  readonly logPath: string;
  readonly stagingPath: string;
}

/** Locks a member's data directory, which it creates if necessary. @throws DirectoryInUseError */
export function lockMemberDirectory(path: string): DirectoryLock {
  mkdirSync(path, { recursive: true, mode: 0o700 });
  return lockDirectory(path, 'exclusive');
}

/**
 * Creates a member's data directory, or verifies that an existing one belongs to this member. The caller
 * holds its lock.
 */
export async function prepareDataDirectory(
  path: string,
  memberId: number,
  origin: Pick<MemberIdentity, 'transportId' | 'joinedClusterId'> = {},
): Promise<MemberDirectory> {
  await mkdir(path, { recursive: true, mode: 0o700 });
  let identity = await loadIdentity(path);
  if (identity === null) {
    // An earlier first start may have crashed before it renamed the identity file. A new ext4 file system
    // contains `lost+found`.
    const ignoredFiles = [`${identityName}.new`, 'lost+found'];
    if ((await readdir(path)).some((name) => !ignoredFiles.includes(name))) {
      throw new MemberDirectoryError(`${path} is not empty and not a placement data directory: use an empty directory`);
    }
    const isNew = { directoryId: randomUUID(), takesPart: false, firstDirectories: [] };
    identity = { kind: 'placement', format: 1, memberId, ...origin, ...isNew };
    await saveIdentity(path, identity);
  }
  checkOwner(path, identity, memberId);
  if (mayFollow(identity, origin)) {
    // The member list was corrected. This is safe because the member has not participated yet.
    identity = { ...identity, ...origin };
    await saveIdentity(path, identity);
  }
  const directory = {
    identity,
    ...storagePaths(path, identity),
    stagingPath: join(path, 'staging'),
  };
  for (const part of [path, directory.enginePath, directory.logPath]) restrictToOwner(part);
  // Staged snapshots can be deleted: each was either installed atomically or not at all.
  await rm(directory.stagingPath, { recursive: true, force: true });
  await mkdir(directory.stagingPath, { recursive: true, mode: 0o700 });
  return directory;
}

/** @throws MemberDirectoryError if the directory belongs to another member. */
export function checkOwner(path: string, identity: MemberIdentity, memberId: number): void {
  if (identity.memberId === memberId) return;
  const message = `${path} belongs to placement member ${identity.memberId}, but this is member ${memberId}`;
  throw new MemberDirectoryError(`${message}: give each member its own directory`);
}

export function supersededError(path: string): MemberDirectoryError {
  const problem = `placement was recovered without the member in ${path}, so that directory can never be used again`;
  const remedy = 'run skerry placement member add HOST:PORT, and start the member with --join and an empty directory';
  return new MemberDirectoryError(`${problem}: ${remedy}`);
}

/** Each recovery writes a new engine and log, so that the old ones stay intact until it has finished. */
export function storagePaths(
  path: string,
  { recoveredGeneration }: Pick<MemberIdentity, 'recoveredGeneration'>,
): Pick<MemberDirectory, 'enginePath' | 'logPath'> {
  const suffix = recoveredGeneration === undefined ? '' : `-${recoveredGeneration}`;
  return { enginePath: join(path, `engine${suffix}`), logPath: join(path, `raft${suffix}`) };
}

/** Whether an initial member that has never participated may adopt a different member list. */
function mayFollow(identity: MemberIdentity, { transportId, joinedClusterId }: Partial<MemberIdentity>): boolean {
  if (identity.takesPart || identity.joinedClusterId !== undefined || joinedClusterId !== undefined) return false;
  return transportId !== undefined && transportId !== identity.transportId;
}

/**
 * Reads the identity of a directory. Returns null if there is no identity file.
 * @throws MemberDirectoryError
 */
export async function loadIdentity(directory: string): Promise<MemberIdentity | null> {
  const path = join(directory, identityName);
  const text = await readFile(path, 'utf8').catch(ignoreCodes('ENOENT'));
  if (text === undefined) return null;
  const parsed = identitySchema.safeParse(parseJson(text));
  if (parsed.success && (parsed.data.requiredVersion ?? 0) <= supportedVersions.max) return parsed.data;
  throw new MemberDirectoryError(`${path} is not a placement member identity file that this version can read`);
}

/** Resolves after the identity is durable. */
export async function saveIdentity(directory: string, identity: MemberIdentity): Promise<void> {
  const path = join(directory, identityName);
  const temporary = `${path}.new`;
  await writeFile(temporary, `${JSON.stringify(identity)}\n`, { flush: true });
  await rename(temporary, path);
  await syncDirectory(directory);
}

/** A member with an incomplete state could become the leader, and serve that state or send it to others. */
export function lostRowsError(dataDir: string, memberId: number): MemberDirectoryError {
  const cause = new DirectoryFault('damaged', `the engine in ${dataDir} lost rows to corruption`);
  return new MemberDirectoryError(
    `${cause.message}. Run skerry placement member remove ${memberId}, ` +
      'then member add HOST:PORT, and start it with --join and an empty directory. ' +
      'If no majority of the members remains, see skerry recover placement',
    { cause },
  );
}
