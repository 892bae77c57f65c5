import { type ELDHistogram, monitorEventLoopDelay } from 'node:perf_hooks';
import { realNowMs } from '../src/base/real_time.js';

/** Node.js records the time between two timers, so an idle event loop shows this interval as its delay. */
const sampleIntervalMs = 20;

export interface LoopLag {
  readonly p99Us: number;
  readonly meanUs: number;
  /** The share of the interval in which the loop could not have begun more work. */
  readonly utilization?: number;
}

type Delays = Pick<ELDHistogram, 'count' | 'enable' | 'mean' | 'percentile' | 'reset'>;

/** Measures how late the timers of this thread run. */
export class EventLoopLag {
  readonly #delays: Delays;
  readonly #nowMs: () => number;
  #resetAtMs: number;

  constructor(
    monitor: (options: { resolution: number }) => Delays = monitorEventLoopDelay,
    nowMs: () => number = realNowMs,
  ) {
    this.#delays = monitor({ resolution: sampleIntervalMs });
    this.#delays.enable();
    this.#nowMs = nowMs;
    this.#resetAtMs = nowMs();
  }

  /** Returns a percentile of the lag since the last reset(), in microseconds. */
  percentileUs(percentile: number): number {
    const { count } = this.#delays;
    const recordedMs = count === 0 ? 0 : this.#delays.percentile(percentile) / 1e6 - sampleIntervalMs;
    const selectsLongest = (percentile / 100) * (count + 1) > count;
    return toMicroseconds(Math.max(recordedMs, selectsLongest ? this.#unrecordedLagMs() : 0));
  }

  /** Returns the mean lag since the last reset(), in microseconds. */
  meanUs(): number {
    const { count } = this.#delays;
    const unrecordedMs = this.#unrecordedLagMs();
    const samples = count + (unrecordedMs > 0 ? 1 : 0);
    return samples === 0 ? 0 : toMicroseconds((this.#recordedMs() - count * sampleIntervalMs + unrecordedMs) / samples);
  }

  /**
   * Returns the utilization, given the share of the time in which the loop was active. A thread that has used up its
   * CPU quota often stalls in its poll. That counts as idle time, but shows as lag.
   */
  utilization(activeShare: number): number {
    const lagMs = this.meanUs() / 1_000;
    return Math.min(1, activeShare + lagMs / (lagMs + sampleIntervalMs));
  }

  reset(): void {
    this.#delays.reset();
    this.#resetAtMs = this.#nowMs();
  }

  #recordedMs(): number {
    const { count, mean } = this.#delays;
    // The mean of an empty histogram is NaN.
    return count === 0 ? 0 : (count * mean) / 1e6;
  }

  /**
   * The histogram omits the time from a reset to the next timer, and the time since the last timer. Each
   * normally lasts at most one interval. Any excess is a stall, which counts as one more sample.
   */
  #unrecordedLagMs(): number {
    return Math.max(0, this.#nowMs() - this.#resetAtMs - this.#recordedMs() - 2 * sampleIntervalMs);
  }
}

function toMicroseconds(lagMs: number): number {
  return Math.max(0, Math.round(lagMs * 1e3));
}
