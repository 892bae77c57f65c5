import t from 'tap';
import { lateMs, packetMs } from '../../src/testing/limits.js';
import { LiveClock } from '../../src/testing/simulated/live_clock.js';

function block(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

function startClock(): { clock: LiveClock; wait: (ms: number) => Promise<void> } {
  const clock = new LiveClock();
  clock.follow();
  return { clock, wait: (ms) => new Promise((resolve) => clock.addTimer(ms, resolve)) };
}

t.test('after a pause of the process, every timer runs at its own time', async (t) => {
  const { clock, wait } = startClock();
  const first = wait(0);
  block(3 * lateMs);
  await first;
  const beganMs = clock.nowMs;
  await wait(lateMs);
  t.equal(clock.nowMs, beganMs + lateMs);
});

t.test('work that delays the clock does not shorten a later timeout', async (t) => {
  const timeoutMs = 5 * lateMs;
  const startedMs = performance.now();
  const { wait } = startClock();
  const first = wait(0);
  block(1.1 * lateMs);
  await first;
  // The clock makes up for this pause, however long a busy machine has made it.
  const pauseMs = performance.now() - startedMs;
  for (let request = 0; request < 10; request++) {
    block(timeoutMs / 10);
    await wait(packetMs);
  }
  const beganMs = performance.now();
  await wait(timeoutMs);
  const tookMs = performance.now() - beganMs;
  t.ok(tookMs > timeoutMs - pauseMs - lateMs, `a timeout of ${timeoutMs} ms took ${tookMs} ms`);
});

t.test('two clocks stay together although one of them has more work', async (t) => {
  const [busy, idle] = [startClock().clock, startClock().clock];
  // The clocks are read in an order in which a pause between two readings cannot fail the test.
  const leadMs = busy.nowMs - idle.nowMs;
  busy.addTimer(5 * lateMs, () => block(2 * lateMs));
  await Promise.all([busy.jump(200 * lateMs), idle.jump(200 * lateMs)]);
  const idleMs = idle.nowMs;
  t.ok(busy.nowMs - idleMs > leadMs - lateMs);
});
