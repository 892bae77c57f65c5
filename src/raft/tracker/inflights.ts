import { assert } from '../../base/assert.js';

/**
 * The sliding window of appends in flight to one follower, limited by count and by bytes. It is a ring buffer
 * of (last index, bytes) that grows on demand, so an idle follower uses almost no memory.
 */
export class Inflights {
  readonly #msgsMax: number;
  readonly #bytesMax: number;
  #indexes: number[] = [];
  #sizes: number[] = [];
  #head = 0;
  #used = 0;
  #bytesUsed = 0;

  constructor(msgsMax: number, bytesMax: number) {
    this.#msgsMax = msgsMax;
    this.#bytesMax = bytesMax;
  }

  get count(): number {
    return this.#used;
  }

  get bytes(): number {
    return this.#bytesUsed;
  }

  /** Returns true if no more appends may be sent. The last append sent may exceed `bytesMax`. */
  full(): boolean {
    return this.#used >= this.#msgsMax || this.#bytesUsed >= this.#bytesMax;
  }

  /** Records an append whose last entry has this index (INV-13). Indexes must increase. */
  add(index: number, bytes: number): void {
    assert(!this.full(), 'raft: no append is sent while the in-flight window is full');
    if (this.#used === this.#indexes.length) this.#grow();
    const at = (this.#head + this.#used) & (this.#indexes.length - 1);
    this.#indexes[at] = index;
    this.#sizes[at] = bytes;
    this.#used++;
    this.#bytesUsed += bytes;
  }

  /** Frees all appends whose last entry is at or below index. */
  freeTo(index: number): void {
    while (this.#used > 0 && (this.#indexes[this.#head] ?? 0) <= index) {
      this.#bytesUsed -= this.#sizes[this.#head] ?? 0;
      this.#head = (this.#head + 1) & (this.#indexes.length - 1);
      this.#used--;
    }
  }

  reset(): void {
    this.#head = 0;
    this.#used = 0;
    this.#bytesUsed = 0;
  }

  /** Doubles the ring; its length stays a power of two. */
  #grow(): void {
    const length = this.#indexes.length;
    const indexes: number[] = new Array<number>(Math.max(4, length * 2)).fill(0);
    const sizes: number[] = new Array<number>(indexes.length).fill(0);
    for (let i = 0; i < this.#used; i++) {
      const from = (this.#head + i) & (length - 1);
      indexes[i] = this.#indexes[from] ?? 0;
      sizes[i] = this.#sizes[from] ?? 0;
    }
    this.#indexes = indexes;
    this.#sizes = sizes;
    this.#head = 0;
  }
}
