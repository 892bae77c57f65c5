import { Command, Option } from 'commander';
import type { BackupTarget } from '../../backup/backup_target.js';
import { backupNames, type NamedManifest, readManifest } from '../../backup/manifest.js';
import type { LocationOptions } from '../../backup/open_target.js';
import { CommandError, exitCodes } from '../command_errors.js';

/** The options with which the `skerry backup` commands select a location and a backup. */

export interface SourceFlags extends LocationOptions {
  readonly from: string;
}

export function locationCommand(name: string, flag: '--from' | '--to'): Command {
  const keyFile = new Option('--encryption-key-file <file>', 'file with the 256-bit key of encrypted backups');
  return new Command(name)
    .requiredOption(`${flag} <location>`, 'a directory, or s3://bucket/prefix')
    .addOption(keyFile.env('SKERRY_BACKUP_KEY_FILE'));
}

export function noBackup(): CommandError {
  return new CommandError(exitCodes.notFound, 'there is no backup at this location');
}

/** Reads the named backup, or the latest one. */
export async function readBackup(target: BackupTarget, name: string | undefined): Promise<NamedManifest> {
  const chosen = name ?? (await backupNames(target)).at(-1);
  if (chosen === undefined) throw noBackup();
  return { name: chosen, manifest: await readManifest(target, chosen) };
}
