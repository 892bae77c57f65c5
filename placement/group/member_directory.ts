import { randomUUID } from 'node:crypto';
import { mkdir, open, readFile, readdir, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { hasCode } from '../../src/base/thrown.js';
import { type BindingName, bindingNames } from '../../src/engine/rocksdb/load_binding.js';

const identityName = 'identity.json';

/** A data directory that this server must not use. The message says what to do. */
export class MemberDirectoryError extends Error {
  override readonly name = 'MemberDirectoryError';
}

const firstDirectorySchema = z.object({
  memberId: z.int(),
  directoryId: z.string(),
  /** True when the group may have begun without that member. */
  late: z.boolean(),
});
export type FirstDirectory = z.output<typeof firstDirectorySchema>;

const identitySchema = z.object({
  kind: z.literal('placement'),
  /** 2: the engine uses the harper binding, so releases without that binding must refuse the directory. */
  format: z.literal([1, 2]),
  engineBinding: z.enum(bindingNames).optional(),
  memberId: z.int(),
  /** The cluster id that the members use among themselves. */
  transportId: z.int().optional(),
  /** Set when the member joined a running cluster. */
  joinedClusterId: z.int().optional(),
  /** Random, made once per directory. */
  directoryId: z.string(),
  /** True when it has voted or acknowledged something, or may have (member_directories.ts). */
  takesPart: z.boolean(),
  /** The first directory that came under each other member's id. */
  firstDirectories: z.array(firstDirectorySchema),
});
export type MemberIdentity = z.output<typeof identitySchema>;

export function withBinding(identity: MemberIdentity, engineBinding: BindingName): MemberIdentity {
  return { ...identity, engineBinding, format: engineBinding === 'harper' ? 2 : identity.format };
}

export interface MemberDirectory {
  readonly identity: MemberIdentity;
  readonly enginePath: string;
  readonly logPath: string;
  readonly stagingPath: string;
}

/** Makes a member's directory, or checks that it is this member's. The engine's lock keeps others out. */
export async function prepareDataDirectory(
  path: string,
  memberId: number,
  origin: Pick<MemberIdentity, 'transportId' | 'joinedClusterId'> = {},
): Promise<MemberDirectory> {
  await mkdir(path, { recursive: true, mode: 0o700 });
  let identity = await identityOf(path);
  if (identity === null) {
    // An earlier first start may have ended before its identity had its name. A new ext4 has `lost+found`.
    const harmless = [`${identityName}.new`, 'lost+found'];
    if ((await readdir(path)).some((name) => !harmless.includes(name))) {
      throw new MemberDirectoryError(`${path} is not empty and not a placement data directory: use an empty directory`);
    }
    const isNew = { directoryId: randomUUID(), takesPart: false, firstDirectories: [] };
    identity = { kind: 'placement', format: 1, memberId, ...origin, ...isNew };
    await saveIdentity(path, identity);
  } else if (identity.memberId !== memberId) {
    const message = `${path} belongs to placement member ${identity.memberId}, but this is member ${memberId}`;
    throw new MemberDirectoryError(`${message}: give each member its own directory`);
  }
  if (mayFollow(identity, origin)) {
    // The list of members was corrected. Nothing that this one has said counts yet.
    identity = { ...identity, ...origin };
    await saveIdentity(path, identity);
  }
  const directory = {
    identity,
    enginePath: join(path, 'engine'),
    logPath: join(path, 'raft'),
    stagingPath: join(path, 'staging'),
  };
  // A snapshot that was staged before the process ended was either installed whole or not at all.
  await rm(directory.stagingPath, { recursive: true, force: true });
  await mkdir(directory.stagingPath, { recursive: true });
  return directory;
}

/** Whether a first member that has never taken part may do so under another list of members. */
function mayFollow(identity: MemberIdentity, { transportId, joinedClusterId }: Partial<MemberIdentity>): boolean {
  if (identity.takesPart || identity.joinedClusterId !== undefined || joinedClusterId !== undefined) return false;
  return transportId !== undefined && transportId !== identity.transportId;
}

/** The identity in a directory; null: it is empty or does not exist. @throws MemberDirectoryError */
export async function identityOf(directory: string): Promise<MemberIdentity | null> {
  const path = join(directory, identityName);
  let text: string;
  try {
    text = await readFile(path, 'utf8');
  } catch (error) {
    if (hasCode(error, 'ENOENT')) return null;
    throw error;
  }
  const parsed = identitySchema.safeParse(parseJson(text));
  if (parsed.success) return parsed.data;
  throw new MemberDirectoryError(`${path} is not a placement member identity file that this version can read`);
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    // Not JSON. The schema refuses it.
    return null;
  }
}

/** Resolves when it is on disk. */
export async function saveIdentity(directory: string, identity: MemberIdentity): Promise<void> {
  const path = join(directory, identityName);
  const temporary = `${path}.new`;
  await writeFile(temporary, `${JSON.stringify(identity)}\n`, { flush: true });
  await rename(temporary, path);
  const handle = await open(directory, 'r');
  await handle.sync();
  await handle.close();
}
