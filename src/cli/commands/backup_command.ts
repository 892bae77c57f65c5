import { resolve } from 'node:path';
import { Command, InvalidArgumentError, Option } from 'commander';
import { schedule } from 'node-cron';
import { cronProblem } from '../../../placement/clock/cron.js';
import { createBackup, type BackupCluster } from '../../backup/create_backup.js';
import type { BackupTarget } from '../../backup/backup_target.js';
import { readChunk } from '../../backup/chunk.js';
import { backupNames, chunksOf, type Manifest, readManifest } from '../../backup/manifest.js';
import { type LocationOptions, openLocation } from '../../backup/open_target.js';
import { serverSideEncryptions } from '../../backup/s3_target.js';
import { restoreBackup } from '../../backup/restore_backup.js';
import { restoreAccess, restoreMetadata } from '../../backup/saved_settings.js';
import { verifyBackup } from '../../backup/verify_backup.js';
import { backupReportPrefix, type BackupReport } from '../../base/backup_report.js';
import { noun, wholeNumber, withCluster, withMeta } from '../command_context.js';
import { CommandError, describeError, exitCodes } from '../command_errors.js';
import { backupParallelDefault } from '../limits.js';
import { bytesForPeople, type Column, message, printJson, printRows, ProgressBar, wantsJson } from '../output.js';

/** `skerry backup` backs up a running cluster to a directory or to S3, and restores it. */

type BackupView = ReturnType<typeof viewOf>;

function viewOf(name: string, manifest: Manifest) {
  const { startedAt, endedAt, keyspaces } = manifest;
  let entries = 0;
  let bytes = 0;
  for (const chunk of chunksOf(manifest)) {
    entries += chunk.entries;
    bytes += chunk.bytes;
  }
  const seconds = (Date.parse(endedAt) - Date.parse(startedAt)) / 1000;
  return { name, startedAt, seconds, keyspaces: keyspaces.map((one) => one.name), entries, bytes };
}

const columns: readonly Column<BackupView>[] = [
  { title: 'BACKUP', value: (b) => b.name },
  { title: 'TOOK', value: (b) => `${b.seconds} s` },
  { title: 'KEYSPACES', value: (b) => b.keyspaces.join(' ') },
  { title: 'ENTRIES', value: (b) => b.entries },
  { title: 'SIZE', value: (b) => bytesForPeople(b.bytes) },
];

interface CreateFlags extends LocationOptions {
  readonly to: string;
  readonly keyspaces: readonly string[];
  readonly incremental?: boolean;
  readonly parallel: number;
  readonly bytesPerSecond?: number;
  readonly keep?: number;
  readonly schedule?: string;
}

interface SourceFlags extends LocationOptions {
  readonly from: string;
}

function keyFileOption(): Option {
  const description = 'file with the 256-bit key that encrypts the backups at this location';
  return new Option('--encryption-key-file <file>', description).env('SKERRY_BACKUP_KEY_FILE');
}

/** Reads the named backup, or the latest one. */
async function chosen(target: BackupTarget, name: string | undefined): Promise<{ name: string; manifest: Manifest }> {
  const last = name ?? (await backupNames(target)).at(-1);
  if (last === undefined) throw new CommandError(exitCodes.notFound, 'there is no backup at this location');
  return { name: last, manifest: await readManifest(target, last) };
}

async function create(cluster: BackupCluster, flags: CreateFlags): Promise<BackupView> {
  const target = await openLocation(flags.to, process.env, flags);
  const progress = new ProgressBar('bytes read', 0);
  const { bytesPerSecond = Infinity, incremental = false, keyspaces, parallel, keep } = flags;
  const options = { keyspaces, incremental, parallel, bytesPerSecond, keep };
  const { name, manifest, writtenBytes, leftOut, removed } = await createBackup(cluster, target, {
    ...options,
    progress: (bytes, share) => progress.add(bytes, share),
  }).finally(() => progress.finish());
  message(`backup ${name} is complete; ${bytesForPeople(writtenBytes)} of entries were new`);
  for (const what of leftOut) message(`not included: ${what}`);
  if (removed.length > 0) message(`removed ${removed.join(', ')}`);
  return viewOf(name, manifest);
}

/** Creates a backup, and reports the outcome to the placement service. */
async function createAndReport(command: Command, flags: CreateFlags): Promise<BackupView> {
  let report: Omit<BackupReport, 'succeededAtMs'> = { endedAtMs: 0, problem: 'the backup did not start' };
  try {
    const view = await withCluster(command, (cluster) => create(cluster, flags));
    report = { endedAtMs: Date.now(), problem: null };
    return view;
  } catch (error) {
    report = { endedAtMs: Date.now(), problem: describeError(error) };
    throw error;
  } finally {
    const place = flags.to.includes('://') ? flags.to : resolve(flags.to);
    await withMeta(command, (meta) => meta.set(`${backupReportPrefix}${place}`, JSON.stringify(report))).catch(
      (error: unknown) => message(`could not report this backup to the cluster: ${describeError(error)}`),
    );
  }
}

/** How late a scheduled run may start. */
const missedRunMs = 3_600_000;

function keepMakingBackups(command: Command, flags: CreateFlags, expression: string): void {
  message(`making backups at "${expression}" until this process is stopped`);
  schedule(
    expression,
    async () => {
      // `skerry cluster health` shows the failure, and the next run tries again.
      await createAndReport(command, flags).catch((error: unknown) => message(`error: ${describeError(error)}`));
    },
    // Do not skip a run because the machine was suspended or its clock was set.
    { noOverlap: true, missedExecutionTolerance: missedRunMs },
  );
}

function createCommand(): Command {
  const names = (name: string, before: readonly string[]): readonly string[] => [...before, name];
  return new Command('create')
    .description('back up a running cluster: all entries, users, policies and the metadata table')
    .requiredOption('--to <location>', 'a directory, or s3://bucket/prefix')
    .addOption(keyFileOption())
    .addOption(new Option('--sse <algorithm>', 'server-side encryption in S3').choices(serverSideEncryptions))
    .option('--sse-kms-key-id <key>', 'KMS key for server-side encryption; implies --sse aws:kms')
    .option('--keyspace <name>', 'only this keyspace; may be repeated', names, [])
    .option('--incremental', 'skip data that has not changed since the last backup at this location')
    .option(
      '--keep <count>',
      'number of backups to keep; older ones are removed once this one is complete',
      wholeNumber(1),
    )
    .option('--parallel <count>', 'number of shards to read concurrently', wholeNumber(1), backupParallelDefault)
    .option('--bytes-per-second <bytes>', 'limit the read rate (default: unlimited)', wholeNumber(1))
    .option('--schedule <cron>', 'keep running and back up on this cron schedule, for example "0 3 * * *"', (text) => {
      const problem = cronProblem(text);
      if (problem !== null) throw new InvalidArgumentError(problem);
      return text;
    })
    .action(async (given: Omit<CreateFlags, 'keyspaces'> & { keyspace: readonly string[] }, command: Command) => {
      const flags = { ...given, keyspaces: given.keyspace };
      if (flags.schedule !== undefined) keepMakingBackups(command, flags, flags.schedule);
      else await printRows([await createAndReport(command, flags)], columns);
    });
}

function listCommand(): Command {
  return new Command('list')
    .description('list the backups at a location')
    .requiredOption('--from <location>', 'a directory, or s3://bucket/prefix')
    .addOption(keyFileOption())
    .action(async (flags: SourceFlags) => {
      const target = await openLocation(flags.from, process.env, flags);
      const names = await backupNames(target);
      const views = names.map(async (name) => viewOf(name, await readManifest(target, name)));
      await printRows(await Promise.all(views), columns);
    });
}

function verifyCommand(): Command {
  return new Command('verify')
    .description('read a whole backup and verify its entry counts and checksums')
    .argument('[backup]', 'backup name (default: the latest)')
    .requiredOption('--from <location>', 'a directory, or s3://bucket/prefix')
    .addOption(keyFileOption())
    .action(async (name: string | undefined, flags: SourceFlags) => {
      const target = await openLocation(flags.from, process.env, flags);
      const backup = await chosen(target, name);
      const progress = new ProgressBar('bytes read', viewOf('', backup.manifest).bytes);
      const result = await verifyBackup(target, backup.manifest, (bytes) => progress.add(bytes)).finally(() =>
        progress.finish(),
      );
      if (wantsJson()) await printJson({ backup: backup.name, ...result });
      for (const problem of result.problems) message(problem);
      if (result.problems.length > 0) {
        throw new CommandError(exitCodes.failure, `backup ${backup.name} has ${result.problems.length} problems`);
      }
      message(`backup ${backup.name} is intact: ${result.entries} entries in ${result.chunks} chunks`);
    });
}

interface RestoreFlags extends SourceFlags {
  readonly keyspace?: string;
  readonly as?: string;
  readonly entries: boolean;
  readonly policies?: boolean;
  readonly access?: boolean;
  readonly metadata?: boolean;
}

function notSaved(what: string): CommandError {
  return new CommandError(
    exitCodes.notFound,
    `the backup has no ${what}: the user who created it lacked permission to read them`,
  );
}

async function bringBackUsers({ admin }: BackupCluster, { access }: Manifest): Promise<void> {
  if (access === undefined) throw notSaved('users');
  const { users, tokens, kept, missing, isOpen } = await restoreAccess(admin, access);
  message(`restored ${users} users and ${tokens} tokens`);
  if (kept.length > 0) message(`these already exist and were left unchanged: ${kept.join(', ')}`);
  for (const name of missing) message(`keyspace ${name} does not exist in this cluster: its grants were skipped`);
  if (isOpen) message('this cluster does not require authentication; to enable it, run: skerry access require');
}

async function bringBackMetadata({ meta }: BackupCluster, target: BackupTarget, manifest: Manifest): Promise<void> {
  if (manifest.metadata === undefined) throw notSaved('metadata');
  const { entries, kept } = await restoreMetadata(meta, await readChunk(target, manifest.metadata));
  message(`restored ${entries} entries of the metadata table`);
  if (kept.length > 0) message(`these already exist and were left unchanged: ${kept.join(', ')}`);
}

/** Maps the keyspaces to restore to their new names. */
function namesOf({ keyspaces }: Manifest, { keyspace, as, entries }: RestoreFlags): ReadonlyMap<string, string> {
  if (as !== undefined && keyspace === undefined) throw new CommandError(exitCodes.usage, '--as needs --keyspace');
  if (!entries) return new Map();
  const wanted = keyspace === undefined ? keyspaces.map(({ name }) => name) : [keyspace];
  return new Map(wanted.map((name) => [name, as ?? name]));
}

function restoreCommand(): Command {
  return new Command('restore')
    .description('restore the entries of a backup into new keyspaces')
    .argument('[backup]', 'backup name (default: the latest)')
    .requiredOption('--from <location>', 'a directory, or s3://bucket/prefix')
    .addOption(keyFileOption())
    .option('--keyspace <name>', 'only this keyspace')
    .option('--as <name>', 'restore that keyspace under this name')
    .option('--policies', 'also restore the placement policies of the keyspaces')
    .option('--access', 'restore users, roles and tokens that this cluster does not have')
    .option('--metadata', 'restore entries of the metadata table that this cluster does not have')
    .option('--no-entries', 'restore only what the other options select')
    .action(async (name: string | undefined, flags: RestoreFlags, command: Command) => {
      const target = await openLocation(flags.from, process.env, flags);
      const { manifest } = await chosen(target, name);
      const names = namesOf(manifest, flags);
      const progress = new ProgressBar('bytes restored', viewOf('', manifest).bytes);
      await withCluster(command, async (cluster) => {
        const options = { names, policies: flags.policies === true, progress: (bytes: number) => progress.add(bytes) };
        const { entries } = await restoreBackup(cluster, target, manifest, options).finally(() => progress.finish());
        if (names.size > 0) message(`restored ${entries} entries to ${[...names.values()].join(', ')}`);
        if (flags.metadata === true) await bringBackMetadata(cluster, target, manifest);
        if (flags.access === true) await bringBackUsers(cluster, manifest);
      });
    });
}

export function backupCommand(): Command {
  const verbs = [createCommand(), listCommand(), verifyCommand(), restoreCommand()];
  return noun('backup', 'back up and restore a cluster', verbs);
}
