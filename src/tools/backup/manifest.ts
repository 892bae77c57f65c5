import { z } from 'zod';
import { forEachBounded } from '../../client/core/bounded.js';
import { BackupError, type BackupTarget } from './backup_target.js';
import { readCheckedJson, writeCheckedJson } from './checked_json.js';
import { smallFilesInFlightMax } from './limits.js';

/**
 * The backup format. A backup is a manifest plus chunks of entries. A chunk file is named by the SHA-256 of
 * its content, so backups share their unchanged chunks.
 *
 *     backups/20261224T030000Z-7c1e.json       a manifest: the keyspaces and their chunks, with a checksum
 *     backups/20261224T030000Z-7c1e.part.json  the partial manifest of a running or interrupted backup
 *     chunks/3f/3fa9…                          entries in key order, compressed with Brotli
 *     archive/…                                the changes between backups (archive.ts)
 *
 * The shards of a keyspace are copied at different times. The backup therefore also holds the changes that
 * were made meanwhile (change_set.ts), and a restore applies them to reach one revision, the cut.
 *
 *     format 3   entries only; the shards are separate snapshots
 *     format 4   adds the cut, its changes and the archive
 *     format 5   adds the ranges of policies
 *     format 6   adds their locations and excluded label values
 *
 * All formats are read, and the latest is written. Writing a backup needs no client, only chunk.ts and this file.
 */
const base64 = z.base64();

const chunkSchema = z.object({
  /** The encoded start key of the chunk's range, which extends to the next chunk. */
  start: base64,
  sha256: z.string().regex(/^[0-9a-f]{64}$/),
  entries: z.int().min(0),
  /** The uncompressed size. */
  bytes: z.int().min(0),
});

const shardSchema = z.object({
  /** The encoded bounds. An empty end means the end of the keyspace. */
  start: base64,
  end: base64,
  /** No entry of this shard has a higher revision. */
  revision: z.int().min(0),
  chunks: z.array(chunkSchema),
});

/** A consistent state of a keyspace: all writes up to a revision, and no others. */
export const cutSchema = z.object({
  revision: z.int().min(0),
  /** The time of that state in milliseconds since the Unix epoch. */
  timeMs: z.int().min(0),
  /** The timeline of the keyspace. It is absent in a backup that was made below cluster version 9. */
  timeline: z.int().min(0).optional(),
});

/** The chunks with the changes of single keys, and those with range deletions. */
export const changeSetSchema = z.object({ keys: z.array(chunkSchema), ranges: z.array(chunkSchema) });

const keyspaceSchema = z.object({
  name: z.string(),
  isHash: z.boolean(),
  replicas: z.int().min(1),
  /** An encoded PlacementPolicy (admin.proto). */
  policy: base64,
  /** Encoded RangePolicies and ReplicaOverrides (admin.proto). Each is absent if it would be empty. */
  ranges: base64.optional(),
  overrides: base64.optional(),
  /** This field and `retainMs` are absent if they are not set. Readers that do not know them ignore them. */
  limits: z.object({ storageBytes: z.int().min(0), requestsPerSecond: z.int().min(0) }).optional(),
  /** The retention of the keyspace's history. */
  retainMs: z.int().min(1).optional(),
  /** The shards in key order. */
  shards: z.array(shardSchema),
  /** Absent if the shards are not one cut. `keyspaceId` identifies the archive that continues from the cut. */
  consistent: z.object({ keyspaceId: z.int(), cut: cutSchema, changes: changeSetSchema }).optional(),
});

const accessSchema = z.object({
  /** Encoded AccessRules (access.proto). */
  rules: base64,
  /** The names of all keyspaces, keyed by the ids that grants refer to. */
  keyspaces: z.record(z.string(), z.string()),
});

const manifestSchema = z.object({
  clusterId: z.int(),
  startedAt: z.iso.datetime(),
  /** In a checkpoint, this is the time of its last update. */
  endedAt: z.iso.datetime(),
  keyspaces: z.array(keyspaceSchema),
  /**
   * Users, roles and tokens. This field and `metadata` are absent if the backup's creator could not read
   * them.
   */
  access: accessSchema.optional(),
  metadata: chunkSchema.optional(),
  /** True for a salvage that may lack acknowledged writes. Earlier releases ignore it. */
  isIncomplete: z.boolean().optional(),
});

export type Cut = z.output<typeof cutSchema>;
export type ChangeSet = z.output<typeof changeSetSchema>;
export type Chunk = z.output<typeof chunkSchema>;
export type SavedAccess = z.output<typeof accessSchema>;
export type SavedShard = z.output<typeof shardSchema>;
export type SavedKeyspace = z.output<typeof keyspaceSchema>;
export type Manifest = z.output<typeof manifestSchema>;

export interface NamedManifest {
  readonly name: string;
  readonly manifest: Manifest;
}

/** Whether a backup can take the place of older ones. */
export function supersedesOlder({ manifest }: NamedManifest): boolean {
  return manifest.isIncomplete !== true;
}

export const manifestFolder = 'backups';
const partialSuffix = '.part.json';
const completeSuffix = '.json';

export const chunkFolder = 'chunks';

export function chunkName(sha256: string): string {
  return `${chunkFolder}/${sha256.slice(0, 2)}/${sha256}`;
}

/**
 * Returns a name for a backup that starts now. Names sort by time, and a random suffix makes them unique. The
 * result sorts after `last`, the newest existing name, even if that came from a clock that was ahead.
 */
export function newBackupName(nowMs: number, random: number, last = ''): string {
  const lastMs = Date.parse(last.replace(/^(....)(..)(..T..)(..)(..Z).*$/, '$1-$2-$3:$4:$5'));
  const now = new Date(nowMs > lastMs + 1_000 || Number.isNaN(lastMs) ? nowMs : lastMs + 1_000);
  const ending = Math.floor(random * 0x10000)
    .toString(16)
    .padStart(4, '0');
  return `${now.toISOString().replace(/[-:]|\.\d+/g, '')}-${ending}`;
}

/**
 * Returns the names of the complete backups, oldest first. With `checkpoints`, returns the unfinished ones
 * instead.
 */
export async function backupNames(target: BackupTarget, checkpoints = false): Promise<string[]> {
  const files = (await target.list(manifestFolder)).map((name) => name.slice(manifestFolder.length + 1));
  const end = checkpoints ? partialSuffix : completeSuffix;
  const matching = files.filter((name) => name.endsWith(end) && name.endsWith(partialSuffix) === checkpoints);
  return matching.map((name) => name.slice(0, -end.length)).filter((name) => !checkpoints || isGeneratedName(name));
}

/** Another program's file in the folder has no such name. Neither has a manifest that a user has copied. */
export function isGeneratedName(name: string): boolean {
  return /^\d{8}T\d{6}Z-[0-9a-f]{4}/.test(name);
}

function manifestName(name: string, isCheckpoint: boolean): string {
  return `${manifestFolder}/${name}${isCheckpoint ? partialSuffix : completeSuffix}`;
}

/** @throws BackupError NOT_FOUND, DAMAGED */
export async function readManifest(target: BackupTarget, name: string, isCheckpoint = false): Promise<Manifest> {
  const manifest = await readCheckedJson(target, manifestName(name, isCheckpoint), manifestSchema);
  if (manifest !== null) return manifest;
  throw new BackupError('NOT_FOUND', `there is no backup ${name}; \`skerry backup list\` shows the available backups`);
}

/**
 * Reads all complete backups, oldest first. It omits those that are pruned meanwhile, and other programs'
 * files. A damaged manifest is passed to `onDamaged`, so that it does not hide the others.
 */
export async function readManifests(
  target: BackupTarget,
  onDamaged: (name: string, error: BackupError) => void,
): Promise<NamedManifest[]> {
  const backups: NamedManifest[] = [];
  await forEachBounded(await backupNames(target), smallFilesInFlightMax, async (name) => {
    try {
      const manifest = await readCheckedJson(target, manifestName(name, false), manifestSchema);
      if (manifest !== null) backups.push({ name, manifest });
    } catch (error) {
      if (!(error instanceof BackupError) || error.code !== 'DAMAGED') throw error;
      if (isGeneratedName(name)) onDamaged(name, error);
    }
  });
  return backups.sort((a, b) => (a.name < b.name ? -1 : 1));
}

export function writeManifest(
  target: BackupTarget,
  name: string,
  manifest: Manifest,
  isCheckpoint = false,
): Promise<void> {
  return writeCheckedJson(target, manifestName(name, isCheckpoint), 6, manifest);
}

export function removeManifest(target: BackupTarget, name: string, isCheckpoint = false): Promise<void> {
  return target.remove(manifestName(name, isCheckpoint));
}

/** Yields the chunks with the entries of a backup, including the metadata table. */
export function* entryChunks(manifest: Manifest): Generator<Chunk, void, undefined> {
  if (manifest.metadata !== undefined) yield manifest.metadata;
  for (const { shards } of manifest.keyspaces) for (const { chunks } of shards) yield* chunks;
}

/** Yields the chunks with the entries and changes of a keyspace. */
export function* keyspaceChunks({ shards, consistent }: SavedKeyspace): Generator<Chunk, void, undefined> {
  for (const { chunks } of shards) yield* chunks;
  if (consistent !== undefined) yield* [...consistent.changes.keys, ...consistent.changes.ranges];
}

/** Yields all chunks that a backup refers to. */
export function* allChunks(manifest: Manifest): Generator<Chunk, void, undefined> {
  if (manifest.metadata !== undefined) yield manifest.metadata;
  for (const keyspace of manifest.keyspaces) yield* keyspaceChunks(keyspace);
}
