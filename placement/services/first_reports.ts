import { leaderWaitMs } from '../limits.js';
import { timeoutError } from '../leader/leader_call.js';
import type { LeaderContext } from '../calls/unary.js';

/* A new leader has no reports yet. These waits keep it from treating what it does not know as a fact. */

/** Gives the stores a moment to connect. A store that is down must not delay the call for longer. */
export async function waitForStoreReports(ctx: LeaderContext): Promise<void> {
  await ctx.until(() => ctx.work.view.isWarmedUp(), leaderWaitMs);
  if (ctx.member.leading !== ctx.work) throw timeoutError(ctx);
}

/** Gives the shards a moment to report. Until they have, they seem to be empty. */
export async function waitForShardReports(ctx: LeaderContext): Promise<void> {
  const { view } = ctx.work;
  await ctx.until(() => view.census.reported >= view.state.shards.size || view.hasShardReports(), leaderWaitMs);
  if (ctx.member.leading !== ctx.work) throw timeoutError(ctx);
}

/** Gives a shard's stores a moment to report. Its leader must also do so after an election or a transfer. */
export async function waitForShardLeader(ctx: LeaderContext, shardId: number): Promise<void> {
  const { view } = ctx.work;
  const isDecided = (): boolean => {
    const replicas = view.state.shards.get(shardId)?.replicas;
    if (replicas === undefined) return true;
    const knowsStores = view.isWarmedUp() || replicas.every(({ storeId }) => view.isConnected(storeId));
    return knowsStores && view.findLiveLeader(shardId) !== undefined;
  };
  await ctx.until(isDecided, leaderWaitMs);
  if (ctx.member.leading !== ctx.work) throw timeoutError(ctx);
}

/** A store is stopped once it has no leaders, so that count must not be 0 for lack of reports. */
export async function waitForLeaderCount(ctx: LeaderContext, storeId: number): Promise<void> {
  const { view } = ctx.work;
  const isKnown = (): boolean =>
    view.leaders.countOn(storeId) > 0 ||
    view.hasShardReports() ||
    [...view.state.shards.idsOn(storeId)].every((shardId) => view.findLeader(shardId) !== undefined);
  await ctx.until(isKnown, leaderWaitMs);
  if (!isKnown()) throw timeoutError(ctx);
}
