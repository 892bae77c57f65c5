import { forEachBounded } from '../../client/core/bounded.js';
import {
  type ArchiveId,
  chainSegments,
  listSegments,
  readSegment,
  type ArchiveSegment,
  type SegmentBounds,
  segmentChunkNames,
} from './archive.js';
import { BackupError, type BackupTarget } from './backup_target.js';
import { archiveListingsMax, smallFilesInFlightMax } from './limits.js';
import { type ChangeSet, chunkName, type Cut, type NamedManifest, type SavedKeyspace } from './manifest.js';

/** Selects the backup and the archive segments that restore a keyspace. */

/** A change set, of which the changes with revisions above `after` apply. */
export interface PlannedChanges {
  readonly after: number;
  readonly changes: ChangeSet;
  readonly nameChunk: (sha256: string) => string;
}

export interface RestorePlan {
  readonly backup: NamedManifest;
  readonly keyspace: SavedKeyspace;
  /** The changes to apply to the keyspace's entries, oldest first. */
  readonly changeSets: readonly PlannedChanges[];
  /** The revision to restore. For a backup that is not one cut, it is the highest revision of any shard. */
  readonly revision: number;
  /** The time of that revision in milliseconds since the Unix epoch. */
  readonly timeMs: number;
}

/** The times to which a backup of a keyspace can be rolled forward. */
export interface RestoreWindow {
  readonly backup: NamedManifest;
  readonly keyspace: SavedKeyspace;
  readonly id: ArchiveId;
  readonly first: Cut;
  readonly last: Cut;
  readonly segments: readonly SegmentBounds[];
}

export type RestorePoint = { readonly timeMs: number } | { readonly revision: number } | 'latest';

/** Plans the restore of a keyspace as it is in a backup. @throws BackupError NOT_FOUND */
export function planBackup(backup: NamedManifest, name: string): RestorePlan {
  const keyspace = backup.manifest.keyspaces.find((one) => one.name === name);
  if (keyspace === undefined) throw new BackupError('NOT_FOUND', `the backup has no keyspace ${name}`);
  const { consistent, shards } = keyspace;
  return {
    backup,
    keyspace,
    changeSets: consistent === undefined ? [] : [{ after: 0, changes: consistent.changes, nameChunk: chunkName }],
    revision: consistent?.cut.revision ?? shards.reduce((highest, shard) => Math.max(highest, shard.revision), 0),
    timeMs: consistent?.cut.timeMs ?? Date.parse(backup.manifest.startedAt),
  };
}

/** Returns one window for each consistent keyspace of each backup, in the order of `backups`. */
export async function findWindows(target: BackupTarget, backups: readonly NamedManifest[]): Promise<RestoreWindow[]> {
  const listings = new Map<string, SegmentBounds[]>();
  const windows: RestoreWindow[] = [];
  for (const backup of backups) {
    for (const keyspace of backup.manifest.keyspaces) {
      if (keyspace.consistent === undefined) continue;
      const { keyspaceId, cut: first } = keyspace.consistent;
      const id = { clusterId: backup.manifest.clusterId, keyspaceId };
      const listing = listings.get(JSON.stringify(id)) ?? (await listSegments(target, id));
      listings.set(JSON.stringify(id), listing);
      const segments = chainSegments(listing, first.revision);
      windows.push({ backup, keyspace, id, first, last: segments.at(-1)?.cut ?? first, segments });
    }
  }
  return windows;
}

/** Returns the disjoint periods that the windows cover, oldest first. */
export function mergeWindows(windows: readonly RestoreWindow[]): { first: Cut; last: Cut }[] {
  const periods: { first: Cut; last: Cut }[] = [];
  for (const { first, last } of windows.toSorted((a, b) => a.first.timeMs - b.first.timeMs)) {
    const previous = periods.at(-1);
    if (previous === undefined || first.timeMs > previous.last.timeMs) periods.push({ first, last });
    else if (last.timeMs > previous.last.timeMs) previous.last = last;
  }
  return periods;
}

/**
 * Plans the restore of a keyspace to a point in time, from the newest backup before it.
 * @throws BackupError NOT_FOUND with the available periods, DAMAGED
 */
export async function planPointInTime(
  target: BackupTarget,
  backups: readonly NamedManifest[],
  name: string,
  point: RestorePoint,
  formatTime: (timeMs: number) => string,
): Promise<RestorePlan> {
  for (let attempt = 1; attempt <= archiveListingsMax; attempt++) {
    const windows = (await findWindows(target, backups)).filter(({ keyspace }) => keyspace.name === name);
    const window = windows.findLast((one) => contains(one, point));
    if (window === undefined) throw outsideArchive(name, windows, point, formatTime);
    const revision = revisionAt(window, point);
    const count =
      window.first.revision < revision ? window.segments.findIndex(({ cut }) => cut.revision >= revision) + 1 : 0;
    const segments = await readSegments(target, window.id, window.segments.slice(0, count));
    if (segments === null) continue;
    checkTimelines(name, window.first, segments);
    const archived = segments.map(({ changes, cut }, at) => ({
      after: (segments[at - 1]?.cut ?? window.first).revision,
      changes,
      nameChunk: segmentChunkNames(window.id, cut),
    }));
    const plan = planBackup(window.backup, name);
    const timeMs = Math.min(Math.floor(revision / 1000), (segments.at(-1)?.cut ?? window.first).timeMs);
    return { ...plan, changeSets: [...plan.changeSets, ...archived], revision, timeMs };
  }
  throw new BackupError('RUNNING', 'the archive kept changing while it was being read: try again');
}

/** Two timelines can have the same revisions, if a cluster was restored while its clocks were behind. */
function checkTimelines(name: string, first: Cut, segments: readonly ArchiveSegment[]): void {
  const timelines = new Set([first, ...segments.map(({ cut }) => cut)].flatMap(({ timeline }) => timeline ?? []));
  if (timelines.size <= 1) return;
  const problem = `the archive of keyspace ${name} has changes from before and after a restore or a shard recovery`;
  throw new BackupError('DAMAGED', `${problem}: restore a backup without --at, and archive to a new location`);
}

/** Returns null if the archiver has replaced one of the segments since they were listed. */
async function readSegments(target: BackupTarget, id: ArchiveId, all: readonly SegmentBounds[]) {
  const segments: ArchiveSegment[] = [];
  // Start with the newest segment, which is the only one that the archiver replaces.
  await forEachBounded(all.toReversed(), smallFilesInFlightMax, async (bounds) => {
    const segment = await readSegment(target, id, bounds);
    if (segment !== null) segments.push(segment);
  });
  return segments.length < all.length ? null : segments.sort((a, b) => a.cut.revision - b.cut.revision);
}

export function contains({ first, last }: RestoreWindow, point: RestorePoint): boolean {
  if (point === 'latest') return true;
  if ('revision' in point) return first.revision <= point.revision && point.revision <= last.revision;
  return first.timeMs <= point.timeMs && point.timeMs <= last.timeMs;
}

function revisionAt({ first, last, segments }: RestoreWindow, point: RestorePoint): number {
  if (point === 'latest') return last.revision;
  if ('revision' in point) return point.revision;
  const before = segments.findLast(({ cut }) => cut.timeMs <= point.timeMs)?.cut ?? first;
  // A revision is normally the time of its write in microseconds. If revisions have run ahead of the time,
  // this selects the last cut before the point.
  return Math.min(last.revision, Math.max(before.revision, point.timeMs * 1000));
}

function isAfter({ last }: RestoreWindow, point: RestorePoint): boolean {
  if (point === 'latest') return false;
  return 'revision' in point ? point.revision > last.revision : point.timeMs > last.timeMs;
}

function suggestRemedy(windows: readonly RestoreWindow[], point: RestorePoint): string {
  if (windows.every(({ segments }) => segments.length === 0)) {
    return '; `skerry backup create --continuous` archives the changes between backups';
  }
  // Directly after a mistake, the moment before it has usually not been archived yet.
  const isTooRecent = windows.every((window) => isAfter(window, point));
  return isTooRecent ? '; wait until a running continuous backup has archived that point, or use --at latest' : '';
}

function outsideArchive(
  name: string,
  windows: readonly RestoreWindow[],
  point: RestorePoint,
  formatTime: (timeMs: number) => string,
) {
  const periods = mergeWindows(windows).map(({ first, last }) =>
    first.timeMs === last.timeMs
      ? `at ${formatTime(first.timeMs)}`
      : `from ${formatTime(first.timeMs)} to ${formatTime(last.timeMs)}`,
  );
  const problem =
    periods.length === 0
      ? `there is no consistent backup of keyspace ${name} at this location`
      : `that point is outside the archive of keyspace ${name}, which is available ${periods.join(', and ')}`;
  return new BackupError('NOT_FOUND', `${problem}${suggestRemedy(windows, point)}`);
}
