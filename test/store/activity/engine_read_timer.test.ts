import t from 'tap';
import { EngineReadTimer } from '../../../store/activity/engine_read_timer.js';
import { timedReadBytesMax } from '../../../store/activity/limits.js';

function start(): { timer: EngineReadTimer; clock: { ms: number } } {
  const clock = { ms: 0 };
  return { timer: new EngineReadTimer({ nowMs: () => clock.ms }), clock };
}

t.test('a backlog of slow reads is measured, although it makes each fetch large', async (t) => {
  const { timer, clock } = start();
  const startedMs = timer.start();
  clock.ms = 800;
  timer.finish(startedMs, [Buffer.alloc(8 * timedReadBytesMax)]);
  t.equal(timer.takeMeanUs(), 100_000);
  t.equal(timer.takeMeanUs(), undefined, 'an interval without reads has no measurement');
});

t.test('a read that lasts a whole interval counts with its age', async (t) => {
  const { timer, clock } = start();
  clock.ms = 999;
  const startedMs = timer.start();
  clock.ms = 1_000;
  t.equal(timer.takeMeanUs(), undefined, 'it has only just begun');
  clock.ms = 2_000;
  t.equal(timer.takeMeanUs(), 1_001_000);
  timer.finish(startedMs, []);
  clock.ms = 3_000;
  t.equal(timer.takeMeanUs(), undefined, 'a failed read is no longer pending');
  t.equal(timer.takeMeanUs(), undefined);
});
