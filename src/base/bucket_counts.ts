import { assert } from './assert.js';

/** The data of a Prometheus histogram: a count per bucket and the sum of all values. */
export class BucketCounts {
  /** Upper bounds in ascending order; a value equal to a bound belongs to it. */
  readonly bounds: readonly number[];
  readonly #counts: number[];
  #sum = 0;

  constructor(bounds: readonly number[]) {
    assert(
      bounds.length > 0 && bounds.every((bound, i) => i === 0 || bound > (bounds[i - 1] ?? Infinity)),
      'bounds ascend',
    );
    this.bounds = bounds;
    // The extra bucket counts the values above the last bound.
    this.#counts = new Array<number>(bounds.length + 1).fill(0);
  }

  add(value: number, times = 1): void {
    let bucket = 0;
    while (bucket < this.bounds.length && value > (this.bounds[bucket] ?? Infinity)) bucket++;
    this.#counts[bucket] = (this.#counts[bucket] ?? 0) + times;
    this.#sum += value * times;
  }

  /** Returns the count of each bucket. The last one counts the values above all bounds. */
  counts(): number[] {
    return [...this.#counts];
  }

  /** The number of values up to each bound, followed by the total count. */
  get cumulative(): number[] {
    let total = 0;
    return this.#counts.map((count) => (total += count));
  }

  get sum(): number {
    return this.#sum;
  }
}
