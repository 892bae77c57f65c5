import { type IntervalHistogram, monitorEventLoopDelay } from 'node:perf_hooks';

/** Node.js records the time between two timers, so an idle event loop shows this interval as its delay. */
const sampleIntervalMs = 20;

export interface LoopLag {
  readonly p99Us: number;
  readonly meanUs: number;
}

type Delays = Pick<IntervalHistogram, 'enable' | 'mean' | 'percentile' | 'reset'>;

/** Measures how late the timers of this thread run. */
export class EventLoopLag {
  readonly #delays: Delays;

  constructor(monitor: (options: { resolution: number }) => Delays = monitorEventLoopDelay) {
    this.#delays = monitor({ resolution: sampleIntervalMs });
    this.#delays.enable();
  }

  /** Returns a percentile of the lag since the last reset(), in microseconds. */
  percentileUs(percentile: number): number {
    return Math.max(0, Math.round(this.#delays.percentile(percentile) / 1e3 - sampleIntervalMs * 1e3));
  }

  /** Returns the mean lag since the last reset(), in microseconds. */
  meanUs(): number {
    // The mean of an empty histogram is NaN.
    return Math.max(0, Math.round(this.#delays.mean / 1e3 - sampleIntervalMs * 1e3) || 0);
  }

  reset(): void {
    this.#delays.reset();
  }
}
