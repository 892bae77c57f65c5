import t from 'tap';
import { divideBySize } from '../../src/base/chunks.js';

t.test('chunks stay within both limits, except for a single large item', async (t) => {
  const divide = (sizes: number[]): number[][] => [...divideBySize(sizes, (size) => size, 10, 3)];
  t.strictSame(divide([]), []);
  t.strictSame(divide([4, 6, 1]), [[4, 6], [1]]);
  t.strictSame(divide([1, 1, 1, 1]), [[1, 1, 1], [1]]);
  t.strictSame(divide([11, 1, 11]), [[11], [1], [11]]);
});
