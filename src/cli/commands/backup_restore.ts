import type { Command } from 'commander';
import { plural } from '../../base/plural.js';
import type { BackupCluster } from '../../backup/backup_cluster.js';
import type { BackupTarget } from '../../backup/backup_target.js';
import { readChunk } from '../../backup/chunk.js';
import { type Manifest, type NamedManifest, readManifests } from '../../backup/manifest.js';
import { openLocation } from '../../backup/open_target.js';
import { countPlannedBytes, restoreKeyspace } from '../../backup/restore_backup.js';
import {
  findWindows,
  planBackup,
  planPointInTime,
  type RestorePlan,
  type RestorePoint,
} from '../../backup/restore_plan.js';
import { restoreAccess, restoreMetadata } from '../../backup/saved_settings.js';
import { isTupleText } from '../../base/text_form/keys.js';
import { parseRevision, revisionText } from '../../wire/row_codec.js';
import { withCluster } from '../command_context.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { parsePrefixArgument } from '../key_arguments.js';
import { message, ProgressBar } from '../output.js';
import { describeTime, formatTime, localZone, parseTime } from '../time_text.js';
import { locationCommand, noBackup, readBackup, type SourceFlags } from './backup_location.js';

/** `skerry backup restore` restores a backup, or a point in time from a backup and the archive. */

interface RestoreFlags extends SourceFlags {
  readonly keyspace?: string;
  readonly as?: string;
  readonly at?: string;
  readonly prefix?: string;
  readonly entries: boolean;
  readonly policies?: boolean;
  readonly access?: boolean;
  readonly metadata?: boolean;
}

interface Selection {
  /** The backup that supplies the users and the metadata table. */
  readonly backup: NamedManifest;
  readonly plans: readonly RestorePlan[];
}

/** Encodes a prefix in the text form. A mistyped tuple is rejected, because it would restore nothing. */
function parsePrefix(text: string): Buffer {
  if (text === '') throw new CommandError(exitCodes.usage, 'the prefix must not be empty: omit it to restore all keys');
  // An empty tuple selects all tuples.
  if (text === '[]') return parsePrefixArgument('[...]');
  if (!text.startsWith('[') || isTupleText(text)) return parsePrefixArgument(text);
  throw new CommandError(exitCodes.usage, `a tuple prefix must be a JSON array, such as '["order",7]'`);
}

async function parsePoint(text: string): Promise<{ point: RestorePoint; zone: string | number }> {
  if (text === 'latest') return { point: 'latest', zone: localZone() };
  const revision = parseRevision(text);
  if (revision !== null) return { point: { revision }, zone: localZone() };
  const time = await parseTime(text, Date.now());
  message(`understood --at as ${describeTime(time)}`);
  return { point: { timeMs: time.timeMs }, zone: time.zone };
}

function selectNames(available: readonly string[], { keyspace, as, entries }: RestoreFlags): readonly string[] {
  const names = keyspace === undefined ? available : [keyspace];
  if (as !== undefined && names.length !== 1) {
    throw new CommandError(exitCodes.usage, `--as needs --keyspace, with one of: ${available.join(', ')}`);
  }
  return entries ? names : [];
}

async function selectBackup(target: BackupTarget, name: string | undefined, flags: RestoreFlags): Promise<Selection> {
  const backup = await readBackup(target, name);
  const names = selectNames(
    backup.manifest.keyspaces.map((one) => one.name),
    flags,
  );
  for (const { keyspace, segments, last } of await findWindows(target, [backup])) {
    if (segments.length === 0 || !names.includes(keyspace.name)) continue;
    const until = formatTime(last.timeMs);
    message(`the archive of ${keyspace.name} continues until ${until}; to include those changes, use --at latest`);
  }
  return { backup, plans: names.map((one) => planBackup(backup, one)) };
}

async function selectPoint(
  target: BackupTarget,
  name: string | undefined,
  at: string,
  flags: RestoreFlags,
): Promise<Selection> {
  const { point, zone } = await parsePoint(at);
  const backups = name === undefined ? await readManifests(target) : [await readBackup(target, name)];
  const newest = backups.at(-1);
  if (newest === undefined) throw noBackup();
  const windows = (await findWindows(target, backups)).filter(({ segments }) => segments.length > 0);
  const archived = [...new Set(windows.map(({ keyspace }) => keyspace.name))];
  const all = newest.manifest.keyspaces.map((one) => one.name);
  // `latest` must not omit keyspaces after a disaster. Those without an archive are restored as backed up.
  const wantsAll = archived.length === 0 || (point === 'latest' && flags.as === undefined);
  const names = selectNames(wantsAll ? all : archived, flags);
  const format = (timeMs: number): string => formatTime(timeMs, zone);
  const plans: RestorePlan[] = [];
  for (const one of names) plans.push(await planPointInTime(target, backups, one, point, format));
  const omitted =
    flags.keyspace === undefined && flags.as === undefined ? all.filter((one) => !names.includes(one)) : [];
  if (flags.entries && omitted.length > 0) message(`not restored, because they have no archive: ${omitted.join(', ')}`);
  for (const { keyspace, backup, revision, timeMs } of plans) {
    const state = `${format(timeMs)}, revision ${revisionText(revision)}`;
    message(`restoring ${keyspace.name} as of ${state}, starting from backup ${backup.name}`);
  }
  return { backup: plans[0]?.backup ?? newest, plans };
}

async function restoreEntries(
  cluster: BackupCluster,
  target: BackupTarget,
  plans: readonly RestorePlan[],
  flags: RestoreFlags,
  prefix: Buffer | undefined,
): Promise<void> {
  const totalBytes = plans.reduce((sum, plan) => sum + countPlannedBytes(plan, prefix), 0);
  const progress = new ProgressBar('bytes restored', totalBytes);
  const options = { prefix, policies: flags.policies === true, progress: (bytes: number) => progress.add(bytes) };
  const newName = ({ keyspace }: RestorePlan): string => flags.as ?? keyspace.name;
  let entries = 0;
  try {
    for (const plan of plans)
      entries += await restoreKeyspace(cluster, target, plan, { ...options, name: newName(plan) });
  } finally {
    progress.finish();
  }
  message(`restored ${plural(entries, 'entry', 'entries')} to ${plans.map(newName).join(', ')}`);
}

function notSaved(what: string): CommandError {
  return new CommandError(
    exitCodes.notFound,
    `the backup has no ${what}: the user who created it lacked permission to read them`,
  );
}

async function restoreUsers({ admin }: BackupCluster, { access }: Manifest): Promise<void> {
  if (access === undefined) throw notSaved('users');
  const { users, tokens, kept, missing, isOpen } = await restoreAccess(admin, access);
  message(`restored ${plural(users, 'user')} and ${plural(tokens, 'token')}`);
  if (kept.length > 0) message(`these already exist and were left unchanged: ${kept.join(', ')}`);
  for (const name of missing) message(`keyspace ${name} does not exist in this cluster: its grants were skipped`);
  if (isOpen) message('this cluster does not require authentication; to enable it, run: skerry access require');
}

async function restoreMetadataTable({ meta }: BackupCluster, target: BackupTarget, manifest: Manifest): Promise<void> {
  if (manifest.metadata === undefined) throw notSaved('metadata');
  const { entries, kept } = await restoreMetadata(meta, await readChunk(target, manifest.metadata));
  message(`restored ${plural(entries, 'entry', 'entries')} of the metadata table`);
  if (kept.length > 0) message(`these already exist and were left unchanged: ${kept.join(', ')}`);
}

export function restoreCommand(): Command {
  return locationCommand('restore', '--from')
    .description('restore a backup, or a point in time, into new keyspaces')
    .argument('[backup]', 'backup name (default: the latest, or the latest before --at)')
    .option('--keyspace <name>', 'only this keyspace')
    .option('--as <name>', 'restore that keyspace under this name')
    .option('--at <time>', `restore the state at a time such as '2027-01-05 10:41', at a revision, or the "latest"`)
    .option('--prefix <prefix>', `only keys that begin with this string, or with a tuple such as '["order"]'`)
    .option('--policies', 'also restore the placement policies of the keyspaces')
    .option('--access', 'restore users, roles and tokens that this cluster does not have')
    .option('--metadata', 'restore entries of the metadata table that this cluster does not have')
    .option('--no-entries', 'restore only what the other options select')
    .action(async (name: string | undefined, flags: RestoreFlags, command: Command) => {
      const prefix = flags.prefix === undefined ? undefined : parsePrefix(flags.prefix);
      const target = await openLocation(flags.from, process.env, flags);
      const { backup, plans } = await (flags.at === undefined
        ? selectBackup(target, name, flags)
        : selectPoint(target, name, flags.at, flags));
      await withCluster(command, async (cluster) => {
        if (plans.length > 0) await restoreEntries(cluster, target, plans, flags, prefix);
        if (flags.metadata === true) await restoreMetadataTable(cluster, target, backup.manifest);
        if (flags.access === true) await restoreUsers(cluster, backup.manifest);
      });
    });
}
