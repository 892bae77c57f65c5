import t from 'tap';
import { parseFloatArgument, sumOfDecimals } from '../../../src/frontends/redis/commands/numbers.js';
import { assertThrows } from '../../support/assertions.js';

t.test('decimal numbers are added exactly, to 17 places', async (t) => {
  const sum = (one: string, other: string): string => sumOfDecimals(Buffer.from(one), Buffer.from(other)).toString();
  t.equal(sum('0.1', '0.2'), '0.3');
  t.equal(sum('2700', '.3'), '2700.3');
  t.equal(sum('-1.5e2', '+1E2'), '-50');
  t.equal(sum('-1', '1'), '0');
  t.equal(sum('-1e-18', '0'), '0');
  t.equal(sum('6e-18', '1'), '1.00000000000000001');
  t.equal(sum('5e-18', '1'), '1', 'a tie is rounded to the even digit');
  t.equal(sum('15e-18', '1'), '1.00000000000000002');
  t.equal(sum('1e-999999999', '1e300').length, 301);
  t.equal(sum('1e400', '0.5'), `1${'0'.repeat(400)}.5`, 'the range is that of an 80-bit float');
  assertThrows(t, () => sum('9e4931', '9e4931'), { message: 'ERR increment would produce NaN or Infinity' });
  assertThrows(t, () => sum('inf', '1'), { message: 'ERR increment would produce NaN or Infinity' });
  assertThrows(t, () => sum('1e999999999', '1'), { message: 'ERR value is not a valid float' });
  assertThrows(t, () => sum('0'.repeat(6_000), '1'), { message: 'ERR value is not a valid float' });
});

t.test('adding a number and then its negation gives 0', async (t) => {
  for (const text of ['0.012345678901234565', '0.012345678901234575', '0.012345678901234567']) {
    const first = sumOfDecimals(Buffer.from('0'), Buffer.from(text));
    t.equal(sumOfDecimals(first, Buffer.from(`-${text}`)).toString(), '0', text);
  }
});

t.test('rejects a long, nearly numeric string quickly', async (t) => {
  // A quadratic parser would take hours.
  const text = Buffer.from(`${'1'.repeat(8 * 1024 * 1024 - 1)}x`);
  assertThrows(t, () => parseFloatArgument(text), { message: 'ERR value is not a valid float' });
  t.equal(parseFloatArgument(Buffer.from('1.')), 1);
});
