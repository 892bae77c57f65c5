import type { Runtime } from '../../../base/runtime.js';
import { snapshotBurstMs } from '../limits.js';

/**
 * A token bucket that many senders share. The bucket can go into debt: the first sender proceeds immediately,
 * and the next one waits until the debt is repaid. This lets chunks larger than the bucket pass.
 */
export class RateLimiter {
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  #bytesPerMs: number;
  /** The time at which the debt for all bytes taken so far is repaid. */
  #paidAtMs = -Infinity;

  constructor(runtime: Pick<Runtime, 'nowMs'>, bytesPerSecond: number) {
    this.#runtime = runtime;
    this.#bytesPerMs = bytesPerSecond / 1000;
  }

  setRate(bytesPerSecond: number): void {
    this.#bytesPerMs = bytesPerSecond / 1000;
  }

  /** Takes the bytes and returns the milliseconds to wait before sending them. */
  take(bytes: number): number {
    const now = this.#runtime.nowMs();
    const start = Math.max(this.#paidAtMs, now - snapshotBurstMs);
    this.#paidAtMs = start + bytes / this.#bytesPerMs;
    const waitMs = start - now;
    // Timers have no sub-millisecond resolution. The debt carries over to the next call.
    return waitMs < 1 ? 0 : waitMs;
  }
}
