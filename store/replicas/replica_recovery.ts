import { randomInt } from '../../src/base/runtime.js';
import {
  type TypedError,
  failedPrecondition,
  recoveryOutdatedReason,
  shardNotFound,
} from '../../src/model/wire_errors.js';
import { timelineIdEnd } from '../../src/model/timeline.js';
import type {
  DiscardReplica,
  RenewShard,
  ReplicaSurvey,
  RestartReplica,
  SurveyReplicas,
} from '../../src/gen/skerry/v1/placement.js';
import type { GroupLog } from '../../src/consensus/log/segmented_group.js';
import { getEpoch, sameEpoch } from '../shard/descriptor.js';
import { proposeAdmin } from '../shard/own_proposals.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import { applyLogTail } from './log_tail.js';
import { surveyReplicas } from './replica_survey.js';
import { restartRemnant, restartReplica, type RestartOptions } from './restart_replica.js';

/**
 * Unsafe recovery: a shard that has permanently lost its quorum restarts from one surviving replica (`skerry
 * recover`, INV-47). This is the only place where a store gives up Raft's guarantees, and it happens only at
 * an administrator's request.
 *
 * 1. The whole log is treated as committed and is applied (log_tail.ts).
 * 2. One engine batch is written and synced. It makes this replica the shard's only member, with the epoch
 *    that placement chose, at position (last index + 1, the given term). If the replica keeps only some of
 *    its keys, the batch deletes the others, and can create new shards as a split does (restart_replica.ts).
 * 3. The peer restarts from that record. Its log is reset to start there (prepareLog), as after a snapshot.
 *
 * Step 2 is the commit point. After a crash before it, the replica is unchanged and placement retries. After
 * a later crash, startup finds the record and performs step 3. To other replicas, it looks as if this one had
 * installed a snapshot at that position.
 *
 * The whole log is applied because its uncommitted suffix may contain writes that the lost majority had
 * committed and acknowledged. Entries that were never committed may thus be applied too, as after any
 * election that this replica could have won. Retries of them are deduplicated (INV-44).
 *
 * The old group cannot interfere with the new one, for these reasons:
 *
 * - The old replica ids are no longer members, so their messages are ignored. Members that are added later
 *   have new ids and start from a snapshot.
 * - The term is above every term that the old group can have reached, so no other log contains the position
 *   (last index + 1, term).
 * - The confVer is above every one that the old group can have had, so routes, reports and stale-replica
 *   checks can distinguish the two.
 *
 * This is unsafe if the old majority is still running somewhere. Its stores must therefore be down, and
 * placement first removes them from the cluster.
 */
type ReplicaRecoveryOptions = RestartOptions;

/** Why a replica cannot be recovered, by error reason. `skerry recover status` shows these texts. */
const blockerTexts = {
  FORCE_NOT_RUNNING: 'it is not running',
  FORCE_HAS_LEADER: 'its shard has a leader and needs no recovery',
  FORCE_MERGING: 'a merge of its shard is in progress',
  FORCE_TERM: 'its Raft term is not below the term that placement chose',
  FORCE_LOG_UNAVAILABLE: 'the end of its Raft log cannot be read',
  FORCE_NOT_APPLIED: 'it did not apply the rest of its Raft log in time',
  FORCE_REMOVED_BY_LOG: 'its Raft log contains its own removal from the shard',
} as const;

export type RecoveryBlocker = keyof typeof blockerTexts;

export class ReplicaRecovery {
  readonly options: ReplicaRecoveryOptions;
  /** Shards that are being recovered. A command may be delivered twice. */
  readonly #inProgress = new Set<number>();

  constructor(options: ReplicaRecoveryOptions) {
    this.options = options;
  }

  survey(request: SurveyReplicas): Promise<ReplicaSurvey[]> {
    return surveyReplicas(this.options, request);
  }

  /** Resolves with null if the parts run, now or since an earlier command. */
  restart({
    shardId,
    replicaId,
    epoch,
    parts,
    term,
    isDisplaced,
    isRemnant,
    retainMs,
  }: RestartReplica): Promise<TypedError | null> {
    const { replicas, raftLog } = this.options;
    const fromRemnant = isRemnant === true ? parts[0] : undefined;
    return this.runExclusively(fromRemnant?.shardId ?? shardId, async () => {
      if (parts.some((part) => this.#findVersion(part.shardId) >= getEpoch(part).version)) return null;
      if (fromRemnant !== undefined)
        return (await restartRemnant(this.options, replicaId, fromRemnant, retainMs)) ? null : outdatedError(shardId);
      const machine = replicas.machine(shardId);
      const log = raftLog.group(shardId);
      if (machine?.replicaId !== replicaId || log === undefined) return outdatedError(shardId);
      const isUnchanged = (): boolean =>
        replicas.machine(shardId) === machine && machine.hasRows && sameEpoch(machine.shard.epoch, epoch);
      if (!isUnchanged()) return outdatedError(shardId);
      const blocker = this.findBlocker(machine, log, term, isDisplaced) ?? (await applyLogTail(this.options, machine));
      if (blocker !== null) return blockedError(machine, blocker);
      if (!isUnchanged()) return outdatedError(shardId);
      await restartReplica(this.options, machine, parts, { index: log.lastIndex() + 1, term }, retainMs);
      return null;
    });
  }

  /** Proposes the renewal if this store leads the shard. Placement repeats it until a report shows it. */
  renew({ shardId, version, newEpoch, marks, startsTimeline }: RenewShard): TypedError | null {
    const { replicas, runtime, logger } = this.options;
    const group = replicas.group(shardId);
    if (group === undefined) return shardNotFound(shardId);
    if (!group.isLeader()) return null;
    const current = this.#findVersion(shardId);
    if (current > version) return current >= (newEpoch?.version ?? 0) ? null : outdatedError(shardId);
    const value = { version, newEpoch, marks, timelineId: startsTimeline ? randomInt(runtime, 1, timelineIdEnd) : 0 };
    proposeAdmin(group, { $case: 'renew', value }, ({ status }) =>
      logger.warn({ shardId, newEpoch, status }, 'proposed a new version of a shard for a recovery'),
    );
    return null;
  }

  /** Resolves with null once the replica is durably gone. */
  async discard({ shardId, replicaId }: DiscardReplica): Promise<TypedError | null> {
    const { replicas } = this.options;
    if (replicas.findLocalMachine(shardId, replicaId) === undefined) return null;
    const isGone = await replicas.destroy([{ shardId, replicaId }], { kind: 'discarded' });
    return isGone ? null : failedPrecondition('REPLICA_BUSY', `replica ${replicaId} cannot be destroyed right now`);
  }

  async runExclusively(shardId: number, run: () => Promise<TypedError | null>): Promise<TypedError | null> {
    if (this.#inProgress.has(shardId)) return failedPrecondition('FORCE_UNDER_WAY');
    this.#inProgress.add(shardId);
    try {
      return await run();
    } finally {
      this.#inProgress.delete(shardId);
    }
  }

  #findVersion(shardId: number): number {
    return this.options.replicas.machine(shardId)?.shard.epoch?.version ?? 0;
  }

  findBlocker(
    { shardId }: ShardStateMachine,
    log: GroupLog,
    term: number,
    mayHaveLeader: boolean,
  ): RecoveryBlocker | null {
    const group = this.options.replicas.group(shardId);
    if (group === undefined) return 'FORCE_NOT_RUNNING';
    if (group.leaderId() !== 0 && !mayHaveLeader) return 'FORCE_HAS_LEADER';
    return (log.hardState?.term ?? 0) < term ? null : 'FORCE_TERM';
  }
}

export function blockedError({ shardId, replicaId }: ShardStateMachine, blocker: RecoveryBlocker): TypedError {
  const subject = `replica ${replicaId} of shard ${shardId}`;
  return failedPrecondition(blocker, `${subject} cannot be recovered: ${blockerTexts[blocker]} (${blocker})`);
}

function outdatedError(shardId: number): TypedError {
  return failedPrecondition(recoveryOutdatedReason, `shard ${shardId} has changed since the plan: create a new plan`);
}
