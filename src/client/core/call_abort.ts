import { pause, type Runtime } from '../../base/runtime.js';
import { abortedError, hasErrorCode } from '../errors.js';
import { onAbort, unlessAborted } from './abort_signals.js';
import { type AbortOptions, validateSignal } from './arguments.js';

/** Applies a caller's signal to a call that consists of several waits, and is not an operation of the router. */
export class CallAbort {
  /** Set once the call has sent a change. The error of an abort reports it. */
  maybeApplied = false;
  readonly #signal: AbortSignal | undefined;

  /** @throws SkerryError INVALID_ARGUMENT */
  constructor(signal?: AbortSignal) {
    this.#signal = validateSignal(signal);
  }

  /** @throws SkerryError ABORTED if the signal has fired */
  check(): void {
    if (this.#signal?.aborted === true) throw abortedError(this.#signal.reason, { maybeApplied: this.maybeApplied });
  }

  /**
   * Runs one wait. It gets a signal of its own, so it need not remove its listeners.
   * @throws SkerryError ABORTED as soon as the caller's signal fires, whether or not the wait has ended
   */
  run<T>(wait: (signal?: AbortSignal) => Promise<T>): Promise<T> {
    return this.#signal === undefined ? wait() : this.#race(wait);
  }

  async sleep(runtime: Runtime, delayMs: number): Promise<void> {
    await this.run((signal) => pause(runtime, delayMs, signal));
  }

  async #race<T>(wait: (signal: AbortSignal) => Promise<T>): Promise<T> {
    this.check();
    const own = new AbortController();
    const detach = onAbort(this.#signal, (reason) => own.abort(reason));
    try {
      const result = await unlessAborted(wait(own.signal), this.#signal);
      this.check();
      return result as T;
    } finally {
      detach();
    }
  }
}

/**
 * Returns a generator whose return() also ends a pending next(), behind which it would otherwise queue.
 * `iterate` gets a signal that fires for return() and for the caller's signal.
 */
export function makeInterruptible<T>(
  options: AbortOptions,
  iterate: (signal: AbortSignal) => AsyncIterable<T, void, undefined>,
): AsyncGenerator<T, void, undefined> {
  const stop = new AbortController();
  const returned = Symbol('returned');
  async function* run(): AsyncGenerator<T, void, undefined> {
    const detach = onAbort(validateSignal(options.signal), (reason) => stop.abort(reason));
    try {
      yield* iterate(stop.signal);
    } catch (error) {
      if (stop.signal.reason !== returned || !hasErrorCode(error, 'ABORTED')) throw error;
    } finally {
      detach();
    }
  }
  const items = run();
  const finish = items.return.bind(items);
  items.return = (value) => {
    stop.abort(returned);
    return finish(value);
  };
  // Not every runtime has this method on its generators.
  items[Symbol.asyncDispose] = async () => {
    await items.return();
  };
  return items;
}
