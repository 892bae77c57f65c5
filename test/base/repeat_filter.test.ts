import t from 'tap';
import { repeatedLogMs, repeatedProblemsMax } from '../../src/base/limits.js';
import { RepeatFilter } from '../../src/base/repeat_filter.js';

t.test('each problem is admitted at first, and then once per interval', async (t) => {
  const filter = new RepeatFilter();
  const times = [0, 1, repeatedLogMs - 1, repeatedLogMs, repeatedLogMs + 1];
  for (const problem of ['a', 'b']) {
    t.strictSame(
      times.filter((nowMs) => filter.admit(problem, nowMs)),
      [0, repeatedLogMs],
    );
  }
});

t.test('above its limit, the filter admits the oldest problem again', async (t) => {
  const filter = new RepeatFilter();
  for (let at = 0; at <= repeatedProblemsMax; at++) filter.admit(String(at), 0);
  t.notOk(filter.admit('1', 0));
  t.ok(filter.admit('0', 0));
});
