import t from 'tap';
import {
  snapshotParkedMs,
  snapshotResumesWithoutProgressMax,
  snapshotResumeWaitMs,
  snapshotsParkedMax,
  snapshotWindowBytes,
} from '../../../src/net/transport/limits.js';
import type { SnapshotSink } from '../../../src/net/transport/transport.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { ListSink, ListSource } from './support/two_hosts.js';
import { World } from './support/world.js';

/** Creates two connected hosts. `run` advances virtual time. */
async function pair(snapshotBytesPerSecond?: number) {
  const world = new World(1);
  const a = await world.start(1, 1, 7, snapshotBytesPerSecond);
  const b = await world.start(2, 1, 7, snapshotBytesPerSecond);
  await world.run(100);
  return { world, a, b };
}

/** A source that never ends. */
function endless(bytes: number): ListSource {
  const source = new ListSource(3, []);
  source.next = () => Promise.resolve(Buffer.alloc(bytes));
  return source;
}

/** Tracks the outcome of a promise, which is `pending` until it settles. */
function watch(promise: Promise<void>): { outcome: unknown } {
  const watched: { outcome: unknown } = { outcome: 'pending' };
  promise.then(
    () => (watched.outcome = 'sent'),
    (error: unknown) => (watched.outcome = error),
  );
  return watched;
}

t.test('the snapshot header arrives intact', async (t) => {
  const { world, a, b } = await pair();
  const heads: unknown[] = [];
  b.recorder.onSnapshot = (from, head) => {
    heads.push([from, head]);
    return Promise.resolve(new ListSink());
  };
  const source = new ListSource(3, []);
  const sent = watch(a.transport.sendSnapshot(2, source));
  await world.run(100);
  t.equal(sent.outcome, 'sent', 'a snapshot without rows is one too');
  t.strictSame(heads, [[1, source.head]]);
});

t.test('a slow sink limits the sender to the flow control window', async (t) => {
  const { world, a, b } = await pair(1e12);
  const sink = new ListSink();
  const writes: (() => void)[] = [];
  sink.write = () => new Promise((resolve) => writes.push(resolve));
  b.recorder.onSnapshot = () => Promise.resolve(sink);
  let read = 0;
  const chunk = 256 * 1024;
  const source = endless(chunk);
  source.next = () => {
    read++;
    return Promise.resolve(Buffer.alloc(chunk));
  };
  const sent = watch(a.transport.sendSnapshot(2, source));
  await world.run(5_000);
  const window = snapshotWindowBytes / chunk;
  t.equal(read, window + 1, 'the window is on its way, and one chunk waits');
  t.equal(writes.length, 1, 'the next chunk is written once the last one is');
  writes[0]?.();
  await world.run(1_000);
  t.equal(read, window + 2);
  t.equal(sent.outcome, 'pending');
  await a.transport.close();
  assertMatch(t, sent.outcome, { name: 'SnapshotError', code: 'closed' });
  await world.run(100);
  t.equal(sink.outcome, null, 'a write in progress is waited for');
  writes[1]?.();
  await world.run(100);
  t.equal(sink.outcome, null, 'the received part is kept for a while');
  await world.run(snapshotParkedMs);
  t.equal(sink.outcome, 'aborted');
});

t.test('the rate limit applies to all snapshots combined', async (t) => {
  const { world, a, b } = await pair(1_000_000);
  const sinks: ListSink[] = [];
  b.recorder.onSnapshot = () => {
    const sink = new ListSink();
    sinks.push(sink);
    return Promise.resolve(sink);
  };
  for (let i = 0; i < 3; i++) watch(a.transport.sendSnapshot(2, endless(50_000)));
  await world.run(10_000);
  const bytes = sinks.reduce((sum, { chunks }) => sum + chunks.length * 50_000, 0);
  t.equal(sinks.length, 3);
  t.ok(Math.abs(bytes - 10_000_000) < 300_000, `${bytes} bytes in 10 s at 1 MB/s`);
  await a.transport.close();
});

t.test('the sender receives the reason why the handler rejected a snapshot', async (t) => {
  const { world, a, b } = await pair();
  for (const [from, to, hostId] of [
    [a, b, 2],
    [b, a, 1],
  ] as const) {
    to.recorder.onSnapshot = () => Promise.reject(new Error('overlaps shard 12'));
    const source = new ListSource(3, [Buffer.alloc(10)]);
    const sent = watch(from.transport.sendSnapshot(hostId, source));
    await world.run(100);
    assertMatch(t, sent.outcome, { name: 'SnapshotError', code: 'refused', message: /overlaps shard 12/ });
    t.equal(source.closes, 1);
  }
});

t.test('a sink that fails to write or finish is aborted once, and the sender receives its error', async (t) => {
  const { world, a, b } = await pair();
  for (const method of ['write', 'finish'] as const) {
    const sink: SnapshotSink & { ends: number } = new ListSink();
    sink[method] = () => Promise.reject(new Error('disk is full'));
    b.recorder.onSnapshot = () => Promise.resolve(sink);
    const source = new ListSource(3, [Buffer.alloc(10)]);
    const sent = watch(a.transport.sendSnapshot(2, source));
    await world.run(100);
    assertMatch(t, sent.outcome, { name: 'SnapshotError', code: 'refused', message: /disk is full/ });
    t.equal(sink.ends, 1);
    t.equal(source.closes, 1);
  }
});

t.test('a failing source closes the stream and aborts the sink', async (t) => {
  const { world, a, b } = await pair();
  const sink = new ListSink();
  b.recorder.onSnapshot = () => Promise.resolve(sink);
  const source = new ListSource(3, []);
  source.next = () => Promise.reject(new Error('iterator is gone'));
  const sent = watch(a.transport.sendSnapshot(2, source));
  await world.run(100);
  assertMatch(t, sent.outcome, { code: 'source', cause: { message: 'iterator is gone' } });
  t.equal(sink.outcome, 'aborted');
  t.equal(source.closes, 1);
});

t.test('a chunk over the limit is not sent', async (t) => {
  const { world, a, b } = await pair();
  b.recorder.onSnapshot = () => Promise.resolve(new ListSink());
  const sent = watch(a.transport.sendSnapshot(2, endless(10 * 1024 * 1024)));
  await world.run(100);
  assertMatch(t, sent.outcome, { code: 'source', message: /exceeds the limit/ });
});

t.test('a host that is not connected, or not known, is unreachable', async (t) => {
  const { a } = await pair();
  const source = new ListSource(3, []);
  await assertRejects(t, a.transport.sendSnapshot(9, source), { code: 'unreachable' });
  t.equal(source.closes, 1);
});

t.test('a transfer to a stalled receiver fails after the idle timeout', async (t) => {
  const { world, a, b } = await pair();
  const sink = new ListSink();
  sink.write = () => new Promise(() => undefined);
  b.recorder.onSnapshot = () => Promise.resolve(sink);
  const sent = watch(a.transport.sendSnapshot(2, new ListSource(3, [Buffer.alloc(10)])));
  await world.run(29_000);
  t.equal(sent.outcome, 'pending');
  await world.run(2_000);
  assertMatch(t, sent.outcome, { code: 'timeout' });
});

/** Chunks of 1,000 bytes, each filled with its number. */
function numbered(count: number): Buffer[] {
  return Array.from({ length: count }, (_, i) => Buffer.alloc(1_000, i));
}

t.test('a snapshot resumes where it was interrupted, whichever side dialled', async (t) => {
  for (const dials of [true, false]) {
    const { world, a, b } = await pair(20_000);
    const [sender, receiver, to] = dials ? [a, b, 2] : [b, a, 1];
    const sink = new ListSink();
    let heads = 0;
    receiver.recorder.onSnapshot = () => {
      heads++;
      return Promise.resolve(sink);
    };
    const chunks = numbered(100);
    const source = new ListSource(3, chunks);
    const sent = watch(sender.transport.sendSnapshot(to, source));
    const seen: number[] = [];
    for (let breaks = 0; breaks < 3; breaks++) {
      await world.run(1_200);
      seen.push(sink.chunks.length);
      world.network.disconnect(1, 2);
    }
    await world.run(10_000);
    t.equal(sent.outcome, 'sent');
    t.equal(heads, 1, 'the handler was called once');
    t.strictSame(sink.chunks, chunks, 'each chunk came once and in order');
    t.ok((seen[0] ?? 0) > 10 && (seen[1] ?? 0) > (seen[0] ?? 0) && (seen[2] ?? 0) > (seen[1] ?? 0), seen.join());
    t.equal(sink.outcome, 'finished');
    t.equal(sink.ends, 1);
    t.equal(source.closes, 1);
    await Promise.all([a.transport.close(), b.transport.close()]);
  }
});

t.test('a resumed transfer recovers from lost acknowledgements', async (t) => {
  const { world, a, b } = await pair(1e12);
  const sink = new ListSink();
  b.recorder.onSnapshot = () => Promise.resolve(sink);
  const chunks = numbered(40);
  // The receiver gets every chunk, but all acks except the first are lost.
  sink.write = (chunk) => {
    if (sink.chunks.length === 0) world.network.cut(2, 1);
    sink.chunks.push(Buffer.from(chunk));
    return Promise.resolve();
  };
  sink.finish = () => new Promise(() => undefined);
  const source = new ListSource(3, []);
  const left: (Buffer | null)[] = [...chunks, null];
  let goOn = (): void => undefined;
  source.next = async () => {
    if (left.length === 2) await new Promise<void>((resolve) => (goOn = resolve));
    return left.shift() ?? null;
  };
  const sent = watch(a.transport.sendSnapshot(2, source));
  await world.run(100);
  t.equal(sink.chunks.length, 39);
  world.network.disconnect(1, 2);
  world.network.healAll();
  goOn();
  await world.run(5_000);
  t.strictSame(sink.chunks, chunks);
  t.equal(sent.outcome, 'pending', 'until the sink has finished');
});

t.test('a receiver that has lost its partial snapshot makes the sender restart', async (t) => {
  const { world, a, b } = await pair(20_000);
  const sinks: ListSink[] = [];
  const takes = (member: typeof b): void => {
    member.recorder.onSnapshot = () => {
      const sink = new ListSink();
      sinks.push(sink);
      return Promise.resolve(sink);
    };
  };
  takes(b);
  const source = new ListSource(3, numbered(100));
  const sent = watch(a.transport.sendSnapshot(2, source));
  await world.run(1_000);
  await b.transport.close();
  t.equal(sinks[0]?.outcome, 'aborted');
  takes(await world.start(2, 2));
  await world.run(5_000);
  assertMatch(t, sent.outcome, { name: 'SnapshotError', code: 'lost' });
  t.equal(source.closes, 1);
  t.equal(sinks[1]?.outcome, 'aborted');
});

t.test('both sides time out after a lasting disconnection', async (t) => {
  const { world, a, b } = await pair(20_000);
  const sink = new ListSink();
  b.recorder.onSnapshot = () => Promise.resolve(sink);
  const source = new ListSource(3, numbered(100));
  const sent = watch(a.transport.sendSnapshot(2, source));
  await world.run(1_000);
  world.network.partition(1, 2);
  world.network.disconnect(1, 2);
  await world.run(snapshotResumeWaitMs - 1_000);
  t.equal(sent.outcome, 'pending');
  await world.run(2_000);
  assertMatch(t, sent.outcome, { code: 'broken' });
  t.equal(source.closes, 1, 'the view is not kept open any longer');
  t.equal(sink.outcome, null);
  await world.run(snapshotParkedMs - snapshotResumeWaitMs);
  t.equal(sink.outcome, 'aborted');
});

t.test('a sender aborts after repeated interruptions without progress', async (t) => {
  const { world, a, b } = await pair(1);
  const sinks: ListSink[] = [];
  b.recorder.onSnapshot = () => {
    const sink = new ListSink();
    sinks.push(sink);
    world.runtime.after(5, () => world.network.disconnect(1, 2));
    return Promise.resolve(sink);
  };
  const source = new ListSource(3, []);
  let reads = 0;
  source.next = () => {
    reads++;
    return new Promise((resolve) => world.runtime.after(50, () => resolve(Buffer.alloc(10))));
  };
  const sent = watch(a.transport.sendSnapshot(2, source));
  await world.run(10_000);
  assertMatch(t, sent.outcome, { code: 'broken' });
  t.equal(sinks.length, snapshotResumesWithoutProgressMax + 1);
  t.ok(
    sinks.every(({ outcome }) => outcome === 'aborted'),
    'nothing is kept if no chunk arrived',
  );
  t.equal(reads, 1, 'a chunk that was read is kept');
  t.equal(source.closes, 1);
});

t.test('a partial snapshot is discarded for another one of its group, or when there are too many', async (t) => {
  const { world, a, b } = await pair(20_000);
  const sinks = new Map<number, ListSink[]>();
  b.recorder.onSnapshot = (_from, head) => {
    const sink = new ListSink();
    sinks.set(head.groupId, [...(sinks.get(head.groupId) ?? []), sink]);
    return Promise.resolve(sink);
  };
  const groups = Array.from({ length: snapshotsParkedMax + 1 }, (_, i) => i + 1);
  for (const groupId of groups) watch(a.transport.sendSnapshot(2, new ListSource(groupId, numbered(100))));
  await world.run(1_000);
  // The sender crashes, and a new process replaces it.
  await a.transport.close();
  await world.run(100);
  const outcomes = groups.map((groupId) => sinks.get(groupId)?.[0]?.outcome);
  t.strictSame(outcomes.sort(), ['aborted', ...groups.slice(1).map(() => null)].sort(), 'the oldest was dropped');
  const kept = groups.find((groupId) => sinks.get(groupId)?.[0]?.outcome === null) ?? 0;
  const successor = await world.start(1, 2);
  await world.run(1_000);
  const sent = watch(successor.transport.sendSnapshot(2, new ListSource(kept, numbered(2))));
  await world.run(1_000);
  t.equal(sent.outcome, 'sent');
  t.equal(sinks.get(kept)?.[0]?.outcome, 'aborted');
  t.strictSame(sinks.get(kept)?.[1]?.chunks, numbered(2));
});
