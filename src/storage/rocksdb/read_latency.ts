/** The weight of one read in the moving average. A few slow reads in a row change the verdict. */
const sampleWeight = 1 / 16;
/** The weight of a call with many reads is capped, so that no single call decides. */
const callWeightMax = 1 / 8;
/** A sample counts as at most this multiple of the threshold, because the thread may have been paused. */
const sampleFactorMax = 4;

/** Tells a disk that makes reads wait from one that answers as fast as a handoff to another thread. */
export class ReadLatency {
  readonly #slowMs: number;
  #meanMs = 0;
  /** True if the last call was slow, which may be the beginning of a slow period. */
  wasSlow = false;

  /** With a `slowMs` of 0, all reads count as slow. */
  constructor(slowMs: number) {
    this.#slowMs = slowMs;
  }

  get isSlow(): boolean {
    return this.#meanMs >= this.#slowMs;
  }

  /** Records a call that made `reads` reads. */
  record(tookMs: number, reads: number): void {
    if (reads === 0) return;
    const sampleMs = Math.min(Math.max(0, tookMs) / reads, sampleFactorMax * this.#slowMs);
    this.wasSlow = sampleMs >= this.#slowMs;
    this.#meanMs += (sampleMs - this.#meanMs) * Math.min(reads * sampleWeight, callWeightMax);
  }
}
