import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { PeriodicTask } from '../../src/base/periodic_task.js';

t.test('runs do not overlap, and stop() waits for the last one', async (t) => {
  const timers = new Set<() => void>();
  const every = (_periodMs: number, fn: () => void): { cancel(): void } => {
    timers.add(fn);
    return { cancel: () => void timers.delete(fn) };
  };
  const passPeriod = async (): Promise<void> => {
    await setImmediate();
    for (const fn of timers) fn();
  };
  const runs: (() => void)[] = [];
  const task = new PeriodicTask({ every }, 100, () => new Promise<void>((end) => void runs.push(end)));
  await passPeriod();
  await passPeriod();
  t.equal(runs.length, 1, 'a period is skipped during a run');
  runs[0]?.();
  await passPeriod();
  t.equal(runs.length, 2);

  const stopped = task.stop().then(() => 'stopped');
  t.equal(await Promise.race([stopped, setImmediate('waiting')]), 'waiting');
  runs[1]?.();
  await stopped;
  await passPeriod();
  t.equal(runs.length, 2, 'no run follows');
});
