import { Registry } from '@prometheus-io/client';
import t from 'tap';
import { nodeRuntime } from '../../src/base/node_runtime.js';
import type { Runtime } from '../../src/base/runtime.js';
import { createMeter } from '../../src/net/transport/port/metrics.js';
import { LeaderTasks } from '../../placement/leader/leader_tasks.js';
import { reportPauseIterations, sliceMsMax, sliceWorkMax } from '../../placement/limits.js';
import { PacedRegistry } from '../../placement/paced_registry.js';
import { inOneStep, PacedWork, type Steps } from '../../placement/paced_work.js';
import { ShardIndex } from '../../placement/state/shard_ranges.js';

t.test('computations alternate, and each iteration of the event loop does a bounded amount of work', async (t) => {
  const turns: (() => void)[] = [];
  const paced = new PacedWork({ nowMs: () => 0, nextTurn: (fn) => void turns.push(fn) });
  let done = '';
  function* work(name: string, steps: number): Steps<string> {
    for (let step = 0; step < steps; step++) {
      done += name;
      yield sliceWorkMax / 2;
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

/** Runs computations whose steps each take a slice. Returns their initials, with a dot between iterations. */
function traceSlices(stepsByPriority: readonly (readonly [Parameters<PacedWork['start']>[0], number])[]): string {
  const due: (() => void)[] = [];
  const paced = new PacedWork({ nowMs: () => 0, nextTurn: (fn) => void due.push(fn) });
  let trace = '';
  function* work(name: string, steps: number): Steps {
    for (let step = 0; step < steps; step++) {
      trace += name.charAt(0);
      yield sliceWorkMax;
    }
  }
  for (const [priority, steps] of stepsByPriority) paced.start(priority, work(priority, steps));
  while (due.length > 0) {
    trace += '.';
    for (const fn of due.splice(0)) fn();
  }
  return trace.replace(/\.+$/, '');
}

t.test('all priorities share one slice, higher ones go first, and none starves', async (t) => {
  t.equal(
    traceSlices([
      ['requests', 2],
      ['tasks', 2],
      ['commands', 4],
    ]),
    'r.c.t.c.t.r.c.c',
  );
});

t.test('reports leave iterations for new connections, in which other work continues', async (t) => {
  t.equal(
    traceSlices([
      ['reports', 2],
      ['tasks', 2],
    ]),
    `r.t.t${'.'.repeat(reportPauseIterations - 2)}r`,
  );
});

t.test('a yield tells whether the computation was paused', async (t) => {
  function* work(): Steps<boolean[]> {
    return [yield 1, yield sliceWorkMax, yield 1];
  }
  const paced = new PacedWork({ nowMs: () => 0, nextTurn: (fn) => void setImmediate(fn) });
  t.strictSame(await paced.run(work()), [false, true, false]);
});

t.test('the exception of a task reaches the event loop, even if a request started the slice', async (t) => {
  const due: (() => void)[] = [];
  const paced = new PacedWork({ nowMs: () => 0, nextTurn: (fn) => void due.push(fn) });
  const fail = (): void => {
    throw new Error('violated');
  };
  await paced.run(inOneStep(() => paced.start('tasks', inOneStep(fail))));
  t.throws(() => due.shift()?.(), /violated/);
});

t.test('a slice of slow steps ends at its time limit', async (t) => {
  const turns: (() => void)[] = [];
  let nowMs = 0;
  function* work(): Steps {
    for (; ; yield 1) nowMs += sliceMsMax / 4;
  }
  new PacedWork({ nowMs: () => nowMs, nextTurn: (fn) => void turns.push(fn) }).start('tasks', work());
  t.equal(nowMs, sliceMsMax);
  turns.shift()?.();
  t.equal(nowMs, 2 * sliceMsMax);
});

t.test('short computations that start in one iteration share its time limit', async (t) => {
  const turns: (() => void)[] = [];
  let nowMs = 0;
  const paced = new PacedWork({ nowMs: () => nowMs, nextTurn: (fn) => void turns.push(fn) });
  function* work(): Steps {
    yield 0;
    nowMs += sliceMsMax / 2;
  }
  for (let started = 0; started < 5; started++) paced.start('tasks', work());
  t.equal(nowMs, sliceMsMax);
  turns.shift()?.();
  t.equal(nowMs, 2 * sliceMsMax);
});

t.test("the leader's slow tasks run in separate iterations, do not pile up, and end with the term", async (t) => {
  const [turns, timers]: [(() => void)[], (() => void)[]] = [[], []];
  let [nowMs, done] = [0, ''];
  const runtime: Runtime = {
    ...nodeRuntime(),
    nowMs: () => nowMs,
    nextTurn: (fn) => void turns.push(fn),
    every: (_periodMs, fn) => {
      timers.push(fn);
      return { cancel: () => undefined };
    },
  };
  const tasks = new LeaderTasks(runtime, new PacedWork(runtime), () => undefined);
  for (const name of 'abc') {
    tasks.every(1, () => {
      done += name;
      nowMs += sliceMsMax;
    });
  }
  const finishTurns = (): void => {
    for (let turn = turns.shift(); turn !== undefined; turn = turns.shift()) {
      done += ' ';
      turn();
    }
  };
  for (const due of [...timers, ...timers]) due();
  finishTurns();
  t.equal(done.trim(), 'a b c');
  done = '';
  for (const due of timers) due();
  tasks.close();
  finishTurns();
  t.equal(done.trim(), 'a');
});

t.test('a slow scrape pauses within a large metric, and has the text of an ordinary scrape', async (t) => {
  let [nowMs, turns] = [0, 0];
  const nextTurn = (fn: () => void): void => {
    turns++;
    setImmediate(fn);
  };
  const [paced, plain] = [
    new PacedRegistry(new PacedWork({ nowMs: () => (nowMs += sliceMsMax), nextTurn }), () => 0),
    new Registry(),
  ];
  const series = Array.from({ length: 100 }, (_, at) => [{ name: `"${at}\\\n` }, at] as const);
  for (const { gauge, counter, histogram } of [createMeter(paced), createMeter(plain)]) {
    gauge('many', 'Many\nseries.', () => series, ['name']);
    gauge('none', 'No series.', () => [], ['name']);
    gauge('huge', 'No limit.', () => Infinity);
    gauge('tiny', 'No limit.', () => -Infinity);
    counter('one_total', 'One series.', () => 7);
    histogram('delay', 'A histogram.', () => ({ bounds: [1], cumulative: [1, 2], sum: 3 }));
  }
  t.equal(await paced.metrics(), await plain.metrics());
  t.ok(turns > series.length, `${turns} pauses`);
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
