import { idPoolLowWater, idPoolSize } from '../limits.js';

/**
 * A pool of cluster-unique ids that the leader allocates in advance. Unused ids are discarded when it stops
 * leading, which is harmless. The shards of a new keyspace get their ids directly from the state, so their
 * ids may be higher than those in the pool. The parameter `above` therefore skips lower ids (INV-43).
 */
export class IdPool {
  #next = 0;
  #end = 0;
  #refilling = false;
  readonly #refill: (count: number) => void;

  /** `refill` requests ids from the state, and must lead to a call of add() or failRefill(). */
  constructor(refill: (count: number) => void) {
    this.#refill = refill;
  }

  /** Whether the pool has `count` ids greater than `above`. If not, requests more. */
  has(count: number, above = 0): boolean {
    this.#next = Math.max(this.#next, Math.min(above + 1, this.#end));
    const enough = this.#end - this.#next >= count;
    if (!enough) this.refillIfLow();
    return enough;
  }

  /** Requests more ids if the pool is low. */
  refillIfLow(): void {
    if (this.#refilling || this.#end - this.#next >= idPoolLowWater) return;
    this.#refilling = true;
    this.#refill(idPoolSize);
  }

  add(firstId: number, count: number): void {
    this.#refilling = false;
    this.#next = firstId;
    this.#end = firstId + count;
  }

  failRefill(): void {
    this.#refilling = false;
  }

  /** Takes `count` ids greater than `above`. Returns null if the pool does not have enough. */
  take(count: number, above = 0): number[] | null {
    if (!this.has(count, above)) return null;
    const ids = Array.from({ length: count }, (_, i) => this.#next + i);
    this.#next += count;
    this.refillIfLow();
    return ids;
  }
}
