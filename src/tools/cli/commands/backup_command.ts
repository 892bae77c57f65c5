import type { Command } from 'commander';
import { plural } from '../../../base/plural.js';
import { openLocation } from '../../backup/open_target.js';
import { findWindows, mergeWindows, type RestoreWindow } from '../../backup/restore_plan.js';
import { verifyArchive, verifyBackup } from '../../backup/verify_backup.js';
import { noun } from '../command_context.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { message, printJson, printRows, ProgressBar, wantsJson } from '../output.js';
import { formatTime } from '../time_text.js';
import { createCommand } from './backup_create.js';
import { locationCommand, readBackup, readBackups, type SourceFlags } from './backup_location.js';
import { restoreCommand } from './backup_restore.js';
import { backupColumns, describeBackup } from './backup_view.js';

/** `skerry backup` backs up a running cluster to a directory or to S3, and restores it. */

function printArchivedPeriods(windows: readonly RestoreWindow[]): void {
  const archived = windows.filter(({ segments }) => segments.length > 0);
  for (const name of new Set(archived.map(({ keyspace }) => keyspace.name))) {
    for (const { first, last } of mergeWindows(archived.filter(({ keyspace }) => keyspace.name === name))) {
      message(`${name} can be restored to any time from ${formatTime(first.timeMs)} to ${formatTime(last.timeMs)}`);
    }
  }
}

function listCommand(): Command {
  return locationCommand('list', '--from')
    .description('list the backups at a location, and the times that its archive covers')
    .action(async (flags: SourceFlags) => {
      const target = await openLocation(flags.from, process.env, flags);
      const backups = await readBackups(target);
      const windows = await findWindows(target, backups);
      const isShared = new Set(backups.map(({ manifest }) => manifest.clusterId)).size > 1;
      await printRows(
        backups.map((backup) => describeBackup(backup, windows)),
        isShared ? [...backupColumns, { title: 'CLUSTER', value: ({ clusterId }) => clusterId }] : backupColumns,
      );
      if (!wantsJson()) printArchivedPeriods(windows);
    });
}

function verifyCommand(): Command {
  return locationCommand('verify', '--from')
    .description('read a whole backup and the archive after it, and verify their entry counts and checksums')
    .argument('[backup]', 'backup name (default: the latest)')
    .action(async (name: string | undefined, flags: SourceFlags) => {
      const target = await openLocation(flags.from, process.env, flags);
      const backup = await readBackup(target, name);
      const progress = new ProgressBar('bytes read', describeBackup(backup).bytes);
      const result = await verifyBackup(target, backup.manifest, (bytes) => progress.add(bytes)).finally(() =>
        progress.finish(),
      );
      const { segments, problems: archiveProblems } = await verifyArchive(target, backup);
      const problems = [...result.problems, ...archiveProblems];
      if (wantsJson()) await printJson({ backup: backup.name, ...result, segments, problems });
      for (const problem of problems) message(problem);
      if (problems.length > 0) {
        throw new CommandError(exitCodes.failure, `backup ${backup.name} has ${plural(problems.length, 'problem')}`);
      }
      const archive = segments > 0 ? `, and ${plural(segments, 'archive segment')}` : '';
      message(
        `backup ${backup.name} is intact: ` +
          `${plural(result.entries, 'entry', 'entries')} in ${plural(result.chunks, 'chunk')}${archive}`,
      );
    });
}

export function backupCommand(): Command {
  const verbs = [createCommand(), listCommand(), verifyCommand(), restoreCommand()];
  return noun('backup', 'back up and restore a cluster', verbs);
}
