import t from 'tap';
import { formatGoals } from '../../bench/support/load/goals.js';
import { createRecord } from '../../bench/support/load/operations.js';
import { Report } from '../../bench/support/report.js';
import { parseSelection } from '../../bench/support/workload.js';
import { assertThrows } from '../support/assertions.js';

t.test('a goal is met if the median of the per-round ratios reaches it and no call failed', async (t) => {
  const report = new Report('goals', {});
  const rates = { base: [100, 10, 50], fast: [200, 30, 25], failing: [900, 900, 900] };
  for (const [name, rounds] of Object.entries(rates)) {
    for (const rate of rounds) report.add(name, { 'calls/s': rate, 'failed calls': name === 'failing' ? 1 : 0 });
  }
  const table = formatGoals(report, [
    { of: 'fast', to: 'base', atLeast: 2 },
    { of: 'fast', to: 'base', atLeast: 2.1 },
    { of: 'failing', to: 'base', atLeast: 1 },
    { of: 'fast', to: { needs: '--against' }, atLeast: 1 },
  ]);
  t.strictSame(
    table
      .split('\n')
      .slice(1)
      .map((line) => line.split(/ {2,}/)),
    [
      ['fast', 'base', '2.00 (0.50 to 3.00)', '2', '0', 'met'],
      ['fast', 'base', '2.00 (0.50 to 3.00)', '2.1', '0', 'MISSED'],
      ['failing', 'base', '18.00 (9.00 to 90.00)', '1', '3', 'MISSED'],
      ['fast', '1', '0', 'not measured: needs --against'],
    ],
  );
});

t.test('a JSON value has as many bytes as the values of the other clients', async (t) => {
  for (const bytes of [81, 256, 1_024]) t.equal(JSON.stringify(createRecord(bytes)).length, bytes);
});

t.test('a selection keeps the order of the known names and rejects others', async (t) => {
  t.strictSame(parseSelection('only', 'c,a', ['a', 'b', 'c']), ['a', 'c']);
  assertThrows(t, () => parseSelection('only', 'a,x', ['a', 'b']), { message: '--only takes a list of a, b, not "x"' });
});
