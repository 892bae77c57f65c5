import { assert } from '../../src/base/assert.js';
import { wheelTickMs } from '../../src/base/limits.js';
import type { Runtime, TimerHandle } from '../../src/base/runtime.js';
import { TimingWheel, type WheelEntry } from '../../src/base/timing_wheel.js';

/** An entry of the deadline wheel. */
export interface DeadlineEntry extends WheelEntry {
  /** Called when the deadline has passed, after the entry has been removed from the wheel. */
  expire(): void;
}

/** Turns a plain function into a DeadlineEntry: `{ ...notInWheel, expire }`. */
export const notInWheel: WheelEntry = Object.freeze({ wheelNext: null, wheelPrevious: null, dueTick: -1 });

/** The timer may outlive the deadlines, and must not delay the exit of the process for long. */
const timerMsMax = 1_000;

/**
 * Tracks the deadlines of many operations with one timer. Nearly all are removed long before they are due, so only
 * an earlier deadline changes the timer, and a busy store is not woken for each tick of the wheel.
 */
export class DeadlineWheel {
  readonly #runtime: Runtime;
  readonly #wheel: TimingWheel<DeadlineEntry>;
  #timer: TimerHandle | null = null;
  #timerMs = Infinity;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
    this.#wheel = new TimingWheel(runtime.nowMs());
  }

  /** Adds a deadline that fires shortly after `delayMs` from now, and never earlier. */
  add(due: DeadlineEntry, delayMs: number): void {
    assert(due.dueTick === -1, 'a deadline is in the wheel once');
    this.#wheel.add(due, this.#runtime.nowMs() + delayMs);
    this.#wakeBy(due.dueTick * wheelTickMs);
  }

  #wakeBy(dueMs: number): void {
    if (dueMs >= this.#timerMs) return;
    this.#timer?.cancel();
    const startMs = this.#runtime.nowMs();
    this.#timerMs = Math.min(dueMs, startMs + timerMsMax);
    this.#timer = this.#runtime.after(Math.max(0, this.#timerMs - startMs), () => {
      // After a stall, process the input that arrived meanwhile before expiring any deadline.
      const nowMs = this.#runtime.nowMs();
      this.#runtime.nextTurn(() => {
        if (this.#timer === null) return;
        this.stop();
        this.#wheel.advance(nowMs, (due) => due.expire());
        this.#wakeBy(this.#wheel.findNextMs());
      });
    });
  }

  /** The time until a deadline fires. It is negative if the entry is not in the wheel. */
  leftMs({ dueTick }: DeadlineEntry): number {
    return dueTick * wheelTickMs - this.#runtime.nowMs();
  }

  /** Does nothing when it is not in the wheel. */
  remove(due: DeadlineEntry): void {
    this.#wheel.remove(due);
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = null;
    this.#timerMs = Infinity;
  }
}
