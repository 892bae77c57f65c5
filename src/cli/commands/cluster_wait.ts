import { setTimeout } from 'node:timers/promises';
import type { Command } from 'commander';
import { plural } from '../../base/plural.js';
import type { AdminClient } from '../../client/index.js';
import { adminCommand, wholeNumber } from '../command_context.js';
import { chooseExitCode, CommandError, describeError, exitCodes } from '../command_errors.js';
import { memberLagEntriesMax, replicationPollMs, replicationStablePolls, replicationWaitMsDefault } from '../limits.js';
import { message, print } from '../output.js';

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

async function waitForReplication(admin: StatusSource, withinMs: number): Promise<void> {
  const deadlineMs = performance.now() + withinMs;
  let reported: string | null = null;
  let healthyPolls = 0;
  for (;;) {
    const problem = await findReplicationProblem(admin).catch((error: unknown) => {
      // The placement service may itself be restarting.
      if (chooseExitCode(error) !== exitCodes.unavailable) throw error;
      return describeError(error);
    });
    healthyPolls = problem === null ? healthyPolls + 1 : 0;
    if (healthyPolls >= replicationStablePolls) return;
    if (problem !== null && performance.now() >= deadlineMs) {
      throw new CommandError(exitCodes.unavailable, `after ${withinMs} ms, ${problem}: see \`skerry cluster health\``);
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
      wholeNumber(0),
      replicationWaitMsDefault,
    )
    .run(async (admin, { within }: { readonly within: number }) => {
      await waitForReplication(admin, within);
      await print({ replicated: true }, 'all placement members and replicas have caught up\n');
    });
}
