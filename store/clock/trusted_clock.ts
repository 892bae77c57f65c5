import type { Runtime } from '../../src/base/runtime.js';
import { clockCheckMs, clockJumpMsMin, slewDistanceMsMax, slewRate } from './limits.js';

/**
 * This store's wall clock with its jumps filtered out. It is set from the wall clock at startup and then
 * advances with the monotonic clock. It follows a small change of the wall clock gradually, and a large one
 * only through accept(). A starting store may replace it by the cluster time (cluster_clock.ts).
 *
 * The monotonic clock stops while the machine is suspended, which looks like a forward jump. The system's
 * uptime keeps counting, so its lead over the monotonic clock is the duration of the suspensions. The
 * uptime is expensive to read, so a suspension that a backward step of the wall clock cancels out is noticed
 * only by the next slew(). Until then this clock is behind, which delays expiry.
 */
export class TrustedClock {
  /** The number of jumps of the wall clock since startup. */
  jumps = 0;
  /** Changes whenever this clock steps. */
  generation: number;
  /** nowMs() minus elapsedMs(). */
  offsetMs: number;
  readonly #runtime: Runtime;
  readonly #uptimeMs: () => number;
  /** The uptime minus the monotonic clock, at startup. */
  readonly #uptimeOffsetMs: number;
  #suspendedMs = 0;
  /** The wall clock minus the monotonic clock, at the last reading. */
  #wallOffsetMs: number;
  #slewedAtMs: number;

  /** `uptimeMs` is a monotonic clock that includes the time in which the machine was suspended. */
  constructor(runtime: Runtime, uptimeMs: () => number) {
    this.#runtime = runtime;
    this.#uptimeMs = uptimeMs;
    this.#slewedAtMs = runtime.nowMs();
    this.#uptimeOffsetMs = uptimeMs() - this.#slewedAtMs;
    this.offsetMs = this.#wallOffsetMs = this.#readWallOffset();
    this.generation = Math.floor(runtime.random() * 2 ** 31);
  }

  /** Monotonic milliseconds that include suspensions. */
  elapsedMs(): number {
    const nowMs = this.#runtime.nowMs();
    if (Math.abs(this.#runtime.wallMs() - nowMs - this.#wallOffsetMs) > clockJumpMsMin) this.#examineJump();
    return nowMs + this.#suspendedMs;
  }

  /** How far the wall clock is ahead of this clock; negative if it is behind. */
  get deviationMs(): number {
    return this.#wallOffsetMs - this.#suspendedMs - this.offsetMs;
  }

  /** Moves this clock toward the wall clock. Call it every `clockCheckMs`. */
  slew(): void {
    const nowMs = this.#runtime.nowMs();
    // Limit the adjustment after a stall, so that the clock does not jump.
    const limitMs = slewRate * Math.min(nowMs - this.#slewedAtMs, 2 * clockCheckMs);
    this.#slewedAtMs = nowMs;
    this.#examineJump();
    const { deviationMs } = this;
    if (Math.abs(deviationMs) > slewDistanceMsMax) return;
    this.offsetMs += Math.max(-limitMs, Math.min(limitMs, deviationMs));
  }

  /** Steps this clock to the wall clock. */
  accept(): void {
    this.#examineJump();
    this.stepTo(this.offsetMs + this.deviationMs);
  }

  stepTo(offsetMs: number): void {
    this.offsetMs = offsetMs;
    this.generation++;
  }

  #examineJump(): void {
    const wallOffsetMs = this.#readWallOffset();
    let jumpMs = wallOffsetMs - this.#wallOffsetMs;
    this.#wallOffsetMs = wallOffsetMs;
    // The uptime is read first, so a delay between the two readings cannot look like a suspension.
    const unaccountedMs = this.#uptimeMs() - this.#runtime.nowMs() - this.#uptimeOffsetMs - this.#suspendedMs;
    if (unaccountedMs > clockJumpMsMin) {
      this.#suspendedMs += unaccountedMs;
      jumpMs -= unaccountedMs;
    }
    if (Math.abs(jumpMs) > clockJumpMsMin) this.jumps++;
  }

  /** Reads both clocks again if the process was descheduled in between, which would look like a jump. */
  #readWallOffset(): number {
    for (;;) {
      const beforeMs = this.#runtime.nowMs();
      const wallMs = this.#runtime.wallMs();
      if (this.#runtime.nowMs() - beforeMs < clockJumpMsMin / 4) return wallMs - beforeMs;
    }
  }
}
