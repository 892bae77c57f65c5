/** A latency histogram that can be summed across stores. Percentiles are accurate to a factor of √2. */
const bucketCount = 32;

/** Upper bounds in milliseconds, from 0.25 ms to 11.6 s. Longer durations go into an overflow bucket. */
export const delayBoundsMs: readonly number[] = Array.from(
  { length: bucketCount },
  // A fractional power differs in its last bit between versions of V8, and placement stores these numbers.
  (_, n) => ((1 << (n >> 1)) * (n % 2 === 0 ? 1 : Math.SQRT2)) / 4,
);

/** Adds the buckets of one store to a sum. */
export function addDelays(sum: number[], buckets: readonly number[]): void {
  for (let n = 0; n <= bucketCount; n++) sum[n] = (sum[n] ?? 0) + (buckets[n] ?? 0);
}

/** Returns the upper bound of the percentile's bucket in milliseconds, or null for an empty histogram. */
export function delayAtQuantile(buckets: readonly number[], fraction: number): number | null {
  const total = buckets.reduce((sum, count) => sum + count, 0);
  if (total === 0) return null;
  let seen = 0;
  const at = buckets.findIndex((count) => (seen += count) >= total * fraction);
  return delayBoundsMs[at] ?? delayBoundsMs.at(-1) ?? null;
}
