import { setTimeout as sleep } from 'node:timers/promises';
import { plural } from '../../../base/plural.js';
import type { AdminClient } from '../../../client/index.js';
import type { ServerProcess } from '../../local_cluster/server_process.js';
import type { ShardView } from '../commands/shard_view.js';
import { write } from '../output.js';
import { electionWaitMsMax, leaderPollMs } from './limits.js';
import { formatShards, readShards } from './shard_table.js';

/**
 * Prints which shards elect a leader whenever a store exits, until `admin` fails or `signal` is aborted. It
 * polls the leaders all the time, because the balancer moves them too.
 */
export async function reportElections(
  admin: AdminClient,
  stores: readonly ServerProcess[],
  shards: readonly ShardView[],
  signal: AbortSignal,
): Promise<never> {
  const poll = (): Promise<ShardView[]> => sleep(leaderPollMs, admin, { signal }).then(readShards);
  const watched = new Set(stores);
  // Placement keeps naming a stopped store as the leader until another one reports.
  const forgetStopped = (shard: ShardView): ShardView =>
    stores.some(({ running, ready }) => !running && ready.storeId === shard.leaderStoreId)
      ? { ...shard, leaderStoreId: 0 }
      : shard;
  for (let before = shards; ;) {
    let after = await poll();
    for (const store of [...watched].filter(({ running }) => !running)) {
      watched.delete(store);
      const storeId = store.ready.storeId ?? 0;
      await write(`\nStore ${storeId} has stopped.\n`);
      const deadlineMs = performance.now() + electionWaitMsMax;
      while (after.map(forgetStopped).some(lacksLeader) && performance.now() < deadlineMs) after = await poll();
      await write(formatElections(storeId, before, after.map(forgetStopped)));
    }
    // A store that stopped during a report is compared with the same earlier leaders.
    if ([...watched].every(({ running }) => running)) before = after;
  }
}

function lacksLeader({ leaderStoreId }: ShardView): boolean {
  return leaderStoreId === 0;
}

/** Compares the leaders from before a store stopped with the present ones. */
function formatElections(stoppedId: number, before: readonly ShardView[], after: readonly ShardView[]): string {
  const leaders = new Map(before.map(({ shardId, leaderStoreId }) => [shardId, leaderStoreId]));
  const wasLed = ({ shardId }: ShardView): boolean => leaders.get(shardId) === stoppedId;
  const describe = (shard: ShardView): string => {
    if (lacksLeader(shard)) return 'has no leader: see skerry cluster health';
    if (wasLed(shard)) return 'elected a new leader';
    return leaders.get(shard.shardId) === shard.leaderStoreId ? 'kept its leader' : 'changed for another reason';
  };
  const summary = `It led ${after.filter(wasLed).length} of ${plural(after.length, 'shard')}:\n`;
  return `${summary}${formatShards(after, { title: 'RESULT', value: describe })}`;
}
