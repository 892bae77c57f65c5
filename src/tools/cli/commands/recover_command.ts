import type { Command } from 'commander';
import type { AdminClient, KeyspaceInfo } from '../../../client/index.js';
import type {
  DeletedCopy,
  ShardRecovery,
  ShardRecoveryStatus,
  UnrecoverableShard,
} from '../../../gen/skerry/v1/recover.js';
import { adminCommand, noun } from '../command_context.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { withAdvice } from '../interrupts.js';
import { message, printJson, printRows, wantsJson, type Column } from '../output.js';
import { parseStoreName, resolveStoreId, type StoreName, storeNameHelp } from '../store_argument.js';
import { recoverPlacementCommand } from './recover_placement_command.js';
import { rangeText } from './shard_view.js';
import { plural } from '../../../base/plural.js';

/** `skerry recover` recovers shards that have permanently lost their quorum. Recovery is never automatic. */

/** The columns that both tables share. Keyspaces are shown by name. */
function shardColumns(keyspaces: readonly KeyspaceInfo[]): readonly Column<ShardRecovery | UnrecoverableShard>[] {
  const names = new Map(keyspaces.map(({ keyspaceId, name }) => [keyspaceId, name]));
  return [
    { title: 'SHARD', value: (s) => s.shardId },
    { title: 'KEYSPACE', value: (s) => names.get(s.keyspaceId) ?? s.keyspaceId },
  ];
}

function keysColumn(keyspaces: readonly KeyspaceInfo[]): Column<ShardRecovery> {
  const hashedIds = new Set(keyspaces.filter((k) => k.partitioning === 'hash').map((k) => k.keyspaceId));
  const describeKeys = ({ keyspaceId, keys }: ShardRecovery): string => {
    const partitioning = hashedIds.has(keyspaceId) ? 'hash' : 'range';
    return keys.map((span) => rangeText({ ...span, partitioning })).join(', ') || '-';
  };
  return { title: 'KEYS', value: describeKeys };
}

function describeCopy({ isRemnant, replicaId, storeId }: DeletedCopy | ShardRecovery): string {
  return `${isRemnant === true ? 'remnant of ' : ''}replica ${replicaId} on store ${storeId}`;
}

const recoveryColumns: readonly Column<ShardRecovery>[] = [
  { title: 'VOTERS LEFT', value: (r) => `${r.votersLeft}/${r.voters}` },
  {
    title: 'KEEPS',
    value: (r) => (r.keepsReplicas === true ? 'its group' : describeCopy(r)),
  },
  { title: 'LOG ENDS AT', value: (r) => `term ${r.lastTerm} index ${r.lastIndex}` },
  { title: 'LOSES', value: describeLoss },
];

const deletesColumn: Column<ShardRecovery> = {
  title: 'DELETES',
  value: ({ deletes }) => deletes.map(describeCopy).join(', ') || '-',
};

const detailColumn: Column<ShardRecovery> = {
  title: 'NOTE',
  value: ({ detail = '' }) => (detail === '' ? '-' : detail),
};

function describeLoss({ keepsReplicas, missingEntriesMin }: ShardRecovery): string {
  if (keepsReplicas === true) return 'none of its own';
  return missingEntriesMin === 0 ? 'unknown' : `${plural(missingEntriesMin, 'entry', 'entries')} or more`;
}

const unrecoverableColumns: readonly Column<UnrecoverableShard>[] = [
  { title: 'NOT RECOVERED', value: (u) => u.reason },
];

const statusColumns: readonly Column<ShardRecoveryStatus>[] = [
  { title: 'SHARD', value: (s) => s.shardId },
  { title: 'REPLICA', value: (s) => s.replicaId },
  { title: 'STORE', value: (s) => s.storeId },
  { title: 'WAITS FOR', value: (s) => (s.detail === '' ? '-' : s.detail) },
];

/**
 * A fence does not stop a shard that has a majority already.
 * A replica can have keys outside its row of the plan, so the warning names whole keyspaces.
 */
export function listWriterWarnings(shards: readonly ShardRecovery[], keyspaces: readonly KeyspaceInfo[]): string[] {
  const deleting = shards.filter(({ deletes }) => deletes.some(({ isRemnant }) => !isRemnant));
  return [...new Set(deleting.map(({ keyspaceId }) => keyspaceId))].map((keyspaceId) => {
    const name = keyspaces.find((keyspace) => keyspace.keyspaceId === keyspaceId)?.name ?? keyspaceId;
    return (
      `warning: a replica that this plan deletes may still acknowledge writes; stop the writers of keyspace ${name} ` +
      'until `skerry recover apply --wait` has finished and a new plan is empty'
    );
  });
}

function deadStoresOption<C extends Command>(command: C): C {
  const help = `the permanently lost stores, if any, such as 3,4; each by its ${storeNameHelp}`;
  return command.option('--dead-stores <ids>', help, (text) =>
    text.split(',').map((name) => parseStoreName(name.trim())),
  );
}

function resolveStoreIds(admin: AdminClient, names: readonly StoreName[] = []): Promise<number[]> {
  return Promise.all(names.map((name) => resolveStoreId(admin, name)));
}

/** A plan without shards still removes its dead stores, unless an earlier plan has done so. */
async function areRemoved(admin: AdminClient, storeIds: readonly number[]): Promise<boolean> {
  const stores = await admin.listStores();
  return stores.every(({ storeId, state }) => state === 'tombstone' || !storeIds.includes(storeId));
}

export function recoverCommand(): Command {
  const plan = deadStoresOption(adminCommand('plan'))
    .description('show which keys are not served, and from which replicas they can be recovered')
    .run(async (admin, flags: { deadStores?: StoreName[] }) => {
      const deadStores = await resolveStoreIds(admin, flags.deadStores);
      const found = await admin.planRecovery(deadStores);
      if (wantsJson()) {
        await printJson(found);
        return;
      }
      const keyspaces = await admin.listKeyspaces();
      const columns = shardColumns(keyspaces);
      const deletions = found.shards.some(({ deletes }) => deletes.length > 0) ? [deletesColumn] : [];
      const notes = found.shards.some(({ detail = '' }) => detail !== '') ? [detailColumn] : [];
      await printRows(found.shards, [...columns, keysColumn(keyspaces), ...recoveryColumns, ...deletions, ...notes]);
      if (found.unrecoverable.length > 0) await printRows(found.unrecoverable, [...columns, ...unrecoverableColumns]);
      message(
        `plan ${found.planId}: recovers ${plural(found.shards.length, 'shard')}, ` +
          `cannot recover ${found.unrecoverable.length}`,
      );
      const hasDeadStores = deadStores.length > 0;
      if (found.shards.length === 0 && (await areRemoved(admin, deadStores))) {
        message('there is nothing to apply');
        return;
      }
      for (const line of listWriterWarnings(found.shards, keyspaces)) message(line);
      const warning = hasDeadStores
        ? 'writes that only the dead stores have will be lost, and these stores can never rejoin'
        : 'writes that the kept replicas lack will be lost';
      message(`${warning}; to apply the plan:`);
      const repeatedFlags = `${hasDeadStores ? `--dead-stores ${deadStores.join(',')} ` : ''}--plan ${found.planId}`;
      message(`  skerry recover apply ${repeatedFlags} --confirm "${found.confirmation}"`);
    });
  const apply = deadStoresOption(adminCommand('apply'))
    .description('apply a plan: permanently remove the dead stores and continue with the remaining replicas')
    .requiredOption('--plan <id>', 'id of the plan, as `recover plan` printed it')
    .requiredOption('--confirm <text>', 'the sentence that `recover plan` asks for')
    .option('--wait', 'wait until every shard of the plan has a leader')
    .run(async (admin, flags: { deadStores?: StoreName[]; plan: string; confirm: string; wait?: boolean }) => {
      const { plan: planId, confirm, wait = false } = flags;
      const deadStores = await resolveStoreIds(admin, flags.deadStores);
      const { shards, underWay } = await withAdvice({ work: 'the recovery', show: 'recover status' }, () =>
        admin.applyRecovery(deadStores, planId, confirm, { wait }),
      );
      if (wantsJson()) await printJson({ shards, underWay });
      message(`recovering ${plural(shards, 'shard')}, ${underWay} of them not finished: see skerry recover status`);
      if (wait && underWay > 0)
        throw new CommandError(exitCodes.unavailable, `${plural(underWay, 'shard has', 'shards have')} no leader yet`);
    });
  const status = adminCommand('status')
    .description('list the shards that are being recovered')
    .run(async (admin) => printRows(await admin.recoveryStatus(), statusColumns));
  return noun('recover', 'recover shards, or the placement service, after the permanent loss of a majority', [
    plan,
    apply,
    status,
    recoverPlacementCommand(),
  ]);
}
