import t from 'tap';
import { sliceMsMax, workPerTurnMax } from '../../placement/limits.js';
import { PacedWork, type Steps } from '../../placement/paced_work.js';
import { ShardIndex } from '../../placement/state/shard_ranges.js';

t.test('computations take turns, and each iteration of the event loop does a bounded amount of work', async (t) => {
  const turns: (() => void)[] = [];
  const paced = new PacedWork({ nowMs: () => 0, nextTurn: (fn) => void turns.push(fn) });
  let done = '';
  function* work(name: string, steps: number): Steps<string> {
    for (let step = 0; step < steps; step++) {
      done += name;
      yield workPerTurnMax / 2;
    }
    return name;
  }
  const results = Promise.all([paced.run(work('a', 5)), paced.run(work('b', 3))]);
  for (let turn = turns.shift(); turn !== undefined; turn = turns.shift()) {
    done += ' ';
    turn();
  }
  t.equal(done.trim(), 'aa aa bb ab');
  t.strictSame(await results, ['a', 'b']);

  function* fail(): Steps {
    yield 1;
    throw new Error('rejected');
  }
  await t.rejects(paced.run(fail()), /rejected/);
  t.equal(await paced.run(work('c', 1)), 'c', 'later computations still run');
});

t.test('a slice of slow steps ends at its time limit', async (t) => {
  const turns: (() => void)[] = [];
  let nowMs = 0;
  function* work(): Steps {
    for (; ; yield 1) nowMs += sliceMsMax / 4;
  }
  new PacedWork({ nowMs: () => nowMs, nextTurn: (fn) => void turns.push(fn) }).start(work());
  t.equal(nowMs, sliceMsMax);
  turns.shift()?.();
  t.equal(nowMs, 2 * sliceMsMax);
});

t.test('an iteration over an index continues after the index has changed', async (t) => {
  const index = new ShardIndex<number>((a, b) => a - b);
  const ids = (step: number): number[] => Array.from({ length: 600 / step }, (_, at) => at * step);
  for (const id of ids(2)) index.insert(id, id);
  const seen: number[] = [];
  for (const id of index.atOrAfter(0)) {
    seen.push(id);
    index.remove(id, id);
    if (id % 2 === 0) index.insert(id + 1, id + 1);
  }
  t.strictSame(seen, ids(1));
});
