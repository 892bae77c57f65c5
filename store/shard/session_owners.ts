import { ownerTag } from '../../src/access/session_owner.js';

/** The highest id of each user's dropped sessions. A user who invents ids thus affects no other. */
export class SessionOwners {
  readonly #droppedUpTo = new Map<number, number>();

  constructor(dropped: readonly number[] = []) {
    for (const sessionId of dropped) this.noteDropped(sessionId);
  }

  noteDropped(sessionId: number): void {
    if (!this.mayHaveDropped(sessionId)) this.#droppedUpTo.set(ownerTag(sessionId), sessionId);
  }

  /** A user's session ids increase, so the highest dropped id is an upper bound for all dropped ones. */
  mayHaveDropped(sessionId: number): boolean {
    return sessionId <= (this.#droppedUpTo.get(ownerTag(sessionId)) ?? 0);
  }

  /** Returns the highest dropped id of each user, in ascending order. */
  droppedIds(): number[] {
    return [...this.#droppedUpTo.values()].sort((a, b) => a - b);
  }
}
