import { reportingStoresMax } from '../limits.js';

/**
 * All stores report all of their shards to a new leader simultaneously. Only a few are admitted with large
 * frames, in the order of their arrival. Their reports are thus complete early, and the heartbeats of the
 * other stores wait behind few slices.
 */
export class StoreFrameQueue {
  readonly #admitted = new Set<object>();
  readonly #queued = new Map<object, () => void>();

  /** Returns whether the stream may continue with a large frame. If not, `onAdmitted` is called later. */
  admit(stream: object, onAdmitted: () => void): boolean {
    if (this.#admitted.size < reportingStoresMax) this.#admitted.add(stream);
    if (this.#admitted.has(stream)) return true;
    this.#queued.set(stream, onAdmitted);
    return false;
  }

  isQueued(stream: object): boolean {
    return this.#queued.has(stream);
  }

  /** Ends the stream's admission, or its wait for one. */
  release(stream: object): void {
    this.#queued.delete(stream);
    if (!this.#admitted.delete(stream)) return;
    const [first] = this.#queued;
    if (first === undefined) return;
    const [next, onAdmitted] = first;
    this.#queued.delete(next);
    this.#admitted.add(next);
    onAdmitted();
  }
}
