import { deadlineSlackMs, dropConfirmationMs, dropConfirmationMsMin, dropReminderMs } from '../limits.js';
import type { LeaderContext } from './unary.js';

/**
 * Waits until the stores have stopped serving a dropped keyspace, and returns those that have not confirmed it.
 *
 * Stores serve without placement, so the commit of a drop does not stop them. The wait is bounded, because
 * a keyspace whose stores are lost must still be dropped. It covers all stores, because the state no longer
 * says which of them had replicas, and a new leader has never known.
 */
export async function confirmDrop(ctx: LeaderContext, keyspaceId: number): Promise<number[]> {
  const { member, work, until } = ctx;
  const unconfirmed = new Set(member.state.stores.withoutTombstones().map(({ storeId }) => storeId));
  const mayConfirm = (storeId: number): boolean => work.view.isConnected(storeId) || !work.view.isWarmedUp();
  const isSettled = (): boolean => member.leading !== work || ![...unconfirmed].some(mayConfirm);
  const reserveMs = Math.max(0, ctx.remainingMs() - findConfirmationWaitMs(ctx.remainingMs()));
  /** The remaining time of the call at which the wait ends. */
  const findEndMs = (): number => Math.max(reserveMs, ctx.remainingMs() - dropConfirmationMs);
  let endMs = findEndMs();
  while (!isSettled() && ctx.remainingMs() > endMs) {
    // The stores may need several seconds to find a new leader.
    if (!work.view.isWarmedUp()) endMs = findEndMs();
    for (const storeId of unconfirmed) {
      work.announceDrop(storeId, keyspaceId, [], () => {
        unconfirmed.delete(storeId);
        member.waiters.notify();
      });
    }
    await until(isSettled, Math.min(dropReminderMs, Math.ceil(ctx.remainingMs() - endMs)));
  }
  return [...unconfirmed].sort((a, b) => a - b);
}

/** Returns the longest wait that leaves enough time for the response to reach the caller. */
export function findConfirmationWaitMs(remainingMs: number): number {
  return Math.max(dropConfirmationMsMin, 0.75 * (remainingMs - deadlineSlackMs));
}
