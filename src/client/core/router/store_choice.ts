import { consistencyFollower, consistencyStale } from './consistency.js';
import { reconnectFirstMs, reconnectMaxMs } from '../../limits.js';
import type { Operation } from './operation.js';
import type { CachedShard } from './shard_cache.js';

/**
 * The inputs of the choice. Each attempt tries the next replica. `storeId` is the store that was tried last.
 */
type ChoiceInput = Pick<Operation, 'consistency' | 'attempts' | 'storeId'>;

/** The state of the connection to a store. */
interface StoreState {
  isConnected: boolean;
  /** The reconnect backoff, or 0 if the store was never lost or has responded since. */
  delayMs: number;
  /** The earliest time of the next attempt to connect. */
  retryMs: number;
}

/**
 * Chooses the store for an attempt. Writes and linearizable reads go to the leader, or to one voter after
 * another while the leader is unknown. Follower and stale reads are balanced over the connected stores,
 * except those that placement has marked as slow.
 *
 * Operations are not used to probe an unreachable store, because they would wait for seconds if packets are
 * dropped. Instead, the client reconnects in the background when an operation could have used the store.
 * Until then, the store is chosen only if there is no alternative.
 */
export class StoreChoice {
  readonly #storeStates = new Map<number, StoreState>();
  readonly #slowStoreIds = new Set<number>();
  readonly #connect: (storeId: number) => void;
  #rotation = 0;

  /** `connect` starts connecting, if necessary. markConnected() or markUnreachable() must follow later. */
  constructor(connect: (storeId: number) => void) {
    this.#connect = connect;
  }

  /** Marks a store as unreachable until it reconnects. Call this before failing its operations. */
  markUnreachable(storeId: number, nowMs: number): void {
    const before = this.#storeStates.get(storeId);
    const isFirst = before === undefined || before.delayMs === 0;
    const delayMs = isFirst ? reconnectFirstMs : Math.min(reconnectMaxMs, before.delayMs * 2);
    // Reconnect immediately the first time, because the store may still be running.
    const retryMs = isFirst && before?.isConnected === true ? nowMs : nowMs + delayMs;
    this.#storeStates.set(storeId, { isConnected: false, delayMs, retryMs });
  }

  markConnected(storeId: number): void {
    const storeState = this.#storeStates.get(storeId);
    if (storeState === undefined) this.#storeStates.set(storeId, { isConnected: true, delayMs: 0, retryMs: 0 });
    else storeState.isConnected = true;
  }

  /** Records a response from the store, which resets its reconnect backoff. */
  recordResponse(storeId: number): void {
    const storeState = this.#storeStates.get(storeId);
    if (storeState !== undefined) storeState.delayMs = 0;
  }

  setSlow(storeId: number, isSlow: boolean): void {
    if (isSlow) this.#slowStoreIds.add(storeId);
    else this.#slowStoreIds.delete(storeId);
  }

  /** Discards the state of a store whose address has changed. */
  forgetStore(storeId: number): void {
    this.#storeStates.delete(storeId);
  }

  /** Whether the store was lost and has not reconnected. */
  isLost(storeId: number): boolean {
    const storeState = this.#storeStates.get(storeId);
    return storeState !== undefined && !storeState.isConnected && storeState.delayMs > 0;
  }

  /** Returns the store to try, or 0 if no replica of the shard can serve the operation. */
  choose(shard: CachedShard, operation: ChoiceInput, nowMs: number): number {
    const { consistency } = operation;
    const needsLeader = consistency !== consistencyFollower && consistency !== consistencyStale;
    const leader = shard.leaderStoreId;
    if (needsLeader && leader !== 0 && !this.isLost(leader)) return leader;
    // A search for the leader continues after the store that was tried last.
    const start = needsLeader ? operation.attempts : this.#rotation++;
    const { replicas } = shard;
    let best = 0;
    let bestRank = -1;
    for (let i = 0; i < replicas.length; i++) {
      const replica = replicas[(start + i) % replicas.length];
      if (replica === undefined || (!replica.voter && consistency !== consistencyStale)) continue;
      const { storeId } = replica;
      const isLost = this.isLost(storeId);
      const isConnected = this.#storeStates.get(storeId)?.isConnected === true;
      if (isLost || (!needsLeader && !isConnected)) this.#scheduleReconnect(storeId, nowMs);
      let rank = storeId === leader ? 1 : 0;
      if (!isLost && storeId === operation.storeId) rank = 2;
      else if (!isLost) rank = isConnected && !needsLeader ? 5 : 4;
      if (rank > 3 && !needsLeader && this.#slowStoreIds.has(storeId)) rank = 3;
      if (rank > bestRank) [best, bestRank] = [storeId, rank];
    }
    return best;
  }

  #scheduleReconnect(storeId: number, nowMs: number): void {
    const storeState = this.#storeStates.get(storeId) ?? { isConnected: false, delayMs: 0, retryMs: 0 };
    if (nowMs < storeState.retryMs) return;
    storeState.retryMs = nowMs + Math.max(reconnectFirstMs, storeState.delayMs);
    this.#storeStates.set(storeId, storeState);
    this.#connect(storeId);
  }

  /** Whether a voter other than the last one tried is available for an immediate retry. */
  hasOther(shard: CachedShard, operation: ChoiceInput): boolean {
    return shard.replicas.some((r) => r.voter && r.storeId !== operation.storeId && !this.isLost(r.storeId));
  }
}
