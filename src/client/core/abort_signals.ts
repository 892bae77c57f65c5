interface Abortable {
  /** Stops listening to the caller's signal. */
  detach: (() => void) | null;
}

/**
 * Aborts operations when their callers' signals fire. Operations that share a signal share one listener,
 * because Node.js warns of a leak above ten listeners.
 */
export class Signals<T extends Abortable> {
  readonly #abort: (operation: T, reason: unknown) => void;
  readonly #operations = new Map<AbortSignal, Set<T>>();

  constructor(abort: (operation: T, reason: unknown) => void) {
    this.#abort = abort;
  }

  /** Registers `operation` with a signal that has not fired yet, until its detach() is called. */
  register(operation: T, signal: AbortSignal): void {
    const operations = this.#operations.get(signal) ?? new Set();
    if (operations.size === 0) {
      this.#operations.set(signal, operations);
      signal.addEventListener('abort', this.#onAbort);
    }
    operations.add(operation);
    operation.detach = () => {
      if (!operations.delete(operation) || operations.size > 0) return;
      this.#operations.delete(signal);
      signal.removeEventListener('abort', this.#onAbort);
    };
  }

  readonly #onAbort = (event: Event): void => {
    const signal = event.target as AbortSignal;
    for (const operation of this.#operations.get(signal) ?? []) this.#abort(operation, signal.reason);
  };
}

const listeners = new Signals<Abortable & { readonly listener: (reason: unknown) => void }>((entry, reason) => {
  entry.detach?.();
  entry.listener(reason);
});

/** Calls `listener` when the signal fires, or now if it has fired. Returns the function that stops listening. */
export function onAbort(signal: AbortSignal | undefined, listener: (reason: unknown) => void): () => void {
  const entry = { listener, detach: null as Abortable['detach'] };
  if (signal?.aborted === true) listener(signal.reason);
  else if (signal !== undefined) listeners.register(entry, signal);
  return () => entry.detach?.();
}

/**
 * Settles like `work`, but resolves to null as soon as the signal fires.
 *
 * Use it in loops instead of Promise.race() with one promise for the signal. Such a promise keeps the result
 * of every race in memory for as long as it is pending.
 */
export function unlessAborted<T>(work: Promise<T>, signal: AbortSignal | undefined): Promise<T | null> {
  return new Promise((resolve, reject) => {
    const detach = onAbort(signal, () => resolve(null));
    work.finally(detach).then(resolve, reject);
  });
}
