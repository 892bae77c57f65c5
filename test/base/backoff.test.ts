import * as fc from 'fast-check';
import t from 'tap';
import { backoffMs } from '../../src/base/backoff.js';

t.test('delays double up to the maximum, with jitter in the upper half', async (t) => {
  const bounds = { firstMs: 50, maxMs: 500 };
  const longest = [0, 1, 2, 3, 4, 5, 1_000].map((attempt) => backoffMs(attempt, bounds, 1));
  t.strictSame(longest, [50, 100, 200, 400, 500, 500, 500]);
  await fc.assert(
    fc.property(fc.nat(200), fc.double({ min: 0, max: 1, maxExcluded: true, noNaN: true }), (attempt, random) => {
      const delay = backoffMs(attempt, bounds, random);
      const ceiling = backoffMs(attempt, bounds, 1);
      return delay >= ceiling / 2 && delay <= ceiling;
    }),
  );
});
