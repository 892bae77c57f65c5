import { Command } from 'commander';
import type { ClusterStatus, KeyspaceInfo } from '../../../client/index.js';
import { adminCommand, noun, wholeNumber, withAdmin } from '../command_context.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { withAdvice } from '../interrupts.js';
import { parseKeyArgument } from '../key_arguments.js';
import { type Column, message, printLines, printRows } from '../output.js';
import { historyCommand } from './history_command.js';
import { limitsCommand } from './limits_command.js';
import { describeMirror, mirrorView } from './mirror_view.js';
import { overridesCommand } from './overrides_command.js';
import { locateCommand } from './locate_command.js';
import { planOption, policyCommand, rangeCommand, readPolicy } from './policy_command.js';

/** A name that a restore has reserved has no partitioning, replicas, shards or keys yet. */
function isReservation({ isRestoring, initialShards }: KeyspaceInfo): boolean {
  return isRestoring === true && initialShards === 0;
}

function keyspaceView(given: KeyspaceInfo) {
  const { replicaCount, isRestoring = false, ...keyspace } = given;
  const restoreState = isReservation(given) ? 'reserved' : 'restoring';
  return {
    ...keyspace,
    partitioning: isReservation(given) ? null : keyspace.partitioning,
    replicas: replicaCount,
    state: isRestoring ? restoreState : keyspace.state,
  };
}

/** JSON keeps the released word `range`. */
export function describePartitioning(partitioning: string): string {
  return partitioning === 'range' ? 'ordered' : partitioning;
}

export function keyspaceViews({ keyspaces, mirrors }: Pick<ClusterStatus, 'keyspaces' | 'mirrors'>) {
  return keyspaces.map((keyspace) => ({ ...keyspaceView(keyspace), mirror: mirrorView(mirrors, keyspace.keyspaceId) }));
}

export function describeDrop(keyspace: KeyspaceInfo): string {
  return isReservation(keyspace)
    ? `the reserved name ${keyspace.name} was dropped; it had no keys`
    : `keyspace ${keyspace.name} was dropped; the stores are now deleting its keys`;
}

export const keyspaceColumns: readonly Column<ReturnType<typeof keyspaceView>>[] = [
  { title: 'ID', value: (k) => k.keyspaceId },
  { title: 'NAME', value: (k) => k.name },
  { title: 'PARTITIONING', value: (k) => (k.partitioning === null ? '-' : describePartitioning(k.partitioning)) },
  { title: 'REPLICAS', value: (k) => (k.partitioning === null ? '-' : k.replicas) },
  { title: 'STATE', value: (k) => k.state },
  { title: 'INITIAL SHARDS', value: (k) => (k.partitioning === null ? '-' : k.initialShards) },
];

interface CreateFlags {
  readonly shards?: number;
  readonly hash?: boolean;
  readonly splitKey: string[];
  readonly replicas?: number;
  readonly policy?: string;
  readonly dryRun?: boolean;
  readonly wait: boolean;
}

export function keyspaceCommand(): Command {
  const create = adminCommand('create')
    .description('create a keyspace and its shards')
    .argument('<name>')
    .option('--hash', 'spread the keys evenly by their hash, instead of keeping them in order')
    .option('--shards <count>', 'hash shards (default 1); implies --hash', wholeNumber(1))
    .option(
      '--split-key <key>',
      'first key of an additional shard of an ordered keyspace; may be repeated',
      (key, all: string[]) => [...all, key],
      [],
    )
    .option('--replicas <count>', 'replicas of each shard (default 3)', wholeNumber(1))
    .option('--policy <path>', 'YAML file with the placement policy (see keyspace policy)')
    .option('--dry-run', 'create nothing; show which stores would get its shards')
    .addOption(planOption())
    .option('--no-wait', 'do not wait until every shard has a leader')
    .run(async (admin, name: string, flags: CreateFlags) => {
      const options = {
        shards: flags.shards,
        hash: flags.hash,
        splitKeys: flags.splitKey.length > 0 ? flags.splitKey.map((key) => parseKeyArgument(key)) : undefined,
        replicas: flags.replicas,
        policy: flags.policy === undefined ? undefined : await readPolicy(flags.policy),
        wait: flags.wait,
      };
      if (flags.dryRun === true) {
        const changes = await admin.planKeyspace(name, options);
        await printLines({ plan: true, changes }, changes);
        message('nothing was created');
        return;
      }
      // Dropping would cancel it, but would also delete a keyspace that already had the name.
      const advice = { work: `the creation of keyspace ${name}`, show: 'keyspace list' };
      const keyspace = await withAdvice(advice, () => admin.createKeyspace(name, options));
      message(`keyspace ${name} was created`);
      await printRows([keyspaceView(keyspace)], keyspaceColumns);
    });
  const list = adminCommand('list')
    .description('list keyspaces')
    .run(async (admin) => {
      const rows = keyspaceViews(await admin.clusterStatus());
      const mirror: Column<(typeof rows)[number]> = {
        title: 'MIRROR',
        value: (k) => (k.mirror === null ? '-' : describeMirror(k.mirror)),
      };
      await printRows(rows, rows.some((k) => k.mirror !== null) ? [...keyspaceColumns, mirror] : keyspaceColumns);
    });
  const drop = new Command('drop')
    .description('permanently delete a keyspace and all of its keys')
    .argument('<name>')
    .requiredOption('--confirm <name>', 'repeat the keyspace name to confirm')
    .action((name: string, { confirm }: { readonly confirm: string }, command: Command) => {
      if (confirm !== name) throw new CommandError(exitCodes.usage, `--confirm must repeat the name: ${name}`);
      return withAdmin(command, async (admin) => {
        const keyspace = await admin.dropKeyspace(name);
        message(describeDrop(keyspace));
        // The reply describes the keyspace as it was before the drop.
        await printRows([{ ...keyspaceView(keyspace), state: 'dropped' }], keyspaceColumns);
      });
    });
  const verbs = [
    create,
    drop,
    list,
    locateCommand(),
    policyCommand(),
    rangeCommand(),
    overridesCommand(),
    historyCommand(),
    limitsCommand(),
  ];
  return noun('keyspace', 'create, list and drop keyspaces, and set their policies, history and limits', verbs);
}
