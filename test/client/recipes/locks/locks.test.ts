import t from 'tap';
import { connect, type Kv } from '../../../../src/client/kv/kv.js';
import { KeyCodec, type Key } from '../../../../src/client/kv/key_codec.js';
import { leaseEntriesMax, lockWaitersMax, timeoutMsMax } from '../../../../src/client/limits.js';
import { assertMatch, assertThrows } from '../../../support/assertions.js';
import { SimWorld } from '../../support/sim_world.js';
import { errorOf } from '../../support/set_up.js';
import { hasAllRounds } from '../../../support/rounds.js';

const world = await SimWorld.start({ splitKeys: ['m'] });
const ttl = 8_000;

async function keysOf(kv: Kv): Promise<Key[]> {
  const keys: Key[] = [];
  for await (const key of kv.list({}).keys()) keys.push(key);
  return keys;
}

await world.test(t, 'a lock has one holder, and the next caller gets it on release', async (t, kv) => {
  await using other = await connect(world.options());
  const first = await kv.lock('migrate');
  t.match(first.token, /^[0-9a-f]{20}$/);
  t.equal(await other.lock('migrate', { wait: false }), null);
  const waiting = other.lock('migrate');
  await world.pass(30_000);
  t.equal(first.signal.aborted, false, 'it is renewed');
  await first.release();
  t.equal(first.signal.aborted, true);
  const second = await waiting;
  t.ok(second.token > first.token);
  await second.release();
});

await world.test(t, 'a write that is conditional on a lock fails once the lock is lost', async (t, kv) => {
  const lock = await kv.lock(['job', 7]);
  assertMatch(t, await kv.atomic().holding(lock).set(['schema'], 7).commit(), { ok: true });
  t.equal(await kv.locks.delete(['job', 7]), true, 'an administrator revokes it');
  t.strictSame(await kv.atomic().holding(lock).set(['schema'], 8).commit(), { ok: false, conflicts: [['job', 7]] });
  t.equal((await kv.get(['schema'])).value, 7);
  await world.pass(15_000);
  t.equal(lock.signal.aborted, true);
});

await world.test(t, 'waiters acquire a lock in FIFO order', async (t, kv) => {
  const order: number[] = [];
  const first = await kv.lock('line');
  const clients = await Promise.all([0, 1, 2, 3].map(() => connect(world.options())));
  const holders: Promise<void>[] = [];
  for (const [i, client] of clients.entries()) {
    const take = async (): Promise<void> => {
      await using lock = await client.lock('line');
      order.push(i);
      t.equal(lock.signal.aborted, false);
      await world.pass(100);
    };
    holders.push(take());
    await world.pass(50);
  }
  t.equal(await kv.lock('line', { wait: false }), null);
  await first.release();
  await Promise.all(holders);
  t.strictSame(order, [0, 1, 2, 3]);
  await Promise.all(clients.map((client) => client.close()));
});

await world.test(t, 'a waiter that loses its queue entry rejoins at the end', async (t, kv) => {
  const lock = await kv.lock('places');
  const place = KeyCodec.whole.waitQueue('places').encode('another');
  await kv.raw.set(place, '');
  const waiting = kv.lock('places');
  await world.pass(1_000);
  await kv.raw.set(place, '');
  await world.pass(1_000);
  await lock.release();
  const next = await waiting;
  t.ok(next.token > lock.token);
  await kv.raw.delete(place);
  await next.release();
});

await world.test(t, 'locks are separate from user keys', async (t, kv) => {
  await kv.deleteRange({ start: '0' });
  await using lock = await kv.lock('hidden', { value: 'web-1' });
  await kv.set(['hidden'], 'a key');
  t.strictSame(await keysOf(kv), [['hidden']]);
  await kv.deleteRange({ start: '0' });
  assertMatch(t, await kv.locks.get('hidden'), { value: { value: 'web-1' }, revision: lock.token });
  t.strictSame(await keysOf(kv.locks), [['hidden']]);
  const below = await kv.at('hidden').lock('x');
  t.strictSame(below.name, ['hidden', 'x']);
  assertMatch(t, await kv.atomic().holding(below).set('x', 1).commit(), { ok: true });
  await below.release();
});

await world.test(t, 'an abandoned call leaves no entries behind', async (t, kv) => {
  await using other = await connect(world.options());
  const lock = await kv.lock('given up');
  t.equal((await errorOf(other.lock('given up', { timeoutMs: 1_000 }))).code, 'DEADLINE_EXCEEDED');
  const controller = new AbortController();
  const waiting = errorOf(other.lock('given up', { signal: controller.signal }));
  await world.pass(1_000);
  controller.abort();
  t.equal((await waiting).code, 'ABORTED');
  t.equal((await errorOf(other.lock('given up', { signal: controller.signal }))).code, 'ABORTED');
  await lock.release();
  const beforeMs = world.clock.nowMs;
  await using next = await kv.lock('given up');
  t.ok(next.token > lock.token && world.clock.nowMs - beforeMs < 1_000, 'the wait queue is empty');
  for (const ttl of [999, timeoutMsMax + 1]) {
    t.equal((await errorOf(kv.lock('x', { ttl }))).details['field'], 'ttl');
    t.equal((await errorOf(kv.lease({ ttl }))).details['field'], 'ttl');
  }
});

await world.test(t, 'entries of a lease live as long as it does', async (t, kv) => {
  const lease = await kv.lease({ ttl });
  await kv.set(['up', 1], 'here', { lease });
  await kv.atomic().set(['up', 2], 'here').set(['up', 3], 'too', { lease }).commit();
  await kv.increment(['up', 4], 1, { lease });
  await world.pass(3 * ttl);
  const keys = [1, 2, 3, 4].map((i) => ['up', i]);
  const values = async (): Promise<unknown[]> => (await kv.getMany(keys)).map(({ value }) => value);
  t.strictSame(await values(), ['here', 'here', 'too', 1n]);
  await kv.set(['up', 1], 'for good');
  await world.pass(ttl);
  t.equal(lease.signal.aborted, false);
  await lease.release();
  t.strictSame(await values(), ['for good', 'here', null, null]);
  t.equal((await errorOf(kv.set('late', 1, { lease }))).details['reason'], 'LEASE_OVER');
  t.equal((await errorOf(kv.set('both', 1, { lease, expireIn: 5 }))).details['reason'], 'WITH_LEASE');
});

if (hasAllRounds) {
  await world.test(t, 'all entries of a large lease are renewed', async (t, kv) => {
    const lease = await kv.lease({ ttl });
    for (let part = 0; part < 10; part++) {
      const write = kv.atomic();
      for (let i = 0; i < 100; i++) write.set(['many', part, i], i, { lease });
      await write.commit();
    }
    await world.pass(3 * ttl);
    t.equal(lease.signal.aborted, false);
    await lease.release();
  });
}

await world.test(t, 'the waiters of a lock and the entries of a lease are limited', async (t, kv) => {
  const lease = await kv.lease({ ttl });
  const keys = Array.from({ length: leaseEntriesMax }, (_, i) => Buffer.from(`${i}`));
  lease.begin(keys);
  assertThrows(t, () => lease.begin([Buffer.from('more')]), { message: /which is the limit: use several/ });
  await lease.release();
  const places = KeyCodec.whole.waitQueue('crowded');
  const line = Array.from(
    { length: lockWaitersMax },
    (_, i) => ({ type: 'set', key: places.encode([i]), value: '' }) as const,
  );
  await kv.raw.batchWrite(line, { atomic: true });
  assertMatch(t, await errorOf(kv.lock('crowded')), { code: 'CLIENT_OVERLOADED', retryable: true });
});

/** Campaigns until the client is closed. Resolves with the error code that ended the loop. */
async function leadOn(client: Kv, name: string, elected: () => void): Promise<string> {
  const lead = async (): Promise<void> => {
    for await (const term of client.lead(name)) {
      elected();
      await new Promise((resolve) => term.signal.addEventListener('abort', resolve, { once: true }));
    }
  };
  return (await errorOf(lead())).code;
}

for (const [title, waiters] of [
  ['alone', 0],
  ['while another one waits', 1],
] as const) {
  await world.test(t, `a leader that closes ${title} does not block others`, async (t, kv) => {
    const clients = await Promise.all(Array.from({ length: 1 + waiters }, () => connect(world.options())));
    const ends: Promise<string>[] = [];
    for (const client of clients) {
      ends.push(leadOn(client, title, () => undefined));
      await world.pass(1_000);
    }
    const [first, ...others] = clients;
    await first?.close();
    let electedMs = Infinity;
    const last = leadOn(kv, title, () => (electedMs = world.clock.nowMs));
    await world.pass(1_000);
    const beforeMs = world.clock.nowMs;
    for (const client of others) await client.close();
    await world.pass(1_000);
    t.ok(electedMs < beforeMs + 1_000, 'the next candidate is elected immediately');
    await kv.close();
    t.strictSame(new Set(await Promise.all([...ends, last])), new Set(['CLIENT_CLOSED']));
  });
}

await world.test(t, 'an entry written during the release of its lease is deleted too', async (t, kv) => {
  const client = await connect(world.options());
  const lease = await client.lease({ ttl });
  const late = client.set('late', 1, { lease });
  await lease.release();
  await late;
  await client.close();
  t.equal((await kv.get('late')).revision, null);
  t.equal((await errorOf(client.at('x').lease({ ttl }))).code, 'CLIENT_CLOSED');
});

await world.test(t, 'leadership terms do not overlap', async (t, kv) => {
  await using other = await connect(world.options());
  const leaders: string[] = [];
  const run = async (name: string, client: Kv): Promise<void> => {
    for await (const term of client.lead('office', { value: name })) {
      assertMatch(t, (await kv.locks.get('office')).value, { value: name });
      leaders.push(name);
      if (leaders.length >= 4) break;
      // Lets the other candidate join the wait queue.
      await world.pass(200);
      await term.resign();
      t.equal(term.signal.aborted, true);
    }
  };
  await Promise.all([run('a', kv), run('b', other)]);
  t.strictSame(leaders.slice(0, 4).sort(), ['a', 'a', 'b', 'b']);
});
