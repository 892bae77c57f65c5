import { mock } from 'node:test';
import t from 'tap';
import { cronProblem, nextRunWallMs, scheduleCron } from '../../placement/clock/cron.js';
import { Schedules } from '../../placement/clock/schedules.js';

const at = (
  ...date: [year: number, month: number, day: number, hour?: number, minute?: number, second?: number]
): number => {
  const [year, month, day, ...time] = date;
  return new Date(year, month - 1, day, ...time).getTime();
};

t.test('rejects an invalid cron expression and names the field', (t) => {
  t.equal(cronProblem('*/5 0-6 1,15 * mon-fri'), null);
  t.match(cronProblem('61 * * * *'), /its minute is "61"/);
  t.match(cronProblem('0 25 * * *'), /its hour is "25"/);
  t.match(cronProblem('0 0 32 * *'), /its day of month is "32"/);
  t.match(cronProblem('0 0 1 13 *'), /its month is "13"/);
  t.match(cronProblem('0 0 * * noday'), /its day of week is "noday"/);
  t.match(cronProblem('0 2 * *'), /five fields/);
  t.match(cronProblem('0 0 30 2 *'), /not a valid cron expression/, 'each field can be, but no such day can');
  t.end();
});

t.test('the next run is the first match after now', (t) => {
  const now = at(2024, 5, 6, 3, 0, 20);
  const cases: readonly (readonly [string, number | null])[] = [
    ['* * * * *', at(2024, 5, 6, 3, 1)],
    ['0 3 * * *', at(2024, 5, 7, 3, 0)],
    ['30 3 * * *', at(2024, 5, 6, 3, 30)],
    ['0 0 * * 1', at(2024, 5, 13)],
    ['15 6 1 1 *', at(2025, 1, 1, 6, 15)],
    ['0 12 29 2 *', at(2028, 2, 29, 12)],
    // With both a day of the month and a weekday, either one is enough.
    ['0 3 1 * 0', at(2024, 5, 12, 3)],
    ['0 3 8 * sun', at(2024, 5, 8, 3)],
    ['0 3 30 2 1', at(2025, 2, 3, 3)],
    ['0 3 */2 * 1', at(2024, 5, 13, 3)],
    ['0 3 ? * 1', at(2024, 5, 13, 3)],
  ];
  for (const [expression, expected] of cases) t.equal(nextRunWallMs(expression, now), expected, expression);
  t.equal(
    nextRunWallMs('0 3 * * *', at(2024, 5, 6, 3, 0)),
    at(2024, 5, 7, 3, 0),
    'a run that begins now is no next one',
  );
  t.end();
});

t.test('schedules are listed with their next run and whether they are open', (t) => {
  const schedules = new Schedules([{ start: '0 2 * * *', minutes: 60 }], '30 3 * * *');
  const list = (wallMs: number): unknown[] => schedules.list(wallMs).map((s) => [s.name, s.open, s.nextRunUnixMs]);
  t.strictSame(list(at(2024, 5, 6, 1, 0)), [
    ['balance-window', false, at(2024, 5, 6, 2, 0)],
    ['scrub', false, at(2024, 5, 6, 3, 30)],
  ]);
  t.strictSame(list(at(2024, 5, 6, 2, 59)), [
    ['balance-window', true, at(2024, 5, 7, 2, 0)],
    ['scrub', false, at(2024, 5, 6, 3, 30)],
  ]);
  t.strictSame(
    list(at(2024, 5, 6, 1, 0))[0],
    ['balance-window', false, at(2024, 5, 6, 2, 0)],
    'clocks may be set back',
  );
  t.strictSame(new Schedules([], ' ').list(0), []);
  t.end();
});

t.test('a running schedule fires once on each day that matches the day or the weekday', async (t) => {
  const days: number[] = [];
  mock.timers.enable({ apis: ['setTimeout', 'Date'], now: at(2024, 5, 1) });
  t.teardown(() => mock.timers.reset());
  // 5 and 12 May 2024 are Sundays.
  const task = scheduleCron('0 3 2,5 * 0', async () => void days.push(new Date().getDate()), { noOverlap: true });
  for (let hour = 0; hour < 13 * 24; hour++) {
    mock.timers.tick(3_600_000);
    await new Promise(setImmediate);
  }
  await task.destroy();
  t.strictSame(days, [2, 5, 12]);
});
