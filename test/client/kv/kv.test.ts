import t from 'tap';
import { z } from 'zod';
import { codecs } from '../../../src/client/kv/codecs.js';
import type { Entry, MaybeEntry } from '../../../src/client/kv/entry.js';
import { KeyCodec, type Key, type KeyRange } from '../../../src/client/kv/key_codec.js';
import type { ListOptions } from '../../../src/client/kv/list.js';
import { connect, type Kv } from '../../../src/client/kv/kv.js';
import { assertMatch } from '../../support/assertions.js';
import { errorOf } from '../support/set_up.js';
import { SimWorld } from '../support/sim_world.js';

interface User {
  readonly name: string;
}

/** A list by prefix ['item'] has keys in both shards. */
const world = await SimWorld.start({ splitKeys: [KeyCodec.whole.encode(['item', 5])] });

async function keysOf(kv: Kv, range: KeyRange, options?: ListOptions): Promise<Key[]> {
  const keys: Key[] = [];
  for await (const key of kv.list(range, options).keys()) keys.push(key);
  return keys;
}

await world.test(t, 'a user is read, changed and checked as in the client documentation', async (t, kv) => {
  const key = ['user', 7];
  await kv.set(key, { name: 'Ada' });
  const { value, revision } = await kv.get<User>(key);
  t.equal(value?.name, 'Ada');
  const id = 'e3b0';
  await kv.set(['session', id], { user: 7 }, { expireIn: 30 * 60_000 });
  const next: User = { name: 'Grace' };
  assertMatch(t, await kv.atomic().check({ key, revision }).set(key, next).commit(), { ok: true });
  t.strictSame(await kv.atomic().check({ key, revision }).set(key, { name: 'late' }).commit(), {
    ok: false,
    conflicts: [key],
  });
  t.strictSame((await kv.get(key)).value, next);
});

await world.test(t, 'revisions of a key increase, and all entries of a commit share one', async (t, kv) => {
  const first = await kv.set('r', 1);
  const second = await kv.set('r', 2);
  t.match(first, /^[0-9a-f]{20}$/);
  t.ok(first < second);
  const result = await kv.atomic().set('r1', 'one').set('r2', 'two').delete('r').commit();
  const found = await kv.getMany(['r', 'r2', 'r1']);
  t.strictSame(found, [
    { key: 'r', value: null, revision: null, expiresAt: null },
    { key: 'r2', value: 'two', revision: result.ok ? result.revision : null, expiresAt: null },
    { key: 'r1', value: 'one', revision: result.ok ? result.revision : null, expiresAt: null },
  ]);
  t.equal(await kv.get('r').then((it) => it.revision), null);
  t.equal(String(await kv.raw.get('r')), 'null');
});

await world.test(t, 'create writes only a missing key, and delete reports whether the key existed', async (t, kv) => {
  const revision = await kv.create('c', 'first');
  t.equal((await kv.get('c')).revision, revision);
  t.equal(await kv.create('c', 'second'), null);
  t.equal((await kv.get('c')).value, 'first');
  t.equal(await kv.delete('c'), true);
  t.equal(await kv.delete('c'), false);
  t.not(await kv.create('c', 'third'), null);
});

await world.test(
  t,
  'writes of one client to a key are applied in call order, whether or not they are awaited',
  async (t, kv) => {
    const calls = [
      kv.set('o', 1),
      kv.delete('o'),
      kv.create('o', 2),
      kv.increment('n'),
      kv.set('o', 3),
      kv.set('n', 0),
    ];
    const [, deleted, created] = await Promise.all(calls);
    t.strictSame([deleted, typeof created], [true, 'string']);
    t.strictSame(
      (await kv.getMany(['o', 'n'])).map(({ value }) => value),
      [3, 0],
    );
  },
);

await world.test(t, 'concurrent updates from several clients are not lost', async (t, kv) => {
  await using other = await connect(world.options());
  const add = (kv: Kv): Promise<MaybeEntry<number>> => kv.update<number>('sum', (old) => (old ?? 0) + 1);
  await Promise.all(Array.from({ length: 20 }, (_, i) => add(i % 2 === 0 ? kv : other)));
  const last = await kv.update<number>('sum', async (old) => Promise.resolve((old ?? 0) * 2), { expireIn: 5_000 });
  t.equal(last.value, 40);
  t.strictSame(last, await kv.get('sum'), 'it returns the current entry');
  assertMatch(t, await kv.update('sum', () => null), { value: null, revision: null });
  t.equal((await kv.get('sum')).value, null);
  assertMatch(t, await kv.update('sum', () => null), { value: null, revision: null });
});

await world.test(t, 'an update that always conflicts times out', async (t, kv) => {
  const other = await connect(world.options());
  t.teardown(() => world.resolve(other.close()));
  let calls = 0;
  const contended = kv.update(
    'contended',
    async () => {
      calls++;
      await other.set('contended', 'theirs');
      return 'mine';
    },
    { timeoutMs: 300 },
  );
  assertMatch(t, await errorOf(contended), { code: 'DEADLINE_EXCEEDED', retryable: true });
  t.ok(calls > 1);
  const slow = kv.update('contended', () => world.pass(301).then(() => 'mine'), { timeoutMs: 300 });
  assertMatch(t, await errorOf(slow), { code: 'DEADLINE_EXCEEDED', retryable: true });
  t.equal((await kv.get('contended')).value, 'theirs');
});

await world.test(t, 'counters support sum, min and max', async (t, kv) => {
  t.equal(await kv.increment('hits'), 1n);
  t.equal(await kv.increment('hits', 2), 3n);
  t.equal(await kv.increment('hits', -(2n ** 60n)), 3n - 2n ** 60n);
  const answer = await kv.atomic().max('hits', 10).min('low', 5).sum('new', 7n).commit();
  t.equal(answer.ok, true);
  t.strictSame(
    (await kv.getMany(['hits', 'low', 'new'])).map(({ value }) => value),
    [10n, 5n, 7n],
  );
  await kv.atomic().max('hits', 9).min('low', 6).commit();
  t.strictSame(
    (await kv.getMany(['hits', 'low'])).map(({ value }) => value),
    [10n, 5n],
  );
  t.equal((await errorOf(kv.increment('hits', 1.5))).code, 'INVALID_ARGUMENT');
  await kv.set('text', 'no counter');
  t.equal((await errorOf(kv.increment('text'))).code, 'FAILED_PRECONDITION');
});

await world.test(t, 'an entry expires, and touch changes the expiry without changing the revision', async (t, kv) => {
  const revision = await kv.set('e', 'short', { expireIn: 1_000 });
  const { expiresAt } = await kv.get('e');
  t.equal(expiresAt, Math.floor(Number.parseInt(revision, 16) / 1000) + 1_000);
  t.equal(await kv.touch('e', 60_000), true);
  await world.pass(2_000);
  assertMatch(t, await kv.get('e'), { value: 'short', revision });
  t.equal(await kv.touch('e', null), true);
  t.equal((await kv.get('e')).expiresAt, null);
  await kv.touch('e', 1_000);
  await kv.increment('window', 1, { expireIn: 1_000 });
  await world.pass(1_001);
  assertMatch(t, await kv.get('e'), { value: null, revision: null });
  t.equal(await kv.increment('window'), 1n, 'a new window');
  t.equal(await kv.touch('e', 1_000), false);
  for (const expireIn of [0, -1, 1.5, NaN]) {
    t.equal((await errorOf(kv.set('e', 1, { expireIn }))).details['field'], 'expireIn', 'it never means "stay"');
    t.equal((await errorOf(kv.touch('e', expireIn))).details['field'], 'expireIn');
  }
});

await world.test(t, 'a list returns the entries of its range in order', async (t, kv) => {
  const numbers = [-1, 1, 2, 2.5, 5, 10];
  for (const n of [...numbers].reverse()) await kv.set(['item', n], n * 2);
  await kv.set(['item'], 'above');
  await kv.set(['items', 3], 'beside');
  const prefix = ['item'];
  const entries: Entry<number>[] = [];
  for await (const entry of kv.list<number>({ prefix })) entries.push(entry);
  t.strictSame(
    entries.map(({ key, value }) => [key, value]),
    numbers.map((n) => [['item', n], n * 2]),
  );
  t.strictSame(entries[0], await kv.get(['item', -1]), 'an entry is what get() returns');
  const all = numbers.map((n) => ['item', n]);
  t.strictSame(await keysOf(kv, { prefix }, { reverse: true }), [...all].reverse());
  t.strictSame(await keysOf(kv, { start: ['item', 2], end: ['item', 10] }), all.slice(2, 5));
  t.strictSame(await keysOf(kv, { prefix, start: ['item', 2.1] }), all.slice(3));
  t.strictSame(await keysOf(kv.at('item'), { end: [2] }), [[-1], [1]]);
  await kv.deleteRange({ prefix, end: ['item', 5] });
  t.strictSame(await keysOf(kv, { prefix }), all.slice(4));
  await kv.at('item').clear();
  t.strictSame(await keysOf(kv, { prefix }), []);
  t.equal((await kv.get(['item'])).value, 'above', 'a subspace is below its name');
  t.equal((await kv.get(['items', 3])).value, 'beside');
});

await world.test(t, 'the failure of a prefetched page is reported by next()', async (t, kv) => {
  for (const n of [1, 9]) await kv.set(['item', n], n);
  const end = new AbortController();
  const entries = kv.list({ prefix: ['item'] }, { signal: end.signal })[Symbol.asyncIterator]();
  assertMatch(t, await entries.next(), { value: { value: 1 } });
  end.abort();
  // Without a handler the rejection would end the process here.
  await new Promise((resolve) => setImmediate(resolve));
  t.equal((await errorOf(entries.next())).code, 'ABORTED');
  await kv.deleteRange({ prefix: ['item'] });
});

await world.test(t, 'a list continues after a cursor, in both directions', async (t, kv) => {
  const all = Array.from({ length: 10 }, (_, i) => ['page', i]);
  for (const key of all) await kv.set(key, key);
  const prefix = ['page'];
  for (const reverse of [false, true]) {
    const found: Key[] = [];
    let after: string | undefined;
    for (let page = 0; page < 6; page++) {
      const list = kv.list({ prefix }, { limit: 3, reverse, after });
      for await (const { key } of list) found.push(key);
      after = list.cursor;
    }
    t.strictSame(found, reverse ? [...all].reverse() : all);
    const stopped = kv.list({ prefix }, { reverse });
    for await (const { key } of stopped) {
      t.ok(key);
      break;
    }
    t.strictSame((await keysOf(kv, { prefix }, { reverse, after: stopped.cursor })).length, 9);
  }
  const foreignCursor = (key: Key): string => KeyCodec.whole.encode(key).toString('base64url');
  const bounds = { start: ['page', 3], end: ['page', 6] };
  t.equal((await keysOf(kv, bounds, { after: foreignCursor(['page', 0]) })).length, 3, 'a cursor never widens a range');
  t.equal((await keysOf(kv, bounds, { after: foreignCursor(['page', 9]), reverse: true })).length, 3);
  t.strictSame(await keysOf(kv, { prefix }, { after: foreignCursor(['z']) }), []);
});

await world.test(t, 'a typed subspace has its own keys and validated values', async (t, kv) => {
  const users = kv.at('users').typed(z.object({ name: z.string(), since: z.coerce.date() }));
  await users.set([7], { name: 'Ada', since: new Date(0) });
  const { value } = await users.get([7]);
  t.equal(value?.since.getTime(), 0);
  assertMatch(t, await kv.get(['users', 7]), { value: { name: 'Ada', since: '1970-01-01T00:00:00.000Z' } });
  await kv.set(['users', 8], { name: 8 });
  t.equal((await errorOf(users.get([8]))).code, 'UNREADABLE');
  // @ts-expect-error -- the schema determines the type of the value
  t.equal((await errorOf(users.set([9], { name: 'Eve' }))).code, 'INVALID_ARGUMENT');
  const texts = kv.typed(codecs.text);
  await texts.set('plain', 'text');
  t.equal(String(await kv.raw.get('plain')), 'text');
  const text: string | null = (await texts.get('plain')).value;
  t.equal(text, 'text');
});

await world.test(t, 'every call accepts a signal and a timeout', async (t, kv) => {
  type Options = { readonly signal: AbortSignal } | { readonly timeoutMs: number };
  const calls: Record<string, (options: Options) => Promise<unknown>> = {
    get: (options) => kv.get('k', options),
    getMany: (options) => kv.getMany(['k'], options),
    set: (options) => kv.set('k', 1, options),
    create: (options) => kv.create('new', 1, options),
    update: (options) => kv.update('k', () => 1, options),
    increment: (options) => kv.increment('n', 1, options),
    touch: (options) => kv.touch('k', 1, options),
    delete: (options) => kv.delete('k', options),
    deleteRange: (options) => kv.deleteRange({ prefix: 'k' }, options),
    list: (options) => keysOf(kv, { prefix: 'k' }, options),
    commit: (options) => kv.atomic().delete('k').commit(options),
  };
  for (const [name, call] of Object.entries(calls)) {
    t.equal((await errorOf(call({ signal: AbortSignal.abort() }))).code, 'ABORTED', name);
    t.equal((await errorOf(call({ timeoutMs: Infinity }))).details['field'], 'timeoutMs', name);
  }
});

await world.test(t, 'mistyped arguments are rejected with a clear message', async (t, kv) => {
  const any = (value: unknown): never => value as never;
  await kv.set('k', 1);
  const refused: [RegExp, () => Promise<unknown>][] = [
    [/such as { placement }, not undefined/, () => connect(any(undefined))],
    [/such as { placement }, not a string/, () => connect(any('127.0.0.1:4000'))],
    [/placement is empty.*127\.0\.0\.1:4000/, () => connect({ placement: any(undefined) })],
    [/unknown option ttl; known: expireIn/, () => kv.set('k', 1, any({ ttl: 5 }))],
    [/such as { expireIn }, not a string/, () => kv.set('k', 1, any('EX'))],
    [
      /unknown option expireInMs/,
      () =>
        kv
          .atomic()
          .set('k', 1, any({ expireInMs: 5 }))
          .commit(),
    ],
    [/takes an array/, () => kv.getMany(any('k'))],
    [/such as { prefix }, not undefined/, () => keysOf(kv, any(undefined))],
    [/such as { prefix }, not a string/, () => kv.deleteRange(any('k'))],
    [/unknown option limit; known: prefix/, () => keysOf(kv, any({ limit: 1 }))],
    [/unknown option prefix; known: limit/, () => keysOf(kv, {}, any({ prefix: 'k' }))],
    [/unknown option sinceRevision; known: since/, async () => kv.watch('k', any({ sinceRevision: 1 })).next()],
    [/an entry that get\(\) returned, not a string/, async () => kv.atomic().check(any('k')).commit()],
    [/unknown option ttlMs; known: ttl/, () => kv.lock('k', any({ ttlMs: 5_000 }))],
    [/such as { ttl }, not/, () => kv.lease(any(undefined))],
  ];
  for (const [message, call] of refused) {
    const error = await errorOf((async () => call())());
    assertMatch(t, error, { code: 'INVALID_ARGUMENT', message });
  }
  t.equal((await kv.get('k')).value, 1);
});

await world.test(t, 'all calls fail after close, also in a subspace', async (t, kv) => {
  const users = kv.at('users');
  await kv.close();
  t.equal((await errorOf(users.get([1]))).code, 'CLIENT_CLOSED');
});
