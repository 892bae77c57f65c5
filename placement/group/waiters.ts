import type { Runtime, TimerHandle } from '../../src/base/runtime.js';

interface WaitingRequest {
  readonly condition: () => boolean;
  readonly resolve: (held: boolean) => void;
  readonly timer: TimerHandle;
}

/** Requests that wait for a condition. Conditions are rechecked when the state, leaders or operators change. */
export class Waiters {
  readonly #waiting = new Set<WaitingRequest>();
  readonly #runtime: Runtime;
  #isCheckScheduled = false;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  get size(): number {
    return this.#waiting.size;
  }

  /** Resolves to true as soon as `condition()` is true, and to false on timeout or close(). */
  wait(condition: () => boolean, timeoutMs: number): Promise<boolean> {
    if (condition()) return Promise.resolve(true);
    if (timeoutMs <= 0) return Promise.resolve(false);
    return new Promise((resolve) => {
      const waiter: WaitingRequest = {
        condition,
        resolve: (held) => {
          this.#waiting.delete(waiter);
          waiter.timer.cancel();
          resolve(held);
        },
        timer: this.#runtime.after(timeoutMs, () => waiter.resolve(condition())),
      };
      this.#waiting.add(waiter);
    });
  }

  /** Schedules a check of all conditions. Calls in the same event-loop iteration are coalesced. */
  notify(): void {
    if (this.#isCheckScheduled || this.#waiting.size === 0) return;
    this.#isCheckScheduled = true;
    this.#runtime.nextTurn(() => {
      this.#isCheckScheduled = false;
      for (const waiter of [...this.#waiting]) if (waiter.condition()) waiter.resolve(true);
    });
  }

  close(): void {
    for (const waiter of [...this.#waiting]) waiter.resolve(false);
  }
}
