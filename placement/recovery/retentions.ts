import type { ShardRecovery } from './recovery_plan.js';
import type { SurvivingReplica } from './shard_groups.js';

/**
 * Gives each restarted shard the history retention of its keyspace. Only the shards store it, and a surviving
 * replica may have missed its last change. The shards that still have a leader have not, so they decide. Without
 * any, the restarted replicas do. Among those, the longest retention wins, because it deletes nothing.
 */
export function addRetentions(
  recoveries: readonly ShardRecovery[],
  replicas: readonly SurvivingReplica[],
): ShardRecovery[] {
  const restartedIds = new Set(
    recoveries.flatMap(({ record: { range } }) => (range?.action.kind === 'restart' ? range.from.replicaId : [])),
  );
  const ofLeaders = new Map<number, number>();
  const ofRestarted = new Map<number, number>();
  for (const { replica } of replicas) {
    const { replicaId, shard, retainMs, isServing = false } = replica;
    const longest = restartedIds.has(replicaId) ? ofRestarted : isServing ? ofLeaders : undefined;
    if (shard === undefined || retainMs === undefined) continue;
    longest?.set(shard.keyspaceId, Math.max(retainMs, longest.get(shard.keyspaceId) ?? 0));
  }
  return recoveries.map((recovery) => {
    const { record } = recovery;
    const { range } = record;
    if (range?.action.kind !== 'restart') return recovery;
    const retainMs = ofLeaders.get(range.keyspaceId) ?? ofRestarted.get(range.keyspaceId);
    return retainMs === undefined ? recovery : { ...recovery, record: { ...record, range: { ...range, retainMs } } };
  });
}
