import { Command, Option } from 'commander';
import type { AdminClient, ReplicaCheckInfo, ShardVerification } from '../../../client/index.js';
import { forEachBounded } from '../../../client/core/bounded.js';
import { wholeNumber, withAdmin } from '../command_context.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { verifyInFlightMax } from '../limits.js';
import { type Column, message, printRows } from '../output.js';

/** `skerry shard verify`: compares the checksums of a shard's replicas at the same log index. */

type VerifyView = ReturnType<typeof verifyView>;

export function verifyView({ shardId, outcome, index, replicas }: ShardVerification) {
  return { shardId, outcome, index, replicas: replicas.map(replicaView) };
}

function replicaView({ state, checksum, ...replica }: ReplicaCheckInfo) {
  return {
    ...replica,
    state,
    checksum: state === 'unchecked' ? '' : checksum.toString(16).padStart(8, '0'),
  };
}

/** Lists the replicas that differ or were not checked, with the reason. */
function exceptions({ replicas }: VerifyView): string {
  const mismatched = replicas.filter((r) => r.state !== 'agrees');
  if (mismatched.length === 0) return '-';
  return mismatched
    .map((r) => `${r.replicaId} on store ${r.storeId}: ${r.state === 'unchecked' ? `unchecked, ${r.reason}` : r.state}`)
    .join('; ');
}

export const verifyColumns: readonly Column<VerifyView>[] = [
  { title: 'SHARD', value: (v) => v.shardId },
  { title: 'OUTCOME', value: (v) => v.outcome.toUpperCase() },
  { title: 'INDEX', value: (v) => (v.index === 0 ? '-' : v.index) },
  {
    title: 'CHECKED',
    value: (v) => `${v.replicas.filter((r) => r.state !== 'unchecked').length}/${v.replicas.length}`,
  },
  { title: 'ROWS', value: (v) => Math.max(0, ...v.replicas.map((r) => r.rows)) },
  { title: 'EXCEPTIONS', value: exceptions },
];

interface VerifyFlags {
  readonly all?: true;
  readonly keyspace?: string;
}

async function selectShards(admin: AdminClient, shard: number | undefined, flags: VerifyFlags): Promise<number[]> {
  if (shard !== undefined) return [shard];
  const ids: number[] = [];
  for await (const { route } of admin.listShards(flags.keyspace)) ids.push(route?.shard?.shardId ?? 0);
  return ids;
}

async function verify(shard: number | undefined, flags: VerifyFlags, command: Command): Promise<void> {
  const many = flags.all === true || flags.keyspace !== undefined;
  if (many === (shard !== undefined)) {
    throw new CommandError(exitCodes.usage, 'specify one shard, --all or --keyspace');
  }
  await withAdmin(command, async (admin) => {
    const views: VerifyView[] = [];
    await forEachBounded(await selectShards(admin, shard, flags), verifyInFlightMax, async (id) => {
      views.push(verifyView(await admin.verifyShard(id)));
    });
    views.sort((a, b) => a.shardId - b.shardId);
    await printRows(views, verifyColumns);
    conclude(views);
  });
}

function conclude(views: readonly VerifyView[]): void {
  const count = (outcome: string): number => views.filter((v) => v.outcome === outcome).length;
  const [consistent, inconsistent, unchecked] = [count('consistent'), count('inconsistent'), count('unchecked')];
  message(`${consistent} consistent, ${inconsistent} inconsistent, ${unchecked} not fully checked`);
  if (inconsistent > 0) process.exitCode = exitCodes.failure;
  else if (unchecked > 0) process.exitCode = exitCodes.unavailable;
}

export function shardVerifyCommand(): Command {
  return new Command('verify')
    .description('check that the replicas of one or more shards are identical')
    .argument('[shard]', 'shard id', wholeNumber(1))
    .option('--all', 'all shards')
    .addOption(new Option('--keyspace <name>', 'all shards of this keyspace').conflicts('all'))
    .addHelpText(
      'after',
      `\nExit code ${exitCodes.failure}: replicas differ; ${exitCodes.unavailable}: some could not be checked.`,
    )
    .action(verify);
}
