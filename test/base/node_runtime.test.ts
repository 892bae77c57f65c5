import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import t from 'tap';
import { nodeRuntime } from '../../src/base/node_runtime.js';
import type { Runtime } from '../../src/base/runtime.js';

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

/** Blocks the event loop. */
function spinMs(runtime: Runtime, durationMs: number): void {
  const untilMs = runtime.nowMs() + durationMs;
  while (runtime.nowMs() < untilMs);
}
