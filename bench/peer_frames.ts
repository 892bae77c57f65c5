import { fork } from 'node:child_process';
import { once } from 'node:events';
import { newTransport, receiverId, senderId, ignoringHandlers } from './support/parts/bare_host.js';
import { cpuSeconds, ownCpuMs } from './support/process_meters.js';
import { workload } from './support/workload.js';

const specs = {
  outstanding: { kind: 'integer', about: 'requests in flight', default: 8, min: 1, max: 4096 },
  bytes: { kind: 'integer', about: 'payload bytes per request', default: 4096, min: 0, max: 16_777_216 },
  seconds: { kind: 'number', about: 'seconds per run', default: 3, min: 0.1, max: 3_600 },
  runs: { kind: 'integer', about: 'runs', default: 5, min: 1, max: 1_000 },
} as const;

/**
 * `npm run bench -- peer-frames --bytes 4096 --outstanding 8` measures the transport's overhead per frame.
 * Two hosts in separate processes exchange frames over loopback, one frame per turn in each direction.
 */
export const run = workload('peer-frames', specs, async ({ outstanding, bytes, seconds, runs }, report) => {
  const child = fork(new URL('./support/parts/peer_frames_responder.js', import.meta.url));
  const { pid = 0 } = child;
  const [address] = (await once(child, 'message')) as [string];
  const payload = Buffer.alloc(bytes, 1);
  const transport = newTransport(senderId);
  let isRunning = false;
  let waiting = 0;
  let responses = 0;
  let onDrained = (): void => undefined;
  const send = (): void => {
    transport.sendForward(receiverId, ++waiting, payload);
    transport.flush();
  };
  const forwardResponse = (): void => {
    responses++;
    waiting--;
    if (isRunning) send();
    else if (waiting === 0) onDrained();
  };
  await new Promise<void>((resolve) => {
    transport.start({ ...ignoringHandlers, peerUp: () => resolve(), forwardResponse });
    transport.setPeer(receiverId, address);
  });
  for (let round = 0; round <= runs; round++) {
    const before = { ms: performance.now(), here: ownCpuMs(), there: cpuSeconds(pid) };
    responses = 0;
    isRunning = true;
    for (let i = 0; i < outstanding; i++) send();
    setTimeout(() => (isRunning = false), seconds * 1_000);
    await new Promise<void>((resolve) => (onDrained = resolve));
    // The first round warms up.
    if (round === 0) continue;
    report.add(`${bytes}-byte requests, empty responses, ${outstanding} outstanding`, {
      'round trips/s': (responses / (performance.now() - before.ms)) * 1_000,
      'CPU of the sender us/round trip': ((ownCpuMs() - before.here) * 1e3) / responses,
      'CPU of the receiver us/round trip': ((cpuSeconds(pid) - before.there) * 1e6) / responses,
    });
  }
  await transport.close();
  child.disconnect();
});
