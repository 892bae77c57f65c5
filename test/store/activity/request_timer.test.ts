import t from 'tap';
import { noPhases } from '../../../src/model/request_phases.js';
import { CallbackClock, RequestTimer } from '../../../store/activity/request_timer.js';
import { assertMatch } from '../../support/assertions.js';

t.test('the clock is read once per callback', async (t) => {
  let reads = 0;
  let callbacks = 0;
  const clock = new CallbackClock({ nowMs: () => ++reads }, () => callbacks++);
  for (let n = 0; n < 1_000; n++) new RequestTimer(clock).enter('engine');
  await Promise.resolve();
  t.strictSame([reads, callbacks, clock.nowUs()], [1, 1, 2_000]);
});

// The second start is just before the microseconds wrap around.
for (const startMs of [0, 2_147_480, 40 * 86_400_000]) {
  t.test(`divides the time of a write that starts at ${startMs} ms`, async (t) => {
    let nowMs = startMs;
    const timer = new RequestTimer(new CallbackClock({ nowMs: () => nowMs }, () => undefined));
    const at = async (ms: number): Promise<RequestTimer> => {
      await Promise.resolve();
      nowMs = startMs + ms;
      return timer;
    };
    (await at(1)).enter('lockWait');
    (await at(11)).enter('commit');
    const [proposedMs = 0, syncedMs = 0, committedMs = 0, appliedMs = 0] = [13, 93, 113, 163].map((ms) => startMs + ms);
    (await at(163)).replicated({ proposedMs, syncedMs, committedMs, appliedMs, engineMs: 30 });
    timer.enter('queue');
    const phases = { queueUs: 3_000, lockWaitUs: 10_000, commitUs: 100_000, syncUs: 80_000 };
    assertMatch(t, timer, { ...noPhases, ...phases, engineUs: 30_000, applyUs: 20_000 });
  });
}
