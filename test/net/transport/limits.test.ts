import t from 'tap';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { peersMax, snapshotBurstMs } from '../../../src/net/transport/limits.js';
import { RateLimiter } from '../../../src/net/transport/snapshots/rate_limiter.js';
import { assertMatch } from '../../support/assertions.js';
import { World } from './support/world.js';

t.test(
  'the limiter allows the configured rate, a short burst after a pause, and chunks larger than the burst',
  async (t) => {
    const clock = new VirtualClock();
    const limiter = new RateLimiter(new VirtualRuntime(clock, 1), 1_000_000);
    t.equal(limiter.take(50_000), 0, 'the first is sent immediately');
    t.equal(limiter.take(1_000), 50 - snapshotBurstMs, 'the next one waits until the debt is paid');
    await clock.advance(10_000);
    let waitedMs = 0;
    for (let i = 0; i < 1_000; i++) {
      const waitMs = limiter.take(10_000);
      waitedMs += waitMs;
      await clock.advance(waitMs);
    }
    t.ok(Math.abs(waitedMs - 10_000) <= 2 * snapshotBurstMs, `10 MB at 1 MB/s took ${waitedMs} ms`);
  },
);

t.test('a host is connected to no more hosts than the limit', async (t) => {
  const world = new World(1);
  const hub = await world.start(1_000_000);
  const dial = async (hostId: number) => {
    const { transport } = await world.startAlone(hostId);
    transport.setPeer(1_000_000, 'memory:1000000');
    return transport;
  };
  for (let hostId = 1; hostId <= peersMax; hostId++) await dial(hostId);
  await world.run(100);
  t.equal(hub.recorder.count('peerUp'), peersMax);
  const late = await dial(peersMax + 1);
  await world.run(100);
  t.notOk(late.isConnected(1_000_000));
  assertMatch(t, late.stats(), [{ rejection: 'refusedByPeer' }]);
  hub.transport.removePeer(1);
  await world.run(30_000);
  t.equal(hub.transport.stats().filter(({ connected }) => connected).length, peersMax);
});
