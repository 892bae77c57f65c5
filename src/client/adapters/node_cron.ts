import type { RunCoordinator } from 'node-cron';
import type { Kv } from '../index.js';

/**
 * A run coordinator for node-cron, which lets only one of several processes execute each run of a job.
 *
 *     import cron from 'node-cron';
 *     import { runCoordinator } from 'skerry/adapters/node-cron';
 *
 *     cron.setRunCoordinator(runCoordinator(kv.at('cron')));
 *     cron.schedule('0 3 * * *', report, { name: 'report', distributed: true });
 *
 * Each run is executed at most once. Limitations of the node-cron interface:
 * - If the chosen process crashes, or never learns that it was chosen, the run is skipped.
 * - A run that takes longer than the job's interval can overlap with the next run in another process. To
 *   prevent that, acquire `kv.lock(name, { wait: false })` in the job, and write with `holding(lock)`.
 *
 * The clocks of the processes must agree to within the job's `distributedLease` (30 seconds).
 */
export function runCoordinator(kv: Kv): RunCoordinator {
  // The process that creates a run's entry executes the run. The entry is not deleted afterwards, because a
  // process with a slow clock would create it again. So would a partitioned process that retried for longer
  // than the TTL, which the timeout prevents.
  return {
    shouldRun: async (run, ttlMs) => {
      const timeoutMs = Math.min(ttlMs / 2, 10_000);
      return (await kv.create(run, true, { expireIn: ttlMs, timeoutMs })) !== null;
    },
  };
}
