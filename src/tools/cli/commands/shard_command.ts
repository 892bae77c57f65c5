import { type Command, Option } from 'commander';
import type { AdminClient, OperatorInfo } from '../../../client/index.js';
import { textToBytes } from '../byte_text.js';
import { parseKeyArgument } from '../key_arguments.js';
import { adminCommand, noun, wholeNumber } from '../command_context.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { operatorColumns, operatorView } from './operator_command.js';
import { withOperatorAdvice } from '../interrupts.js';
import { withOperatorBar } from '../operator_bar.js';
import { message, printLines, printOne, printRows } from '../output.js';
import { parseStoreName, resolveStoreId, type StoreName, storeNameHelp } from '../store_argument.js';
import { shardVerifyCommand } from './shard_verify.js';
import { compareShards, shardColumns, shardDetailColumns, shardView } from './shard_view.js';
import { whyCommand } from './why_command.js';

const shardId = ['<shard>', 'shard id', wholeNumber(1)] as const;

/** Flags of the commands that change a shard. Each command declares the ones it has. */
interface ChangeFlags {
  readonly wait: boolean;
  readonly store: number;
  readonly from: number;
  readonly to: number;
  readonly into: number;
  readonly learner?: boolean;
  readonly force?: boolean;
  readonly dryRun?: boolean;
  readonly at?: string;
  readonly atHex?: string;
}

type StoreFlag = 'store' | 'from' | 'to';
type GivenFlags = Omit<ChangeFlags, StoreFlag> & Partial<Record<StoreFlag, StoreName>>;

/**
 * Creates a command that starts an operator and prints it. Unless --no-wait is given, the command fails if
 * the operator does not succeed.
 */
function operatorCommand(
  name: string,
  description: string,
  change: (admin: AdminClient, shard: number, flags: ChangeFlags) => Promise<OperatorInfo>,
  toDryRun?: (flags: ChangeFlags) => { addStoreId?: number; removeStoreId?: number; learner?: boolean },
): Command {
  const command = adminCommand(name);
  if (toDryRun !== undefined) command.option('--dry-run', 'only check the change, and print its steps and risks');
  return command
    .description(description)
    .argument(...shardId)
    .option('--no-wait', 'return as soon as the change is planned')
    .run(async (admin, shard: number, given: GivenFlags) => {
      const flags: ChangeFlags = {
        ...given,
        store: await resolveStoreId(admin, given.store),
        from: await resolveStoreId(admin, given.from),
        to: await resolveStoreId(admin, given.to),
      };
      if (flags.dryRun === true && toDryRun !== undefined) {
        const plan = await admin.planReplicaChange({
          shardId: shard,
          ...(flags.force && { force: true }),
          ...toDryRun(flags),
        });
        await printLines(plan, [...plan.steps, ...plan.warnings.map((text) => `warning: ${text}`)]);
        message('nothing was changed');
        return;
      }
      const operator = operatorView(
        await withOperatorAdvice(admin, shard, () =>
          withOperatorBar(admin, { shardId: shard }, () => change(admin, shard, flags)),
        ),
      );
      await printRows([operator], operatorColumns);
      for (const text of operator.warnings) message(`warning: ${text}`);
      if (flags.wait && operator.state !== 'success') {
        throw new CommandError(
          exitCodes.failure,
          `operator ${operator.operatorId} finished with the state ${operator.state}: ${operator.reason}`,
        );
      }
      message(flags.wait ? 'done' : `operator ${operator.operatorId} is running`);
    });
}

function listCommand(): Command {
  return adminCommand('list')
    .description('list shards by keyspace and key')
    .option('--keyspace <name>', 'only shards of this keyspace')
    .option('--store <store>', `only shards with a replica on this store: ${storeNameHelp}`, parseStoreName)
    .run(async (admin, flags: { keyspace?: string; store?: StoreName }) => {
      const storeId = await resolveStoreId(admin, flags.store);
      const shards = [];
      for await (const shard of admin.listShards({ keyspace: flags.keyspace, storeId })) shards.push(shardView(shard));
      await printRows(shards.sort(compareShards), shardColumns);
    });
}

function showCommand(): Command {
  return adminCommand('show')
    .description('show one shard with its replicas and its running operator')
    .argument(...shardId)
    .run(async (admin, shard: number) => printOne(shardView(await admin.getShard(shard)), shardDetailColumns));
}

export function shardCommand(): Command {
  const split = operatorCommand(
    'split',
    'split a shard in two, near its middle or at a key',
    (admin, shard, { at, atHex, wait }) => {
      const splitKey = atHex === undefined ? parseKeyArgument(at ?? '') : textToBytes(atHex, 'hex');
      if (splitKey.length === 0 && (at ?? atHex) !== undefined) {
        throw new CommandError(
          exitCodes.usage,
          'no shard begins at the empty key; omit the key to split near the middle',
        );
      }
      return admin.splitShard({ shardId: shard, splitKey, wait });
    },
  )
    .option('--at <key>', 'user key (ordered keyspaces)')
    .addOption(
      new Option('--at-hex <bytes>', 'encoded key in hex (hash keyspaces: 4 digits are a token)').conflicts('at'),
    );
  const merge = operatorCommand('merge', 'merge a shard into its neighbour', (admin, shard, { into, wait }) =>
    admin.mergeShards({ shardId: shard, targetShardId: into, wait }),
  ).requiredOption('--into <shard>', 'the neighbour; its replicas must be on the same stores', wholeNumber(1));
  const add = operatorCommand(
    'add-replica',
    'add a replica on a store',
    (admin, shard, { store, learner, wait, force }) =>
      admin.addReplica({ shardId: shard, storeId: store, learner: learner ?? false, wait, ...(force && { force }) }),
    ({ store, learner = false }) => ({ addStoreId: store, learner }),
  )
    .requiredOption('--store <store>', `the store that gets the replica: ${storeNameHelp}`, parseStoreName)
    .option('--learner', 'add a learner, which does not vote');
  const move = operatorCommand(
    'move-replica',
    'move a replica from one store to another',
    (admin, shard, { from, to, wait, force }) =>
      admin.moveReplica({ shardId: shard, fromStoreId: from, toStoreId: to, wait, ...(force && { force }) }),
    ({ from, to }) => ({ addStoreId: to, removeStoreId: from }),
  )
    .requiredOption('--from <store>', `the store that has the replica: ${storeNameHelp}`, parseStoreName)
    .requiredOption('--to <store>', `the store that gets the replica: ${storeNameHelp}`, parseStoreName);
  const remove = operatorCommand(
    'remove-replica',
    'remove the replica on a store',
    (admin, shard, { store, wait, force }) =>
      admin.removeReplica({ shardId: shard, storeId: store, wait, ...(force && { force }) }),
    ({ store }) => ({ removeStoreId: store }),
  ).requiredOption('--store <store>', `the store that has the replica: ${storeNameHelp}`, parseStoreName);
  const promote = operatorCommand(
    'promote-learner',
    'turn the learner on a store into a voter',
    (admin, shard, { store, wait, force }) =>
      admin.promoteLearner({ shardId: shard, storeId: store, wait, ...(force && { force }) }),
  ).requiredOption('--store <store>', `the store of the learner: ${storeNameHelp}`, parseStoreName);
  const transfer = operatorCommand(
    'transfer-leader',
    'transfer leadership to the replica on a store',
    (admin, shard, { store, wait, force }) =>
      admin.transferLeader({ shardId: shard, storeId: store, wait, ...(force && { force }) }),
  ).requiredOption('--to, --store <store>', `the store that should lead: ${storeNameHelp}`, parseStoreName);
  for (const command of [add, move, remove, promote, transfer])
    command.option(
      '--force',
      'make the change even if placement would undo it immediately, or the shard would depend on a store in maintenance',
    );
  const release = operatorCommand(
    'release',
    'let the balancer move a shard again after a manual change',
    (admin, shard, { wait }) => admin.releaseShard({ shardId: shard, wait }),
  );
  const why = whyCommand(shardId, (admin, id) => admin.whyShard(id));
  const readCommands = [listCommand(), showCommand(), why, shardVerifyCommand()];
  const changes = [split, merge, add, move, remove, promote, transfer, release];
  return noun('shard', 'list, show and change shards', [...readCommands, ...changes]);
}
