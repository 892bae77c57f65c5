import { assert } from '../../../base/assert.js';
import { outstandingSlotsMax, slotUsesMax } from '../../limits.js';

/**
 * The operations of one stream that are waiting for a response, keyed by id. An id combines a slot with its
 * use count, so that a late response cannot be matched to the slot's next operation. The count wraps around,
 * but no response is billions of round trips late.
 *
 * This is not a Map because a Map that is constantly filled and emptied keeps its old tables linked, which
 * promotes every operation to the garbage collector's old generation.
 */
export class OutstandingOperations<Operation extends object> {
  readonly #operations: (Operation | null)[] = [];
  readonly #uses: number[] = [];
  readonly #free: number[] = [];
  readonly #usesMax: number;

  constructor(usesMax = slotUsesMax) {
    this.#usesMax = usesMax;
  }

  /** The id that the next put() will assign. */
  get nextId(): number {
    const slot = this.#free.at(-1) ?? this.#operations.length;
    return this.#nextUse(slot) * outstandingSlotsMax + slot;
  }

  put(operation: Operation): void {
    const slot = this.#free.pop() ?? this.#operations.length;
    assert(slot < outstandingSlotsMax, 'admission control bounds the outstanding operations');
    this.#operations[slot] = operation;
    this.#uses[slot] = this.#nextUse(slot);
  }

  #nextUse(slot: number): number {
    return ((this.#uses[slot] ?? 0) % this.#usesMax) + 1;
  }

  /** Removes and returns the operation with this id, or null if it is no longer outstanding. */
  take(id: number): Operation | null {
    const slot = id % outstandingSlotsMax;
    const operation = this.#operations[slot] ?? null;
    if (operation === null || this.#uses[slot] !== Math.floor(id / outstandingSlotsMax)) return null;
    this.#operations[slot] = null;
    this.#free.push(slot);
    return operation;
  }

  list(): Operation[] {
    return this.#operations.filter((operation) => operation !== null);
  }

  /** Removes and returns all operations. */
  clear(): Operation[] {
    const all: Operation[] = [];
    for (const [slot, operation] of this.#operations.entries()) {
      if (operation === null) continue;
      all.push(operation);
      this.#operations[slot] = null;
      this.#free.push(slot);
    }
    return all;
  }
}
