import type { Runtime, TimerHandle } from './runtime.js';

/** Runs asynchronous work at an interval. A period is skipped while the previous run has not ended. */
export class PeriodicTask {
  readonly #timer: TimerHandle;
  #running: Promise<unknown> | null = null;

  /** `run` must handle its own failures. */
  constructor(runtime: Pick<Runtime, 'every'>, periodMs: number, run: () => Promise<unknown>) {
    this.#timer = runtime.every(periodMs, () => {
      this.#running ??= run().finally(() => (this.#running = null));
    });
  }

  /** Starts no further run, and resolves when the current one has ended. */
  stop(): Promise<unknown> {
    this.#timer.cancel();
    return this.#running ?? Promise.resolve();
  }
}
