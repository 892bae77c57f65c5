import { ownerTag } from '../../src/access/session_owner.js';

/**
 * Counts a shard's sessions per user. The user with the most sessions loses one first, so a user who opens
 * many sessions or invents ids cannot evict the sessions of others.
 */
export class SessionOwners {
  readonly #sessions = new Map<number, number>();
  /** The highest id of the dropped sessions of each user. */
  readonly #droppedUpTo = new Map<number, number>();

  /** `dropped` lists the ids of evicted sessions. */
  constructor(dropped: readonly number[] = []) {
    for (const sessionId of dropped) this.noteDropped(sessionId);
  }

  add(sessionId: number): void {
    const owner = ownerTag(sessionId);
    this.#sessions.set(owner, (this.#sessions.get(owner) ?? 0) + 1);
  }

  remove(sessionId: number): void {
    const owner = ownerTag(sessionId);
    const left = (this.#sessions.get(owner) ?? 0) - 1;
    if (left > 0) this.#sessions.set(owner, left);
    else this.#sessions.delete(owner);
  }

  noteDropped(sessionId: number): void {
    if (!this.mayHaveDropped(sessionId)) this.#droppedUpTo.set(ownerTag(sessionId), sessionId);
  }

  /** A user's session ids increase, so the highest evicted id is an upper bound for all evicted ones. */
  mayHaveDropped(sessionId: number): boolean {
    return sessionId <= (this.#droppedUpTo.get(ownerTag(sessionId)) ?? 0);
  }

  /** Returns the highest evicted id of each user, in ascending order. */
  droppedIds(): number[] {
    return [...this.#droppedUpTo.values()].sort((a, b) => a - b);
  }

  get hasDropped(): boolean {
    return this.#droppedUpTo.size > 0;
  }

  /** Returns droppedIds() and forgets them. */
  takeDroppedIds(): number[] {
    const ids = this.droppedIds();
    this.#droppedUpTo.clear();
    return ids;
  }

  /** Returns a predicate for the sessions that may be evicted: those of the users with the most sessions. */
  evictionFilter(): (sessionId: number) => boolean {
    const most = Math.max(...this.#sessions.values());
    return (sessionId) => this.#sessions.get(ownerTag(sessionId)) === most;
  }
}
