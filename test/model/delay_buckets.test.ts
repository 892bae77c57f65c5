import * as fc from 'fast-check';
import t from 'tap';
import { BucketCounts } from '../../src/base/bucket_counts.js';
import { addDelays, delayAtQuantile, delayBoundsMs } from '../../src/model/delay_buckets.js';

function bucketsOf(delaysMs: readonly number[]): number[] {
  const counts = new BucketCounts(delayBoundsMs);
  for (const delay of delaysMs) counts.add(delay);
  const { cumulative } = counts;
  return cumulative.map((count, n) => count - (cumulative[n - 1] ?? 0));
}

t.test('a percentile across several stores is accurate to one bucket', async (t) => {
  const delays = fc.array(fc.double({ min: 0.2, max: 10_000, noNaN: true }), { minLength: 1 });
  await fc.assert(
    fc.property(delays, delays, fc.constantFrom(0.5, 0.99), (first, second, fraction) => {
      const sum: number[] = [];
      for (const own of [first, second]) addDelays(sum, bucketsOf(own));
      const sorted = [...first, ...second].sort((a, b) => a - b);
      const exact = sorted[Math.ceil(sorted.length * fraction) - 1] ?? 0;
      const found = delayAtQuantile(sum, fraction) ?? 0;
      return found >= exact && found <= Math.max(0.25, exact * Math.SQRT2 * 1.000_001);
    }),
  );
  t.equal(delayAtQuantile([], 0.5), null, 'nothing was written');
  t.equal(delayAtQuantile(bucketsOf([1e9]), 0.5), delayBoundsMs.at(-1), 'longer than any bucket');
});
