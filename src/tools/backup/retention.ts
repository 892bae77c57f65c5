import { appendTo } from '../../base/maps.js';
import { forEachBounded } from '../../client/core/bounded.js';
import { listSegments, pruneArchive } from './archive.js';
import type { BackupTarget } from './backup_target.js';
import { UnknownFormatError } from './checked_json.js';
import { chunksInFlightMax } from './limits.js';
import {
  allChunks,
  chunkFolder,
  chunkName,
  keyspaceChunks,
  type NamedManifest,
  readManifests,
  removeManifest,
  type SavedKeyspace,
  supersedesOlder,
} from './manifest.js';
import { isChunkIntact } from './stored_chunks.js';

/**
 * Decides which backups a backup job no longer needs, and removes them. Several jobs and clusters may share a
 * location, so the policy is applied to each keyspace of the job separately. A backup is removed only if it
 * has expired for all of its keyspaces.
 */

/** A backup is kept if either rule keeps it. The newest one always is. */
export interface RetentionPolicy {
  readonly keep?: number | undefined;
  /** Keeps the backups of this many milliseconds, and the one before them if an archive continues from it. */
  readonly keepWithinMs?: number | undefined;
}

export interface RetentionJob extends RetentionPolicy {
  readonly clusterId: number;
  /** The keyspaces of the cluster, and whether the job's newest backup has each. */
  readonly keyspaces: readonly { readonly keyspaceId: number; readonly name: string; readonly isSaved: boolean }[];
  /** A job that backs up all keyspaces is also responsible for those that were dropped. */
  readonly coversCluster: boolean;
  readonly nowMs: number;
  readonly warn: (text: string) => void;
}

export interface RetentionPlan {
  readonly expired: readonly NamedManifest[];
  readonly remaining: readonly NamedManifest[];
  /** True if a manifest is damaged, so that nobody knows which archive it is the base of. */
  readonly hasDamage: boolean;
}

interface Copy {
  readonly backup: NamedManifest;
  readonly keyspace: SavedKeyspace;
}

/** Returns null if nothing may be removed. `planned` is a backup that counts although it has not been written. */
export async function planRetention(
  target: BackupTarget,
  job: RetentionJob,
  planned: readonly NamedManifest[] = [],
): Promise<RetentionPlan | null> {
  const damage: Error[] = [];
  const all = [...(await readManifests(target, (_name, error) => damage.push(error))), ...planned];
  for (const { message } of damage) job.warn(message);
  if (damage.some(({ cause }) => cause instanceof UnknownFormatError)) {
    job.warn('no backup is removed, because one in an unknown format may share their files');
    return null;
  }
  // An incomplete salvage neither counts nor expires, because it may have the only copy of some writes.
  const own = all
    .filter((backup) => backup.manifest.clusterId === job.clusterId && supersedesOlder(backup))
    .toReversed();
  // A backup without keyspaces still has the users and the metadata table.
  const kept = new Set(selectByPolicy(own, job, false));
  const dropped: Copy[][] = [];
  for (const [id, copies] of groupByKeyspace(own, job)) {
    const backups = copies.map(({ backup }) => backup);
    const keyspace = job.keyspaces.find(({ keyspaceId }) => keyspaceId === id);
    if (keyspace?.isSaved === true) {
      const segments = await listSegments(target, { clusterId: job.clusterId, keyspaceId: keyspace.keyspaceId });
      for (const backup of selectByPolicy(backups, job, segments.length > 0)) kept.add(backup);
    } else if (keyspace === undefined && job.coversCluster) dropped.push(copies);
    else for (const backup of backups) kept.add(backup);
  }
  for (const copies of dropped) await keepUpToRestorable(target, copies, kept);
  const expired = own.filter((backup) => !kept.has(backup)).toReversed();
  return { expired, remaining: all.filter((backup) => !expired.includes(backup)), hasDamage: damage.length > 0 };
}

/**
 * Groups the copies by keyspace id, because a keyspace that was dropped and created again is another one.
 * Format 3 has no ids, so its copies count for the keyspace that has the name now.
 */
function groupByKeyspace(backups: readonly NamedManifest[], job: RetentionJob): Map<number | string, Copy[]> {
  const groups = new Map<number | string, Copy[]>();
  for (const backup of backups) {
    for (const keyspace of backup.manifest.keyspaces) {
      const { name, consistent } = keyspace;
      const id = consistent?.keyspaceId ?? job.keyspaces.find((one) => one.name === name)?.keyspaceId ?? name;
      appendTo(groups, id, { backup, keyspace });
    }
  }
  return groups;
}

function selectByPolicy(
  newestFirst: readonly NamedManifest[],
  job: RetentionJob,
  isArchived: boolean,
): NamedManifest[] {
  const { keep = 1, keepWithinMs, nowMs } = job;
  const isRecent = ({ manifest }: NamedManifest): boolean =>
    keepWithinMs !== undefined && Date.parse(manifest.endedAt) >= nowMs - keepWithinMs;
  const base = isArchived && keepWithinMs !== undefined ? newestFirst.find((one) => !isRecent(one)) : undefined;
  return newestFirst.filter((backup, at) => at < keep || isRecent(backup) || backup === base);
}

/** Nothing replaces the backups of a dropped keyspace, so an older one goes only after a newer one was read. */
async function keepUpToRestorable(
  target: BackupTarget,
  newestFirst: readonly Copy[],
  kept: Set<NamedManifest>,
): Promise<void> {
  for (const [at, { backup, keyspace }] of newestFirst.entries()) {
    kept.add(backup);
    if (newestFirst.slice(at + 1).every((older) => kept.has(older.backup))) return;
    const results: boolean[] = [];
    await forEachBounded(keyspaceChunks(keyspace), chunksInFlightMax, async ({ sha256 }) => {
      results.push(await isChunkIntact(target, sha256));
    });
    if (!results.includes(false)) return;
  }
}

/**
 * Removes the expired backups, and the files that no remaining one needs. No other backup may be running at
 * this location, which the caller ensures with its checkpoint.
 */
export async function applyRetention(target: BackupTarget, plan: RetentionPlan): Promise<void> {
  const hashesOf = (backups: readonly NamedManifest[]): Set<string> =>
    new Set(backups.flatMap(({ manifest }) => [...allChunks(manifest)].map(({ sha256 }) => sha256)));
  const [needed, released] = [hashesOf(plan.remaining), hashesOf(plan.expired)];
  // Remove the manifests before the chunks, so that every listed backup is complete.
  for (const { name } of plan.expired) await removeManifest(target, name);
  await forEachBounded(await target.list(chunkFolder), chunksInFlightMax, async (name) => {
    const sha256 = /[0-9a-f]{64}$/.exec(name)?.[0] ?? '';
    if (name !== chunkName(sha256) || needed.has(sha256)) return;
    // No manifest lists the last chunks of an interrupted backup. Only their content proves who wrote them.
    if (released.has(sha256) || (await isChunkIntact(target, sha256))) await target.remove(name);
  });
  await pruneArchive(
    target,
    plan.remaining.map(({ manifest }) => manifest),
    { withoutBase: !plan.hasDamage },
  );
}
