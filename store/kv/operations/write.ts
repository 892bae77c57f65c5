import { diskFull, serverIsBusy, type TypedError } from '../../../src/model/wire_errors.js';
import { isOnlyCopy } from '../../../src/model/shard_rules.js';
import { decodeWriteCommand } from '../../../src/net/wire/kv_codec.js';
import { mutationSize } from '../../../src/net/wire/mutation_codec.js';
import { authorizeWrite } from '../../access/key_authorization.js';
import type { ClusterClock } from '../../clock/cluster_clock.js';
import type { RevisionBounds } from '../../clock/revision_bounds.js';
import type { StaleGuards } from '../../collections/stale_guards.js';
import { nearDiskWatchMs } from '../../disk_watch.js';
import type { RestoredReplicas } from '../../history/restored_replicas.js';
import { busyRetryAfterMs, writeBytesMax } from '../../limits.js';
import { mirrorError } from '../../mirror/shard_mirror.js';
import type { Replicas } from '../../replicas/replicas.js';
import { addsData } from '../../shard/adds_data.js';
import type { ShardStateMachine } from '../../shard/shard_state_machine.js';
import { ShardWrite } from '../../shard/shard_write.js';
import type { StoreParts } from '../../store_parts.js';
import type { Reservations } from '../../transactions/reservations.js';
import { checkWrite, writeTooLarge } from '../kv_checks.js';
import type { KvWrites } from '../kv_writes.js';
import type { SessionArchiver } from '../session_archiver.js';
import type { SessionQuota } from '../session_quota.js';
import type { ShardOperation } from '../shard_operation.js';
import { checkTime } from '../time_checks.js';

/**
 * A write that waits for space fails with `diskFull` once it has less than this time left, so that its caller learns
 * the cause. The time exceeds the longest backoff of the clients, which go on retrying.
 */
const spaceWaitMsMin = 500;

export interface WriteParts extends Pick<StoreParts, 'memory'> {
  readonly restored: Pick<RestoredReplicas, 'awaitsTimeline'>;
  readonly clock: ClusterClock;
  readonly replicas: Replicas;
  readonly revisionBounds: RevisionBounds;
  readonly reservations: Reservations;
  readonly sessionArchiver: SessionArchiver;
  readonly sessionQuota: SessionQuota;
  readonly staleGuards: StaleGuards;
  readonly writes: KvWrites;
  readonly isDiskFull: () => boolean;
  readonly reserveSpace: (bytes: number) => boolean;
}

/** A write to one shard, or a step of a transaction. */
export function writeOperation(parts: WriteParts): ShardOperation<ShardWrite> {
  const { clock, revisionBounds, reservations, sessionArchiver, sessionQuota, writes } = parts;
  return {
    isLeaderOnly: true,
    forwardedFor: 'everyone',
    precheck: ({ body }) => (body.length > writeBytesMax ? writeTooLarge() : null),
    decode: ({ body }, { shardKeys }) => new ShardWrite(decodeWriteCommand(body), shardKeys),
    authorize: (write, machine, permissions) => authorizeWrite(permissions, machine, write, revisionBounds),
    validate: (write, machine, _permissions, timeoutMs) =>
      checkWrite(machine.shard, machine.shardKeys, write, revisionBounds) ??
      checkDamage(parts, machine, write) ??
      checkTime(clock, machine, write) ??
      checkRestore(parts, machine, write) ??
      sessionQuota.check(machine.state.sessions, write) ??
      checkSpace(parts, machine, write, timeoutMs),
    cost: (write) => (isUnthrottledStep(write) ? write.mutations.length : Math.max(1, write.mutations.length)),
    bypassesRateLimit: isUnthrottledStep,
    run(write, call, permissions, following) {
      call.permissions = permissions;
      sessionArchiver.archiveSurplus(call.machine);
      const step = write.step?.content;
      if (step?.$case === 'reserve') reservations.execute(call, step.value);
      else if (call.machine.state.guards === null) writes.start(call, write, following);
      else parts.staleGuards.examine(call, write, following, () => writes.start(call, write, following));
    },
  };
}

/** Of a transaction's steps, only a prepare is throttled. Delaying later ones would keep its keys locked. */
function isUnthrottledStep({ step }: ShardWrite): boolean {
  return step !== null && step.content.$case !== 'prepare';
}

/** A damaged shard accepts only the steps that finish a transaction, so that no intact key stays locked. */
function checkDamage({ replicas }: WriteParts, machine: ShardStateMachine, write: ShardWrite): TypedError | null {
  if (!machine.isDamaged || write.mutations.length + write.checkKeys.length === 0) return null;
  return replicas.findDamageError(machine.shardId);
}

/** A mirror that has outlived a restore must not continue from a cursor that the shard has not reached. */
function checkRestore(
  { restored }: WriteParts,
  machine: ShardStateMachine,
  { command }: ShardWrite,
): TypedError | null {
  if (command.mirror === undefined) return null;
  const { mirror } = machine.state;
  if (restored.awaitsTimeline(machine)) return serverIsBusy('restore', busyRetryAfterMs);
  return mirror?.predatesTimeline === true ? mirrorError('fenced', mirror) : null;
}

function measureWrite({ mutations }: ShardWrite): number {
  let bytes = 0;
  for (const mutation of mutations) bytes += mutationSize(mutation);
  return bytes;
}

function checkSpace(
  { replicas, memory, isDiskFull, reserveSpace }: WriteParts,
  { shardId, shard, replicaId }: ShardStateMachine,
  write: ShardWrite,
  timeoutMs: number,
): TypedError | null {
  if (replicas.engine.writeBacklogBytes > memory.operations.bytesMax) {
    return serverIsBusy('engine_write_backlog', busyRetryAfterMs);
  }
  if (!reserveSpace(measureWrite(write)) && !isDiskFull() && addsData(write.mutations)) {
    return timeoutMs < spaceWaitMsMin ? diskFull(replicas.storeId) : serverIsBusy('disk_space', nearDiskWatchMs);
  }
  const isFull = isDiskFull() || replicas.group(shardId)?.needsFullDisk() === true;
  if (!isFull || !addsData(write.mutations)) return null;
  if (isDiskFull()) {
    const error = diskFull(replicas.storeId);
    return isOnlyCopy(shard, replicaId)
      ? {
          ...error,
          message: `the disk of store ${replicas.storeId} is nearly full: delete data, or free other space on it`,
        }
      : error;
  }
  const message = `the disks of other stores of shard ${shardId} are nearly full: delete data, or add a store`;
  return { ...diskFull(replicas.storeId), message };
}
