import { epochNotMatch, notLeader, serverIsBusy, shardNotFound, type TypedError } from '../../src/model/wire_errors.js';
import { Consistency } from '../../src/gen/skerry/v1/kv.js';
import type { Epoch, Shard } from '../../src/gen/skerry/v1/meta.js';
import type { DropReason, Group, ReadFailure } from '../../src/consensus/host/host.js';
import type { WireOp } from '../../src/net/wire/kv_codec.js';
import { busyRetryAfterMs, epochShardsMax } from '../limits.js';
import { mirrorError } from '../mirror/shard_mirror.js';
import type { Replicas } from '../replicas/replicas.js';
import { getEpoch } from '../shard/descriptor.js';
import type { ReadObstacle, ShardStateMachine } from '../shard/shard_state_machine.js';
import type { KvCall } from './kv_call.js';

/** Decides whether this replica may serve an operation, and builds the routing errors if it may not. */

/** The fields that decide which replica may serve a read. */
export type OpDemand = Pick<WireOp, 'consistency' | 'maxStalenessMs'>;

/**
 * Whether this replica can serve the epoch by which the operation was routed. The version must be equal, and
 * the operation's confVer must not be older. A replica that lags behind a membership change may thus serve a
 * client that already knows of it. An operation without an epoch is not checked.
 */
export function routedByEpoch(op: WireOp, epoch: Epoch): boolean {
  if (op.confVer === 0 && op.version === 0) return true;
  return op.version === epoch.version && op.confVer >= epoch.confVer;
}

/** Whether the consistency that a read asks for requires the leader. */
export function readsAtLeader({ consistency }: OpDemand): boolean {
  return consistency !== Consistency.STALE && consistency !== Consistency.FOLLOWER;
}

/** Returns the staleness that a read tolerates in milliseconds, or 0 if it states no bound. */
export function stalenessBoundMs({ consistency, maxStalenessMs = 0 }: OpDemand): number {
  return consistency === Consistency.FOLLOWER ? maxStalenessMs : 0;
}

/** Returns the error for a read that a replica cannot serve now. */
export function unreadableError(machine: ShardStateMachine, obstacle: ReadObstacle): TypedError {
  switch (obstacle) {
    case 'installing':
      return serverIsBusy('snapshot', busyRetryAfterMs);
    case 'absent':
      return shardNotFound(machine.shardId);
    case 'merging':
      return serverIsBusy('shard_merging', busyRetryAfterMs);
    case 'incomplete':
      return mirrorError('incomplete', machine.state.mirror);
  }
}

/** Returns the error for a read whose leader could not be confirmed. */
export function readError(machine: ShardStateMachine, group: Group, { reason, leaderId }: ReadFailure): TypedError {
  if (reason === 'busy') return serverIsBusy('shard_reads', busyRetryAfterMs);
  return leaderError(machine, group, reason === 'timeout' ? 0 : leaderId);
}

/** Returns EpochNotMatch with this shard and its right-hand neighbours, which may have been split from it. */
export function epochError(replicas: Pick<Replicas, 'machine' | 'ranges'>, machine: ShardStateMachine): TypedError {
  const { shard } = machine;
  if (machine.phase === 'removed') return shardNotFound(shard.shardId);
  const shards: Shard[] = [shard];
  let endKey = shard.endKey;
  while (endKey.length > 0 && shards.length < epochShardsMax) {
    const next = replicas.ranges.find(shard.keyspaceId, endKey);
    const neighbour = next === undefined ? undefined : replicas.machine(next.shardId)?.shard;
    if (neighbour === undefined || getEpoch(neighbour).version <= 1) break;
    shards.push(neighbour);
    endKey = neighbour.endKey;
  }
  return epochNotMatch(shards);
}

/** Returns NotLeader with the leader and its store, if they are known. */
export function leaderError(
  machine: ShardStateMachine,
  group: Group | undefined,
  leaderId = group?.leaderId() ?? 0,
): TypedError {
  const storeId = machine.findHost(leaderId);
  return notLeader(machine.shardId, { replicaId: storeId === 0 ? 0 : leaderId, storeId }, group?.term() ?? 0);
}

/** Returns the error for an operation whose proposal can never commit. */
export function droppedError({ machine, group }: KvCall, reason: DropReason, leaderId: number): TypedError {
  switch (reason) {
    case 'notLeader':
    case 'stopped':
      return leaderError(machine, group, leaderId);
    case 'busy':
      return serverIsBusy('shard_proposals', busyRetryAfterMs);
    case 'transferring':
      return serverIsBusy('leader_transfer', busyRetryAfterMs);
    case 'confChangePending':
    case 'behind':
    case 'rejected':
      return serverIsBusy(`proposal_${reason}`, busyRetryAfterMs);
  }
}
