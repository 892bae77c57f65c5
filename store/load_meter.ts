import { BucketCounts } from '../src/base/bucket_counts.js';
import { delayBoundsMs } from '../src/model/delay_buckets.js';
import type { StoreLoad } from '../src/gen/skerry/v1/placement.js';
import type { LoopLag } from './event_loop_lag.js';
import type { KvCounters } from './kv/kv_call.js';

/** Reports within this interval repeat the previous figures, because a shorter sample would be noisy. */
const measureMsMin = 500;
/** The time constant of the utilization, so that a burst or a start does not count as saturation. */
const utilizationMemoryMs = 4_000;

interface Totals {
  atMs: number;
  reads: number;
  writes: number;
  writeBuckets: readonly number[];
}

/** Measures the store's load between two reports to placement. */
export class LoadMeter {
  /** The latencies of all writes applied since startup, in milliseconds. */
  readonly writes = new BucketCounts(delayBoundsMs);
  readonly #counters: KvCounters;
  #before: Totals;
  #last: StoreLoad | undefined;

  constructor(counters: KvCounters, nowMs: number) {
    this.#counters = counters;
    this.#before = this.#readTotals(nowMs);
  }

  /** Returns undefined until the first interval has passed. For `takeLag`, see StoreParts.eventLoopLag. */
  report(nowMs: number, takeLag: (() => LoopLag) | undefined): StoreLoad | undefined {
    const before = this.#before;
    const elapsedMs = nowMs - before.atMs;
    if (elapsedMs < measureMsMin) return this.#last;
    const now = this.#readTotals(nowMs);
    this.#before = now;
    const lag = takeLag?.();
    const earlier = this.#last?.utilization ?? 0;
    const weight = 1 - Math.exp(-elapsedMs / utilizationMemoryMs);
    this.#last = {
      readsPerS: ((now.reads - before.reads) * 1_000) / elapsedMs,
      writesPerS: ((now.writes - before.writes) * 1_000) / elapsedMs,
      writeBuckets: now.writeBuckets.map((count, n) => count - (before.writeBuckets[n] ?? 0)),
      eventLoopLagP99Us: lag?.p99Us ?? 0,
      eventLoopLagMeanUs: lag?.meanUs,
      utilization: lag?.utilization === undefined ? undefined : earlier + weight * (lag.utilization - earlier),
    };
    return this.#last;
  }

  #readTotals(atMs: number): Totals {
    const { reads, scans, writes } = this.#counters;
    return { atMs, reads: reads + scans, writes, writeBuckets: this.writes.counts() };
  }
}
