import { resolve } from 'node:path';
import { type Command, InvalidArgumentError, Option } from 'commander';
import type { ScheduledTask } from 'node-cron';
import { cronProblem, scheduleCron } from '../../../../placement/clock/cron.js';
import { Archiver } from '../../backup/archiver.js';
import type { BackupCluster } from '../../backup/backup_cluster.js';
import { createBackup, listExpiredBackups } from '../../backup/create_backup.js';
import { archiveIntervalMsDefault, archiveIntervalMsMin } from '../../backup/limits.js';
import type { NamedManifest } from '../../backup/manifest.js';
import { type LocationOptions, openLocation } from '../../backup/open_target.js';
import { serverSideEncryptions } from '../../backup/s3_target.js';
import {
  type ArchiveReport,
  archiveReportPrefix,
  type BackupReport,
  backupReportPrefix,
  readBackupReport,
} from '../../../model/backup_report.js';
import { plural } from '../../../base/plural.js';
import { milliseconds, wholeNumber, withCluster } from '../command_context.js';
import { CommandError, describeError, exitCodes } from '../command_errors.js';
import { backupParallelDefault } from '../limits.js';
import { message, printRows, ProgressBar } from '../output.js';
import { formatSize } from '../../../base/format_size.js';
import { onStopSignal } from '../stop_signals.js';
import { addName, locationCommand } from './backup_location.js';
import { backupColumns, describeBackup } from './backup_view.js';
import { parseRetention } from './history_command.js';

/** `skerry backup create` takes one backup, scheduled backups, or a continuous backup. */

interface CreateFlags extends LocationOptions {
  readonly to: string;
  readonly keyspace: readonly string[];
  readonly incremental?: boolean;
  readonly parallel: number;
  readonly bytesPerSecond?: number;
  readonly keep?: number;
  readonly keepWithin?: number;
  readonly verify: boolean;
  readonly dryRun?: boolean;
  readonly schedule?: string;
  readonly continuous?: boolean;
  readonly archiveInterval?: number;
}

/** How late a scheduled run may start. */
const missedRunMs = 3_600_000;

function toJobOptions({ keyspace: keyspaces, keep, keepWithin: keepWithinMs }: CreateFlags) {
  return { keyspaces, keep, keepWithinMs, warn: message };
}

async function printExpired(cluster: BackupCluster, flags: CreateFlags): Promise<void> {
  const expired = await listExpiredBackups(
    cluster,
    await openLocation(flags.to, process.env, flags),
    toJobOptions(flags),
  );
  await printRows(
    expired.map((backup) => describeBackup(backup)),
    backupColumns,
  );
  message(`the next backup would remove ${plural(expired.length, 'backup')}; nothing was written or removed`);
}

async function create(cluster: BackupCluster, flags: CreateFlags, signal?: AbortSignal): Promise<NamedManifest> {
  const target = await openLocation(flags.to, process.env, flags);
  const progress = new ProgressBar('bytes read', 0);
  const { bytesPerSecond = Infinity, incremental = false, parallel, verify } = flags;
  const options = { ...toJobOptions(flags), incremental, parallel, bytesPerSecond, verify, signal };
  const { name, manifest, writtenBytes, leftOut, removed } = await createBackup(cluster, target, {
    ...options,
    progress: (bytes, share) => progress.add(bytes, share),
  }).finally(() => progress.finish());
  message(`backup ${name} is complete; ${formatSize(writtenBytes)} of entries were new`);
  for (const what of leftOut) message(`not included: ${what}`);
  if (removed.length > 0) message(`removed ${removed.join(', ')}`);
  return { name, manifest };
}

/** The name of the location in reports. */
function reportedLocation({ to }: CreateFlags): string {
  return to.includes('://') ? to : resolve(to);
}

/** Creates a backup, and reports the outcome to the placement service. */
async function createAndReport(command: Command, flags: CreateFlags, signal?: AbortSignal): Promise<NamedManifest> {
  const report = (problem: string | null): Promise<void> =>
    withCluster(command, async ({ meta, runtime }) => {
      const key = `${backupReportPrefix}${reportedLocation(flags)}`;
      const endedAtMs = runtime.wallMs();
      const previous = readBackupReport((await meta.get(key))?.value ?? Buffer.alloc(0));
      const succeededAtMs = problem === null ? endedAtMs : (previous?.succeededAtMs ?? 0);
      await meta.set(key, JSON.stringify({ endedAtMs, problem, succeededAtMs } satisfies BackupReport));
    }).catch((error: unknown) => message(`could not report this backup to the cluster: ${describeError(error)}`));
  try {
    const backup = await withCluster(command, (cluster) => create(cluster, flags, signal));
    await report(null);
    return backup;
  } catch (error) {
    await report(describeError(error));
    throw error;
  }
}

function scheduleBackups(expression: string, backUp: () => Promise<unknown>): ScheduledTask {
  message(`making backups at "${expression}" until this process is stopped`);
  return scheduleCron(
    expression,
    async () => {
      // `skerry cluster health` shows the failure, and the next run tries again.
      await backUp().catch((error: unknown) => message(`error: ${describeError(error)}`));
    },
    // Do not skip a run because the machine was suspended or its clock was set.
    { noOverlap: true, missedExecutionTolerance: missedRunMs },
  );
}

async function backUpContinuously(command: Command, flags: CreateFlags): Promise<void> {
  const target = await openLocation(flags.to, process.env, flags);
  const stopping = new AbortController();
  const { signal } = stopping;
  // A second signal ends the process immediately.
  const removeHandlers = onStopSignal(() => {
    removeHandlers();
    message('archiving the last changes before exiting');
    stopping.abort(new CommandError(exitCodes.failure, 'the backup was interrupted; the next one resumes it'));
  });
  await withCluster(command, async (cluster) => {
    const archiver = new Archiver(cluster, target, {
      keyspaces: flags.keyspace,
      intervalMs: flags.archiveInterval ?? archiveIntervalMsDefault,
      createBackup: async () => (await createAndReport(command, flags, signal)).manifest,
      report: async (archivedToMs) => {
        const report: ArchiveReport = { archivedToMs };
        await cluster.meta.set(`${archiveReportPrefix}${reportedLocation(flags)}`, JSON.stringify(report));
      },
      log: message,
      signal,
    });
    const task = flags.schedule === undefined ? null : scheduleBackups(flags.schedule, () => archiver.backUp());
    await archiver.run().finally(() => task?.destroy());
  }).finally(removeHandlers);
}

function parseCron(text: string): string {
  const problem = cronProblem(text);
  if (problem !== null) throw new InvalidArgumentError(problem);
  return text;
}

export function createCommand(): Command {
  return locationCommand('create', '--to')
    .description('back up a running cluster: all entries, users, policies and the metadata table')
    .option('--keyspace <name>', 'only this keyspace; may be repeated', addName, [])
    .option('--incremental', 'skip data that has not changed since the last backup at this location')
    .option(
      '--keep <count>',
      'number of backups to keep of each keyspace; older ones are removed once this one is complete',
      wholeNumber(1),
    )
    .option(
      '--keep-within <time>',
      'keep the backups of this period, such as 14d, in addition to --keep',
      parseRetention,
    )
    .option('--dry-run', 'only list the backups that --keep and --keep-within would remove')
    .option('--no-verify', 'reuse the files of earlier backups without reading them')
    .option('--parallel <count>', 'number of shards to read concurrently', wholeNumber(1), backupParallelDefault)
    .option('--bytes-per-second <bytes>', 'limit the read rate (default: unlimited)', wholeNumber(1))
    .option('--schedule <cron>', 'keep running and back up on this cron schedule, for example "0 3 * * *"', parseCron)
    .option('--continuous', 'keep running and archive the change log, for restores to any point in time')
    .option(
      '--archive-interval <ms>',
      `with --continuous: how often to archive (default: ${archiveIntervalMsDefault})`,
      milliseconds(archiveIntervalMsMin),
    )
    .addOption(new Option('--sse <algorithm>', 'server-side encryption in S3').choices(serverSideEncryptions))
    .option('--sse-kms-key-id <key>', 'KMS key for server-side encryption; implies --sse aws:kms')
    .action(async (flags: CreateFlags, command: Command) => {
      if (flags.dryRun === true) await withCluster(command, (cluster) => printExpired(cluster, flags));
      else if (flags.continuous === true) await backUpContinuously(command, flags);
      else if (flags.archiveInterval !== undefined) {
        throw new CommandError(exitCodes.usage, '--archive-interval needs --continuous');
      } else if (flags.schedule !== undefined) scheduleBackups(flags.schedule, () => createAndReport(command, flags));
      else await printRows([describeBackup(await createAndReport(command, flags))], backupColumns);
    });
}
