import { z } from 'zod';
import { forEachBounded } from '../client/bounded.js';
import { revisionText } from '../wire/row_codec.js';
import type { BackupTarget } from './backup_target.js';
import { readCheckedJson, writeCheckedJson } from './checked_json.js';
import { smallFilesInFlightMax } from './limits.js';
import {
  backupNames,
  changeSetSchema,
  type ChangeSet,
  type Cut,
  cutSchema,
  type Manifest,
  readManifest,
} from './manifest.js';

/**
 * The archive of the change log, part of format 4. A segment holds all changes of one keyspace with revisions
 * in (after, cut.revision]. Its name repeats these bounds, so a listing shows which times can be restored.
 *
 *     archive/CLUSTER-KEYSPACE/segments/REVISION-AFTER-TIME.json
 *     archive/CLUSTER-KEYSPACE/chunks/REVISION.SHA256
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

/** Returns the newest backup of each of these keyspaces that has an archive, which is useless without it. */
export async function findBaseBackups(target: BackupTarget, keyspaces: readonly ArchiveId[]): Promise<string[]> {
  const withoutBase = new Set<string>();
  for (const id of keyspaces) if ((await listSegments(target, id)).length > 0) withoutBase.add(folderName(id));
  const bases: string[] = [];
  for (const name of (await backupNames(target)).toReversed()) {
    if (withoutBase.size === 0) break;
    const { clusterId, keyspaces: saved } = await readManifest(target, name);
    for (const { consistent } of saved) {
      if (consistent === undefined) continue;
      if (withoutBase.delete(folderName({ clusterId, keyspaceId: consistent.keyspaceId }))) bases.push(name);
    }
  }
  return bases;
}

/** Removes the segments that are not needed to roll any remaining backup forward. */
export async function pruneArchive(target: BackupTarget, remaining: readonly Manifest[]): Promise<void> {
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
  for (const kind of ['segments', 'chunks']) {
    const pattern = new RegExp(`^(.+)/${kind}/([0-9a-f]{20})`);
    const obsolete = files.filter((name) => {
      const [, folder, revision = ''] = pattern.exec(name) ?? [];
      return folder !== undefined && Number.parseInt(revision, 16) <= (oldestRevisions.get(folder) ?? Infinity);
    });
    await forEachBounded(obsolete, smallFilesInFlightMax, (name) => target.remove(name));
  }
}
