import t from 'tap';
import { approximatePowerOfTwo } from '../../../src/client/core/power_of_two.js';

t.test('approximates small powers, and decays to zero', async (t) => {
  for (let exponent = -1.5; exponent <= 1.5; exponent += 0.25) {
    t.ok(Math.abs(approximatePowerOfTwo(exponent) / 2 ** exponent - 1) < 0.03, `exponent ${exponent}`);
  }
  t.equal(approximatePowerOfTwo(0), 1);
  t.equal(approximatePowerOfTwo(-Infinity), 0);
});
