import { pendingReadsMax, roundTimesKept } from '../limits.js';

/** A read that is waiting on the leader. */
export interface WaitingRead {
  /** The replica that requested the read: the leader itself or a follower. */
  readonly from: number;
  /** The requester's id for the read. */
  readonly context: number;
  /** The read index: the commit index when the read arrived or when its round started. */
  index: number;
  /** The round that the read waits for, or 0 if it is fresh (not yet assigned to a round). */
  round: number;
}

/**
 * The ReadIndex queue of a leader (thesis §6.4). A read is `fresh` until the next round of heartbeats starts.
 * It is served once a quorum has responded to that round or a later one, which proves that there was no newer
 * leader when the round was sent.
 *
 * The leader numbers the rounds itself and does not use the caller's context for this. Only heartbeat
 * responses of the same term confirm a round. The lease from a confirmed round starts when the round was
 * sent.
 */
export class ReadRounds {
  /** The latest round started. */
  round = 0;
  hasFresh = false;
  /** Oldest first. */
  readonly #waiting: WaitingRead[] = [];
  /** A ring buffer of the send times of the latest rounds, in lease time. */
  readonly #sentAt: number[] = [];
  /** Rounds up to this one grant no lease. */
  #invalidUpTo = 0;

  get hasWaiting(): boolean {
    return this.#waiting.length > 0;
  }

  /** Queues a read. Returns false if the queue is full (INV-63). */
  add(read: WaitingRead): boolean {
    if (this.#waiting.length >= pendingReadsMax) return false;
    this.#waiting.push(read);
    this.hasFresh = true;
    return true;
  }

  /** Starts a round at the given lease time. The caller sends its heartbeats immediately afterwards. */
  start(stamp: number): void {
    this.round++;
    this.#sentAt[this.round % roundTimesKept] = Math.floor(stamp);
  }

  /**
   * Assigns all fresh reads to the round that just started (INV-10) and raises their index to `commit`. Call
   * it only once the commit index is known to be current.
   */
  assignRound(commit: number): void {
    if (!this.hasFresh) return;
    this.hasFresh = false;
    for (const read of this.#waiting) {
      if (read.round !== 0) continue;
      read.round = this.round;
      read.index = Math.max(read.index, commit);
    }
  }

  /** Removes and returns the reads that are confirmed by a quorum's responses to `round` (INV-10). */
  confirm(round: number): readonly WaitingRead[] {
    const kept = this.#waiting.findIndex((read) => read.round === 0 || read.round > round);
    return this.#waiting.splice(0, kept === -1 ? this.#waiting.length : kept);
  }

  /** Removes and returns all reads. */
  drain(): readonly WaitingRead[] {
    this.hasFresh = false;
    return this.#waiting.splice(0);
  }

  /** Invalidates the lease from all rounds so far (INV-15). The next round can grant a lease again. */
  invalidateLease(): void {
    this.#invalidUpTo = this.round;
  }

  /** Returns a round's send time in lease time, or null if the round is invalidated (INV-15) or too old. */
  leaseStart(round: number): number | null {
    if (round <= this.#invalidUpTo || round <= this.round - roundTimesKept) return null;
    return this.#sentAt[round % roundTimesKept] ?? null;
  }
}
