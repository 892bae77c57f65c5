import { Prng } from '../base/prng.js';
import {
  sizeCountBurstMs,
  sizeCountChargeMsMax,
  sizeCountShare,
  sizeLookupMsPerPut,
  sizeLookupStrideMax,
  sizeSampleStride,
} from './limits.js';

/** Below this credit, estimates are admitted at random. */
const scarceCreditMs = sizeCountBurstMs / 3;
/** The weight of the latest lookup in their average duration. */
const lookupSmoothing = 1 / 32;
/** A longer lookup counts as this long, so that one pause of the thread does not thin out the sample. */
const lookupMsMax = 1;

/** A token bucket that limits counting to sizeCountShare of the time. */
export class CountBudget {
  readonly #prng = new Prng(2);
  #creditMs = sizeCountBurstMs;
  #refilledAtMs: number;

  constructor(nowMs: number) {
    this.#refilledAtMs = nowMs;
  }

  /**
   * Decides whether an estimate may count. A store asks for its shards in the same order every second, so
   * admitting each caller while there is any credit would starve all but the first.
   */
  admits(nowMs: number): boolean {
    this.#creditMs = Math.min(sizeCountBurstMs, this.#creditMs + (nowMs - this.#refilledAtMs) * sizeCountShare);
    this.#refilledAtMs = nowMs;
    return this.#prng.random() * scarceCreditMs < this.#creditMs;
  }

  spend(durationMs: number): void {
    this.#creditMs -= Math.min(durationMs, sizeCountChargeMsMax);
  }
}

/** Picks the writes that look up the row they replace: fewer while lookups are slow, and more of the large. */
export class LookupSampler {
  readonly #prng = new Prng(3);
  #averageMs = 0;
  #stride = sizeSampleStride;

  /** Returns the number of writes that this one represents, or 0 if it is not in the sample. */
  sample(valueBytes: number): number {
    const weight = Math.max(1, this.#stride / (1 + valueBytes / 1_024));
    return this.#prng.random() * weight < 1 ? weight : 0;
  }

  noteDuration(durationMs: number): void {
    this.#averageMs += (Math.min(durationMs, lookupMsMax) - this.#averageMs) * lookupSmoothing;
    this.#stride = Math.min(sizeLookupStrideMax, Math.max(sizeSampleStride, this.#averageMs / sizeLookupMsPerPut));
  }
}
