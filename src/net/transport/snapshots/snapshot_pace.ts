import type { Runtime } from '../../../base/runtime.js';
import { snapshotPace as limits } from '../limits.js';
import { RateLimiter } from './rate_limiter.js';

/**
 * What the callers of a host have experienced during one interval, in milliseconds. A delay is absent if there were too
 * few requests to measure it.
 */
export type CallerDelays = Readonly<Partial<Record<'write' | 'read' | 'loop', number | undefined>>>;

/**
 * Limits the snapshots that yield to callers, in both directions together. The rate falls while a delay of the callers
 * is well above its usual value, and grows otherwise. It never falls below a floor, and without callers there is none.
 *
 * The usual delays are learned only while the copies cannot be their cause: when none has run for a while, or when they
 * run at the floor. A load that rises during a long copy thus slows it down only until its delays have become usual.
 */
export class SnapshotPace {
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  readonly #limiter: RateLimiter;
  readonly #usual = { write: new UsualDelay(), read: new UsualDelay(), loop: new UsualDelay() };
  #bytesPerSecond = Infinity;
  /** The bytes taken since the last step. */
  #bytes = 0;
  #steppedAtMs: number;
  #copiedAtMs = -Infinity;
  #calledAtMs = -Infinity;
  #wasDelayed = false;

  constructor(runtime: Pick<Runtime, 'nowMs'>) {
    this.#runtime = runtime;
    this.#limiter = new RateLimiter(runtime, Infinity);
    this.#steppedAtMs = runtime.nowMs();
  }

  get bytesPerSecond(): number {
    return this.#bytesPerSecond;
  }

  /** Takes the bytes and returns the milliseconds to wait for them. */
  take(bytes: number): number {
    this.#bytes += bytes;
    return this.#limiter.take(bytes);
  }

  /** Must be called every `intervalMs`, with null if no request has completed since the last call. */
  step(delays: CallerDelays | null): void {
    const nowMs = this.#runtime.nowMs();
    const usedPerSecond = (1_000 * this.#bytes) / Math.max(1, nowMs - this.#steppedAtMs);
    if (this.#bytes > 0) this.#copiedAtMs = nowMs;
    if (delays !== null) this.#calledAtMs = nowMs;
    this.#bytes = 0;
    this.#steppedAtMs = nowMs;
    const isCalm = nowMs - this.#copiedAtMs >= limits.calmMs;
    const isDelayed = this.#judge(delays ?? {}, isCalm || this.#bytesPerSecond === limits.bytesPerSecondMin);
    if (nowMs - this.#calledAtMs >= limits.idleMs) this.#bytesPerSecond = Infinity;
    else if (isCalm) this.#bytesPerSecond = limits.firstBytesPerSecond;
    // A disk pauses now and then with or without copies, so one bad interval only stops the growth.
    else if (!isDelayed || this.#wasDelayed)
      this.#bytesPerSecond = adjust(this.#bytesPerSecond, usedPerSecond, isDelayed);
    this.#wasDelayed = isDelayed;
    this.#limiter.setRate(this.#bytesPerSecond);
  }

  /** Returns whether any delay is too long. */
  #judge(delays: CallerDelays, isUndisturbed: boolean): boolean {
    let isDelayed = false;
    for (const kind of ['write', 'read', 'loop'] as const) {
      const [delayMs, usual] = [delays[kind], this.#usual[kind]];
      if (delayMs === undefined) continue;
      // A new store has its first callers while it receives.
      if (isUndisturbed || !usual.isKnown) usual.add(delayMs);
      if (delayMs > limits.delayFactor * usual.ms + limits.slackMs) isDelayed = true;
    }
    return isDelayed;
  }
}

/** A rate far above the one that was used has no effect, so it neither grows nor is the base of a decrease. */
function adjust(bytesPerSecond: number, usedPerSecond: number, isDelayed: boolean): number {
  // Little use may only mean that a copy has just ended.
  const effective = Math.max(usedPerSecond, limits.firstBytesPerSecond);
  if (isDelayed) return Math.max(limits.bytesPerSecondMin, limits.decrease * Math.min(bytesPerSecond, effective));
  if (bytesPerSecond >= 1.5 * effective) return bytesPerSecond;
  // A delay shows only some intervals later, so large steps would keep a low rate above what the load leaves.
  const stepMax = limits.increaseShareMax * Math.max(bytesPerSecond, limits.firstBytesPerSecond);
  return bytesPerSecond * limits.increase + Math.min(limits.increaseBytesPerSecond, stepMax);
}

/** The lower quartile of the latest delays, so that a disturbance just before a copy does not count as usual. */
class UsualDelay {
  readonly #samplesMs: number[] = [];

  get isKnown(): boolean {
    return this.#samplesMs.length >= limits.samplesMin;
  }

  get ms(): number {
    return this.#samplesMs.toSorted((a, b) => a - b)[this.#samplesMs.length >> 2] ?? Infinity;
  }

  add(delayMs: number): void {
    if (this.#samplesMs.push(delayMs) > limits.samplesMax) this.#samplesMs.shift();
  }
}
