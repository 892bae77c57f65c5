import t from 'tap';
import { handshakeTimeoutMs, snapshotParkedMs } from '../../../src/net/transport/limits.js';
import { healthyLink, type LinkPolicy } from '../../../src/testing/simulated/memory_network/memory_network.js';
import { assertMatch } from '../../support/assertions.js';
import { appendMessage, ListSink, ListSource } from './support/two_hosts.js';
import { World, type Member } from './support/world.js';

function indexes(member: Member): number[] {
  return member.recorder.events.flatMap((event) => (event.type === 'message' ? [event.message.index] : []));
}

t.test('two hosts complete the handshake on one connection and exchange messages in order', async (t) => {
  const world = new World(1);
  const a = await world.start(1, 10);
  const b = await world.start(2, 20);
  await world.run(100);
  t.strictSame(a.recorder.events, [{ type: 'peerUp', hostId: 2, incarnation: 20 }]);
  t.strictSame(b.recorder.events, [{ type: 'peerUp', hostId: 1, incarnation: 10 }]);
  t.equal(world.network.connectionCount(1, 2), 1);
  for (let i = 1; i <= 10; i++) {
    t.ok(a.transport.sendMessage(2, 1, appendMessage(i, Buffer.from(`entry ${i}`))));
    if (i % 3 === 0) a.transport.flush();
  }
  a.transport.flush();
  t.strictSame(indexes(b), [], 'nothing arrives from within the call');
  await world.run(100);
  t.strictSame(indexes(b), [1, 2, 3, 4, 5, 6, 7, 8, 9, 10]);
});

t.test('messages queued at a disconnection are dropped, counted and never delivered', async (t) => {
  const world = new World(1);
  const a = await world.start(1);
  const b = await world.start(2);
  await world.run(100);
  for (let i = 1; i <= 5; i++) t.ok(a.transport.sendMessage(2, 1, appendMessage(i)));
  a.transport.setPeer(2, 'memory:3');
  assertMatch(t, a.transport.stats(), [{ connected: false, messagesSent: 0, messagesDropped: 5 }]);
  a.transport.setPeer(2, 'memory:2');
  await world.run(1_000);
  t.ok(a.transport.isConnected(2));
  a.transport.flush();
  await world.run(100);
  t.strictSame(indexes(b), []);
});

t.test('the same seed gives the same run, another seed another one', async (t) => {
  const policy: LinkPolicy = { delayMinMs: 1, delayMaxMs: 9, dropRate: 0.2, duplicateRate: 0.2, reorderRate: 0.3 };
  const history = async (seed: number): Promise<number[]> => {
    const world = new World(seed, policy);
    const a = await world.start(1);
    const b = await world.start(2);
    await world.run(1_000);
    for (let i = 1; i <= 100; i++) {
      a.transport.sendMessage(2, 1, appendMessage(i));
      a.transport.flush();
      await world.run(1);
    }
    await world.run(1_000);
    return indexes(b);
  };
  const first = await history(42);
  t.strictSame(await history(42), first);
  t.strictNotSame(await history(43), first);
  t.ok(new Set(first).size < 100, 'some were dropped');
  t.ok(new Set(first).size < first.length, 'some were duplicated');
  t.strictNotSame(
    first,
    [...first].sort((x, y) => x - y),
    'some were overtaken',
  );
});

t.test('forwarded requests are never duplicated', async (t) => {
  const world = new World(3, { ...healthyLink, duplicateRate: 1 });
  const a = await world.start(1);
  const b = await world.start(2);
  await world.run(100);
  a.transport.sendForward(2, 5, Buffer.from('request'));
  a.transport.sendMessage(2, 1, appendMessage(1));
  a.transport.flush();
  await world.run(100);
  t.equal(b.recorder.count('forward'), 1);
  t.equal(b.recorder.count('message'), 2);
});

t.test('a short partition delays messages, and a long one disconnects both ends until it heals', async (t) => {
  const world = new World(4);
  const a = await world.start(1);
  const b = await world.start(2);
  await world.run(100);
  world.network.partition(1, 2);
  a.transport.sendMessage(2, 1, appendMessage(1));
  a.transport.flush();
  await world.run(300);
  t.strictSame(indexes(b), []);
  world.network.heal(1, 2);
  await world.run(100);
  t.strictSame(indexes(b), [1]);
  t.equal(a.recorder.count('peerDown'), 0);
  world.network.partition(1, 2);
  await world.run(1_100);
  t.equal(a.recorder.count('peerDown'), 1);
  t.equal(b.recorder.count('peerDown'), 1);
  t.notOk(a.transport.sendMessage(2, 1, appendMessage(2)), 'no message is accepted while disconnected');
  await world.run(5_000);
  t.equal(a.recorder.count('peerUp'), 1, 'still apart');
  world.network.heal(1, 2);
  await world.run(3_000);
  t.ok(a.transport.isConnected(2) && b.transport.isConnected(1));
  t.equal(world.network.connectionCount(1, 2), 1);
});

t.test('a one-way partition also breaks the connection', async (t) => {
  const world = new World(5);
  const a = await world.start(1);
  const b = await world.start(2);
  await world.run(100);
  world.network.cut(2, 1);
  await world.run(1_100);
  t.equal(a.recorder.count('peerDown'), 1);
  t.equal(b.recorder.count('peerDown'), 1);
  await world.run(10_000);
  t.notOk(a.transport.isConnected(2));
  world.network.healAll();
  await world.run(3_000);
  t.ok(a.transport.isConnected(2) && b.transport.isConnected(1));
});

t.test('messages can be lost in one direction while the connection stays up', async (t) => {
  const world = new World(6);
  const a = await world.start(1);
  const b = await world.start(2);
  await world.run(100);
  world.network.setPolicy(1, 2, { ...healthyLink, dropRate: 1 });
  for (const [from, to] of [
    [a, 2],
    [b, 1],
  ] as const) {
    from.transport.sendMessage(to, 1, appendMessage(1));
    from.transport.flush();
  }
  await world.run(5_000);
  t.strictSame(indexes(b), []);
  t.strictSame(indexes(a), [1]);
  t.ok(a.transport.isConnected(2));
});

t.test('both hosts are notified once of a disconnection and reconnect', async (t) => {
  const world = new World(7);
  const a = await world.start(1);
  const b = await world.start(2);
  await world.run(100);
  world.network.disconnect(1, 2);
  await world.run(2_000);
  for (const member of [a, b]) {
    t.strictSame(
      member.recorder.events.map((event) => event.type),
      ['peerUp', 'peerDown', 'peerUp'],
    );
  }
});

t.test('a restarted process is identified by its incarnation', async (t) => {
  const world = new World(8);
  const a = await world.start(1);
  const b = await world.start(2, 5);
  await world.run(100);
  await b.transport.close();
  await world.run(1_000);
  t.equal(a.recorder.count('peerDown'), 1);
  await world.start(2, 6);
  await world.run(2_000);
  t.strictSame(a.recorder.events.at(-1), { type: 'peerUp', hostId: 2, incarnation: 6 });
});

t.test('snapshots go both ways, and one that is cut off for too long aborts its sink once', async (t) => {
  const world = new World(9);
  const a = await world.start(1);
  const b = await world.start(2);
  await world.run(100);
  for (const [from, to, hostId] of [
    [a, b, 2],
    [b, a, 1],
  ] as const) {
    const sink = new ListSink();
    to.recorder.onSnapshot = () => Promise.resolve(sink);
    const source = new ListSource(3, [Buffer.alloc(70_000, 1), Buffer.alloc(30_000, 2)]);
    const sent = from.transport.sendSnapshot(hostId, source);
    await world.run(1_000);
    await sent;
    t.equal(sink.outcome, 'finished');
    t.equal(Buffer.concat(sink.chunks).length, 100_000);
    t.equal(source.closes, 1);

    const broken = new ListSink();
    to.recorder.onSnapshot = () => Promise.resolve(broken);
    const endless = new ListSource(3, []);
    endless.next = () => Promise.resolve(Buffer.alloc(100_000));
    const failure = from.transport.sendSnapshot(hostId, endless).catch((error: unknown) => error);
    await world.run(20);
    t.ok(broken.chunks.length > 0, 'it was on its way');
    world.network.partition(1, 2);
    // Longer than either side waits for the transfer to resume.
    await world.run(snapshotParkedMs + handshakeTimeoutMs + 10_000);
    world.network.healAll();
    await world.run(2_000);
    assertMatch(t, await failure, { name: 'SnapshotError', code: 'broken' });
    t.equal(broken.outcome, 'aborted');
    t.equal(broken.ends, 1);
    t.equal(endless.closes, 1);
  }
});

t.test('a host of another cluster is rejected and retries only after a long backoff', async (t) => {
  const world = new World(10);
  const a = await world.start(1, 1, 7);
  const b = await world.start(2, 1, 8);
  await world.run(4_000);
  t.strictSame(a.recorder.events, []);
  t.strictSame(b.recorder.events, []);
  assertMatch(t, a.transport.stats(), [{ hostId: 2, connected: false, rejection: 'refusedByPeer', framesSent: 1 }]);
  await world.run(20_000);
  const attempts = a.transport.stats()[0]?.framesSent ?? 0;
  t.ok(attempts >= 3 && attempts <= 6, `${attempts} attempts in 24 s`);
});

t.test('a host that is still starting causes no warning, but one that never responds does', async (t) => {
  const world = new World(1);
  const { transport } = await world.start(1);
  // A store registers its address before it opens its engine.
  transport.setPeer(2, 'memory:2');
  await world.run(5_000);
  const joined = await world.start(2);
  await world.run(60_000);
  t.ok(transport.isConnected(2));
  t.strictSame(world.warnings, []);
  transport.setPeer(3, 'memory:3');
  await world.run(60_000);
  t.strictSame(world.warnings.splice(0), ['host cannot be reached; retrying'], 'once for each outage');
  await joined.transport.close();
  await world.run(3_000);
  t.strictSame(world.warnings, ['host cannot be reached; retrying'], 'a host that was connected gets no time');
});
