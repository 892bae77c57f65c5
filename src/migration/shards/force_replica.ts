import { applyLogTail } from '../../../store/replicas/log_tail.js';
import { blockedError, type RecoveryBlocker, type ReplicaRecovery } from '../../../store/replicas/replica_recovery.js';
import { restartReplica } from '../../../store/replicas/restart_replica.js';
import { readTailChanges } from '../../../store/replicas/tail_changes.js';
import { getEpoch } from '../../../store/shard/descriptor.js';
import type { ShardStateMachine } from '../../../store/shard/shard_state_machine.js';
import type { GroupLog } from '../../consensus/log/segmented_group.js';
import { ReplicaRole } from '../../gen/skerry/v1/meta.js';
import type { ForceReplica } from '../../gen/skerry/v1/placement.js';
import { failedPrecondition, shardNotFound, type TypedError } from '../../model/wire_errors.js';
import { ConfChangeType, decodeConfChange } from '../../raft/confchange/conf_change.js';
import { EntryType } from '../../raft/message.js';

/**
 * Finishes a recovery that was planned below cluster version 12, which restarts a replica with its range and version.
 * Resolves with null if the replica is now the only member, or already has that epoch or a later one.
 */
export function forceReplica(
  recovery: ReplicaRecovery,
  { shardId, replicaId, epoch, term }: ForceReplica,
): Promise<TypedError | null> {
  const { options } = recovery;
  const { replicas, raftLog } = options;
  return recovery.runExclusively(shardId, async () => {
    const machine = replicas.machine(shardId);
    const log = raftLog.group(shardId);
    if (machine?.replicaId !== replicaId || epoch === undefined || log === undefined) return shardNotFound(shardId);
    if (getEpoch(machine.shard).confVer >= epoch.confVer) return null;
    const blocker =
      recovery.findBlocker(machine, log, term, false) ??
      findStateBlocker(machine) ??
      (await removesReplica(machine, log)) ??
      (await applyLogTail(options, machine)) ??
      findStateBlocker(machine);
    if (blocker !== null) return blockedError(machine, blocker);
    const { version } = getEpoch(machine.shard);
    if (version > epoch.version) return failedPrecondition('FORCE_VERSION', 'its log contained a split or a merge');
    const soleVoter = { replicaId, storeId: replicas.storeId, role: ReplicaRole.VOTER };
    const shard = { ...machine.shard, epoch, replicas: [soleVoter] };
    await restartReplica(options, machine, [shard], { index: log.lastIndex() + 1, term });
    return null;
  });
}

function findStateBlocker({ phase, isMerging }: ShardStateMachine): RecoveryBlocker | null {
  if (phase !== 'normal') return 'FORCE_NOT_RUNNING';
  return isMerging ? 'FORCE_MERGING' : null;
}

/** Whether the unapplied end of the log would remove this replica, perhaps the last copy, from its shard. */
async function removesReplica(
  { applied, replicaId, shard }: ShardStateMachine,
  log: GroupLog,
): Promise<RecoveryBlocker | null> {
  const isLeaving = shard.replicas.some((r) => r.replicaId === replicaId && r.role === ReplicaRole.OUTGOING_VOTER);
  const entries = await readTailChanges(log, applied.index);
  if (entries === null) return 'FORCE_LOG_UNAVAILABLE';
  for (const { type, data } of entries) {
    const change = type === EntryType.EntryNormal ? null : decodeConfChange(data);
    if (change === null) continue;
    const isRemoved = change.changes.some((c) => c.replicaId === replicaId && c.type === ConfChangeType.RemoveNode);
    if (isRemoved || (isLeaving && change.changes.length === 0)) return 'FORCE_REMOVED_BY_LOG';
  }
  return null;
}
