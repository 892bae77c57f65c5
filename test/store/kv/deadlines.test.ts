import t from 'tap';
import type { TimerHandle } from '../../../src/base/runtime.js';
import type { WheelEntry } from '../../../src/base/timing_wheel.js';
import { DeadlineWheel, type DeadlineEntry } from '../../../store/kv/deadline_wheel.js';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';

class Probe implements DeadlineEntry {
  wheelNext: WheelEntry | null = null;
  wheelPrevious: WheelEntry | null = null;
  dueTick = -1;
  expiredAtMs = -1;
  readonly #clock: VirtualClock;

  constructor(clock: VirtualClock) {
    this.#clock = clock;
  }

  expire(): void {
    this.expiredAtMs = this.#clock.nowMs;
  }
}

interface Made {
  readonly clock: VirtualClock;
  readonly wheel: DeadlineWheel;
  /** The number of running timers. */
  readonly timers: Set<TimerHandle>;
  readonly probe: (delayMs: number) => Probe;
}

function makeWheel(): Made {
  const clock = new VirtualClock();
  const runtime = new VirtualRuntime(clock, 1);
  const timers = new Set<TimerHandle>();
  const after = runtime.after.bind(runtime);
  runtime.after = (delayMs, fn) => {
    const timer = after(delayMs, fn);
    const handle = {
      cancel: () => {
        timers.delete(handle);
        timer.cancel();
      },
    };
    timers.add(handle);
    return handle;
  };
  const wheel = new DeadlineWheel(runtime);
  const probe = (delayMs: number): Probe => {
    const made = new Probe(clock);
    wheel.add(made, delayMs);
    return made;
  };
  return { clock, wheel, timers, probe };
}

t.test('a deadline fires shortly after its time and never before', async (t) => {
  const { clock, probe } = makeWheel();
  await clock.advance(1_234);
  const probes = [0, 5, 10, 999, 30_000].map((delayMs) => ({ delayMs, startMs: clock.nowMs, due: probe(delayMs) }));
  await clock.advance(40_000);
  for (const { delayMs, startMs, due } of probes) {
    const tookMs = due.expiredAtMs - startMs;
    t.ok(tookMs >= delayMs && tookMs <= delayMs + 40, `${delayMs} ms took ${tookMs} ms`);
  }
});

t.test('a removed deadline does not fire, and an empty wheel has no timer', async (t) => {
  const { clock, wheel, timers, probe } = makeWheel();
  const [a, b, c] = [probe(100), probe(100), probe(100)];
  wheel.remove(b);
  wheel.remove(b);
  t.equal(timers.size, 1);
  await clock.advance(200);
  t.ok(a.expiredAtMs > 0 && c.expiredAtMs > 0);
  t.equal(b.expiredAtMs, -1);
  t.equal(timers.size, 0);
});

t.test('deadlines that are removed in time neither change the timer nor keep it running', async (t) => {
  const { clock, wheel, timers, probe } = makeWheel();
  const used = new Set<TimerHandle>();
  for (let left = 500; left > 0; left--) {
    const deadline = probe(5_000);
    await clock.advance(1);
    wheel.remove(deadline);
    for (const timer of timers) used.add(timer);
  }
  t.equal(used.size, 1);
  await clock.advance(1_000);
  t.equal(timers.size, 0);
});

t.test('a deadline longer than one rotation of the wheel does not fire early', async (t) => {
  const { clock, probe } = makeWheel();
  const due = probe(60_000);
  await clock.advance(59_000);
  t.equal(due.expiredAtMs, -1);
  await clock.advance(2_000);
  t.ok(due.expiredAtMs >= 60_000);
});

t.test('a wheel that was idle counts new deadlines from the current time', async (t) => {
  const { clock, probe } = makeWheel();
  probe(10);
  await clock.advance(100_000);
  const due = probe(50);
  await clock.advance(40);
  t.equal(due.expiredAtMs, -1);
  await clock.advance(60);
  t.ok(due.expiredAtMs > 0);
});
