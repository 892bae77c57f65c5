import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import type { OperationOptions } from '../../../../src/client/core/arguments.js';
import { connect, type Kv } from '../../../../src/client/kv/kv.js';
import { leaseUnconfirmedWritesMax } from '../../../../src/client/limits.js';
import type { Lease } from '../../../../src/client/recipes/locks/lease.js';
import { assertMatch } from '../../../support/assertions.js';
import { SimWorld } from '../../support/sim_world.js';
import { errorOf } from '../../support/set_up.js';

/** While a lease or lock reports that it is held, none of its entries expires. */
const world = await SimWorld.start({});
const ttl = 8_000;
const timeoutMs = 300;

/** Runs a write whose responses are lost until it has timed out. */
async function withoutResponse(write: () => Promise<unknown>): Promise<string> {
  world.dropResponses('holder');
  const { code } = await errorOf(write());
  world.cluster.net.healAll();
  return code;
}

const connectHolder = (): Promise<Kv> => connect(world.options(world.newProcess(), 'holder'));

const rewrites: Record<string, (kv: Kv, lease: Lease, options: OperationOptions) => Promise<unknown>> = {
  'set()': (kv, lease, options) => kv.set('key', 2, { lease, ...options }),
  'increment()': (kv, lease, options) => kv.increment('key', 1, { lease, ...options }),
  'an atomic write': (kv, lease, options) => kv.atomic().set('key', 2, { lease }).set('other', 0).commit(options),
  'a transaction': (kv, lease, options) => kv.transaction((tx) => void tx.set('key', 2, { lease }), options),
};

const endings: Record<string, () => OperationOptions> = {
  UNDETERMINED: () => ({ timeoutMs }),
  ABORTED: () => {
    const controller = new AbortController();
    void world.pass(timeoutMs).then(() => controller.abort());
    return { signal: controller.signal };
  },
};

for (const [name, rewrite] of Object.entries(rewrites)) {
  for (const [code, createOptions] of Object.entries(endings)) {
    await world.test(t, `a lease ends in time if ${name} rewrites an entry and gets ${code}`, async (t, other) => {
      await using kv = await connectHolder();
      const lease = await kv.lease({ ttl });
      await kv.increment('key', 1, { lease });
      t.equal(await withoutResponse(() => rewrite(kv, lease, createOptions())), code);
      await world.pass(0.8 * ttl);
      t.equal(Number((await other.get('key')).value), 2);
      assertMatch(t, lease.signal.reason, { message: /unknown outcome and was not repeated/ });
      await other.delete('key');
    });
  }
}

await world.test(t, 'a lease keeps an entry whose unconfirmed write is repeated', async (t, other) => {
  await using kv = await connectHolder();
  const lease = await kv.lease({ ttl });
  await kv.increment('key', 1, { lease });
  t.equal(await withoutResponse(() => kv.increment('key', 1, { lease, timeoutMs })), 'UNDETERMINED');
  await world.pass(0.6 * ttl);
  await kv.increment('key', 0, { lease });
  await world.pass(2 * ttl);
  t.strictSame([Number((await other.get('key')).value), lease.signal.aborted], [2, false]);
  await lease.release();
  t.equal((await other.get('key')).value, null);
});

await world.test(t, "a lease neither renews nor deletes another client's equal value or counter", async (t, other) => {
  await using kv = await connectHolder();
  const lease = await kv.lease({ ttl });
  const writes = [() => kv.set('equal', 1, { lease, timeoutMs }), () => kv.increment('count', 1, { lease, timeoutMs })];
  for (const write of writes) await write();
  for (const write of writes) t.equal(await withoutResponse(write), 'UNDETERMINED');
  await other.set('equal', 1, { expireIn: ttl });
  await other.increment('count', 5, { expireIn: ttl });
  const written = await other.getMany(['equal', 'count']);
  await world.pass(0.5 * ttl);
  await lease.release();
  t.strictSame(await other.getMany(['equal', 'count']), written);
});

await world.test(t, "a lease does not take another client's entry for its unconfirmed write", async (t, other) => {
  await using kv = await connectHolder();
  const lease = await kv.lease({ ttl });
  await kv.set('replaced', 1, { lease });
  await kv.set('permanent', 1, { lease });
  const write = kv.atomic().set('replaced', 2, { lease }).set('permanent', 2, { lease }).set('new', 2, { lease });
  t.equal(await withoutResponse(() => write.commit({ timeoutMs })), 'UNDETERMINED');
  await other.set('replaced', 3, { expireIn: ttl });
  await other.set('permanent', 2);
  await world.pass(2 * ttl);
  t.equal(lease.signal.aborted, false);
  await lease.release();
  const entries = await other.getMany(['replaced', 'permanent', 'new']);
  t.strictSame(
    entries.map(({ value }) => value),
    [null, 2, null],
  );
});

/** Registers a rewrite with the lease, and has another client apply it. The caller decides its outcome. */
async function applyUnanswered(kv: Kv, lease: Lease, key: string): Promise<ReturnType<Lease['begin']>> {
  await kv.set(key, 1, { lease });
  const end = lease.begin(lease.entries.map((entry) => entry.key));
  await using other = await connect(world.options());
  await other.set(key, 2, { expireIn: ttl });
  return end;
}

await world.test(t, 'a lease ends before the entry of an unanswered rewrite expires', async (t, kv) => {
  const lease = await kv.lease({ ttl });
  const end = await applyUnanswered(kv, lease, 'slow');
  await world.pass(0.9 * ttl);
  t.equal((await kv.get('slow')).value, 2);
  t.equal(lease.signal.aborted, true);
  end(null);
});

await world.test(t, 'a replaced entry leaves its lease once the write in flight has failed', async (t, kv) => {
  const lease = await kv.lease({ ttl });
  const end = await applyUnanswered(kv, lease, 'lost');
  await world.pass(0.3 * ttl);
  end(null);
  t.strictSame(lease.entries, []);
  await world.pass(ttl);
  t.equal(lease.signal.aborted, false);
});

await world.test(t, 'a late response to an older write does not replace the newer revision', async (t, kv) => {
  const lease = await kv.lease({ ttl });
  await kv.set('twice', 1, { lease });
  const first = must(lease.entries[0], 'the entry');
  const end = lease.begin([first.key]);
  await kv.set('twice', 2, { lease });
  end(first.revision);
  await world.pass(2 * ttl);
  t.equal((await kv.get('twice')).value, 2);
});

await world.test(t, 'a lease with too many failed writes takes any value for one of them', async (t, kv) => {
  await using other = await connect(world.options());
  for (const isSuperseded of [true, false]) {
    const lease = await kv.lease({ ttl });
    await kv.set('busy', 1, { lease });
    const { key } = must(lease.entries[0], 'the entry');
    const fail = (at: number): void => lease.begin([key])(null, new Map([[key.toString('latin1'), String(at)]]));
    for (let at = 0; at <= leaseUnconfirmedWritesMax; at++) fail(at);
    t.equal(lease.signal.aborted, false, 'failures alone do not end it');
    if (isSuperseded) await kv.set('busy', 2, { lease });
    await other.set('busy', 3, { expireIn: ttl });
    await world.pass(0.8 * ttl);
    t.equal(lease.signal.aborted, !isSuperseded);
  }
});

await world.test(t, 'a slow transaction with reservations ends no lease and no lock', async (t, kv) => {
  await using scheduler = await connect(world.options());
  const lease = await kv.lease({ ttl });
  await kv.set(['members', 0], 'up', { lease });
  await using lock = await kv.lock('leader', { ttl });
  let attempts = 0;
  await scheduler.transaction(
    async (tx) => {
      await tx.holding(lock).set('plan', attempts).get('policy');
      for await (const entry of tx.list({ prefix: ['members'] })) t.equal(entry.value, 'up');
      if (++attempts <= 2) await kv.set(['members', attempts], 'up');
      else await world.pass(2 * ttl);
    },
    { timeoutMs: 5 * ttl },
  );
  t.equal(attempts, 3);
  t.strictSame([lease.signal.aborted, lock.signal.aborted], [false, false]);
  t.equal((await kv.get(['members', 0])).value, 'up');
});
