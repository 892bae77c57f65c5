/**
 * The source of time and randomness. Code above the pure core takes a Runtime instead of using timers, clocks
 * and random numbers directly, so that the simulator can run it on virtual time.
 */

export interface TimerHandle {
  /** Idempotent; after it the callback does not run. */
  cancel(): void;
  /** Lets the process exit although the timer is running. Only real periodic timers have it. */
  unref?(): void;
}

export interface Runtime {
  /** Monotonic time in fractional milliseconds. It does not advance while the machine is suspended. */
  nowMs(): number;
  /**
   * Milliseconds since the Unix epoch. The wall clock can be set to any time, so do not use it to measure
   * durations. It advances while the machine is suspended, so a jump relative to nowMs() can reveal a
   * suspension.
   */
  wallMs(): number;
  /** Runs `fn` once, after the I/O of this iteration of the event loop (setImmediate). */
  nextTurn(fn: () => void): void;
  /** Runs `fn` once, at least `delayMs` from now, and after reading the input that has arrived by then. */
  after(delayMs: number, fn: () => void): TimerHandle;
  /** Runs `fn` every `periodMs`, also after reading what has arrived. Runs missed in a stall are skipped. */
  every(periodMs: number, fn: () => void): TimerHandle;
  /** A float in [0, 1). */
  random(): number;
  /**
   * Keeps the process alive until the result is cancelled. Only an embedded database needs it, because its
   * connections do not.
   */
  keepAlive?(): TimerHandle;
}

/** A random integer in [min, max]. */
export function randomInt(runtime: Pick<Runtime, 'random'>, min: number, max: number): number {
  return min + Math.floor(runtime.random() * (max - min + 1));
}

export function sleep(runtime: Runtime, delayMs: number): Promise<void> {
  return new Promise((resolve) => void runtime.after(delayMs, resolve));
}

/** Waits, and resolves with false as soon as the signal is aborted. */
export function pause(runtime: Runtime, delayMs: number, signal?: AbortSignal): Promise<boolean> {
  if (signal?.aborted === true) return Promise.resolve(false);
  return new Promise((resolve) => {
    const finish = (): void => {
      timer.cancel();
      signal?.removeEventListener('abort', finish);
      resolve(signal?.aborted !== true);
    };
    const timer = runtime.after(delayMs, finish);
    signal?.addEventListener('abort', finish);
  });
}

/** Resolves with the result of `work`, or with null if that takes longer than `limitMs`. */
export function within<T>(runtime: Runtime, limitMs: number, work: Promise<T>): Promise<T | null> {
  return new Promise((resolve, reject) => {
    const timer = runtime.after(limitMs, () => resolve(null));
    work.then(resolve, reject).finally(() => timer.cancel());
  });
}
