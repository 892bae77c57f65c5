import { setTimeout } from 'node:timers/promises';
import type { Command } from 'commander';
import { adminCommand } from '../command_context.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { timeRepairAttemptsMax, timeRepairPauseMs } from '../limits.js';
import { message, print } from '../output.js';
import { plural } from '../../../base/plural.js';

/** `skerry cluster repair-time` repeats the repair until no shard is ahead or its attempts are used up. */
export function repairTimeCommand(): Command {
  return adminCommand('repair-time')
    .description('set back the shards whose time is ahead of the cluster time; expired entries stay expired')
    .option(
      '--accept-clocks',
      'first make every store trust its current wall clock; check the clocks before you use this',
    )
    .run(async (admin, flags: { readonly acceptClocks?: boolean }) => {
      let result = await admin.repairTime({ acceptClocks: flags.acceptClocks === true });
      // Shards remain ahead if their leader changed or their store restarted during the repair.
      const isIncomplete = (): boolean => result.shardsAhead > 0 || result.unfinishedStoreIds.length > 0;
      for (let attempts = 1; isIncomplete() && attempts < timeRepairAttemptsMax; attempts++) {
        await setTimeout(timeRepairPauseMs);
        result = await admin.repairTime();
      }
      const { shardsAhead, unfinishedStoreIds, unverifiedStoreIds } = result;
      const problems = [
        shardsAhead > 0 && `${plural(shardsAhead, 'shard is', 'shards are')} still ahead`,
        unfinishedStoreIds.length > 0 && `these stores are down or did not finish: ${unfinishedStoreIds.join(', ')}`,
        unverifiedStoreIds.length > 0 && `these stores cannot verify the time: ${unverifiedStoreIds.join(', ')}`,
      ].filter((problem) => problem !== false);
      await print({ shardsAhead, unfinishedStoreIds, unverifiedStoreIds }, '');
      if (problems.length > 0) {
        throw new CommandError(
          exitCodes.failure,
          `${problems.join('; ')}; see \`skerry cluster health\`, then run this again`,
        );
      }
      message('no shard is ahead of the cluster time');
    });
}
