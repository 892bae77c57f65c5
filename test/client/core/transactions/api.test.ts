import * as fc from 'fast-check';
import t from 'tap';
import { z } from 'zod';
import { codecs, type Transaction } from '../../../../src/client/index.js';
import { transactionKeysMax } from '../../../../src/client/limits.js';
import { assertMatch, assertRejects } from '../../../support/assertions.js';
import { collect, once, times, twoClients } from './support.js';
import { furtherTest, rounds } from '../../../support/rounds.js';

const { cluster, kv, other } = await twoClients(t);
t.beforeEach(() => cluster.clear());

t.test('lists and counts see the writes of the transaction, as a sorted map does', async () => {
  const key = fc.constantFrom('a', 'b', 'g', 'h', 'n', 't', 'u');
  const writes = fc.array(fc.tuple(key, fc.option(fc.nat(9))), { maxLength: 6 });
  const query = fc.record({ reverse: fc.boolean(), limit: fc.integer({ min: 1, max: 8 }) });
  const property = fc.property(writes, query, async (changes, { reverse, limit }) => {
    const model = new Map((await collect(kv.list({}))).map((entry) => [entry.key as string, entry.value]));
    await kv.transaction(async (tx) => {
      for (const [name, value] of changes) {
        if (value === null) tx.delete(name);
        else tx.set(name, value);
        if (value === null) model.delete(name);
        else model.set(name, value);
      }
      const sorted = [...model].sort(([a], [b]) => (a < b === reverse ? 1 : -1));
      const listed = (await collect(tx.list({}, { reverse, limit }))).map((entry) => [entry.key, entry.value]);
      if (JSON.stringify(listed) !== JSON.stringify(sorted.slice(0, limit))) throw new Error(JSON.stringify(listed));
      if ((await tx.count({})) !== model.size) throw new Error('wrong count');
    });
  });
  await fc.assert(property, { seed: 1, numRuns: rounds(60) });
});

t.test('counters and expiry combine within a transaction', async (t) => {
  await kv.increment('hits', 5, { expireIn: 60_000 });
  const { expiresAt } = await kv.get('hits');
  await kv.transaction(async (tx) => {
    t.equal(await tx.sum('hits', 1).increment('hits', 2), 8n);
    tx.max('hits', 20).sum('blind', 1).sum('blind', 2).set('short', 1).touch('short', 20_000);
    t.strictSame(await collect(tx.list({ prefix: 'h' }).keys()), ['hits']);
  });
  assertMatch(t, await kv.get('hits'), { value: 20n, expiresAt });
  assertMatch(t, await kv.getMany(['blind', 'short']), [{ value: 3n }, { value: 1 }]);
  await cluster.advance(20_100);
  t.equal((await kv.get('short')).value, null);
  await kv.set('text', 1);
  await assertRejects(
    t,
    kv.transaction((tx) => tx.increment('text')),
    { message: /counter at text:/ },
  );
});

t.test('subspaces and schemas apply inside a transaction', async (t) => {
  const users = kv.at('user').typed(z.object({ name: z.string() }));
  await kv.transaction((tx) => {
    users.in(tx).set([1], { name: 'Ada' });
    tx.at('note').typed(codecs.text).set([1], 'hello');
    t.throws(() => users.in(tx).set([2], { name: 2 as never }), /does not match the schema/);
    t.throws(() => other.in(tx), /own connection/);
  });
  assertMatch(
    t,
    await kv.getMany([
      ['user', 1],
      ['note', 1],
    ]),
    [{ value: { name: 'Ada' } }, { value: 'hello' }],
  );
});

t.test('a transaction that holds a lost lock fails without a retry', async (t) => {
  const lock = await kv.lock('job');
  await kv.transaction((tx) => void tx.holding(lock).set('a', 1));
  await lock.release();
  let attempts = 0;
  const late = kv.transaction((tx) => void tx.holding(lock).set('a', ++attempts + 1));
  await assertRejects(t, late, { code: 'FAILED_PRECONDITION', details: { reason: 'LOCK_NOT_HELD' } });
  t.strictSame([attempts, (await kv.get('a')).value], [1, 1]);
});

t.test('an entry that a transaction writes with a lease expires with the lease', async (t) => {
  const lease = await kv.lease({ ttl: 1_000 });
  await kv.transaction((tx) => void tx.set('a', 1, { lease }).set('x', 1, { lease }).set('x', 2));
  await cluster.advance(3_000);
  assertMatch(t, await kv.getMany(['a', 'x']), [{ value: 1 }, { value: 2, expiresAt: null }]);
  await lease.release();
  assertMatch(t, await kv.getMany(['a', 'x']), [{ value: null }, { value: 2 }]);
});

t.test('a read-only transaction cannot write, and an ended one cannot be used', async (t) => {
  // @ts-expect-error A read-only transaction has no set().
  const method = await kv.transaction((tx): unknown => tx.set, { readOnly: true });
  t.equal(method, undefined);
  const leaked = await kv.transaction((tx): { tx: Transaction<number> } => ({ tx }));
  t.throws(() => leaked.tx.set('a', 1), /has ended/);
});

t.test('update() can keep the expiry, including a concurrent touch, and works on a counter', async (t) => {
  await kv.set('a', 1, { expireIn: 30_000 });
  const extend = once(() => other.touch('a', 600_000));
  const updated = await kv.update('a', async (old) => extend().then(() => (old ?? 0) + 1), { keepExpiry: true });
  t.ok((updated.expiresAt ?? 0) > cluster.now() + 50_000);
  t.strictSame(await kv.get('a'), updated);
  await kv.increment('n', 5);
  await kv.update('n', (old) => Number(old) * 2);
  t.equal(await kv.increment('n'), 11n);
});

furtherTest(t, 'checks do not count as mutations, and a write may exceed one command', async (t) => {
  const write = kv.atomic();
  for (let at = 0; at < 5_000; at++) write.set(`${'ahnu'[at % 4]}${at}`, at);
  t.ok((await write.commit()).ok);
  const entries = await collect(kv.list({}));
  t.equal(new Set(entries.map(({ revision }) => revision)).size, 1);
  t.ok(
    (
      await kv
        .atomic()
        .check(...entries)
        .set('z', 1)
        .commit()
    ).ok,
  );
  await other.set('n4998', -1);
  t.strictSame(
    await kv
      .atomic()
      .check(...entries)
      .set('z', 2)
      .commit(),
    { ok: false, conflicts: ['n4998'] },
  );
});

t.test('a transaction beyond the limit is rejected before anything is sent', async (t) => {
  const tooLarge = kv.transaction((tx) => {
    for (let at = 0; ; at++) tx.delete(`k${at}`);
  });
  await assertRejects(t, tooLarge, {
    code: 'INVALID_ARGUMENT',
    message: new RegExp(`at most ${transactionKeysMax} keys`),
  });
});

furtherTest(t, 'concurrent reads count together towards the limit', async (t) => {
  const keysOf = (part: number): string[] =>
    Array.from({ length: transactionKeysMax / 2 - 1 }, (_, at) => `${part}/${at}`);
  const tooLarge = kv.transaction(async (tx) => {
    const reads = await Promise.allSettled([tx.getMany(keysOf(0)), tx.getMany(keysOf(1)), tx.getMany(['x', 'y', 'z'])]);
    for (const read of reads) if (read.status === 'rejected') throw read.reason;
  });
  await assertRejects(t, tooLarge, { code: 'INVALID_ARGUMENT', message: /a transaction can read at most \d+ keys/ });
});

t.test('an atomic write with too many mutations of one key is rejected', async (t) => {
  const write = kv.atomic();
  for (let at = 0; at <= 4_096; at++) write.set('a', at);
  await assertRejects(t, write.commit(), { code: 'INVALID_ARGUMENT', message: /one key of an atomic write/ });
});

t.test('ranges of a hash keyspace are validated by prefix', async (t) => {
  const { kv, other } = await twoClients(t, { shards: 4 });
  const admitted = await times(12, (at) =>
    (at % 2 === 0 ? kv : other).transaction(async (tx) => {
      if ((await collect(tx.list({ prefix: 'seat', fullScan: true }))).length >= 3) return false;
      tx.set(`seat${at}`, at).set(`receipt${at}`, at);
      return true;
    }),
  );
  t.equal(admitted.filter(Boolean).length, 3);
});
