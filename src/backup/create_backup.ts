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

/** How often an unfinished backup writes down what it has, milliseconds. */
const draftIntervalMs = 10_000;
/** After so long, whoever began at the same moment has its draft here, too, milliseconds. */
const draftSettleMs = 1_000;
/** An unfinished backup that was silent for so long was interrupted. */
const draftSilentMs = 6 * draftIntervalMs;

/** The cluster that is backed up or restored. */
export interface BackupCluster {
  readonly admin: AdminClient;
  readonly meta: Pick<MetaClient, 'list' | 'set'>;
  readonly runtime: Runtime;
  connect(keyspace: string): Promise<SkerryClient>;
}

export interface CreateOptions {
  /** Empty: all. */
  readonly keyspaces: readonly string[];
  /** Chunks that did not change since the last backup are neither sent nor written again. */
  readonly incremental: boolean;
  /** Shards that are read at a time. */
  readonly parallel: number;
  /** Of all stores together; Infinity: as fast as they can. */
  readonly bytesPerSecond: number;
  /** Older backups go when this one is whole, so that so many are left. undefined: all stay. */
  readonly keep?: number | undefined;
  /** `share`: of the shards that are done, from 0 to 1. */
  readonly progress: (bytes: number, share: number) => void;
}

/** What lies beside the entries of a cluster. */
type Settings = Pick<Manifest, 'access' | 'metadata'>;
type Keep = (sha256: string, content: Buffer) => Promise<void>;

/**
 * Makes a backup while the cluster is in use. It has every write that was acknowledged before it began. Each
 * shard is as of one moment between its beginning and its end; a write over several shards that comes
 * meanwhile may be in it in part.
 *
 * What an interrupted backup has written is used again by the next one.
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
  // Of the entries that were written, not compressed.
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
    // Another one may have begun if this process stood still for long, and counts on chunks that are here.
    const isAlone = (await backupNames(target, true)).every((one) => one === name || drafts.includes(one));
    // Before the draft goes: it keeps others from counting on chunks that are removed here.
    const removed = isAlone ? await keepNewest(target, options.keep ?? Infinity) : [];
    await draft.stop();
    for (const old of [...drafts, name]) await removeManifest(target, old, true);
    return { name, manifest: whole, writtenBytes, leftOut, removed };
  } catch (error) {
    // What there is so far is for the next one.
    await draft.stop();
    throw error;
  }
}

/** Who took this backup for an interrupted one may have removed parts of it. @throws BackupError DAMAGED */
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

/** False: it was dropped meanwhile, and perhaps there is another one of its name. */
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

/** Leaves out what the caller may not read: entries alone are better than no backup. Returns what that is. */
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

/** The keyspaces to save, without entries yet. */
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

/** @throws BackupError RUNNING */
async function interruptedBackups(target: BackupTarget, runtime: Runtime): Promise<string[]> {
  const names = await backupNames(target, true);
  for (const name of names) {
    const { endedAt } = await readManifest(target, name, true);
    const silentMs = runtime.wallMs() - Date.parse(endedAt);
    if (silentMs > draftSilentMs) continue;
    if (silentMs > -draftSilentMs) throw isRunning(name);
    // A clock is or was wrong. Who makes that backup would write again.
    await sleep(runtime, draftSilentMs);
    if ((await readManifest(target, name, true)).endedAt !== endedAt) throw isRunning(name);
  }
  return names;
}

function isRunning(name: string): BackupError {
  const cure = 'wait until it has finished or has been inactive for a minute';
  return new BackupError('RUNNING', `backup ${name} is in progress at this location: ${cure}`);
}

/** Writes down now and then what a backup has so far. */
class DraftWriter {
  private readonly write: () => Promise<void>;
  private readonly timer: { cancel(): void };
  private writing = Promise.resolve();

  constructor(runtime: Runtime, write: () => Promise<void>) {
    this.write = write;
    this.timer = runtime.every(draftIntervalMs, () => {
      this.writing = this.writing.then(this.write);
      // Whoever stops the writer hears of a failure.
      this.writing.catch(() => undefined);
    });
  }

  async stop(): Promise<void> {
    this.timer.cancel();
    await this.writing;
  }
}
