import { findDropTime } from '../../backup/archive.js';
import { BackupError, type BackupTarget } from '../../backup/backup_target.js';
import type { NamedManifest } from '../../backup/manifest.js';
import {
  contains,
  findWindows,
  planBackup,
  planPointInTime,
  type RestorePlan,
  type RestorePoint,
  type RestoreWindow,
} from '../../backup/restore_plan.js';
import { parseRevision, revisionText } from '../../../net/wire/row_codec.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { message } from '../output.js';
import { describeTime, formatTime, localZone, parseTime } from '../time_text.js';
import { noBackup, preferComplete, readBackup, readBackups } from './backup_location.js';

/** Selects the backups and keyspaces that `skerry backup restore` restores. */

export interface SelectionFlags {
  readonly keyspace?: string;
  readonly exclude: readonly string[];
  readonly sourceCluster?: number;
  readonly as?: string;
  readonly at?: string;
  readonly entries: boolean;
}

export interface BackupSelection {
  /** The backup that supplies the users and the metadata table. */
  readonly backup: NamedManifest;
  readonly plans: readonly RestorePlan[];
}

export function selectRestore(
  target: BackupTarget,
  name: string | undefined,
  flags: SelectionFlags,
): Promise<BackupSelection> {
  return flags.at === undefined ? selectBackup(target, name, flags) : selectPoint(target, name, flags.at, flags);
}

async function parsePoint(text: string): Promise<{ point: RestorePoint; zone: string | number }> {
  if (text === 'latest') return { point: 'latest', zone: localZone() };
  const revision = parseRevision(text);
  if (revision !== null) return { point: { revision }, zone: localZone() };
  const next = text.startsWith('before ') ? parseRevision(text.slice('before '.length)) : null;
  if (next !== null && next > 0) return { point: { revision: next - 1 }, zone: localZone() };
  const time = await parseTime(text, Date.now());
  message(`understood --at as ${describeTime(time)}`);
  return { point: { timeMs: time.timeMs }, zone: time.zone };
}

const namesIn = ({ manifest }: NamedManifest): string[] => manifest.keyspaces.map(({ name }) => name);

/** It is only a warning, because a script may exclude a keyspace that only some of its backups have. */
function warnOfUnknownExclusions(known: readonly string[], { exclude }: SelectionFlags): void {
  for (const name of exclude.filter((one) => !known.includes(one))) {
    message(`warning: --exclude ${name} matches no keyspace; the backup has: ${known.join(', ')}`);
  }
}

function selectNames(
  available: readonly string[],
  { keyspace, exclude, as, entries }: SelectionFlags,
): readonly string[] {
  const names = (keyspace === undefined ? available : [keyspace]).filter((name) => !exclude.includes(name));
  if (entries && names.length === 0) {
    throw new CommandError(exitCodes.notFound, 'the backup has no keyspace to restore: see `skerry backup list`');
  }
  if (as !== undefined && names.length !== 1) {
    throw new CommandError(exitCodes.usage, `--as needs --keyspace, with one of: ${available.join(', ')}`);
  }
  return entries ? names : [];
}

/** Other jobs and clusters may share the location, so the newest backup need not have the keyspace. */
function isCandidate(backup: NamedManifest, { keyspace, sourceCluster }: SelectionFlags): boolean {
  const isOfCluster = sourceCluster === undefined || backup.manifest.clusterId === sourceCluster;
  return isOfCluster && (keyspace === undefined || namesIn(backup).includes(keyspace));
}

function describeCandidates({ keyspace, sourceCluster }: SelectionFlags): string {
  const ofKeyspace = keyspace === undefined ? '' : ` of keyspace ${keyspace}`;
  return sourceCluster === undefined ? ofKeyspace : `${ofKeyspace} of cluster ${sourceCluster}`;
}

async function selectBackup(
  target: BackupTarget,
  name: string | undefined,
  flags: SelectionFlags,
): Promise<BackupSelection> {
  const backup = await readBackup(target, name, {
    accepts: (one) => isCandidate(one, flags),
    what: describeCandidates(flags),
  });
  if (name === undefined) message(`restoring from backup ${backup.name} of cluster ${backup.manifest.clusterId}`);
  warnOfUnknownExclusions(namesIn(backup), flags);
  const names = selectNames(namesIn(backup), flags);
  for (const { keyspace, segments, last } of await findWindows(target, [backup])) {
    if (segments.length === 0 || !names.includes(keyspace.name)) continue;
    const until = formatTime(last.timeMs);
    message(`the archive of ${keyspace.name} continues until ${until}; to include those changes, use --at latest`);
  }
  return { backup, plans: names.map((one) => planBackup(backup, one)) };
}

/** Returns the backups of the cluster that has the point, or else of the one with the newest backup. */
function selectCluster(
  backups: readonly NamedManifest[],
  windows: readonly RestoreWindow[],
  point: RestorePoint,
): NamedManifest[] {
  const having = point === 'latest' ? [] : windows.filter((window) => contains(window, point));
  const clusterIds = [...new Set(having.map(({ id }) => id.clusterId))];
  if (clusterIds.length > 1) {
    const problem = `the clusters ${clusterIds.join(' and ')} both have an archive of that point`;
    throw new CommandError(exitCodes.usage, `${problem}: choose one with --source-cluster`);
  }
  const clusterId = clusterIds[0] ?? backups.at(-1)?.manifest.clusterId;
  const own = backups.filter(({ manifest }) => manifest.clusterId === clusterId);
  if (own.length < backups.length)
    message(`using the backups of cluster ${clusterId ?? 0}; --source-cluster selects another`);
  return own;
}

/** Whether the archive shows that the keyspace had been dropped at that point, or was first backed up later. */
async function isAbsentAt(
  target: BackupTarget,
  windows: readonly RestoreWindow[],
  point: RestorePoint,
): Promise<boolean> {
  if (point === 'latest') return false;
  const timeMs = 'timeMs' in point ? point.timeMs : point.revision / 1000;
  if (windows.some((window) => contains(window, point))) return false;
  const before = windows.findLast(({ first }) => first.timeMs <= timeMs);
  return before === undefined || (await findDropTime(target, before.id)) <= timeMs;
}

async function selectPoint(
  target: BackupTarget,
  name: string | undefined,
  at: string,
  flags: SelectionFlags,
): Promise<BackupSelection> {
  const { point, zone } = await parsePoint(at);
  const listed = name === undefined ? await readBackups(target) : [await readBackup(target, name)];
  const candidates = preferComplete(listed.filter((backup) => isCandidate(backup, flags)));
  const allWindows = (await findWindows(target, candidates)).filter(
    ({ keyspace }) => (flags.keyspace ?? keyspace.name) === keyspace.name,
  );
  const backups = selectCluster(candidates, allWindows, point);
  const newest = backups.at(-1);
  if (newest === undefined) throw noBackup(describeCandidates(flags));
  const windows = allWindows.filter(({ backup }) => backups.includes(backup));
  const archived = [
    ...new Set(windows.filter(({ segments }) => segments.length > 0).map(({ keyspace }) => keyspace.name)),
  ];
  const absent: string[] = [];
  for (const one of archived) {
    if (
      await isAbsentAt(
        target,
        windows.filter(({ keyspace }) => keyspace.name === one),
        point,
      )
    )
      absent.push(one);
  }
  // If no keyspace has the point, planning reports the periods that are available.
  const present = absent.length === archived.length ? archived : archived.filter((one) => !absent.includes(one));
  const all = namesIn(newest);
  // `latest` must not omit keyspaces after a disaster. Those without an archive are restored as backed up.
  const wantsAll = archived.length === 0 || (point === 'latest' && flags.as === undefined);
  warnOfUnknownExclusions([...new Set([...all, ...archived])], flags);
  const names = selectNames(wantsAll ? all : present, flags);
  const format = (timeMs: number): string => formatTime(timeMs, zone);
  const plans: RestorePlan[] = [];
  for (const one of names) {
    const planning = planPointInTime(target, backups, one, point, format);
    plans.push(
      await (names.length === 1 ? planning : planning.catch((error: unknown) => suggestExclusion(error, one))),
    );
  }
  if (flags.entries && flags.keyspace === undefined && flags.as === undefined) {
    const omitted = all.filter((one) => ![...names, ...absent, ...flags.exclude].includes(one));
    if (omitted.length > 0) message(`not restored, because they have no archive: ${omitted.join(', ')}`);
    if (absent.length > 0)
      message(
        `not restored, because they were dropped before that point or first backed up after it: ${absent.join(', ')}`,
      );
  }
  for (const { keyspace, backup, revision, timeMs } of plans) {
    const state = `${format(timeMs)}, revision ${revisionText(revision)}`;
    message(`restoring ${keyspace.name} as of ${state}, starting from backup ${backup.name}`);
  }
  return { backup: plans[0]?.backup ?? newest, plans };
}

function suggestExclusion(error: unknown, name: string): never {
  if (!(error instanceof BackupError)) throw error;
  throw new BackupError(error.code, `${error.message}; --exclude ${name} restores the other keyspaces`, error);
}
