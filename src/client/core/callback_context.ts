import { AsyncLocalStorage } from 'node:async_hooks';

/** Timers and sockets keep a context for as long as they live, so a frame drops its value when its callback ends. */
interface Frame<T> {
  value: T | null;
}

const none: readonly never[] = [];

/**
 * Finds the running callbacks of the application from which the current code was called or started, whether or
 * not they await it. Work that outlives a callback no longer belongs to it.
 */
export class CallbackContext<T extends object> {
  readonly #storage = new AsyncLocalStorage<readonly Frame<T>[]>();

  /** Runs a callback, which `value` describes until it has returned and its promise has settled. */
  async run<Result>(value: T, callback: () => Result | Promise<Result>): Promise<Result> {
    const frame: Frame<T> = { value };
    const outer = this.#storage.getStore()?.filter((one) => one.value !== null) ?? none;
    try {
      const result = this.#storage.run([...outer, frame], callback);
      // An await would let the microtasks of a synchronous callback run before it counts as finished.
      return isThenable(result) ? await result : result;
    } finally {
      frame.value = null;
    }
  }

  /** Returns the values of the surrounding callbacks that are still running. The innermost is the last. */
  list(): readonly T[] {
    return this.#storage.getStore()?.flatMap(({ value }) => value ?? none) ?? none;
  }

  /** Starts work that belongs to none of the surrounding callbacks. */
  leave<Result>(work: () => Result): Result {
    return this.#storage.getStore() === undefined ? work() : this.#storage.run(none, work);
  }
}

function isThenable<T>(value: T | Promise<T>): value is Promise<T> {
  return typeof (value as Partial<Promise<T>> | null | undefined)?.then === 'function';
}
