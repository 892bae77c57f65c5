import type {
  Decision as WireDecision,
  GetBalanceResponse,
  GetDrainResponse,
  VerifyShardResponse,
} from '../../src/gen/skerry/v1/admin.js';
import { ReplicaCheckState, VerifyOutcome } from '../../src/gen/skerry/v1/admin.js';
import { describeBlockingReason, type BlockingReason } from '../planning/blocking_reason.js';
import { patrolPerTickMax } from '../limits.js';
import { allSchedulers } from '../planning/schedulers/all_schedulers.js';
import type { Decision } from '../planning/explain.js';
import { timeoutError } from '../leader/leader_call.js';
import { catchUp, type LeaderContext } from '../calls/unary.js';
import { rejectPrecondition, TypedFailure } from '../typed_failure.js';
import { storeToWire } from '../calls/convert.js';
import { serverIsBusy } from '../../src/model/wire_errors.js';
import type { ReplicaVerdict, ScrubVerdict } from '../scrub/verdict.js';

/** Admin responses that need the leader's view. */

export function decisionsToWire(ctx: LeaderContext, decisions: readonly Decision[]): { decisions: WireDecision[] } {
  const { nowMs } = ctx.work.view;
  return {
    decisions: decisions.map(({ by, proposal, blocker }) => ({
      by,
      wants: proposal,
      heldBy: blocker?.kind ?? '',
      detail: blocker === null ? '' : describeBlockingReason(blocker, nowMs),
      looksAgainMs: Math.ceil(pollIntervalMs(ctx, by, blocker)),
    })),
  };
}

/**
 * Estimates when a decision is next evaluated: schedulers every round, throttled checks every tick, and other
 * checks once per patrol.
 */
function pollIntervalMs({ member, work }: LeaderContext, by: string, blocker: BlockingReason | null): number {
  const { patrolIntervalMs, scheduleIntervalMs } = member.options.settings;
  if (blocker?.kind === 'resting') return Math.max(0, blocker.untilMs - work.view.nowMs);
  if (allSchedulers.some(({ name }) => name === by)) return scheduleIntervalMs;
  if (by === 'operator' || blocker?.kind === 'limit') return patrolIntervalMs;
  return Math.ceil(member.state.shards.size / patrolPerTickMax) * patrolIntervalMs;
}

/** Returns the progress of a store's drain or transition into maintenance. */
export function drainStatus({ member, work }: LeaderContext, storeId: number): Omit<GetDrainResponse, 'error'> {
  const store = member.state.stores.find(storeId);
  const progress = work.monitor.measureDrain(storeId);
  if (progress === null)
    rejectPrecondition('NOT_DRAINING', `store ${storeId} is neither being drained nor in maintenance`);
  const { left, perSecond, remainingMs, copies } = progress;
  return {
    store: storeToWire(store, member.state, work.view),
    ...left,
    measured: perSecond !== null,
    leadersPerS: perSecond?.leaders ?? 0,
    replicasPerS: perSecond?.replicas ?? 0,
    bytesPerS: perSecond?.bytes ?? 0,
    remainingMs: remainingMs ?? undefined,
    progress: copies,
  };
}

export async function balanceStatus(ctx: LeaderContext): Promise<Omit<GetBalanceResponse, 'error'>> {
  const { member, work } = ctx;
  // A deposed leader would not know of a store that has joined its successor.
  await catchUp(ctx);
  const balance = await member.paced.run(work.monitor.balance.measure());
  if (member.leading !== work) throw timeoutError(ctx);
  const { isBalanced, replicas, leaders, copies, remainingMs, obstacles } = balance;
  return {
    balanced: isBalanced,
    replicas,
    leaders,
    bytes: copies.totalBytes - copies.copiedBytes,
    remainingMs: remainingMs ?? undefined,
    progress: copies,
    obstacles: decisionsToWire(ctx, obstacles).decisions,
  };
}

const outcomes: Readonly<Record<ScrubVerdict['outcome'], VerifyOutcome>> = {
  consistent: VerifyOutcome.CONSISTENT,
  inconsistent: VerifyOutcome.INCONSISTENT,
  unchecked: VerifyOutcome.UNCHECKED,
};

const states: Readonly<Record<ReplicaVerdict['state'], ReplicaCheckState>> = {
  agrees: ReplicaCheckState.AGREES,
  odd: ReplicaCheckState.ODD,
  differs: ReplicaCheckState.DIFFERS,
  unchecked: ReplicaCheckState.UNCHECKED,
};

/** Checks the consistency of a shard's replicas now, and returns the verdict. */
export async function verifyShard(ctx: LeaderContext, shardId: number): Promise<Omit<VerifyShardResponse, 'error'>> {
  ctx.member.state.shards.find(shardId);
  const check = ctx.work.scrubber.request(shardId);
  if (check === null) throw new TypedFailure(serverIsBusy('placement.scrub_requests', 1_000));
  await ctx.until(() => check.verdict !== null);
  const { verdict } = check;
  if (verdict === null) throw timeoutError(ctx);
  const replicas = verdict.replicas.map((replica) => ({ ...replica, state: states[replica.state] }));
  return { shardId, outcome: outcomes[verdict.outcome], index: verdict.index, replicas };
}
