import { forEachBounded } from '../client/bounded.js';
import { type Runtime, sleep } from '../base/runtime.js';
import { SkerryError, type AdminClient, type MetaClient, type SkerryClient } from '../client/index.js';
import { PlacementPolicy } from '../gen/skerry/v1/admin.js';
import { Partitioning, type Keyspace } from '../gen/skerry/v1/meta.js';
import { RateLimiter } from '../transport/snapshots/rate_limiter.js';
import { BackupError, type BackupTarget } from './backup_target.js';
import { writeChunk } from './chunk.js';
import { type CopyOptions, copyShards, KnownChunks } from './copy_shards.js';
import {
  backupNames,
  chunkFolder,
  chunkName,
  chunksOf,
  keepNewest,
  newBackupName,
  readManifest,
  removeManifest,
  writeManifest,
  type Manifest,
  type SavedKeyspace,
  type SavedShard,
} from './manifest.js';
import { saveAccess, saveMetadata } from './saved_settings.js';

/**
 * How often a running backup saves its draft, in milliseconds. The draft is a partial manifest that serves as
 * a checkpoint and as a heartbeat.
 */
const draftIntervalMs = 10_000;
/** How many milliseconds to wait for the draft of a concurrently started backup to appear. */
const draftSettleMs = 1_000;
/** A backup whose draft has not been updated for this long counts as interrupted. */
const draftSilentMs = 6 * draftIntervalMs;

/** The cluster that is backed up or restored. */
export interface BackupCluster {
  readonly admin: AdminClient;
  readonly meta: Pick<MetaClient, 'list' | 'set'>;
  readonly runtime: Runtime;
  connect(keyspace: string): Promise<SkerryClient>;
}

export interface CreateOptions {
  /** The keyspaces to back up. An empty list selects all. */
  readonly keyspaces: readonly string[];
  /** If true, chunks that have not changed since the last backup are not transferred or written again. */
  readonly incremental: boolean;
  /** The number of shards to read concurrently. */
  readonly parallel: number;
  /** The limit on the combined read rate from all stores, or Infinity for no limit. */
  readonly bytesPerSecond: number;
  /** The number of backups to keep once this one is complete. By default, all are kept. */
  readonly keep?: number | undefined;
  /** Reports progress. `share` is the estimated fraction of the backup that is done, from 0 to 1. */
  readonly progress: (bytes: number, share: number) => void;
}

/** The parts of a backup other than its entries. */
type Settings = Pick<Manifest, 'access' | 'metadata'>;
type Keep = (sha256: string, content: Buffer) => Promise<void>;

/**
 * Creates an online backup. It contains every write that was acknowledged before it began. Each shard is a
 * consistent snapshot, but the shards are taken at different times, so a concurrent cross-shard write may be
 * only partly included.
 *
 * The next backup reuses the chunks of an interrupted one.
 * @throws BackupError, SkerryError
 */
export async function createBackup(cluster: BackupCluster, target: BackupTarget, options: CreateOptions) {
  const { runtime, admin } = cluster;
  const drafts = await interruptedBackups(target, runtime);
  const earlier = options.incremental ? (await backupNames(target)).slice(-1) : [];
  const known = [
    ...(await Promise.all(earlier.map((name) => readManifest(target, name)))),
    ...(await Promise.all(drafts.map((name) => readManifest(target, name, true)))),
  ];
  const present = new Set(known.length === 0 ? [] : await target.list(chunkFolder));
  const now = (): string => new Date(runtime.wallMs()).toISOString();
  const wanted = await wantedKeyspaces(admin, options.keyspaces);
  let saved = wanted.map((one) => one.keyspace);
  const settings: Settings = {};
  const begun = { clusterId: admin.clusterId, startedAt: now() };
  const manifest = (): Manifest => ({ ...begun, ...settings, keyspaces: saved, endedAt: now() });
  const name = newBackupName(runtime.wallMs(), runtime.random(), (await backupNames(target)).at(-1));
  const writeDraft = (): Promise<void> => writeManifest(target, name, manifest(), true);
  await writeDraft();
  await sleep(runtime, draftSettleMs);
  const other = (await backupNames(target, true)).find((one) => one < name && !drafts.includes(one));
  if (other !== undefined) {
    await removeManifest(target, name, true);
    throw isRunning(other);
  }
  const draft = new DraftWriter(runtime, writeDraft);
  // The uncompressed size of the chunks that were written.
  let writtenBytes = 0;
  const limiter = new RateLimiter(runtime, options.bytesPerSecond);
  const keep: Keep = async (sha256, content) => {
    if (present.has(chunkName(sha256))) return;
    writtenBytes += content.length;
    await writeChunk(target, sha256, content);
    present.add(chunkName(sha256));
  };
  try {
    const leftOut = await saveSettings(cluster, settings, keep);
    for (const [at, { keyspace, keyspaceId }] of wanted.entries()) {
      const pace = async (bytes: number): Promise<void> => {
        options.progress(bytes, (at + keyspace.shards.length / (keyspace.shards.length + 1)) / wanted.length);
        const waitMs = limiter.take(bytes);
        if (waitMs > 0) await sleep(runtime, waitMs);
      };
      const of = known.flatMap(({ keyspaces: all }) => all.filter((one) => one.name === keyspace.name));
      const copying = {
        known: new KnownChunks(of),
        has: (sha256: string) => present.has(chunkName(sha256)),
        keep,
        pace,
      };
      const isThere = await copyKeyspace(cluster, keyspace, keyspaceId, copying, options.parallel);
      if (isThere) continue;
      if (options.keyspaces.length > 0) throw new BackupError('NOT_FOUND', `keyspace ${keyspace.name} was dropped`);
      saved = saved.filter((one) => one !== keyspace);
    }
    const whole = manifest();
    await checkChunks(target, whole);
    await writeManifest(target, name, whole);
    // If this process was paused for a long time, another backup may have started and may rely on existing
    // chunks.
    const isAlone = (await backupNames(target, true)).every((one) => one === name || drafts.includes(one));
    // Prune old backups before removing the draft. While the draft exists, no other backup can start and come
    // to depend on a chunk that is about to be deleted.
    const removed = isAlone ? await keepNewest(target, options.keep ?? Infinity) : [];
    await draft.stop();
    for (const old of [...drafts, name]) await removeManifest(target, old, true);
    return { name, manifest: whole, writtenBytes, leftOut, removed };
  } catch (error) {
    // Keep the draft, so that the next backup can resume from it.
    await draft.stop();
    throw error;
  }
}

/**
 * Checks that all chunks still exist. Another backup that considered this one interrupted may have removed
 * some.
 * @throws BackupError DAMAGED
 */
async function checkChunks(target: BackupTarget, manifest: Manifest): Promise<void> {
  const there = new Set(await target.list(chunkFolder));
  for (const { sha256 } of chunksOf(manifest)) {
    if (there.has(chunkName(sha256))) continue;
    throw new BackupError(
      'DAMAGED',
      'another backup at this location removed chunks of this one: run the backup again',
    );
  }
}

/**
 * Copies all shards of a keyspace. Returns false if the keyspace was dropped during the backup, even if it
 * has since been recreated.
 */
async function copyKeyspace(
  cluster: BackupCluster,
  keyspace: SavedKeyspace,
  keyspaceId: number,
  options: Omit<CopyOptions, 'client'>,
  parallel: number,
): Promise<boolean> {
  let client: SkerryClient | null = null;
  try {
    client = await cluster.connect(keyspace.name);
    if (client.keyspaceId !== keyspaceId) return false;
    const copying = { ...options, client };
    const starts = [
      Buffer.alloc(0),
      ...client.shards().flatMap(({ startKey }) => (startKey.length > 0 ? [startKey] : [])),
    ];
    const ranges = starts.map((start, at) => ({ start, end: starts[at + 1] ?? Buffer.alloc(0) }));
    await forEachBounded(ranges, parallel, async ({ start, end }) => {
      keyspace.shards.push(...(await copyShards(copying, start, end)));
    });
    const keyOf = ({ start }: SavedShard): Buffer => Buffer.from(start, 'base64');
    keyspace.shards.sort((a, b) => keyOf(a).compare(keyOf(b)));
    return true;
  } catch (error) {
    if (error instanceof SkerryError && error.code === 'KEYSPACE_NOT_FOUND') return false;
    throw error;
  } finally {
    client?.close();
  }
}

/**
 * Saves the access rules and the metadata table. A part that the caller has no permission to read is skipped,
 * because a backup of only the entries is better than none. Returns descriptions of the skipped parts.
 */
async function saveSettings({ admin, meta }: BackupCluster, settings: Settings, keep: Keep): Promise<string[]> {
  const parts = {
    'users, roles and tokens': async () => {
      settings.access = await saveAccess(admin);
    },
    'the metadata table': async () => {
      const { chunk, content } = await saveMetadata(meta);
      await keep(chunk.sha256, content);
      settings.metadata = chunk;
    },
  };
  const leftOut: string[] = [];
  for (const [what, save] of Object.entries(parts)) {
    try {
      await save();
    } catch (error) {
      if (!(error instanceof SkerryError) || error.code !== 'PERMISSION_DENIED') throw error;
      leftOut.push(`${what}: ${error.message}`);
    }
  }
  return leftOut;
}

/** Returns the definitions of the keyspaces to back up, without their entries. */
async function wantedKeyspaces(
  admin: AdminClient,
  names: readonly string[],
): Promise<{ readonly keyspaceId: number; readonly keyspace: SavedKeyspace }[]> {
  const all = await admin.listKeyspaces();
  const unknown = names.find((name) => !all.some((one) => one.name === name));
  if (unknown !== undefined) throw new BackupError('NOT_FOUND', `there is no keyspace ${unknown}`);
  const wanted = names.length === 0 ? all : all.filter(({ name }) => names.includes(name));
  return Promise.all(
    wanted.map(async (one) => ({ keyspaceId: one.keyspaceId, keyspace: await definitionOf(admin, one) })),
  );
}

async function definitionOf(
  admin: AdminClient,
  { name, partitioning, replicaCount }: Keyspace,
): Promise<SavedKeyspace> {
  const policy = PlacementPolicy.encode(await admin.getKeyspacePolicy(name)).finish();
  return {
    name,
    isHash: partitioning === Partitioning.HASH,
    replicas: replicaCount,
    policy: Buffer.from(policy).toString('base64'),
    shards: [],
  };
}

/**
 * Returns the names of interrupted backups.
 * @throws BackupError RUNNING if another backup is still in progress
 */
async function interruptedBackups(target: BackupTarget, runtime: Runtime): Promise<string[]> {
  const names = await backupNames(target, true);
  for (const name of names) {
    const { endedAt } = await readManifest(target, name, true);
    const silentMs = runtime.wallMs() - Date.parse(endedAt);
    if (silentMs > draftSilentMs) continue;
    if (silentMs > -draftSilentMs) throw isRunning(name);
    // The draft's timestamp is in the future, so a clock is or was wrong. Wait and check whether the draft is
    // still being updated.
    await sleep(runtime, draftSilentMs);
    if ((await readManifest(target, name, true)).endedAt !== endedAt) throw isRunning(name);
  }
  return names;
}

function isRunning(name: string): BackupError {
  const cure = 'wait until it has finished or has been inactive for a minute';
  return new BackupError('RUNNING', `backup ${name} is in progress at this location: ${cure}`);
}

/** Periodically saves the draft of a running backup. */
class DraftWriter {
  private readonly write: () => Promise<void>;
  private readonly timer: { cancel(): void };
  private writing = Promise.resolve();

  constructor(runtime: Runtime, write: () => Promise<void>) {
    this.write = write;
    this.timer = runtime.every(draftIntervalMs, () => {
      this.writing = this.writing.then(this.write);
      // Avoid an unhandled rejection. stop() reports the failure.
      this.writing.catch(() => undefined);
    });
  }

  async stop(): Promise<void> {
    this.timer.cancel();
    await this.writing;
  }
}
