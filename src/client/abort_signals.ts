interface Follower {
  /** Stops listening to the caller's signal. */
  detach: (() => void) | null;
}

/**
 * Aborts operations when their callers' signals fire. Operations that share a signal share one listener,
 * because Node.js warns of a leak above ten listeners.
 */
export class Signals<One extends Follower> {
  readonly #abort: (one: One, reason: unknown) => void;
  readonly #followers = new Map<AbortSignal, Set<One>>();

  constructor(abort: (one: One, reason: unknown) => void) {
    this.#abort = abort;
  }

  /** Registers `one` with a signal that has not fired yet, until its detach() is called. */
  follow(one: One, signal: AbortSignal): void {
    const followers = this.#followers.get(signal) ?? new Set();
    if (followers.size === 0) {
      this.#followers.set(signal, followers);
      signal.addEventListener('abort', this.#onAbort);
    }
    followers.add(one);
    one.detach = () => {
      if (!followers.delete(one) || followers.size > 0) return;
      this.#followers.delete(signal);
      signal.removeEventListener('abort', this.#onAbort);
    };
  }

  readonly #onAbort = (event: Event): void => {
    const signal = event.target as AbortSignal;
    for (const one of this.#followers.get(signal) ?? []) this.#abort(one, signal.reason);
  };
}
