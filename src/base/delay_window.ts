import { assert } from './assert.js';

export interface DelayWindowLimits {
  /** The delay that must not last, milliseconds. */
  readonly targetMs: number;
  /** How often the window is adjusted, milliseconds. */
  readonly intervalMs: number;
  /** The smallest window; this many operations are never a queue. */
  readonly opsMin: number;
  /** The first window, before anything was measured. */
  readonly opsFirst: number;
  readonly opsMax: number;
  /** By how much the window grows in an interval that keeps the target. */
  readonly growthOps: number;
}

/**
 * Limits the operations in flight by how long they take: additive increase, multiplicative decrease.
 *
 * - The window halves when even the fastest operation of an interval took longer than the target. Then
 *   everybody waits in a queue (CoDel, RFC 8289 §3.1); it is not one slow shard.
 * - It halves from the number that was in flight, not from a bound that nobody reached.
 * - After that it only counts operations that began later, because older ones still tell of the old window.
 * - A few operations are never a queue, however long they take.
 * - It doubles while operations take less than a quarter of the target, so that it recovers soon after a
 *   load.
 *
 * Pure: the caller passes the time.
 */
export class DelayWindow {
  readonly #limits: DelayWindowLimits;
  #opsMax: number;
  #ops = 0;
  #opsPeak = 0;
  #fastestMs = Infinity;
  #delayMs = 0;
  /** Operations that began before it say nothing about the present window. */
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

  /** What the fastest operation of the last interval took, milliseconds. */
  get delayMs(): number {
    return this.#delayMs;
  }

  get hasRoom(): boolean {
    return this.#ops < this.#opsMax;
  }

  /** An operation begins. It is counted whether or not there is room. */
  enter(): void {
    this.#ops++;
    if (this.#ops > this.#opsPeak) this.#opsPeak = this.#ops;
  }

  /** An operation has ended. If its duration tells something about a queue, pass that to observe(). */
  leave(): void {
    assert(this.#ops > 0, 'an operation that completes was admitted');
    this.#ops--;
  }

  observe(beganMs: number, nowMs: number): void {
    if (beganMs < this.#countedFromMs) return;
    this.#fastestMs = Math.min(this.#fastestMs, nowMs - beganMs);
    if (this.#decidedMs === -Infinity) this.#decidedMs = beganMs;
    if (nowMs - this.#decidedMs >= this.#limits.intervalMs) this.#decide(nowMs);
  }

  #decide(nowMs: number): void {
    const { targetMs, opsMax, growthOps } = this.#limits;
    this.#delayMs = this.#fastestMs;
    if (this.#delayMs > targetMs) {
      this.#shrink(nowMs);
      return;
    }
    const grown = this.#delayMs * 4 < targetMs ? this.#opsMax * 2 : this.#opsMax + growthOps;
    this.#opsMax = Math.min(opsMax, grown);
    this.#begin(nowMs);
  }

  #shrink(nowMs: number): void {
    const underWay = Math.min(this.#opsMax, this.#opsPeak);
    if (underWay > this.#limits.opsMin) {
      this.#opsMax = Math.max(this.#limits.opsMin, Math.floor(underWay / 2));
      this.#countedFromMs = nowMs;
    }
    this.#begin(nowMs);
  }

  #begin(nowMs: number): void {
    this.#fastestMs = Infinity;
    this.#opsPeak = this.#ops;
    this.#decidedMs = nowMs;
  }
}
