import { createHash } from 'node:crypto';
import { z } from 'zod';
import { BackupError, type BackupTarget } from './backup_target.js';

/**
 * The backup format. A backup is a manifest plus chunks of entries. A chunk file is named by the SHA-256 of
 * its content, so backups share their unchanged chunks.
 *
 *     backups/20261224T030000Z-7c1e.json       a manifest: the keyspaces and their chunks, with a checksum
 *     backups/20261224T030000Z-7c1e.part.json  the draft manifest of a running or interrupted backup
 *     chunks/3f/3fa9…                          entries in key order, compressed with Brotli
 *
 * Each shard is a separate snapshot, and `revision` is its last revision at that time.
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
  revision: z.int().min(0),
  chunks: z.array(chunkSchema),
});

const keyspaceSchema = z.object({
  name: z.string(),
  isHash: z.boolean(),
  replicas: z.int().min(1),
  /** An encoded PlacementPolicy (admin.proto). */
  policy: base64,
  /** The shards in key order. */
  shards: z.array(shardSchema),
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
  /** In a draft, this is the time of its last update. */
  endedAt: z.iso.datetime(),
  keyspaces: z.array(keyspaceSchema),
  /**
   * Users, roles and tokens. This field and `metadata` are absent if the backup's creator could not read
   * them.
   */
  access: accessSchema.optional(),
  metadata: chunkSchema.optional(),
});

/** The content of a manifest file. */
const fileSchema = z.object({
  format: z.literal(3),
  /** The checksum of the manifest's JSON. */
  sha256: z.string(),
  manifest: z.unknown(),
});

export type Chunk = z.output<typeof chunkSchema>;
export type SavedAccess = z.output<typeof accessSchema>;
export type SavedShard = z.output<typeof shardSchema>;
export type SavedKeyspace = z.output<typeof keyspaceSchema>;
export type Manifest = z.output<typeof manifestSchema>;

export const manifestFolder = 'backups';
const draftEnd = '.part.json';
const wholeEnd = '.json';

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
 * Returns the names of the complete backups, oldest first. With `drafts`, returns the unfinished ones
 * instead.
 */
export async function backupNames(target: BackupTarget, drafts = false): Promise<string[]> {
  const files = (await target.list(manifestFolder)).map((name) => name.slice(manifestFolder.length + 1));
  const end = drafts ? draftEnd : wholeEnd;
  const wanted = files.filter((name) => name.endsWith(end) && name.endsWith(draftEnd) === drafts);
  return wanted.map((name) => name.slice(0, -end.length));
}

/** @throws BackupError NOT_FOUND, DAMAGED */
export async function readManifest(target: BackupTarget, name: string, draft = false): Promise<Manifest> {
  const file = `${manifestFolder}/${name}${draft ? draftEnd : wholeEnd}`;
  const bytes = await target.get(file);
  if (bytes === null)
    throw new BackupError(
      'NOT_FOUND',
      `there is no backup ${name}; \`skerry backup list\` shows the available backups`,
    );
  try {
    const { sha256, manifest } = fileSchema.parse(JSON.parse(bytes.toString('utf8')));
    if (hashOf(JSON.stringify(manifest)) !== sha256) throw new Error('checksum mismatch');
    return manifestSchema.parse(manifest);
  } catch (error) {
    throw new BackupError(
      'DAMAGED',
      `${file} is corrupt or was written by another version of Skerry: use another location for new backups`,
      error,
    );
  }
}

export async function writeManifest(
  target: BackupTarget,
  name: string,
  manifest: Manifest,
  draft = false,
): Promise<void> {
  const file: z.output<typeof fileSchema> = { format: 3, sha256: hashOf(JSON.stringify(manifest)), manifest };
  await target.put(`${manifestFolder}/${name}${draft ? draftEnd : wholeEnd}`, Buffer.from(JSON.stringify(file)));
}

function hashOf(text: string): string {
  return createHash('sha256').update(text).digest('hex');
}

export async function removeManifest(target: BackupTarget, name: string, draft = false): Promise<void> {
  await target.remove(`${manifestFolder}/${name}${draft ? draftEnd : wholeEnd}`);
}

/** Yields all chunks that a backup refers to. */
export function* chunksOf(manifest: Manifest): Generator<Chunk, void, undefined> {
  if (manifest.metadata !== undefined) yield manifest.metadata;
  for (const { shards } of manifest.keyspaces) for (const { chunks } of shards) yield* chunks;
}

/**
 * Removes all but the newest `count` backups, and the chunks that no remaining backup needs. No other backup
 * may be running at this location, which the caller ensures with its draft. Returns the names of the removed
 * backups.
 */
export async function keepNewest(target: BackupTarget, count: number): Promise<string[]> {
  const names = await backupNames(target);
  const old = names.slice(0, Math.max(0, names.length - count));
  if (old.length === 0) return [];
  const needed = new Set<string>();
  for (const name of names.slice(old.length)) {
    for (const { sha256 } of chunksOf(await readManifest(target, name))) needed.add(chunkName(sha256));
  }
  // Remove the manifests before the chunks, so that every listed backup is complete.
  for (const name of old) await removeManifest(target, name);
  for (const name of await target.list(chunkFolder)) if (!needed.has(name)) await target.remove(name);
  return old;
}
