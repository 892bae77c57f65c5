/** The window keeps about this many samples, however often it is updated. */
const samplesMax = 20;

/** Measures how fast a total has grown recently. */
export class RateWindow {
  readonly #windowMs: number;
  readonly #samples: { readonly atMs: number; readonly total: number }[] = [];
  #total = 0;

  constructor(windowMs: number) {
    this.#windowMs = windowMs;
  }

  /** A total below the previous one starts a new measurement. */
  record(total: number, nowMs: number): void {
    const samples = this.#samples;
    if (total < this.#total) samples.length = 0;
    this.#total = total;
    if (nowMs - (samples.at(-1)?.atMs ?? -Infinity) >= this.#windowMs / samplesMax)
      samples.push({ atMs: nowMs, total });
    while (nowMs - (samples[1]?.atMs ?? nowMs) >= this.#windowMs) samples.shift();
  }

  /** Returns the growth per second, or undefined if it has been measured for less than `minMs`. */
  perSecond(nowMs: number, minMs: number): number | undefined {
    const [first] = this.#samples;
    if (first === undefined || nowMs - first.atMs < minMs) return undefined;
    return ((this.#total - first.total) * 1_000) / (nowMs - first.atMs);
  }
}
