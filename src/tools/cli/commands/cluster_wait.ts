import { setTimeout } from 'node:timers/promises';
import type { Command } from 'commander';
import { plural } from '../../../base/plural.js';
import type { AdminClient } from '../../../client/index.js';
import { StoreState } from '../../../gen/skerry/v1/meta.js';
import { adminCommand, milliseconds } from '../command_context.js';
import { chooseExitCode, CommandError, describeError, exitCodes } from '../command_errors.js';
import { memberLagEntriesMax, replicationPollMs, replicationStablePolls, replicationWaitMsDefault } from '../limits.js';
import { message, print, printLines } from '../output.js';

/**
 * `skerry cluster wait` is the pause between two restarts of a rolling upgrade. Unlike `cluster health`, it
 * notices replicas that are still catching up, and ignores problems that a restart does not make worse, such
 * as a failed backup.
 */

type StatusSource = Pick<AdminClient, 'clusterStatus' | 'listMembers' | 'listShards'>;

/** Says why no server should be stopped now, or returns null if one can be. */
export async function findReplicationProblem(admin: StatusSource): Promise<string | null> {
  const member = (await admin.listMembers()).find(({ reachable, lag }) => !reachable || lag > memberLagEntriesMax);
  if (member !== undefined) {
    return `placement member ${member.memberId} ${member.reachable ? 'is catching up' : 'does not respond'}`;
  }
  const { storesUnheard, shardsWithoutLeader, shardsUnderReplicated } = await admin.clusterStatus();
  const shards = (count: number): string => plural(count, 'shard has', 'shards have');
  if (storesUnheard) return 'not all stores have reported to the placement leader';
  if (shardsWithoutLeader > 0) return `${shards(shardsWithoutLeader)} no leader`;
  if (shardsUnderReplicated > 0) return `${shards(shardsUnderReplicated)} fewer healthy voters than required`;
  let behind = 0;
  for await (const { progress } of admin.listShards()) if (progress.some(({ pending }) => pending)) behind++;
  return behind > 0 ? `${shards(behind)} a replica that is catching up` : null;
}

/** Says why the stores at a host have not caught up, or returns null. A shard without a leader does not count. */
export async function findHostProblem(
  admin: Pick<AdminClient, 'listStores' | 'listShards'>,
  host: string,
): Promise<string | null> {
  const stores = (await admin.listStores()).filter(({ address }) => address.replace(/:\d+$/, '') === host);
  if (stores.length === 0)
    throw new CommandError(exitCodes.usage, `no store has the host ${host}: see \`skerry store list\``);
  let behind = 0;
  for (const { storeId, state } of stores) {
    if (state === StoreState.DISCONNECTED || state === StoreState.DOWN) return `store ${storeId} is not connected`;
    for await (const { route, progress } of admin.listShards('', storeId)) {
      const own = route?.shard?.replicas.find((replica) => replica.storeId === storeId);
      const { down = false, pending = false } = progress.find(({ replicaId }) => replicaId === own?.replicaId) ?? {};
      if (route?.leaderStoreId !== 0 && (down || pending)) behind++;
    }
  }
  return behind > 0 ? `${plural(behind, 'replica is', 'replicas are')} catching up` : null;
}

/** Polls until there is no problem. If the time runs out first, it fails with `code`. */
async function waitUntilSolved(
  findProblem: () => Promise<string | null>,
  withinMs: number,
  code: number,
): Promise<void> {
  const deadlineMs = performance.now() + withinMs;
  let reported: string | null = null;
  let healthyPolls = 0;
  for (;;) {
    let exitCode = code;
    const problem = await findProblem().catch((error: unknown) => {
      // The placement service may itself be restarting.
      if (chooseExitCode(error) !== exitCodes.unavailable) throw error;
      exitCode = exitCodes.unavailable;
      return describeError(error);
    });
    healthyPolls = problem === null ? healthyPolls + 1 : 0;
    if (healthyPolls >= replicationStablePolls) return;
    if (problem !== null && performance.now() >= deadlineMs) {
      throw new CommandError(exitCode, `after ${withinMs} ms, ${problem}: see \`skerry cluster health\``);
    }
    if (problem !== null && problem !== reported) message(`waiting: ${problem}`);
    reported = problem;
    await setTimeout(replicationPollMs);
  }
}

export function waitCommand(): Command {
  return adminCommand('wait')
    .description('wait until all placement members and replicas have caught up, so that one server can be stopped')
    .option(
      '--within <ms>',
      `give up with exit code ${exitCodes.unavailable}`,
      milliseconds(0),
      replicationWaitMsDefault,
    )
    .option(
      '--host <name>',
      `wait only for the replicas of the stores at this host; exit code ${exitCodes.failure} if they are still behind`,
    )
    .run(async (admin, { within, host }: { readonly within: number; readonly host?: string }) => {
      if (host !== undefined) {
        await waitUntilSolved(() => findHostProblem(admin, host), within, exitCodes.failure);
        await printLines({ replicated: true }, [`the replicas at ${host} have caught up`]);
        return;
      }
      await waitUntilSolved(() => findReplicationProblem(admin), within, exitCodes.unavailable);
      await print({ replicated: true }, 'all placement members and replicas have caught up\n');
    });
}
