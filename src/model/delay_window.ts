import { assert } from '../base/assert.js';

export interface DelayWindowLimits {
  /** The target latency, in milliseconds. The window shrinks while latency stays above it. */
  readonly targetMs: number;
  /** If given, the target is at least this multiple of the latency without load. */
  readonly baseFactor?: number;
  /** If given, steps may take only this much longer than without load, because their queueing times add up. */
  readonly stepQueueMs?: number;
  /** How often the window is adjusted, in milliseconds. */
  readonly intervalMs: number;
  /** The minimum window. This many operations in flight are never treated as a queue. */
  readonly opsMin: number;
  /** The initial window. */
  readonly opsFirst: number;
  readonly opsMax: number;
  /** How much the window grows in an interval that meets the target. */
  readonly growthOps: number;
}

/**
 * An adaptive concurrency limit based on latency, with additive increase and multiplicative decrease.
 *
 * - The window halves when even the fastest operation of an interval exceeded the target. That indicates a
 *   standing queue (CoDel, RFC 8289 §3.1) rather than one slow shard.
 * - If an interval has steps of transactions, their mean counts instead, because a transaction awaits all.
 * - It halves the number of operations that were actually in flight, not a limit that was never reached.
 * - Afterwards it measures only newer operations, because older ones reflect the previous window.
 * - It never shrinks below its minimum, regardless of latency.
 * - It doubles while latency is below a quarter of the target, so that it recovers quickly after overload.
 *
 * The class is pure, and the caller passes in the time.
 */
export class DelayWindow {
  readonly #limits: DelayWindowLimits;
  #opsMax: number;
  #ops = 0;
  #opsPeak = 0;
  #fastestMs = Infinity;
  #stepsMs = 0;
  #steps = 0;
  #delayMs = 0;
  /** The latency without load. Only a lightly loaded interval raises it, because a queue would too. */
  #baseMs: number | null = null;
  /** The lowest mean latency of steps, since the window last was too small to cause a queue. */
  #stepBaseMs = Infinity;
  #hasTimeout = false;
  /** Operations that started before this time are not measured. */
  #countedFromMs = -Infinity;
  #decidedMs = -Infinity;

  constructor(limits: DelayWindowLimits) {
    assert(
      limits.opsMin >= 1 &&
        limits.opsMin <= limits.opsFirst &&
        limits.opsFirst <= limits.opsMax &&
        limits.growthOps >= 1,
      'the limits of a window are positive and in order',
    );
    assert(limits.targetMs > 0 && limits.intervalMs > 0, 'the target and interval of a window are positive');
    this.#limits = limits;
    this.#opsMax = limits.opsFirst;
  }

  /** How many operations may be in flight now. */
  get opsMax(): number {
    return this.#opsMax;
  }

  /** The highest value that opsMax can reach. */
  get opsLimit(): number {
    return this.#limits.opsMax;
  }

  get ops(): number {
    return this.#ops;
  }

  /** The latency that counted for the last interval, in milliseconds. */
  get delayMs(): number {
    return this.#delayMs;
  }

  /** Whether the latency of the last interval was below a quarter of the target. */
  get isUncongested(): boolean {
    return this.#delayMs * 4 < this.#limits.targetMs;
  }

  get hasCapacity(): boolean {
    return this.#ops < this.#opsMax;
  }

  /** Counts operations as in flight, even if the window is full. */
  enter(count = 1): void {
    this.#ops += count;
    if (this.#ops > this.#opsPeak) this.#opsPeak = this.#ops;
  }

  /** Counts operations as finished. If their latency is a valid sample, also call observe(). */
  leave(count = 1): void {
    assert(this.#ops >= count, 'an operation that completes was admitted');
    this.#ops -= count;
  }

  /** `isStep` says that the operation is one of several that a call waits for. */
  observe(beganMs: number, nowMs: number, isStep = false): void {
    if (beganMs < this.#countedFromMs) return;
    if (isStep) {
      this.#stepsMs += nowMs - beganMs;
      this.#steps++;
    }
    this.#fastestMs = Math.min(this.#fastestMs, nowMs - beganMs);
    if (this.#decidedMs === -Infinity) this.#decidedMs = beganMs;
    if (nowMs - this.#decidedMs >= this.#limits.intervalMs) this.#decide(nowMs);
  }

  /** Like observe(), for an operation without a response. It does not show the latency without load. */
  observeTimeout(beganMs: number, nowMs: number): void {
    this.#hasTimeout = true;
    this.observe(beganMs, nowMs);
  }

  #decide(nowMs: number): void {
    const { targetMs, baseFactor = 0, stepQueueMs = Infinity, opsMin, opsMax, growthOps } = this.#limits;
    this.#delayMs = this.#steps > 0 ? this.#stepsMs / this.#steps : this.#fastestMs;
    const isBase = this.#opsPeak < opsMin || this.#fastestMs < (this.#baseMs ?? Infinity);
    if (isBase && !this.#hasTimeout) this.#baseMs = this.#fastestMs;
    const isSmall = Math.min(this.#opsMax, this.#opsPeak) <= opsMin;
    if (this.#steps > 0 && (isSmall || this.#delayMs < this.#stepBaseMs)) this.#stepBaseMs = this.#delayMs;
    const ownTargetMs = this.#steps > 0 ? Math.min(targetMs, this.#stepBaseMs + stepQueueMs) : targetMs;
    if (this.#delayMs > Math.max(ownTargetMs, baseFactor * (this.#baseMs ?? 0))) {
      this.#shrink(nowMs);
      return;
    }
    const grown = this.isUncongested ? this.#opsMax * 2 : this.#opsMax + growthOps;
    this.#opsMax = Math.min(opsMax, grown);
    this.#begin(nowMs);
  }

  #shrink(nowMs: number): void {
    const inFlight = Math.min(this.#opsMax, this.#opsPeak);
    if (inFlight > this.#limits.opsMin) {
      this.#opsMax = Math.max(this.#limits.opsMin, Math.floor(inFlight / 2));
      this.#countedFromMs = nowMs;
    }
    this.#begin(nowMs);
  }

  #begin(nowMs: number): void {
    this.#fastestMs = Infinity;
    this.#hasTimeout = false;
    this.#stepsMs = this.#steps = 0;
    this.#opsPeak = this.#ops;
    this.#decidedMs = nowMs;
  }
}
