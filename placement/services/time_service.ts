import { markReached } from '../../src/base/coverage_marks.js';
import type { RepairTimeResponse } from '../../src/gen/skerry/v1/admin.js';
import type { ClockReport } from '../../src/gen/skerry/v1/placement.js';
import { timeRepairWaitMs } from '../limits.js';
import type { LeaderContext } from '../calls/unary.js';

/** Tells every connected store to repair the time of the shards that it leads, and waits for the reports. */
export async function repairTime(ctx: LeaderContext, acceptClock: boolean): Promise<Omit<RepairTimeResponse, 'error'>> {
  const { member, work } = ctx;
  await ctx.until(() => work.view.isWarmedUp());
  const repairId = 1 + Math.floor(member.options.runtime.random() * 2 ** 51);
  const storeIds = member.state.stores.withoutTombstones().map(({ storeId }) => storeId);
  const connected = storeIds.filter((storeId) => work.sessions.has(storeId));
  const command = { $case: 'repairTime', value: { repairId, acceptClock } } as const;
  for (const storeId of connected) work.sessions.send(storeId, { commandId: repairId, command });
  const getReport = (storeId: number): ClockReport | undefined => work.view.report(storeId)?.clock;
  const isFinished = (storeId: number): boolean => getReport(storeId)?.repairId === repairId;
  // A command is lost with the session in which it was sent.
  const sessions = new Map(connected.map((storeId) => [storeId, work.sessions.get(storeId)]));
  const isLost = (storeId: number): boolean =>
    work.sessions.get(storeId) !== sessions.get(storeId) || !work.view.isConnected(storeId);
  await ctx.until(() => connected.every((storeId) => isFinished(storeId) || isLost(storeId)), timeRepairWaitMs);
  if (connected.some(isLost)) markReached('time-repair-loses-store');
  const finished = connected.filter(isFinished);
  return {
    shardsAhead: finished.reduce((sum, storeId) => sum + (getReport(storeId)?.shardsAhead ?? 0), 0),
    unfinishedStoreIds: storeIds.filter((storeId) => !isFinished(storeId)),
    unverifiedStoreIds: finished.filter((storeId) => getReport(storeId)?.unverified === true),
  };
}
