import type { Command } from 'commander';
import { plural } from '../../../base/plural.js';
import { SkerryError } from '../../../client/errors.js';
import type { BackupCluster } from '../../backup/backup_cluster.js';
import type { BackupTarget } from '../../backup/backup_target.js';
import { readChunk, type SavedEntry } from '../../backup/chunk.js';
import type { SavedAccess } from '../../backup/manifest.js';
import { openLocation } from '../../backup/open_target.js';
import {
  checkFiles,
  checkPlacement,
  inspectDestination,
  keyspacesExist,
  restoreKeyspace,
  type RestoreOptions,
} from '../../backup/restore_backup.js';
import { removeMarkers, reserveNames } from '../../backup/restore_claim.js';
import { listPlannedChunks } from '../../backup/restore_entries.js';
import type { RestorePlan } from '../../backup/restore_plan.js';
import { restoreAccess, restoreMetadata } from '../../backup/saved_settings.js';
import { isTupleText } from '../../../model/text_form/keys.js';
import { commonOptions, wholeNumber, withCluster } from '../command_context.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { parsePrefixArgument } from '../key_arguments.js';
import { message, ProgressBar } from '../output.js';
import { addName, locationCommand, type SourceFlags } from './backup_location.js';
import { type SelectionFlags, selectRestore } from './backup_selection.js';

/** `skerry backup restore` restores a backup, or a point in time from a backup and the archive. */

interface RestoreFlags extends SourceFlags, SelectionFlags {
  readonly prefix?: string;
  readonly replicas?: number;
  readonly policies?: boolean;
  readonly limits: boolean;
  readonly verify: boolean;
  readonly skipExisting?: boolean;
  readonly access?: boolean;
  readonly metadata?: boolean;
}

interface KeyspaceRestore {
  readonly plan: RestorePlan;
  readonly options: RestoreOptions;
}

const toNames = (restores: readonly KeyspaceRestore[]): string[] => restores.map(({ options }) => options.name);

/** Encodes a prefix in the text form. A mistyped tuple is rejected, because it would restore nothing. */
function parsePrefix(text: string): Buffer {
  if (text === '') throw new CommandError(exitCodes.usage, 'the prefix must not be empty: omit it to restore all keys');
  // An empty tuple selects all tuples.
  if (text === '[]') return parsePrefixArgument('[...]');
  if (!text.startsWith('[') || isTupleText(text)) return parsePrefixArgument(text);
  throw new CommandError(exitCodes.usage, `a tuple prefix must be a JSON array, such as '["order",7]'`);
}

/** Returns the restores to run. It writes nothing, and throws unless all of them can succeed. */
async function checkRestores(
  cluster: BackupCluster,
  all: readonly KeyspaceRestore[],
  flags: RestoreFlags,
): Promise<KeyspaceRestore[]> {
  const taken: KeyspaceRestore[] = [];
  for (const restore of all) {
    const { state } = await inspectDestination(cluster, restore.plan, restore.options);
    if (state === 'taken') taken.push(restore);
    else if (state === 'free') await checkPlacement(cluster, restore.plan, restore.options);
  }
  const names = taken.map(({ plan, options }) => ({ name: options.name, savedName: plan.keyspace.name }));
  if (taken.length > 0 && flags.skipExisting !== true) {
    throw keyspacesExist(names, taken.length < all.length ? 'restore only the others with --skip-existing, ' : '');
  }
  if (taken.length > 0) message(`not restored, because they exist: ${names.map(({ name }) => name).join(', ')}`);
  return all.filter((restore) => !taken.includes(restore));
}

/** A new embedded database has one store, so placement would reject these keyspaces. */
function checkSingleReplica(restores: readonly KeyspaceRestore[]): void {
  for (const { plan, options } of restores) {
    const replicas = options.replicas ?? plan.keyspace.replicas;
    if (replicas <= 1) continue;
    const problem = `keyspace ${options.name} cannot have ${replicas} replicas in an embedded database`;
    const details = { reason: 'TOO_FEW_STORES' };
    throw new SkerryError('FAILED_PRECONDITION', `${problem}: pass --replicas 1`, { details });
  }
}

async function withProgress(
  what: string,
  restores: readonly KeyspaceRestore[],
  work: (restore: KeyspaceRestore) => Promise<unknown>,
): Promise<void> {
  const chunks = restores.flatMap(({ plan, options }) => listPlannedChunks(plan, options.prefix));
  const bar = new ProgressBar(
    what,
    chunks.reduce((sum, { chunk }) => sum + chunk.bytes, 0),
  );
  const progress = (bytes: number): void => bar.add(bytes);
  try {
    for (const { plan, options } of restores) await work({ plan, options: { ...options, progress } });
  } finally {
    bar.finish();
  }
}

async function restoreKeyspaces(
  cluster: BackupCluster,
  target: BackupTarget,
  restores: readonly KeyspaceRestore[],
): Promise<void> {
  let entries = 0;
  await withProgress('bytes restored', restores, async ({ plan, options }) => {
    const restored = await restoreKeyspace(cluster, target, plan, options);
    entries += restored;
  });
  for (const { plan, options } of restores) {
    // The change set of the backup itself comes first. Backups of earlier releases have no retention.
    const lostHistory = plan.changeSets.length > 1 && plan.keyspace.retainMs === undefined;
    if (!lostHistory || options.name !== plan.keyspace.name) continue;
    message(`${options.name} is not archived until you run: skerry keyspace history set ${options.name} --retain 24h`);
  }
  message(`restored ${plural(entries, 'entry', 'entries')} to ${toNames(restores).join(', ')}`);
}

function notSaved(what: string): CommandError {
  return new CommandError(
    exitCodes.notFound,
    `the backup has no ${what}: the user who created it lacked permission to read them`,
  );
}

async function restoreUsers({ admin }: BackupCluster, access: SavedAccess): Promise<void> {
  const { users, tokens, kept, missing, isOpen } = await restoreAccess(admin, access);
  message(`restored ${plural(users, 'user')} and ${plural(tokens, 'token')}`);
  if (kept.length > 0) message(`these already exist and were left unchanged: ${kept.join(', ')}`);
  for (const name of missing) message(`keyspace ${name} does not exist in this cluster: its grants were skipped`);
  if (isOpen) message('this cluster does not require authentication; to enable it, run: skerry access require');
}

async function restoreMetadataTable({ meta }: BackupCluster, saved: readonly SavedEntry[]): Promise<void> {
  const { entries, kept } = await restoreMetadata(meta, saved);
  message(`restored ${plural(entries, 'entry', 'entries')} of the metadata table`);
  if (kept.length > 0) message(`these already exist and were left unchanged: ${kept.join(', ')}`);
}

export function restoreCommand(): Command {
  return locationCommand('restore', '--from')
    .description('restore a backup, or a point in time, into new keyspaces')
    .argument('[backup]', 'backup name (default: the latest, or the latest before --at)')
    .option('--keyspace <name>', 'only this keyspace')
    .option('--exclude <name>', 'all keyspaces but this one; may be repeated', addName, [])
    .option('--skip-existing', 'leave out the keyspaces that exist in this cluster')
    .option('--source-cluster <id>', 'only the backups of this cluster, if several share the location', wholeNumber(1))
    .option('--as <name>', 'restore that keyspace under this name')
    .option(
      '--at <time>',
      `restore the state at a time such as '2027-01-05 10:41', at or 'before' a revision, or the "latest"`,
    )
    .option('--prefix <prefix>', `only keys that begin with this string, or with a tuple such as '["order"]'`)
    .option('--policies', 'restore the placement policies, and fail if this cluster cannot meet one (default)')
    .option('--no-policies', 'do not restore the placement policies, for a cluster with another topology')
    .option('--replicas <count>', 'number of replicas (default: as in the backup)', wholeNumber(1))
    .option('--no-limits', 'do not restore the quotas and rate limits of the keyspaces')
    .option('--no-verify', 'do not read and check all files before the first write')
    .option('--access', 'restore users, roles and tokens that this cluster does not have')
    .option('--metadata', 'restore entries of the metadata table that this cluster does not have')
    .option('--no-entries', 'restore only what the other options select')
    .action(async (name: string | undefined, flags: RestoreFlags, command: Command) => {
      const prefix = flags.prefix === undefined ? undefined : parsePrefix(flags.prefix);
      const target = await openLocation(flags.from, process.env, flags);
      const { backup, plans } = await selectRestore(target, name, flags);
      const { access, metadata } = backup.manifest;
      if (flags.access === true && access === undefined) throw notSaved('users');
      if (flags.metadata === true && metadata === undefined) throw notSaved('metadata');
      const metadataEntries =
        flags.metadata === true && metadata !== undefined ? await readChunk(target, metadata) : null;
      const { replicas, limits, policies } = flags;
      const common = { prefix, replicas, limits, policies, log: message, progress: (): void => undefined };
      const all = plans.map((plan) => ({ plan, options: { ...common, name: flags.as ?? plan.keyspace.name } }));
      const verify = async (restores: readonly KeyspaceRestore[]): Promise<void> => {
        if (!flags.verify || restores.length === 0) return;
        await withProgress('bytes checked', restores, ({ plan, options }) => checkFiles(target, plan, options));
      };
      const { createDatabase } = commonOptions(command);
      if (createDatabase !== undefined) {
        // An application would take the empty database of a failed restore for its data.
        checkSingleReplica(all);
        await verify(all);
        await createDatabase();
      }
      await withCluster(command, async (cluster) => {
        // A new database remains even if a check fails.
        if (createDatabase !== undefined) await reserveNames(cluster, toNames(all));
        const restores = await checkRestores(cluster, all, flags);
        if (createDatabase === undefined) {
          // Reading all files takes long, and an application would create its keyspace meanwhile.
          await reserveNames(cluster, toNames(restores));
          await verify(restores);
        }
        if (restores.length > 0) await restoreKeyspaces(cluster, target, restores);
        if (metadataEntries !== null) await restoreMetadataTable(cluster, metadataEntries);
        if (flags.access === true && access !== undefined) await restoreUsers(cluster, access);
        await removeMarkers(cluster, toNames(all));
      });
    });
}
