import { reservationMs } from '../../src/base/limits.js';
import { type DeadlineEntry, type DeadlineWheel, notInWheel } from '../kv/deadline_wheel.js';

/** Writers of further keys retry without a claim. */
const blockedKeysMax = 1_024;

/** Claims a key against new readers, and returns the function that releases it. */
type ClaimKey = (shardId: number, key: string) => () => void;

/**
 * Keeps new read locks off a key while its writer backs off. The locks of distant or dead clients outlast the
 * wait of one attempt, so overlapping ones would starve the writer.
 */
export class BlockedWriters {
  readonly #deadlines: DeadlineWheel;
  readonly #claim: ClaimKey;
  readonly #entries = new Map<string, DeadlineEntry>();

  constructor(deadlines: DeadlineWheel, claim: ClaimKey) {
    this.#deadlines = deadlines;
    this.#claim = claim;
  }

  get isEmpty(): boolean {
    return this.#entries.size === 0;
  }

  /** Claims the key for reservationMs from now. An existing claim keeps its position. */
  add(shardId: number, key: string): void {
    const name = `${shardId}/${key}`;
    let entry = this.#entries.get(name);
    if (entry !== undefined) this.#deadlines.remove(entry);
    else if (this.#entries.size >= blockedKeysMax) return;
    else {
      const release = this.#claim(shardId, key);
      const expire = (): void => {
        this.#entries.delete(name);
        release();
      };
      this.#entries.set(name, (entry = { ...notInWheel, expire }));
    }
    this.#deadlines.add(entry, reservationMs);
  }

  /** Ends the claims on the keys of a write that has its outcome. */
  release(shardId: number, keys: Iterable<string>): void {
    for (const key of keys) {
      const entry = this.#entries.get(`${shardId}/${key}`);
      if (entry === undefined) continue;
      this.#deadlines.remove(entry);
      entry.expire();
    }
  }
}
