import t from 'tap';
import { doubleText } from '../../../src/frontends/redis/protocol/reply.js';

t.test('formats numbers as Redis does', async (t) => {
  const written = { 3: '3', '-1.5': '-1.5', 1e17: '100000000000000000', [2 ** 60]: '1152921504606846976' };
  const more = { 1e19: '1e+19', '1.5e-7': '1.5e-7', 1e-6: '0.000001', '-Infinity': '-inf', 1.25e22: '1.25e+22' };
  const long = { 1700000000.123: '1700000000.123', 12345678901234568000000: '12345678901234568000000' };
  for (const [value, text] of Object.entries({ ...written, ...more, ...long })) {
    t.equal(doubleText(Number(value)), text);
    t.equal(Number(text.replace('inf', 'Infinity')), Number(value));
  }
  t.equal(doubleText(-0), '-0');
});
