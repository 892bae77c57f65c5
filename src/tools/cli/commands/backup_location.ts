import { Command, Option } from 'commander';
import { BackupError, type BackupTarget } from '../../backup/backup_target.js';
import { type NamedManifest, readManifest, readManifests, supersedesOlder } from '../../backup/manifest.js';
import type { LocationOptions } from '../../backup/open_target.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { message } from '../output.js';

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

export function noBackup(what = ''): CommandError {
  return new CommandError(exitCodes.notFound, `there is no backup${what} at this location`);
}

/** Reads all intact backups, oldest first, and warns about the others. */
export function readBackups(target: BackupTarget): Promise<NamedManifest[]> {
  return readManifests(target, (name, error) => message(`warning: backup ${name} cannot be used: ${error.message}`));
}

/** Leaves out the incomplete salvages, unless there is no other backup. */
export function preferComplete(oldestFirst: readonly NamedManifest[]): readonly NamedManifest[] {
  const complete = oldestFirst.filter(supersedesOlder);
  const newest = oldestFirst.at(-1);
  if (newest !== undefined && !supersedesOlder(newest)) {
    const remedy = complete.length === 0 ? '' : ', so it is used only if you pass its name';
    message(`warning: backup ${newest.name} is an incomplete salvage${remedy}`);
  }
  return complete.length === 0 ? oldestFirst : complete;
}

interface BackupFilter {
  readonly accepts: (backup: NamedManifest) => boolean;
  /** Describes the accepted backups, as in ` of keyspace orders`. */
  readonly what: string;
}

/** Reads the named backup, or the latest one. An older one never silently replaces a damaged latest one. */
export async function readBackup(
  target: BackupTarget,
  name: string | undefined,
  filter?: BackupFilter,
): Promise<NamedManifest> {
  if (name !== undefined) return { name, manifest: await readManifest(target, name) };
  const damaged = new Map<string, BackupError>();
  const backups = await readManifests(target, (one, error) => damaged.set(one, error));
  const latest = preferComplete(backups.filter((backup) => filter?.accepts(backup) ?? true)).at(-1);
  const newer = [...damaged].find(([one]) => one > (latest?.name ?? ''))?.[1];
  if (newer !== undefined) {
    const remedy = latest === undefined ? '' : `; to use the newest intact backup, pass its name: ${latest.name}`;
    throw new BackupError('DAMAGED', `${newer.message}${remedy}`, newer);
  }
  if (latest === undefined) throw noBackup(filter?.what);
  return latest;
}

export function addName(name: string, before: readonly string[]): readonly string[] {
  return [...before, name];
}
