import { assert, must } from '../../../base/assert.js';
import { smallInteger } from '../../../base/small_integer.js';

const blockShift = 4;
const slabShift = 14;
const slabBlocks = 1 << (slabShift - blockShift);
const slabMask = (1 << slabShift) - 1;
/** Keeps slot numbers within V8's small integers. */
const slotsMax = 2 ** 30;

/** Per slot: address, data length, term. */
const slotNumbers = 3;
const atLength = 1;
const atTerm = 2;

/** The slots per block: few enough that idle groups waste little, and enough that busy ones rarely allocate. */
export const blockSlots = 1 << blockShift;

/**
 * Holds one slot per log entry, with its address, data length and term. Groups allocate slots in blocks. The
 * slots live in typed arrays, so a million entries add no work for V8's garbage collector and a group's index
 * grows without copying. The pool never shrinks.
 */
export class SlotPool {
  readonly #slabs: Float64Array[] = [];
  readonly #free: number[] = [];
  #blocks = 0;

  /** Allocates a block and returns the number of its first slot. The slots are not cleared. */
  allocate(): number {
    const free = this.#free.pop();
    if (free !== undefined) return free;
    if (this.#blocks === this.#slabs.length * slabBlocks) {
      this.#slabs.push(new Float64Array(slotNumbers << slabShift));
    }
    const slot = this.#blocks++ << blockShift;
    assert(slot < slotsMax, 'entries of the log can be numbered');
    return slot;
  }

  release(block: number): void {
    this.#free.push(block);
  }

  address(slot: number): number {
    return this.#slab(slot)[(slot & slabMask) * slotNumbers] ?? 0;
  }

  length(slot: number): number {
    return smallInteger(this.#slab(slot)[(slot & slabMask) * slotNumbers + atLength] ?? 0);
  }

  term(slot: number): number {
    return smallInteger(this.#slab(slot)[(slot & slabMask) * slotNumbers + atTerm] ?? 0);
  }

  set(slot: number, address: number, length: number, term: number): void {
    const slab = this.#slab(slot);
    const at = (slot & slabMask) * slotNumbers;
    slab[at] = address;
    slab[at + atLength] = length;
    slab[at + atTerm] = term;
  }

  /** The number of blocks in use. */
  get heldBlocks(): number {
    return this.#blocks - this.#free.length;
  }

  #slab(slot: number): Float64Array {
    return must(this.#slabs[slot >>> slabShift], 'slab');
  }
}
