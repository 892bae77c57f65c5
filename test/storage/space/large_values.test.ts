import t from 'tap';
import { Prng } from '../../../src/base/prng.js';
import { LargeValues } from '../../../src/storage/space/large_values.js';
import { trackedValueBytesMin } from '../../../src/storage/space/limits.js';

t.test('every replaced large value is reported with its size, and no other', (t) => {
  const prng = new Prng(1);
  const values = new LargeValues();
  const model = new Map<number, number>();
  let wrong = 0;
  for (let step = 0; step < 300_000; step++) {
    const row = prng.int(0, 50_000);
    const bytes = prng.chance(0.2) ? 0 : prng.int(1, 3 * trackedValueBytesMin);
    if (values.replace(Buffer.from(`a/common/prefix/${row}`), bytes) !== (model.get(row) ?? 0)) wrong++;
    model.set(row, bytes >= trackedValueBytesMin ? bytes : 0);
  }
  t.equal(wrong, 0);
  t.end();
});

t.test('above its limit, it keeps the largest values', (t) => {
  const values = new LargeValues(4);
  const factors = [1, 8, 1, 2, 16, 1];
  for (const [row, factor] of factors.entries()) values.replace(Buffer.of(row), factor * trackedValueBytesMin);
  t.strictSame(
    factors.map((_, row) => values.replace(Buffer.of(row), 0) / trackedValueBytesMin),
    [0, 8, 0, 2, 16, 0],
  );
  t.end();
});
