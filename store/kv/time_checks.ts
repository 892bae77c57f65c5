import { failedPrecondition, keyLocked, serverIsBusy, type TypedError } from '../../src/model/wire_errors.js';
import { isQueueNotification } from '../../src/net/wire/client_rows.js';
import type { ClusterClock } from '../clock/cluster_clock.js';
import { clockCheckMs, clockProblemMs } from '../clock/limits.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { ShardWrite } from '../shard/shard_write.js';
import { takesLocks } from '../transactions/keyed_step.js';

/** A write is rejected if its shard's time is ahead of the cluster time by more than this fraction of the TTL. */
const lifetimeLossMax = 0.25;

/** Rejects a write whose entries would expire early because the time is unknown or wrong. */
export function checkTime(clock: ClusterClock, machine: ShardStateMachine, write: ShardWrite): TypedError | null {
  if (machine.isAwaitingRepair && takesLocks(write.step)) return keyLocked();
  for (const mutation of write.mutations) {
    if (!clock.isVerified) {
      if (mutation.kind === 'set' && isQueueNotification(mutation.key, mutation.value)) continue;
      if ('expireInMs' in mutation && (mutation.expireInMs ?? 0) > 0) return clockUnverified();
    } else if ('expireInMs' in mutation && (mutation.expireInMs ?? 0) > 0) {
      if (clock.isStepping || clock.findDueStepMs() > 0) return serverIsBusy('clock_step', clockCheckMs);
    } else if ('expiresAtMs' in mutation && (mutation.expiresAtMs ?? 0) > 0) {
      const aheadMs = machine.aheadMs();
      if (aheadMs <= clockProblemMs) return null;
      const lifetimeMs = (mutation.expiresAtMs ?? 0) - clock.nowMs();
      if (lifetimeMs > 0 && aheadMs > lifetimeMs * lifetimeLossMax) return shardTimeAhead(machine.shardId, aheadMs);
    }
  }
  return null;
}

function clockUnverified(): TypedError {
  const problem = 'the store cannot write an entry with an expiry until a majority of the stores agrees on the time';
  return { ...serverIsBusy('clock_unverified', clockCheckMs), message: `${problem}; see \`skerry cluster health\`` };
}

export function shardTimeAhead(shardId: number, aheadMs: number): TypedError {
  const problem = `the time of shard ${shardId} is ${Math.ceil(aheadMs / 1000)} s ahead of the cluster time`;
  return failedPrecondition('SHARD_TIME_AHEAD', `${problem}: run \`skerry cluster repair-time\``);
}
