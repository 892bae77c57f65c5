import { tmpdir } from 'node:os';
import { Command, Option } from 'commander';
import type { LocationOptions } from '../../backup/open_target.js';
import { serverSideEncryptions } from '../../backup/s3_target.js';
import { nodeRuntime } from '../../../base/node_runtime.js';
import { Partitioning } from '../../../gen/skerry/v1/meta.js';
import { toEnumName } from '../../../model/enum_names.js';
import type { SalvageReport } from '../../salvage/index.js';
import { SalvageError, type SalvageErrorCode } from '../../salvage/salvage_error.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { type Column, message, print, ProgressBar, table } from '../output.js';
import { rangeText } from './shard_view.js';
import { plural } from '../../../base/plural.js';
import { listDataDirectories } from '../../../embedded/layout.js';

/** `skerry store salvage DIR... --to LOCATION` writes a backup from the directories of stopped servers. */

const exitCodeByError: Readonly<Record<SalvageErrorCode, number>> = {
  NOT_FOUND: exitCodes.notFound,
  IN_USE: exitCodes.conflict,
  INVALID: exitCodes.usage,
  UNREADABLE: exitCodes.failure,
};

interface SalvageFlags extends LocationOptions {
  readonly to: string;
  readonly workDir?: string;
}

export type SalvageView = ReturnType<typeof salvageView>;

function salvageView({ backup, ranges, transactions, warnings }: SalvageReport) {
  return {
    backup,
    complete: ranges.every(({ status }) => status === 'complete'),
    entries: ranges.reduce((sum, { entries }) => sum + entries, 0),
    ranges: ranges.map((range) => ({
      ...range,
      partitioning: toEnumName(Partitioning, range.partitioning),
      startKey: range.startKey.toString('hex'),
      endKey: range.endKey.toString('hex'),
    })),
    transactions,
    warnings,
  };
}

const columns: readonly Column<SalvageView['ranges'][number]>[] = [
  { title: 'KEYSPACE', value: (r) => r.keyspace },
  { title: 'RANGE', value: rangeText },
  { title: 'SHARD', value: (r) => r.shardId || '-' },
  { title: 'STORE', value: (r) => r.storeId || '-' },
  { title: 'ENTRIES', value: (r) => r.entries },
  { title: 'STATUS', value: (r) => (r.status === 'behind' ? 'possibly behind' : r.status) },
  { title: 'REASON', value: (r) => r.reason },
];

async function printReport(view: SalvageView): Promise<void> {
  await print(view, table(view.ranges, columns));
  for (const warning of view.warnings) message(`warning: ${warning}`);
  const { committed, rolledBack, undetermined } = view.transactions;
  if (committed + rolledBack > 0) message(`unfinished transactions: ${committed} committed, ${rolledBack} rolled back`);
  if (undetermined > 0) {
    message(
      `warning: ${plural(undetermined, 'transaction was', 'transactions were')} ` +
        'rolled back because the primary shard is incomplete',
    );
  }
  const count = (status: string): number => view.ranges.filter((range) => range.status === status).length;
  const outcome = view.complete
    ? 'all ranges are complete'
    : `ranges: ${count('missing')} missing, ${count('corrupt')} corrupt, ${count('behind')} possibly behind`;
  message(`backup ${view.backup} has ${plural(view.entries, 'entry', 'entries')}; ${outcome}`);
  if (count('missing') + count('corrupt') > 0) process.exitCode = exitCodes.failure;
}

export function storeSalvageCommand(): Command {
  return new Command('salvage')
    .description('write a backup from the data directories of stopped servers, without modifying them')
    .argument(
      '<directories...>',
      'data directories of the stores and placement members of one cluster, or an embedded database',
    )
    .requiredOption('--to <location>', 'a directory, or s3://bucket/prefix')
    .addOption(
      new Option('--encryption-key-file <file>', 'encrypt the backup with this key').env('SKERRY_BACKUP_KEY_FILE'),
    )
    .addOption(new Option('--sse <algorithm>', 'server-side encryption in S3').choices(serverSideEncryptions))
    .option('--sse-kms-key-id <key>', 'KMS key for server-side encryption; implies --sse aws:kms')
    .option('--work-dir <directory>', "where to keep temporary files (default: the system's temporary directory)")
    .addHelpText(
      'after',
      '\nExit code 1: ranges are missing or corrupt, or no backup was written; 6: a server is running.',
    )
    .action(async (directories: string[], { workDir = tmpdir(), ...location }: SalvageFlags) => {
      // The module contains the servers' state machines, which no other command should have to load.
      const { salvage } = await import('../../salvage/index.js');
      const bar = new ProgressBar('bytes saved', 0);
      const options = {
        ...location,
        directories: directories.flatMap(listDataDirectories),
        workDirectory: workDir,
        environment: process.env,
        runtime: nodeRuntime(),
      };
      try {
        const report = await salvage({ ...options, progress: (bytes) => bar.add(bytes) }).finally(() => bar.finish());
        await printReport(salvageView(report));
      } catch (error) {
        throw error instanceof SalvageError ? new CommandError(exitCodeByError[error.code], error.message) : error;
      }
    });
}
