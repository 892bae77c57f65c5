import t from 'tap';
import { KeyspaceClient } from '../../../../src/client/core/keyspace_client.js';
import { createKv } from '../../../../src/client/kv/kv.js';
import { connect, type Kv } from '../../../../src/client/kv/kv.js';
import type { Lock } from '../../../../src/client/recipes/locks/lock.js';
import { assertMatch, assertThrows } from '../../../support/assertions.js';
import { SimWorld } from '../../support/sim_world.js';
import { errorOf } from '../../support/set_up.js';

/** Tests what happens to a lock when its holder or the holder's network fails. */
const world = await SimWorld.start({ splitKeys: ['m'] });
const ttl = 4_000;

for (const how of ['pause', 'sleep'] as const) {
  const name = how === 'pause' ? 'whose process stands still' : 'whose machine is suspended';
  await world.test(t, `a holder ${name} finds its lock lost before it does anything else`, async (t, other) => {
    const process = world.newProcess();
    const kv: Kv = await connect(world.options(process));
    const lock = await kv.lock(['stalled', how], { ttl });
    const { signal } = lock;
    let wasNotified = false;
    signal.addEventListener('abort', () => (wasNotified = true));
    process[how]();
    // This is the first code that the holder runs when it resumes.
    const seen = new Promise((resolve) => {
      process.run(() => {
        t.equal(wasNotified, false, 'no timer has run yet');
        resolve(signal.aborted);
      });
    });
    const next = await other.lock(['stalled', how], { ttl });
    t.ok(next.token > lock.token);
    process.resume();
    t.equal(await seen, true);
    t.equal(wasNotified, true);
    assertThrows(t, () => signal.throwIfAborted(), { code: 'ABORTED' });
    assertMatch(t, await kv.atomic().holding(lock).set(['written'], 'late').commit(), { ok: false });
    assertMatch(t, await other.atomic().holding(next).set(['written'], 'now').commit(), { ok: true });
    await next.release();
    await kv.close();
  });
}

for (const rate of [0.95, 1.05]) {
  await world.test(
    t,
    `a partitioned holder is notified before another client acquires the lock, at clock rate ${rate}`,
    async (t, other) => {
      const kv = await connect(world.options(world.newProcess(rate), 'cut off'));
      const lock = await kv.lock(['cut', rate], { ttl });
      const waiting = other.lock(['cut', rate], { ttl });
      await world.pass(3 * ttl);
      t.equal(lock.signal.aborted, false);
      let lostMs = Infinity;
      lock.signal.addEventListener('abort', () => (lostMs = world.clock.nowMs));
      const cutMs = world.clock.nowMs;
      world.dropResponses('cut off');
      const next = await waiting;
      const takenMs = world.clock.nowMs;
      t.ok(lostMs < takenMs, `lost after ${lostMs - cutMs} ms, taken after ${takenMs - cutMs} ms`);
      t.ok(takenMs - cutMs < 1.5 * ttl);
      world.cluster.net.healAll();
      await next.release();
      await kv.close();
    },
  );
}

/** Connects a client whose responses can be dropped with cutAtNextWrite(). */
async function connectAs(name: string): Promise<{ readonly kv: Kv; readonly client: KeyspaceClient }> {
  const client = await KeyspaceClient.connect({ ...world.options(world.newProcess(), name), timeoutMs: 1_500 });
  return { kv: createKv(client), client };
}

/** Drops the response to the next write. */
function cutAtNextWrite(client: KeyspaceClient, name: string): void {
  const write = client.write.bind(client);
  client.write = (...call) => {
    client.write = write;
    world.dropResponses(name);
    return write(...call);
  };
}

/** Acquires a lock, but drops the response to the acquiring write. */
async function takeWithoutAnswer(name: string, timeoutMs: number | undefined): Promise<Lock> {
  const { kv, client } = await connectAs(name);
  cutAtNextWrite(client, name);
  return kv.lock([name], { ttl: 30_000, timeoutMs });
}

await world.test(t, 'a caller recovers after the response to its acquiring write is lost', async (t, other) => {
  const taking = takeWithoutAnswer('unanswered', undefined);
  await world.pass(1_000);
  assertMatch(t, await other.locks.get(['unanswered']), { value: { owner: /^[0-9a-f]{24}$/ } });
  await world.pass(2_000);
  world.cluster.net.healAll();
  const healedMs = world.clock.nowMs;
  const lock = await taking;
  t.ok(world.clock.nowMs - healedMs < 10_000);
  assertMatch(t, await other.atomic().holding(lock).set(['found'], 1).commit(), { ok: true });
  await lock.release();
});

await world.test(t, 'a waiter whose acquiring write got no response does not wait for itself', async (t, other) => {
  const held = await other.lock(['waited']);
  const { kv, client } = await connectAs('waited');
  const waiting = kv.lock(['waited'], { ttl: 30_000 });
  await world.pass(1_000);
  cutAtNextWrite(client, 'waited');
  await held.release();
  await world.pass(1_000);
  t.ok((await other.locks.get(['waited'])).revision, 'the lock was acquired');
  await world.pass(1_000);
  world.cluster.net.healAll();
  const healedMs = world.clock.nowMs;
  const lock = await waiting;
  t.ok(world.clock.nowMs - healedMs < 10_000);
  await lock.release();
  await kv.close();
});

await world.test(t, 'a caller that aborts while joining the wait queue does not block others', async (t, other) => {
  const held = await other.lock(['given up']);
  const { kv, client } = await connectAs('given up');
  const write = client.write.bind(client);
  const end = new AbortController();
  let writes = 0;
  client.write = (...call) => {
    const answer = write(...call);
    // The first write tries to acquire the lock.
    if (++writes === 2) void world.pass(1).then(() => end.abort());
    return answer;
  };
  t.equal((await errorOf(kv.lock(['given up'], { ttl: 30_000, signal: end.signal }))).code, 'ABORTED');
  await held.release();
  const releasedMs = world.clock.nowMs;
  const lock = await other.lock(['given up']);
  t.ok(world.clock.nowMs - releasedMs < 10_000);
  await lock.release();
  await kv.close();
});

await world.test(t, 'a caller that aborts after unknowingly acquiring a lock releases it', async (t, other) => {
  t.equal((await errorOf(takeWithoutAnswer('unknown', 1_000))).code, 'DEADLINE_EXCEEDED');
  world.cluster.net.healAll();
  const healedMs = world.clock.nowMs;
  await using lock = await other.lock(['unknown']);
  t.ok(lock.token);
  t.ok(world.clock.nowMs - healedMs < 10_000);
});

await world.test(t, 'a lock is renewed while the queue of its own client is backed up', async (t) => {
  await using kv = await connect({ ...world.options(), inFlightOps: 1 });
  const lock = await kv.lock('busy', { ttl: 1_000 });
  const beganMs = world.clock.nowMs;
  await Promise.all(Array.from({ length: 1_200 }, (_, id) => kv.set(['backlog', id], 1)));
  t.ok(world.clock.nowMs - beganMs > 1_000, 'the backlog outlasts the TTL');
  t.equal(lock.signal.aborted, false);
});
