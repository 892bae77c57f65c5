import { Shard } from '../../src/gen/skerry/v1/meta.js';
import { type ReplicaSurvey, SurveyedReplica, type SurveyReplicas } from '../../src/gen/skerry/v1/placement.js';
import { replicaOn } from '../../src/model/shard_rules.js';
import { sessionFrameShardsMax } from '../limits.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { StoreParts } from '../store_parts.js';
import { applyLogTail, type LogTailOptions, pollUntil } from './log_tail.js';

type SurveyOptions = LogTailOptions & Pick<StoreParts, 'logger'>;

/** Describes the local replicas for the plan of a recovery, in parts. Without parts, the survey times out. */
export async function surveyReplicas(
  options: SurveyOptions,
  { surveyId, deadStoreIds, full }: SurveyReplicas,
): Promise<ReplicaSurvey[]> {
  const { replicas, runtime, logger } = options;
  if (full !== undefined) {
    const shardIds = full.fenceShardIds;
    if (shardIds.length > 0) logger.warn({ shardIds }, 'a recovery fences shards: their snapshots will be rejected');
    await replicas.fences.add(shardIds);
    await commitLogs(options, new Set(full.commitReplicaIds));
    // The keys of a replica that is being started would look lost.
    if (!(await pollUntil(runtime, () => !replicas.hasReserved))) {
      logger.warn({ surveyId }, 'cannot list the replicas for a recovery, because some are still being started');
      return [];
    }
  }
  const found = full === undefined ? listAffected(options, deadStoreIds) : listAll(options);
  for (const machine of replicas.quarantined()) found.push(describeReplica(options, machine, true));
  const parts: ReplicaSurvey[] = [];
  for (let at = 0; at === 0 || at < found.length; at += sessionFrameShardsMax) {
    const part = found.slice(at, at + sessionFrameShardsMax);
    parts.push({ surveyId, replicas: part, last: at + sessionFrameShardsMax >= found.length });
  }
  return parts;
}

async function commitLogs(options: SurveyOptions, replicaIds: ReadonlySet<number>): Promise<void> {
  const { replicas, logger } = options;
  // A fenced shard can have a leader, but that one commits nothing.
  const isHalted = (shardId: number): boolean => {
    const group = replicas.group(shardId);
    return group?.leaderId() === 0 || (group?.isLeader() === true && replicas.fences.has(shardId));
  };
  const chosen = [...replicas.machines()].filter(
    ({ shardId, replicaId }) => replicaIds.has(replicaId) && isHalted(shardId),
  );
  if (chosen.length === 0) return;
  await Promise.all(
    chosen.map(async (machine) => {
      const failure = await applyLogTail(options, machine);
      // The restart tries again, and reports the failure to placement.
      if (failure !== null) logger.warn({ shardId: machine.shardId, failure }, 'cannot apply a log for a recovery');
    }),
  );
  // The plan names the resulting epochs, so a power failure must not undo them.
  await replicas.engine.sync();
}

/** Lists the replicas of shards that have no leader or have a member on a dead store. */
function listAffected(options: SurveyOptions, deadStoreIds: readonly number[]): SurveyedReplica[] {
  return [...options.replicas.machines()].flatMap((machine) => {
    const group = options.replicas.group(machine.shardId);
    const hasLeader = group !== undefined && group.leaderId() !== 0;
    if (hasLeader && deadStoreIds.every((id) => replicaOn(machine.shard, id) === undefined)) return [];
    return describeReplica(options, machine, machine.phase !== 'normal' || group === undefined);
  });
}

function listAll(options: SurveyOptions): SurveyedReplica[] {
  const { replicas } = options;
  const found = [...replicas.machines()].map((machine): SurveyedReplica => {
    const replica = describeReplica(options, machine, !machine.hasRows);
    // A displaced replica only votes, like an empty one. Its rows are listed as a remnant.
    if (machine.phase === 'displaced')
      return { ...replica, shard: Shard.fromPartial({ shardId: machine.shardId }), isWaiting: true };
    const isWaiting = machine.phase === 'uninitialized' || machine.phase === 'installing';
    const isServing = replicas.group(machine.shardId)?.isLeader() === true && machine.applied.term === replica.term;
    return { ...replica, isWaiting, isServing, retainMs: machine.state.history?.retainMs ?? 0 };
  });
  for (const [shardId, { replicaId }] of replicas.tombstones.entries())
    found.push(SurveyedReplica.fromPartial({ replicaId, shard: { shardId }, unusable: true }));
  for (const { replicaId, shard, appliedIndex, appliedTerm: term, hasOwnPosition } of replicas.remnants.list()) {
    const position = { term, lastTerm: term, lastIndex: appliedIndex, commitIndex: appliedIndex, appliedIndex };
    found.push({ replicaId, shard, ...position, unusable: false, isRemnant: true, hasOwnPosition });
  }
  return found;
}

function describeReplica(
  { raftLog }: SurveyOptions,
  { shardId, replicaId, shard, applied }: ShardStateMachine,
  unusable: boolean,
): SurveyedReplica {
  const log = raftLog.group(shardId);
  const lastIndex = log?.lastIndex() ?? 0;
  const lastTerm = log?.term(lastIndex) ?? 0;
  const hardState = log?.hardState;
  return {
    replicaId,
    shard,
    term: hardState?.term ?? 0,
    lastIndex,
    lastTerm: typeof lastTerm === 'number' ? lastTerm : 0,
    commitIndex: Math.max(hardState?.commit ?? 0, applied.index),
    appliedIndex: applied.index,
    unusable: unusable || typeof lastTerm !== 'number',
  };
}
