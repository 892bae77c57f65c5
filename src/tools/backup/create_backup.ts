import { PeriodicTask } from '../../base/periodic_task.js';
import { pause, type Runtime, sleep } from '../../base/runtime.js';
import { errorMessage } from '../../base/thrown.js';
import { hasErrorCode } from '../../client/errors.js';
import type { AdminClient, KeyspaceInfo } from '../../client/index.js';
import { PlacementPolicy } from '../../gen/skerry/v1/admin.js';
import { RateLimiter } from '../../net/transport/snapshots/rate_limiter.js';
import type { BackupCluster } from './backup_cluster.js';
import { BackupError, type BackupTarget } from './backup_target.js';
import { UnknownFormatError } from './checked_json.js';
import type { StoreChunk } from './chunk.js';
import { copyKeyspace } from './copy_keyspace.js';
import { type CopyOptions, KnownChunks } from './copy_shards.js';
import {
  allChunks,
  backupNames,
  chunkFolder,
  chunkName,
  isGeneratedName,
  newBackupName,
  readManifest,
  readManifests,
  removeManifest,
  supersedesOlder,
  writeManifest,
  type Manifest,
  type NamedManifest,
  type SavedKeyspace,
} from './manifest.js';
import { applyRetention, planRetention, type RetentionJob, type RetentionPolicy } from './retention.js';
import { saveAccess, saveMetadata } from './saved_settings.js';
import { StoredChunks } from './stored_chunks.js';
import { encodeRanges } from '../../client/keyspace_policy.js';
import { saveRanges } from './saved_ranges.js';

/**
 * How often a running backup saves its checkpoint, in milliseconds. The checkpoint is a partial manifest. It
 * lets the next run resume, and serves as a heartbeat.
 */
const checkpointIntervalMs = 10_000;
/** How many milliseconds to wait for the checkpoint of a concurrently started backup to appear. */
const checkpointWaitMs = 1_000;
/** A backup whose checkpoint has not been updated for this long counts as interrupted. */
const checkpointTimeoutMs = 6 * checkpointIntervalMs;

/** The retention policy is applied once the backup is complete. Without one, all backups are kept. */
export interface CreateOptions extends RetentionPolicy {
  /** The keyspaces to back up. An empty list selects all. */
  readonly keyspaces: readonly string[];
  /** If true, chunks that have not changed since the last backup are not transferred or written again. */
  readonly incremental: boolean;
  /** The number of shards to read concurrently. */
  readonly parallel: number;
  /** The limit on the combined read rate from all stores, or Infinity for no limit. */
  readonly bytesPerSecond: number;
  /** If false, existing chunks are reused without reading them. */
  readonly verify?: boolean | undefined;
  /** Reports the bytes read, and the estimated fraction of the backup that is done if there is an estimate. */
  readonly progress: (bytes: number, share: number | undefined) => void;
  /** Reports a problem that does not fail the backup. */
  readonly warn: (text: string) => void;
  /** How many milliseconds to wait for the checkpoint of a concurrently started backup. Default: one second. */
  readonly checkpointWaitMs?: number | undefined;
  /** Interrupts the backup after the pages that are being read. */
  readonly signal?: AbortSignal | undefined;
}

/** The parts of a backup other than its entries. */
type Settings = Pick<Manifest, 'access' | 'metadata'>;

/**
 * Creates an online backup. It contains every write that was acknowledged before it began, and each keyspace
 * is one consistent cut. A cluster without a change log gives only a separate snapshot of each shard.
 *
 * The next backup reuses the chunks of an interrupted one.
 * @throws BackupError, SkerryError
 */
export async function createBackup(cluster: BackupCluster, target: BackupTarget, options: CreateOptions) {
  const { runtime, admin } = cluster;
  const checkpoints = await interruptedBackups(target, runtime);
  // Retention and `backup list` report damaged manifests. Here they only mean that less can be reused.
  const earlier = options.incremental ? (await readManifests(target, () => undefined)).filter(supersedesOlder) : [];
  const resumed = (await Promise.all(checkpoints.map((name) => readCheckpoint(target, name)))).filter(
    (one) => one !== null,
  );
  const chunks = new StoredChunks(target, { verify: options.verify ?? true, warn: options.warn });
  const now = (): string => new Date(runtime.wallMs()).toISOString();
  const selected = await Promise.all(
    (await selectKeyspaces(admin, options.keyspaces)).map(async (one) => ({
      keyspaceId: one.keyspaceId,
      keyspace: await readDefinition(admin, one),
    })),
  );
  let saved = selected.map((one) => one.keyspace);
  const settings: Settings = {};
  const started = { clusterId: admin.clusterId, startedAt: now() };
  const manifest = (): Manifest => ({ ...started, ...settings, keyspaces: saved, endedAt: now() });
  const name = newBackupName(runtime.wallMs(), runtime.random(), (await backupNames(target)).findLast(isGeneratedName));
  const writeCheckpoint = (): Promise<void> => writeManifest(target, name, manifest(), true);
  await writeCheckpoint();
  await sleep(runtime, options.checkpointWaitMs ?? checkpointWaitMs);
  const other = (await backupNames(target, true)).find((one) => one < name && !checkpoints.includes(one));
  if (other !== undefined) {
    await removeManifest(target, name, true);
    throw backupInProgress(other);
  }
  const checkpoint = new PeriodicTask(runtime, checkpointIntervalMs, () =>
    // The next interval repeats a failed write. A backup is complete without its checkpoints.
    writeCheckpoint().catch((error: unknown) =>
      options.warn(`could not save the backup's checkpoint: ${errorMessage(error)}`),
    ),
  );
  const limiter = new RateLimiter(runtime, options.bytesPerSecond);
  const { has, keep } = chunks;
  try {
    // Until this backup had its checkpoint, another one could still remove chunks.
    if (earlier.length + resumed.length > 0) await chunks.reuseExisting();
    const leftOut = await saveSettings(cluster, settings, keep);
    const expectedEntries = await estimateEntries(admin, saved);
    let readEntries = 0;
    const throttle: CopyOptions['throttle'] = async ({ bytes, entries }) => {
      readEntries += entries;
      // The stores' counts are estimates, and lag behind recent writes.
      options.progress(bytes, expectedEntries > 0 ? Math.min(0.99, readEntries / expectedEntries) : undefined);
      const waitMs = limiter.take(bytes);
      if (waitMs > 0) await pause(runtime, waitMs, options.signal);
      options.signal?.throwIfAborted();
    };
    for (const { keyspace, keyspaceId } of selected) {
      const copiesIn = ({ clusterId, keyspaces }: Manifest): SavedKeyspace[] =>
        keyspaces.filter((one) => one.name === keyspace.name && clusterId === admin.clusterId);
      const earlierCopies = [
        ...earlier.flatMap((one) => copiesIn(one.manifest)).slice(-1),
        ...resumed.flatMap(copiesIn),
      ];
      const exists = await copyKeyspace(cluster, keyspace, {
        keyspaceId,
        holdId: `backup-${name}`,
        parallel: options.parallel,
        known: new KnownChunks(earlierCopies),
        has,
        keep,
        throttle,
        warn: options.warn,
      });
      if (exists) continue;
      if (options.keyspaces.length > 0)
        throw new BackupError('NOT_FOUND', `keyspace ${keyspace.name} was dropped, or is being restored or copied`);
      saved = saved.filter((one) => one !== keyspace);
    }
    const finalManifest = manifest();
    await checkChunks(target, finalManifest);
    await writeManifest(target, name, finalManifest);
    // If this process was paused for a long time, another backup may have started and may rely on existing
    // chunks.
    const isOnlyBackup = (await backupNames(target, true)).every((one) => one === name || checkpoints.includes(one));
    // Prune old backups before removing the checkpoint. While the checkpoint exists, no other backup can
    // start and come to depend on a chunk that is about to be deleted.
    const removed = isOnlyBackup ? await pruneBackups(cluster, target, finalManifest, options) : [];
    await checkpoint.stop();
    for (const old of [...checkpoints, name]) await removeManifest(target, old, true);
    return { name, manifest: finalManifest, writtenBytes: chunks.writtenBytes, leftOut, removed };
  } catch (error) {
    // Keep the checkpoint, so that the next backup can resume from it.
    await checkpoint.stop();
    throw error;
  }
}

/**
 * Checks that all chunks still exist. Another backup that considered this one interrupted may have removed
 * some.
 * @throws BackupError DAMAGED
 */
async function checkChunks(target: BackupTarget, manifest: Manifest): Promise<void> {
  const storedChunks = new Set(await target.list(chunkFolder));
  for (const { sha256 } of allChunks(manifest)) {
    if (storedChunks.has(chunkName(sha256))) continue;
    throw new BackupError(
      'DAMAGED',
      'another backup at this location removed chunks of this one: run the backup again',
    );
  }
}

async function estimateEntries(admin: AdminClient, keyspaces: readonly SavedKeyspace[]): Promise<number> {
  const names = new Set(keyspaces.map(({ name }) => name));
  let entries = 0;
  for await (const { keyspace, approximateKeys } of admin.listShards()) {
    if (names.has(keyspace)) entries += approximateKeys;
  }
  return entries;
}

/**
 * Saves the access rules and the metadata table. A part that the caller has no permission to read is skipped,
 * because a backup of only the entries is better than none. Returns descriptions of the skipped parts.
 */
async function saveSettings({ admin, meta }: BackupCluster, settings: Settings, keep: StoreChunk): Promise<string[]> {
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
      if (!hasErrorCode(error, 'PERMISSION_DENIED')) throw error;
      leftOut.push(`${what}: ${error.message}`);
    }
  }
  return leftOut;
}

/** Returns the named keyspaces, or all if there are no names. @throws BackupError NOT_FOUND */
export async function selectKeyspaces(admin: AdminClient, names: readonly string[]): Promise<KeyspaceInfo[]> {
  const all = await admin.listKeyspaces();
  const unknown = names.find((name) => !all.some((one) => one.name === name));
  if (unknown !== undefined) throw new BackupError('NOT_FOUND', `there is no keyspace ${unknown}`);
  return names.length === 0 ? all : all.filter(({ name }) => names.includes(name));
}

type JobOptions = Pick<CreateOptions, 'keyspaces' | 'keep' | 'keepWithinMs' | 'warn'>;

/** Returns null if the options have no retention policy. `newest` is the job's newest backup. */
async function describeJob(
  { admin, runtime }: BackupCluster,
  newest: Manifest,
  options: JobOptions,
): Promise<RetentionJob | null> {
  const { keep, keepWithinMs, warn } = options;
  if (keep === undefined && keepWithinMs === undefined) return null;
  const keyspaces = (await admin.listKeyspaces()).map(({ keyspaceId, name }) => {
    const saved = newest.keyspaces.find((one) => one.name === name);
    return {
      keyspaceId,
      name,
      isSaved: saved !== undefined && (saved.consistent?.keyspaceId ?? keyspaceId) === keyspaceId,
    };
  });
  const coversCluster = options.keyspaces.length === 0;
  return { keep, keepWithinMs, warn, keyspaces, coversCluster, clusterId: admin.clusterId, nowMs: runtime.wallMs() };
}

/** Returns the names of the removed backups. */
async function pruneBackups(
  cluster: BackupCluster,
  target: BackupTarget,
  newest: Manifest,
  options: JobOptions,
): Promise<string[]> {
  const job = await describeJob(cluster, newest, options);
  const plan = job === null ? null : await planRetention(target, job);
  if (plan === null) return [];
  await applyRetention(target, plan);
  return plan.expired.map(({ name }) => name);
}

/** Returns the backups that createBackup() would remove now, and changes nothing. */
export async function listExpiredBackups(
  cluster: BackupCluster,
  target: BackupTarget,
  options: JobOptions,
): Promise<readonly NamedManifest[]> {
  const { admin, runtime } = cluster;
  const now = new Date(runtime.wallMs()).toISOString();
  const selected = await selectKeyspaces(admin, options.keyspaces);
  const keyspaces = await Promise.all(selected.map((one) => readDefinition(admin, one)));
  const manifest = { clusterId: admin.clusterId, startedAt: now, endedAt: now, keyspaces };
  const job = await describeJob(cluster, manifest, options);
  return job === null ? [] : ((await planRetention(target, job, [{ name: '', manifest }]))?.expired ?? []);
}

/** Returns the definition of a keyspace, without its entries. */
async function readDefinition(
  admin: AdminClient,
  { name, partitioning, replicaCount, limits }: KeyspaceInfo,
): Promise<SavedKeyspace> {
  const policy = await admin.getKeyspacePolicy(name);
  const overrides = await admin.listReplicaOverrides(name);
  return {
    name,
    isHash: partitioning === 'hash',
    replicas: replicaCount,
    policy: Buffer.from(PlacementPolicy.encode(policy).finish()).toString('base64'),
    ...saveRanges(encodeRanges(policy.ranges)?.ranges ?? [], overrides),
    ...(limits === undefined ? {} : { limits }),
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
    const endedAt = (await readCheckpoint(target, name))?.endedAt;
    if (endedAt === undefined) continue;
    const silentMs = runtime.wallMs() - Date.parse(endedAt);
    if (silentMs > checkpointTimeoutMs) continue;
    if (silentMs > -checkpointTimeoutMs) throw backupInProgress(name);
    // The checkpoint's timestamp is in the future, so a clock is or was wrong. Wait and check whether the
    // checkpoint is still being updated.
    await sleep(runtime, checkpointTimeoutMs);
    if (((await readCheckpoint(target, name))?.endedAt ?? endedAt) !== endedAt) throw backupInProgress(name);
  }
  return names;
}

/** Returns null if the checkpoint is damaged, or if its backup has just finished. */
async function readCheckpoint(target: BackupTarget, name: string): Promise<Manifest | null> {
  try {
    return await readManifest(target, name, true);
  } catch (error) {
    const isUnusable = error instanceof BackupError && (error.code === 'DAMAGED' || error.code === 'NOT_FOUND');
    if (isUnusable && !(error.cause instanceof UnknownFormatError)) return null;
    throw error;
  }
}

function backupInProgress(name: string): BackupError {
  const remedy = 'wait until it has finished or has been inactive for a minute';
  return new BackupError('RUNNING', `backup ${name} is in progress at this location: ${remedy}`);
}
