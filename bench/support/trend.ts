/** A time series, used to detect whether a figure is stable or growing. */
export class Trend {
  readonly #samples: { readonly minute: number; readonly value: number }[] = [];

  add(minute: number, value: number): void {
    this.#samples.push({ minute, value });
  }

  /**
   * Returns the growth per minute since `fromMinute`, or NaN with too few samples. A least-squares fit finds
   * the underlying trend of a sawtooth pattern.
   */
  slopePerMinute(fromMinute: number): number {
    const samples = this.#samples.filter(({ minute }) => minute >= fromMinute);
    const mean = (of: (sample: { minute: number; value: number }) => number): number =>
      samples.reduce((sum, sample) => sum + of(sample), 0) / samples.length;
    const meanMinute = mean(({ minute }) => minute);
    const meanValue = mean(({ value }) => value);
    const covariance = mean(({ minute, value }) => (minute - meanMinute) * (value - meanValue));
    return covariance / mean(({ minute }) => (minute - meanMinute) ** 2);
  }

  /** Returns the mean of the samples in [fromMinute, toMinute). */
  mean(fromMinute: number, toMinute = Infinity): number {
    const samples = this.#samples.filter(({ minute }) => minute >= fromMinute && minute < toMinute);
    return samples.reduce((sum, { value }) => sum + value, 0) / samples.length;
  }

  /** The maximum of all samples. */
  get max(): number {
    return this.#samples.reduce((max, { value }) => Math.max(max, value), -Infinity);
  }
}
