import { inMicrotask } from '../../src/base/microtask.js';
import type { RequestPhase } from '../../src/model/request_phases.js';
import type { Runtime } from '../../src/base/runtime.js';
import type { RequestPhases } from '../../src/gen/skerry/v1/activity.js';
import type { EntryTiming } from '../../src/consensus/host/host.js';

/**
 * Converts a time to microseconds that wrap around at 32 bits. V8 stores such integers without allocating,
 * and their differences are exact for up to 35 minutes, which is longer than any request may take.
 */
function toWrappingUs(timeMs: number): number {
  return (timeMs * 1_000) | 0;
}

/** A clock that is read once per callback of the event loop, however many requests that callback handles. */
export class CallbackClock {
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  readonly #onCallbackEnd: () => void;
  #nowUs = 0;
  #isCurrent = false;

  /** `onCallbackEnd` is called after each callback that has used the clock. */
  constructor(runtime: Pick<Runtime, 'nowMs'>, onCallbackEnd: () => void) {
    this.#runtime = runtime;
    this.#onCallbackEnd = onCallbackEnd;
  }

  /** The time at which the current callback first used the clock, in wrapping microseconds. */
  nowUs(): number {
    if (!this.#isCurrent) {
      this.#isCurrent = true;
      this.#nowUs = toWrappingUs(this.#runtime.nowMs());
      inMicrotask(this.#expire);
    }
    return this.#nowUs;
  }

  /** The exact time since the last callback first used the clock. */
  elapsedMs(): number {
    return Math.max(0, (toWrappingUs(this.#runtime.nowMs()) - this.#nowUs) | 0) / 1_000;
  }

  readonly #expire = (): void => {
    this.#isCurrent = false;
    this.#onCallbackEnd();
  };
}

/** Divides the time of a request into phases. It is a base class, so that timing allocates no object. */
export class RequestTimer implements RequestPhases {
  queueUs = 0;
  lockWaitUs = 0;
  commitUs = 0;
  syncUs = 0;
  applyUs = 0;
  engineUs = 0;
  readonly #clock: CallbackClock;
  #phase: RequestPhase = 'queue';
  #sinceUs: number;

  constructor(clock: CallbackClock) {
    this.#clock = clock;
    this.#sinceUs = clock.nowUs();
  }

  /** Ends the current phase and starts another one. */
  enter(phase: RequestPhase): void {
    this.#account(this.#phase, this.#clock.nowUs());
    this.#phase = phase;
  }

  /** Divides the time since a write entered the commit phase, now that its entry has an outcome. */
  replicated({ proposedMs, syncedMs, committedMs, appliedMs, engineMs }: EntryTiming): void {
    this.#account('queue', toWrappingUs(proposedMs));
    const isCommitted = committedMs >= 0;
    const commitUs = this.#account('commit', isCommitted ? toWrappingUs(committedMs) : this.#clock.nowUs());
    // An entry that commits before the local sync has not waited for this disk.
    if (syncedMs < 0) this.syncUs += isCommitted ? 0 : commitUs;
    else if (!isCommitted || syncedMs <= committedMs)
      this.syncUs += Math.min(commitUs, Math.round((syncedMs - proposedMs) * 1_000));
    if (appliedMs >= 0) {
      this.#account('engine', toWrappingUs(committedMs + engineMs));
      this.#account('apply', toWrappingUs(appliedMs));
    }
    this.#phase = isCommitted && appliedMs < 0 ? 'apply' : 'queue';
  }

  /** Adds the time up to `untilUs` to a phase and returns it. The clock may be behind an exact time. */
  #account(phase: RequestPhase, untilUs: number): number {
    const us = (untilUs - this.#sinceUs) | 0;
    if (us <= 0) return 0;
    this.#sinceUs = untilUs;
    if (phase === 'queue') this.queueUs += us;
    else if (phase === 'commit') this.commitUs += us;
    else if (phase === 'apply') this.applyUs += us;
    else if (phase === 'engine') this.engineUs += us;
    else this.lockWaitUs += us;
    return us;
  }
}
