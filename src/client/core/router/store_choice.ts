import { consistencyFollower, consistencyStale } from './consistency.js';
import type { Error as ErrorReply } from '../../../gen/skerry/v1/error.js';
import {
  nearMs,
  nearShare,
  reconnectFirstMs,
  reconnectMaxMs,
  replicaAvoidedMs,
  replicaStallMs,
  replicaTimeoutMsMin,
} from '../../limits.js';
import { noStoreIds, type Operation } from './operation.js';
import type { RouterPort } from './router_port.js';
import type { CachedReplica, CachedShard, ShardCache } from './shard_cache.js';
import { StoreDistances } from './store_distances.js';

/** The inputs of the choice. Each attempt tries the next replica. `storeId` is the store that was tried last. */
type ChoiceInput = Pick<
  Operation,
  'consistency' | 'pinnedStoreId' | 'attempts' | 'storeId' | 'failedStoreIds' | 'lastFailure'
> &
  Partial<Pick<Operation, 'prefersLeader'>>;

/** How suitable a replica is for a follower or stale read. Distance decides only within the best rank. */
const readRanks = { lost: 0, lostLeader: 1, failed: 2, unhealthy: 3, unconnected: 4, healthy: 5 } as const;

/** Whether any replica of its shard may serve the operation. */
export function isReplicaRead({ consistency, pinnedStoreId }: ChoiceInput): boolean {
  return (consistency === consistencyFollower || consistency === consistencyStale) && pinnedStoreId === 0;
}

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
 * another while the leader is unknown. Follower and stale reads go to the nearest healthy replica, voter or
 * learner, and are balanced over replicas that are equally near. A replica is unhealthy if placement has
 * marked its store as slow, if the store does not answer probes, or if a read has recently stalled there.
 *
 * Operations are not used to probe an unreachable store, because they would wait for seconds if packets are
 * dropped. Instead, the client reconnects in the background when an operation could have used the store.
 * Until then, the store is chosen only if there is no alternative.
 */
export class StoreChoice {
  readonly distances: StoreDistances;
  readonly #storeStates = new Map<number, StoreState>();
  readonly #slowStoreIds = new Set<number>();
  readonly #avoidedUntilMs = new WeakMap<CachedReplica, number>();
  readonly #port: Pick<RouterPort, 'connect'>;
  #rotation = 0;

  /** After `port.connect()`, markConnected() or markUnreachable() must follow later. */
  constructor(port: Pick<RouterPort, 'connect' | 'probe'>) {
    this.#port = port;
    this.distances = new StoreDistances((storeId) => port.probe(storeId));
  }

  /** Marks a store as unreachable until it reconnects. Call this before failing its operations. */
  markUnreachable(storeId: number, nowMs: number): void {
    const before = this.#storeStates.get(storeId);
    const isFirst = before === undefined || before.delayMs === 0;
    const delayMs = isFirst ? reconnectFirstMs : Math.min(reconnectMaxMs, before.delayMs * 2);
    // Reconnect immediately the first time, because the store may still be running.
    const retryMs = isFirst && before?.isConnected === true ? nowMs : nowMs + delayMs;
    this.#storeStates.set(storeId, { isConnected: false, delayMs, retryMs });
    this.distances.forget(storeId);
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
    this.distances.forget(storeId);
  }

  /** Whether the store was lost and has not reconnected. */
  isLost(storeId: number): boolean {
    const storeState = this.#storeStates.get(storeId);
    return storeState !== undefined && !storeState.isConnected && storeState.delayMs > 0;
  }

  /** Returns the store to try, or 0 if no replica of the shard can serve the operation. */
  choose(shard: CachedShard, operation: ChoiceInput, nowMs: number): number {
    if (isReplicaRead(operation)) return this.#chooseNearest(shard, operation, nowMs);
    const leader = shard.leaderStoreId;
    if (leader !== 0 && !this.isLost(leader)) return leader;
    const { replicas } = shard;
    let best = 0;
    let bestRank = -1;
    for (let i = 0; i < replicas.length; i++) {
      // A search for the leader continues after the store that was tried last.
      const replica = replicas[(operation.attempts + i) % replicas.length];
      if (replica?.voter !== true) continue;
      const { storeId } = replica;
      const isLost = this.isLost(storeId);
      if (isLost) this.#scheduleReconnect(storeId, nowMs);
      let rank = storeId === leader ? 1 : 0;
      if (!isLost) rank = storeId === operation.storeId ? 2 : 3;
      if (rank > bestRank) [best, bestRank] = [storeId, rank];
    }
    return best;
  }

  #chooseNearest(shard: CachedShard, operation: ChoiceInput, nowMs: number): number {
    let candidates: number[] = [];
    let bestRank = -1;
    for (const replica of shard.replicas) {
      const { storeId } = replica;
      if (this.#isConnected(storeId)) this.distances.refresh(storeId, nowMs);
      else this.#scheduleReconnect(storeId, nowMs);
      const rank = this.#rankForRead(shard, replica, operation, nowMs);
      if (rank > bestRank) [candidates, bestRank] = [[storeId], rank];
      else if (rank === bestRank) candidates.push(storeId);
    }
    if (bestRank === readRanks.failed) return operation.failedStoreIds.find((id) => candidates.includes(id)) ?? 0;
    // The leader is the first to see a lock released, and only it can advance the shard's time.
    const kind = operation.lastFailure?.kind;
    const prefersLeader = operation.prefersLeader === true || kind === 'notLeader' || kind === 'keyLocked';
    if (prefersLeader && candidates.includes(shard.leaderStoreId)) return shard.leaderStoreId;
    return this.#pickNear(candidates, nowMs);
  }

  #rankForRead(shard: CachedShard, replica: CachedReplica, operation: ChoiceInput, nowMs: number): number {
    const { storeId } = replica;
    if (this.isLost(storeId)) return storeId === shard.leaderStoreId ? readRanks.lostLeader : readRanks.lost;
    if (operation.failedStoreIds.includes(storeId)) return readRanks.failed;
    const isUnhealthy =
      this.#slowStoreIds.has(storeId) ||
      nowMs < (this.#avoidedUntilMs.get(replica) ?? -Infinity) ||
      this.distances.roundTripMs(storeId, nowMs) >= replicaStallMs;
    if (isUnhealthy) return readRanks.unhealthy;
    // Connecting to a local store is faster than reading from a remote one.
    return this.#isConnected(storeId) || this.distances.isLocal(storeId) ? readRanks.healthy : readRanks.unconnected;
  }

  /** Rotates over the stores that are about as near as the nearest one. Returns 0 if there is none. */
  #pickNear(storeIds: readonly number[], nowMs: number): number {
    const { distances } = this;
    let limitMs = Infinity;
    for (const storeId of storeIds) {
      const toleranceMs = nearMs + nearShare * distances.roundTripMs(storeId, nowMs);
      limitMs = Math.min(limitMs, distances.costMs(storeId, nowMs) + toleranceMs);
    }
    const near = storeIds.filter((storeId) => distances.costMs(storeId, nowMs) <= limitMs);
    return near[this.#rotation++ % near.length] ?? 0;
  }

  #isConnected(storeId: number): boolean {
    return this.#storeStates.get(storeId)?.isConnected === true;
  }

  /** Makes a follower or stale read try the other replicas before it returns to this store. */
  recordFailure(operation: Operation, storeId: number): void {
    operation.failedStoreIds = [...operation.failedStoreIds.filter((id) => id !== storeId), storeId];
  }

  /** Records a failed attempt of a follower or stale read, after the cache has learned from it. */
  learnFromFailure(operation: Operation, reply: ErrorReply | null, cache: ShardCache, nowMs: number): void {
    const detail = reply?.detail;
    if (detail?.$case === 'serverIsBusy' && detail.value.limit === 'snapshot') this.avoidReplica(operation, nowMs);
    // The store can notice the deadline before the client does.
    else if (detail?.$case === 'deadlineExceeded') this.learnFromTimeout(operation, nowMs);
    // A store that has corrected the client's route can serve the next attempt.
    if (operation.locate(cache) === operation.shard) this.recordFailure(operation, operation.storeId);
    else operation.failedStoreIds = noStoreIds;
  }

  /** Records that a follower or stale read has reached its deadline at a replica. */
  learnFromTimeout(operation: Operation, nowMs: number): void {
    if (nowMs - operation.writtenMs >= replicaTimeoutMsMin) this.avoidReplica(operation, nowMs);
  }

  /** Keeps later reads away from the replica of the operation's current attempt for a while. */
  avoidReplica({ shard, storeId }: Operation, nowMs: number): void {
    const replica = shard?.replicas.find((one) => one.storeId === storeId);
    if (replica !== undefined) this.#avoidedUntilMs.set(replica, nowMs + replicaAvoidedMs);
  }

  /** Whether a replica on another store is likely to serve a follower or stale read. */
  hasHealthyReplica(shard: CachedShard, operation: ChoiceInput, nowMs: number): boolean {
    const others = shard.replicas.filter(({ storeId }) => storeId !== operation.storeId);
    return others.some((replica) => this.#rankForRead(shard, replica, operation, nowMs) > readRanks.unhealthy);
  }

  /** Whether a reachable replica has not yet failed to serve a follower or stale read. */
  hasUntried(shard: CachedShard, { failedStoreIds }: ChoiceInput): boolean {
    return shard.replicas.some(({ storeId }) => !failedStoreIds.includes(storeId) && !this.isLost(storeId));
  }

  #scheduleReconnect(storeId: number, nowMs: number): void {
    const storeState = this.#storeStates.get(storeId) ?? { isConnected: false, delayMs: 0, retryMs: 0 };
    if (nowMs < storeState.retryMs) return;
    storeState.retryMs = nowMs + Math.max(reconnectFirstMs, storeState.delayMs);
    this.#storeStates.set(storeId, storeState);
    this.#port.connect(storeId);
  }

  /** Whether a voter other than the last one tried is available for an immediate retry. */
  hasOther(shard: CachedShard, operation: ChoiceInput): boolean {
    return shard.replicas.some((r) => r.voter && r.storeId !== operation.storeId && !this.isLost(r.storeId));
  }
}
