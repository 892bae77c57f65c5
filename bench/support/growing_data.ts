import { randomBytes } from 'node:crypto';
import { firstIndex } from '../../src/base/first_index.js';

/** Values are slices of this many random bytes, which is more than a compressor's window. */
const poolBytes = 64 * 1024 * 1024;

/** The rows that fill a store. A row's position is its rank in key order among all rows. */
export class GrowingData {
  readonly rows: number;
  /** The number of keys that nextKey() has returned. */
  loaded = 0;
  readonly #valueBytes: number;
  readonly #isAscending: boolean;
  /** The distance between consecutive positions. It is coprime to `rows`, so every position occurs once. */
  readonly #stride: bigint;
  readonly #pool = randomBytes(poolBytes);

  constructor(rows: number, valueBytes: number, isAscending: boolean) {
    this.rows = rows;
    this.#valueBytes = valueBytes;
    this.#isAscending = isAscending;
    // The golden ratio spreads any run of consecutive keys evenly over all positions.
    let stride = isAscending ? 1 : Math.round((rows * (Math.sqrt(5) - 1)) / 2);
    while (greatestCommonDivisor(stride, rows) !== 1) stride++;
    this.#stride = BigInt(stride);
  }

  nextKey(): string {
    return keyAt(this.#positionOf(this.loaded++));
  }

  randomLoadedKey(): string {
    return keyAt(this.#positionOf(Math.floor(Math.random() * this.loaded)));
  }

  value(): Buffer {
    const start = Math.floor(Math.random() * (poolBytes - this.#valueBytes));
    return this.#pool.subarray(start, start + this.#valueBytes);
  }

  /** Computes the size of the largest shard from the shards' bounds, without the stores' estimates. */
  largestShardBytes(startKeys: readonly Uint8Array[]): number {
    const end = this.#isAscending ? this.loaded : this.rows;
    const starts = startKeys.map((start) => firstIndex(end, (at) => Buffer.from(keyAt(at)).compare(start) >= 0));
    starts.sort((a, b) => a - b);
    const widest = Math.max(...starts.map((start, i) => (starts[i + 1] ?? end) - start));
    return widest * (this.loaded / end) * this.#valueBytes;
  }

  #positionOf(sequence: number): number {
    return Number((BigInt(sequence) * this.#stride) % BigInt(this.rows));
  }
}

function keyAt(position: number): string {
  return `row/${String(position).padStart(12, '0')}`;
}

function greatestCommonDivisor(a: number, b: number): number {
  return b === 0 ? a : greatestCommonDivisor(b, a % b);
}
