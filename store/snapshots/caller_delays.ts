import type { BucketCounts } from '../../src/base/bucket_counts.js';
import { delayAtQuantile } from '../../src/model/delay_buckets.js';
import { snapshotPace } from '../../src/net/transport/limits.js';
import type { CallerDelays } from '../../src/net/transport/snapshots/snapshot_pace.js';

/** Higher quantiles follow the pauses that a store has with or without copies. */
const quantile = 0.5;
/** Fewer requests say little, so they wait for those of the next interval. */
const requestsMin = 5;

/**
 * Measures what the callers of a store experience, for the pace of its snapshots. It reads the histograms that exist
 * anyway, and so adds nothing to the path of a request.
 */
export class CallerDelayMeter {
  readonly #writes: RecentDelay;
  readonly #reads: RecentDelay;
  #takenAtMs: number;
  #lateMs = 0;
  #requests = 0;

  constructor(histograms: { readonly writes: BucketCounts; readonly reads: BucketCounts }, nowMs: number) {
    this.#writes = new RecentDelay(histograms.writes);
    this.#reads = new RecentDelay(histograms.reads);
    this.#takenAtMs = nowMs;
  }

  /** Must be called by a timer with the interval of the pace. Returns null if no request has completed. */
  take(nowMs: number): CallerDelays | null {
    // A read from the cache waits only before the store sees it, just as this timer does. One late timer is chance.
    const lateMs = Math.max(0, nowMs - this.#takenAtMs - snapshotPace.intervalMs);
    const loop = Math.min(lateMs, this.#lateMs);
    this.#lateMs = lateMs;
    this.#takenAtMs = nowMs;
    const requests = this.#writes.total + this.#reads.total;
    if (requests === this.#requests) return null;
    this.#requests = requests;
    return { write: this.#writes.take(), read: this.#reads.take(), loop };
  }
}

class RecentDelay {
  readonly #histogram: BucketCounts;
  #before: readonly number[];

  constructor(histogram: BucketCounts) {
    this.#histogram = histogram;
    this.#before = histogram.counts();
  }

  get total(): number {
    return sum(this.#histogram.counts());
  }

  /** Returns the delay of the requests since the last result. */
  take(): number | undefined {
    const counts = this.#histogram.counts();
    const recent = counts.map((count, n) => count - (this.#before[n] ?? 0));
    if (sum(recent) < requestsMin) return undefined;
    this.#before = counts;
    return delayAtQuantile(recent, quantile) ?? undefined;
  }
}

function sum(counts: readonly number[]): number {
  return counts.reduce((a, b) => a + b, 0);
}
