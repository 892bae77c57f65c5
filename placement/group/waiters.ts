import type { Runtime, TimerHandle } from '../../src/base/runtime.js';

interface WaitingRequest {
  readonly holds: () => boolean;
  readonly settle: (held: boolean) => void;
  readonly timer: TimerHandle;
}

/**
 * Requests that wait for a condition. Conditions are rechecked when the state, leaders or operators change.
 */
export class Waiters {
  readonly #waiting = new Set<WaitingRequest>();
  readonly #runtime: Runtime;
  #pokePending = false;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  get size(): number {
    return this.#waiting.size;
  }

  /** Resolves to true as soon as `holds()` is true, and to false on timeout or close(). */
  wait(holds: () => boolean, timeoutMs: number): Promise<boolean> {
    if (holds()) return Promise.resolve(true);
    if (timeoutMs <= 0) return Promise.resolve(false);
    return new Promise((resolve) => {
      const waiter: WaitingRequest = {
        holds,
        settle: (held) => {
          this.#waiting.delete(waiter);
          waiter.timer.cancel();
          resolve(held);
        },
        timer: this.#runtime.after(timeoutMs, () => waiter.settle(holds())),
      };
      this.#waiting.add(waiter);
    });
  }

  /** Schedules a check of all conditions. Calls in the same turn are coalesced. */
  poke(): void {
    if (this.#pokePending || this.#waiting.size === 0) return;
    this.#pokePending = true;
    this.#runtime.nextTurn(() => {
      this.#pokePending = false;
      for (const waiter of [...this.#waiting]) if (waiter.holds()) waiter.settle(true);
    });
  }

  close(): void {
    for (const waiter of [...this.#waiting]) waiter.settle(false);
  }
}
