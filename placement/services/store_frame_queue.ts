import type { Runtime } from '../../src/base/runtime.js';
import { framePauseMsMax, reportingStoresMax, turnsBetweenFrames } from '../limits.js';
import { PacedWork } from '../paced_work.js';

/**
 * Decides when the frames of the stores are handled. All stores report all of their shards to a new leader at
 * once, which would stall it and cause the next election.
 *
 * - Frames are handled in slices. Node.js accepts one connection per iteration of the event loop, so several
 *   iterations lie between two slices, unless the iterations are slow.
 * - Only a few stores are admitted with large frames, in the order of their arrival. Their reports are thus
 *   complete early, and the heartbeats of the other stores wait behind few slices.
 */
export class StoreFrameQueue {
  readonly paced: PacedWork;
  readonly #admitted = new Set<object>();
  readonly #queued = new Map<object, () => void>();

  constructor(runtime: Pick<Runtime, 'nextTurn' | 'nowMs'>) {
    const pause = (turns: number, untilMs: number, fn: () => void): void =>
      runtime.nextTurn(() => (turns === 1 || runtime.nowMs() >= untilMs ? fn() : pause(turns - 1, untilMs, fn)));
    this.paced = new PacedWork({
      nowMs: () => runtime.nowMs(),
      nextTurn: (fn) => pause(turnsBetweenFrames, runtime.nowMs() + framePauseMsMax, fn),
    });
  }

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
