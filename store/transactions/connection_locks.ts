import { connectionLockOwnersMax } from '../limits.js';

/** Rolls back the unfinished transactions of a session that have locks in a shard. */
export type AbandonLocks = (shardId: number, sessionId: number) => void;

/**
 * The shards and sessions in which one client connection has taken locks. If the connection breaks, its
 * client has probably crashed, and its transactions are rolled back without waiting for their deadlines.
 * The locks of unary calls, and of a gRPC stream that its client has half-closed, wait for their deadlines.
 */
export class ConnectionLocks {
  readonly #abandon: AbandonLocks;
  readonly #sessionsByShard = new Map<number, Set<number>>();
  #count = 0;
  #isBroken = false;

  constructor(abandon: AbandonLocks) {
    this.#abandon = abandon;
  }

  /** Called when a step may have taken locks, which can be after the connection broke. */
  add(shardId: number, sessionId: number): void {
    if (this.#isBroken) {
      this.#abandon(shardId, sessionId);
      return;
    }
    if (this.#sessionsByShard.get(shardId)?.has(sessionId) === true) return;
    // Most entries belong to finished transactions, and a forgotten one only waits for its deadline.
    if (this.#count === connectionLockOwnersMax) this.#clear();
    this.#sessionsByShard.set(shardId, (this.#sessionsByShard.get(shardId) ?? new Set<number>()).add(sessionId));
    this.#count++;
  }

  connectionBroke(): void {
    this.#isBroken = true;
    for (const [shardId, sessionIds] of this.#sessionsByShard) {
      for (const sessionId of sessionIds) this.#abandon(shardId, sessionId);
    }
    this.#clear();
  }

  #clear(): void {
    this.#sessionsByShard.clear();
    this.#count = 0;
  }
}
