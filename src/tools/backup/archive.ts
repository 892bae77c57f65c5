import { z } from 'zod';
import { forEachBounded } from '../../client/core/bounded.js';
import { revisionText } from '../../net/wire/row_codec.js';
import type { BackupTarget } from './backup_target.js';
import { readCheckedJson, writeCheckedJson } from './checked_json.js';
import { smallFilesInFlightMax } from './limits.js';
import { changeSetSchema, type ChangeSet, type Cut, cutSchema, type Manifest } from './manifest.js';

/**
 * The archive of the change log, part of format 4. A segment holds all changes of one keyspace with revisions
 * in (after, cut.revision]. Its name repeats these bounds, so a listing shows which times can be restored.
 *
 *     archive/CLUSTER-KEYSPACE/segments/REVISION-AFTER-TIME.json
 *     archive/CLUSTER-KEYSPACE/chunks/REVISION.SHA256
 *     archive/CLUSTER-KEYSPACE/dropped/TIME     empty; the keyspace no longer existed at that time
 *
 * A chunk belongs to one segment, so pruning never removes a file that a newer segment is about to use.
 * Segments may overlap, for example if two archivers ran concurrently.
 */
const archiveFolder = 'archive';

/** Identifies a keyspace. Names are not enough, because a keyspace can be dropped and recreated. */
export interface ArchiveId {
  readonly clusterId: number;
  readonly keyspaceId: number;
}

export interface SegmentBounds {
  readonly after: number;
  readonly cut: Cut;
}

export interface ArchiveSegment extends SegmentBounds {
  readonly changes: ChangeSet;
}

const segmentSchema = z.object({ after: z.int().min(0), cut: cutSchema, changes: changeSetSchema });

function folderName({ clusterId, keyspaceId }: ArchiveId): string {
  return `${archiveFolder}/${clusterId}-${keyspaceId}`;
}

export function segmentName(id: ArchiveId, { after, cut }: SegmentBounds): string {
  return `${folderName(id)}/segments/${revisionText(cut.revision)}-${revisionText(after)}-${cut.timeMs}.json`;
}

/** Returns the function that names the chunks of the segment that ends at `cut`. */
export function segmentChunkNames(id: ArchiveId, cut: Cut): (sha256: string) => string {
  return (sha256) => `${folderName(id)}/chunks/${revisionText(cut.revision)}.${sha256}`;
}

/** Returns the segments of a keyspace, ordered by their last revision. */
export async function listSegments(target: BackupTarget, id: ArchiveId): Promise<SegmentBounds[]> {
  return (await target.list(`${folderName(id)}/segments`)).flatMap((name) => {
    const [, revision, after = '', timeMs] = /\/([0-9a-f]{20})-([0-9a-f]{20})-(\d+)\.json$/.exec(name) ?? [];
    if (revision === undefined) return [];
    const cut = { revision: Number.parseInt(revision, 16), timeMs: Number(timeMs) };
    return [{ after: Number.parseInt(after, 16), cut }];
  });
}

export function writeSegment(target: BackupTarget, id: ArchiveId, segment: ArchiveSegment): Promise<void> {
  return writeCheckedJson(target, segmentName(id, segment), 4, segment);
}

/** Returns null if the segment has been replaced or pruned. @throws BackupError DAMAGED */
export function readSegment(
  target: BackupTarget,
  id: ArchiveId,
  bounds: SegmentBounds,
): Promise<ArchiveSegment | null> {
  const name = segmentName(id, bounds);
  const matchesName = (segment: ArchiveSegment): boolean => segmentName(id, segment) === name;
  return readCheckedJson(target, name, segmentSchema.refine(matchesName));
}

/** Returns the segments that continue from `revision` without a gap. `segments` is from listSegments(). */
export function chainSegments(segments: readonly SegmentBounds[], revision: number): SegmentBounds[] {
  const chain: SegmentBounds[] = [];
  let reached = revision;
  for (const segment of segments) {
    if (segment.after > reached || segment.cut.revision <= reached) continue;
    chain.push(segment);
    reached = segment.cut.revision;
  }
  return chain;
}

/** Returns a time at which the keyspace is known to have been dropped, or Infinity. */
export async function findDropTime(target: BackupTarget, id: ArchiveId): Promise<number> {
  const names = await target.list(`${folderName(id)}/dropped`);
  return Math.min(...names.flatMap((name) => /\/(\d+)$/.exec(name)?.[1] ?? []).map(Number));
}

/** Records that a keyspace no longer exists, so that a restore can tell that from an archive that lags. */
export async function recordDrop(target: BackupTarget, id: ArchiveId, timeMs: number): Promise<void> {
  if ((await findDropTime(target, id)) > timeMs)
    await target.put(`${folderName(id)}/dropped/${Math.floor(timeMs)}`, Buffer.alloc(0));
}

/** Returns the ids of a cluster's keyspaces that have an archive. */
export async function listArchives(target: BackupTarget, clusterId: number): Promise<Set<number>> {
  const pattern = new RegExp(`^${archiveFolder}/${clusterId}-(\\d+)/segments/`);
  return new Set((await target.list(archiveFolder)).flatMap((name) => pattern.exec(name)?.[1] ?? []).map(Number));
}

/** Matches the files of an archive, and captures their folder and their last revision. */
const filePatterns = [
  String.raw`segments/([0-9a-f]{20})-[0-9a-f]{20}-\d+\.json`,
  String.raw`chunks/([0-9a-f]{20})\.[0-9a-f]{64}`,
  String.raw`dropped/\d+`,
].map((file) => new RegExp(String.raw`^(${archiveFolder}/\d+-\d+)/${file}$`));

/**
 * Removes the segments that are not needed to roll any remaining backup forward. With `withoutBase`, it also
 * removes the archives of keyspaces that no remaining backup has.
 */
export async function pruneArchive(
  target: BackupTarget,
  remaining: readonly Manifest[],
  { withoutBase }: { readonly withoutBase: boolean },
): Promise<void> {
  const oldestRevisions = new Map<string, number>();
  for (const { clusterId, keyspaces } of remaining) {
    for (const { consistent } of keyspaces) {
      if (consistent === undefined) continue;
      const folder = folderName({ clusterId, keyspaceId: consistent.keyspaceId });
      oldestRevisions.set(folder, Math.min(consistent.cut.revision, oldestRevisions.get(folder) ?? Infinity));
    }
  }
  const files = await target.list(archiveFolder);
  // Remove the segments before their chunks, so that every listed segment is complete.
  for (const pattern of filePatterns) {
    const obsolete = files.filter((name) => {
      const [, folder, revision] = pattern.exec(name) ?? [];
      if (folder === undefined) return false;
      const oldest = oldestRevisions.get(folder);
      return oldest === undefined ? withoutBase : revision !== undefined && Number.parseInt(revision, 16) <= oldest;
    });
    await forEachBounded(obsolete, smallFilesInFlightMax, (name) => target.remove(name));
  }
}
