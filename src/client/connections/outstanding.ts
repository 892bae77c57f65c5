import { assert } from '../../base/assert.js';
import { outstandingSlotsMax } from '../limits.js';
import type { Operation } from '../router/operation.js';

/**
 * The operations of one stream that wait for their answers, by id. An id combines a slot with the number of
 * its uses, so that a late answer is never taken for that of the slot's next operation. This is not a Map: a
 * Map that is constantly filled and emptied keeps its former tables linked, which moves every operation to
 * the garbage collector's old generation.
 */
export class OutstandingOperations {
  readonly #operations: (Operation | null)[] = [];
  readonly #uses: number[] = [];
  readonly #free: number[] = [];

  /** The id that the next put() gives. */
  get nextId(): number {
    const slot = this.#free.at(-1) ?? this.#operations.length;
    return ((this.#uses[slot] ?? 0) + 1) * outstandingSlotsMax + slot;
  }

  put(operation: Operation): void {
    const slot = this.#free.pop() ?? this.#operations.length;
    assert(slot < outstandingSlotsMax, 'admission bounds what is outstanding');
    this.#operations[slot] = operation;
    this.#uses[slot] = (this.#uses[slot] ?? 0) + 1;
  }

  /** Removes and returns the operation with an id; null: none waits under this id any more. */
  take(id: number): Operation | null {
    const slot = id % outstandingSlotsMax;
    const operation = this.#operations[slot] ?? null;
    if (operation === null || this.#uses[slot] !== Math.floor(id / outstandingSlotsMax)) return null;
    this.#operations[slot] = null;
    this.#free.push(slot);
    return operation;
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
