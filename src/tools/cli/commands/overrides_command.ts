import { type Command, Option } from 'commander';
import { plural } from '../../../base/plural.js';
import type { AdminClient } from '../../../client/index.js';
import type { ReplicaOverride } from '../../../gen/skerry/v1/admin.js';
import { adminCommand, noun, wholeNumber } from '../command_context.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { type Column, message, print, printRows } from '../output.js';
import { rangeText } from './shard_view.js';

function overrideView(
  { overrideId, startKey, endKey, voters, learnerStoreIds }: ReplicaOverride,
  partitioning: string,
) {
  return {
    overrideId,
    partitioning,
    startKey: Buffer.from(startKey).toString('hex'),
    endKey: Buffer.from(endKey).toString('hex'),
    voters: voters === 0 ? null : voters,
    learnerStoreIds,
  };
}

const columns: readonly Column<ReturnType<typeof overrideView>>[] = [
  { title: 'ID', value: (row) => row.overrideId },
  { title: 'RANGE', value: rangeText },
  { title: 'VOTERS', value: (row) => row.voters ?? 'by policy' },
  { title: 'LEARNERS ON', value: (row) => row.learnerStoreIds.join(',') || '-' },
];

async function listOverrides(admin: AdminClient, keyspace: string): Promise<void> {
  const overrides = await admin.listReplicaOverrides(keyspace);
  const isHash = (await admin.listKeyspaces()).some(
    ({ name, partitioning }) => name === keyspace && partitioning === 'hash',
  );
  await printRows(
    overrides.map((override) => overrideView(override, isHash ? 'hash' : 'range')),
    columns,
  );
}

export function overridesCommand(): Command {
  const list = adminCommand('list')
    .description('list the ranges of keys whose replicas were added or removed manually')
    .argument('<keyspace>')
    .run(listOverrides);
  const remove = adminCommand('remove')
    .description("return keys to the keyspace's policy; placement then adds or removes replicas")
    .argument('<keyspace>')
    .addOption(new Option('--id <id>', 'one override').argParser(wholeNumber(1)).conflicts(['shard', 'all']))
    .addOption(new Option('--shard <shard>', 'the keys of one shard').argParser(wholeNumber(1)).conflicts('all'))
    .option('--all', 'all overrides of the keyspace')
    .run(async (admin, keyspace: string, { id, shard, all }: { id?: number; shard?: number; all?: boolean }) => {
      if ((id ?? shard ?? all) === undefined)
        throw new CommandError(exitCodes.usage, 'name the overrides to remove with --id, --shard or --all');
      const removed = await admin.removeReplicaOverrides(keyspace, { overrideId: id, shardId: shard, all });
      await print({ removed }, `${plural(removed, 'override')} removed\n`);
      if (removed > 0) message(`the policy of ${keyspace} now applies to these keys`);
    });
  return noun('overrides', 'list and remove the overrides that add-replica and remove-replica record', [list, remove]);
}
