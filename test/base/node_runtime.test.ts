import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import t from 'tap';
import { nodeRuntime } from '../../src/base/node_runtime.js';
import { type RealTimers, withLongDelays } from '../../src/base/real_time.js';
import { type Runtime, sleep } from '../../src/base/runtime.js';
import { VirtualClock, VirtualRuntime } from '../../src/testing/simulated/virtual_runtime.js';

for (const kind of ['after', 'every'] as const) {
  t.test(`after an event loop stall, pending input is read before a timer fires (${kind})`, async (t) => {
    const runtime = nodeRuntime();
    const server = createServer().listen(0, '127.0.0.1');
    await once(server, 'listening');
    const socket = connect((server.address() as AddressInfo).port, '127.0.0.1');
    const [[peer]] = (await Promise.all([once(server, 'connection'), once(socket, 'connect')])) as [
      [typeof socket],
      [],
    ];
    const events: string[] = [];
    const read = once(socket, 'data').then(() => events.push('read'));
    const fired = new Promise<void>((resolve) => {
      const timer = runtime[kind](5, () => {
        timer.cancel();
        events.push('timer');
        resolve();
      });
    });
    peer.write('an answer');
    spinMs(runtime, 20);
    await Promise.all([read, fired]);
    t.strictSame(events, ['read', 'timer']);
    socket.destroy();
    server.close();
  });
}

t.test('a timer whose deadline has passed fires without a warning', async (t) => {
  const warnings = t.capture(process, 'emitWarning');
  await sleep(nodeRuntime(), -5);
  t.strictSame(warnings(), []);
});

t.test('a cancelled timer does not fire, even if it was already due', async (t) => {
  const runtime = nodeRuntime();
  const fail = (): void => void t.fail('it fired');
  const timers = [runtime.after(0, fail), runtime.every(1, fail)];
  await new Promise<void>((resolve) => {
    setTimeout(() => {
      for (const timer of timers) timer.cancel();
      runtime.after(5, resolve);
    }, 1);
    // Make all timers due together. Node.js then runs them in one pass, with this one last, before the
    // deferred callbacks of the others.
    spinMs(runtime, 5);
  });
});

t.test('a delay above 2^31 ms does not become 1 ms', async (t) => {
  const runtime = nodeRuntime();
  let fired = 0;
  const timers = [runtime.after(2 ** 31, () => fired++), runtime.every(2 ** 40, () => fired++)];
  await sleep(runtime, 20);
  for (const timer of timers) timer.cancel();
  t.equal(fired, 0);
});

t.test('chained timers fire on time, and can be cancelled in any step', async (t) => {
  const clock = new VirtualClock();
  const runtime = new VirtualRuntime(clock, 1);
  const native: RealTimers = {
    timeout: (delayMs, fn) => runtime.after(delayMs, fn),
    interval: (periodMs, fn) => runtime.every(periodMs, fn),
    immediate: (fn) => runtime.after(0, fn),
  };
  const timers = withLongDelays(native, 100);
  const beganMs = runtime.nowMs();
  const fired: string[] = [];
  const note = (name: string) => () => void fired.push(`${name} ${Math.round(runtime.nowMs() - beganMs)}`);
  timers.timeout(250, note('timeout'));
  const interval = timers.interval(220, note('interval'));
  await clock.advance(600);
  interval.cancel();
  await clock.advance(600);
  t.strictSame(fired, ['interval 220', 'timeout 250', 'interval 440']);
});

/** Blocks the event loop. */
function spinMs(runtime: Runtime, durationMs: number): void {
  const untilMs = runtime.nowMs() + durationMs;
  while (runtime.nowMs() < untilMs);
}
