import { deepStrictEqual } from 'node:assert';
import t from 'tap';
import { z } from 'zod';
import { must } from '../../../src/base/assert.js';
import { codecs, type Key, type Kv, type MaybeEntry, type Schema } from '../../../src/client/index.js';
import { toParts } from '../../../src/client/kv/key_codec.js';
import { startCluster } from '../../../src/testing/index.js';
import { assertRejects, assertThrows } from '../../support/assertions.js';

const cluster = await startCluster({ stores: 1 });
t.teardown(() => cluster.stop());
const kv = await cluster.connect();
const other = await cluster.connect();

async function first<T>(items: AsyncIterable<T>): Promise<T> {
  for await (const item of items) return item;
  throw new Error('there is no item');
}

const readers: Record<string, (view: Kv) => Promise<MaybeEntry<unknown> | undefined>> = {
  get: (view) => view.get([1]),
  'get of a missing key': (view) => view.get('missing'),
  getMany: async (view) => (await view.getMany([[1]]))[0],
  list: (view) => first(view.list({})),
  update: (view) => view.update([1], () => 'updated'),
  'update that deletes': (view) => view.update([1], () => null),
  transaction: (view) => kv.transaction((tx) => view.in(tx).get([1])),
  watch: async (view) => (await first(view.watch([1]))).find((change) => change.type === 'set')?.entry,
  snapshot: async (view) => (await view.snapshot()).get([1]),
  connection: () => other.at('connection').get([1]),
};

for (const [name, read] of Object.entries(readers)) {
  t.test(`an entry guards its own key in the atomic write of any view: ${name}`, async (t) => {
    const view = kv.at(name);
    await view.set([1], 'old');
    const entry = must(await read(view), 'the entry');
    const { key, value, revision, expiresAt } = entry;
    deepStrictEqual(entry, { key, value, revision, expiresAt });
    t.strictSame(Reflect.ownKeys(entry), ['key', 'value', 'revision', 'expiresAt']);
    const writers = [kv, view, kv.at('sibling')];
    for (const writer of writers) t.equal((await writer.atomic().check(entry).commit()).ok, true);
    await view.set(key, 'new');
    for (const writer of writers) {
      t.strictSame(await writer.atomic().check(entry).commit(), { ok: false, conflicts: [key] });
    }
  });
}

const otherView = { code: 'INVALID_ARGUMENT', details: { reason: 'OTHER_VIEW' }, message: /\[\.\.\.entry\.key\]/ };

const keyReaders: Record<string, (view: Kv) => Promise<Key | undefined>> = {
  ...Object.fromEntries(
    Object.entries(readers).map(([name, read]) => [name, async (view: Kv) => (await read(view))?.key]),
  ),
  connection: async () => (await other.at('key from', 'connection').get([1])).key,
  keys: (view) => first(view.list({}).keys()),
  'watch of a missing key': async (view) => (await first(view.watch([2]))).find((change) => change.type !== 'set')?.key,
  changes: async (view) => {
    await kv.raw.history.setRetention(3_600_000);
    return (await first(view.changes({}, { snapshot: true }))).changes.find((change) => change.type === 'set')?.key;
  },
  conflicts: async (view) => {
    const entry = await view.get([1]);
    await view.set([1], 'newer');
    const result = await kv.atomic().check(entry).commit();
    return result.ok ? undefined : result.conflicts[0];
  },
  collection: async (view) => (await (await view.collection('c', { key: 'id' })).get(1)).key,
};

const keyWrites: ((view: Kv, key: Key) => unknown)[] = [
  (view, key) => view.set(key, 1),
  (view, key) => view.create(key, 1),
  (view, key) => view.update(key, () => 1),
  (view, key) => view.increment(key),
  (view, key) => view.touch(key, 1),
  (view, key) => view.delete(key),
  (view, key) => view.deleteRange({ prefix: key, fullScan: true }),
  (view, key) => view.deleteRange({ start: key }),
  (view, key) => view.atomic().max(key, 1),
  (view, key) => view.transaction((tx) => tx.set(key, 1)),
  async (view, key) => (await view.collection('documents', { key: 'id' })).delete(key),
  async (view, key) => (await view.collection('documents', { key: 'id' })).update(key, () => null),
];

const keyReads: ((view: Kv, key: Key) => Promise<unknown>)[] = [
  (view, key) => view.get(key),
  (view, key) => view.getMany([key]),
  (view, key) => view.count({ prefix: key, fullScan: true }),
  async (view, key) => first(view.watch(key)),
  (view, key) => view.transaction((tx) => tx.get(key)),
  async (view, key) => view.atomic().check({ key, revision: null }).commit(),
];

for (const [name, read] of Object.entries(keyReaders)) {
  t.test(`a key knows its view: ${name}`, async (t) => {
    const view = kv.at('key from', name);
    await view.set([1], 'old');
    const key = must(await read(view), 'the key');
    const [containing, sibling] = [[kv, kv.at('key from')], kv.at('sibling')];
    for (const wrong of [...containing, sibling]) {
      for (const write of keyWrites) await assertRejects(t, (async () => await write(wrong, key))(), otherView);
    }
    for (const read of keyReads) {
      for (const wrong of containing) await assertRejects(t, read(wrong, key), otherView);
      await t.resolves(read(sibling, key));
    }
    const own = name === 'collection' ? [name, 'c'] : [name];
    await other
      .at('key from', ...own)
      .typed(z.string())
      .set(key, 'same view');
    await sibling.set([...toParts(key)], 'copy');
    const entries = [await kv.get(['key from', ...own, ...toParts(key)]), await sibling.get(key)];
    t.strictSame(
      entries.map(({ value }) => value),
      ['same view', 'copy'],
    );
    await (await kv.lock(key)).release();
    t.equal(await kv.queue(key).count(), 0);
  });
}

t.test('a read returns a key of its own, and leaves that of its caller alone', async (t) => {
  const key = ['mine'];
  const view = kv.at('own keys');
  t.strictSame([(await view.get('a')).key, (await kv.get('a')).key], [['a'], 'a']);
  const reading = view.get(key);
  key[0] = 'reused';
  t.strictSame((await reading).key, ['mine']);
  await t.resolves(kv.set(key, 1));
  for (const whole of [key, Buffer.of(1)]) await assertRejects(t, view.delete((await kv.get(whole)).key), otherView);
});

t.test('an entry with a string key guards that key in the atomic write of a view', async (t) => {
  await kv.set('guard', 1);
  const entry = await kv.get('guard');
  t.equal((await kv.at('guarded').atomic().check(entry).set('x', 1).commit()).ok, true);
});

t.test('the key of a copy is relative to the view that checks it', async (t) => {
  const source = kv.at('source');
  await source.set([1], 'a');
  const entry = await source.get([1]);
  const write = kv.atomic().check({ ...entry, key: ['source', 1] });
  source.in(write).check({ ...entry }, await kv.get(['source', 1]));
  kv.at('target').in(write).check({ key: entry.key, revision: null });
  t.equal((await write.commit()).ok, true);
});

t.test('views join an atomic write with their own keys and values', async (t) => {
  const names = kv.at('name').typed(z.string().trim());
  const totals = kv.at('a longer prefix');
  const seen = await names.get([1]);
  const register = async (): Promise<boolean> => {
    const write = totals.atomic().sum('users', 1);
    names.in(write).check(seen).set([1], ' Ada ');
    return (await write.commit()).ok;
  };
  t.strictSame([await register(), await register()], [true, false]);
  t.strictSame([(await kv.get(['name', 1])).value, (await totals.get('users')).value], ['Ada', 1n]);
  const write = totals.atomic();
  names.in(write).sum([1], 1);
  await assertRejects(t, write.commit(), { details: { reason: 'NOT_A_COUNTER', key: ['name', 1] } });
  assertThrows(t, () => other.in(write), { details: { reason: 'OTHER_CLIENT' } });
});

t.test('a typed view refuses a value that it could not read', async (t) => {
  const schema = z.object({ at: z.date() });
  const value = { at: new Date(5) };
  await assertRejects(t, kv.typed(schema).set('date', value), { details: { reason: 'NOT_READABLE' }, message: /v8/ });
  t.equal((await kv.get('date')).value, null);
  await kv.typed(codecs.v8).typed(schema).set('date', value);
  await kv.increment('counter');
  const update = kv.typed(z.bigint().max(5n)).update('counter', () => 6n);
  await assertRejects(t, update, { code: 'INVALID_ARGUMENT', details: { reason: 'SCHEMA' } });
});

const double = z.number().transform((number) => 2 * number);
const lower = z.string().toLowerCase();
const big = z.string().transform(BigInt);
const epoch = new Date(0);
const cases: Record<string, { schema: Schema<unknown>; input: unknown; stored: unknown; read?: unknown }> = {
  'a normalized value': {
    schema: z.object({ lower, role: z.string().default('user'), note: z.string().optional() }),
    input: { lower: 'A', secret: 1, note: undefined },
    stored: { lower: 'a', role: 'user' },
  },
  'a coerced date': { schema: z.coerce.date(), input: 0, stored: epoch.toJSON(), read: epoch },
  'an unchecked date': { schema: z.unknown(), input: epoch, stored: epoch.toJSON() },
  'a doubled number': { schema: double, input: 1, stored: 1, read: 2 },
  'a renamed field': {
    schema: z.object({ a: z.number() }).transform(({ a }) => ({ b: a })),
    input: { a: 1 },
    stored: { a: 1 },
    read: { b: 1 },
  },
  'transforms beside normalized fields': {
    schema: z.object({ lower, big, list: z.array(double), note: z.string().optional() }),
    input: { lower: 'A', big: '7', list: [1], secret: 1, note: undefined },
    stored: { lower: 'a', big: '7', list: [1] },
    read: { lower: 'a', big: 7n, list: [2] },
  },
};

for (const [name, { schema, input, stored, read = stored }] of Object.entries(cases)) {
  t.test(`a schema takes effect once: ${name}`, async (t) => {
    await kv.typed(schema).set(name, input);
    t.strictSame((await kv.get(name)).value, stored);
    t.strictSame((await kv.typed(schema).get(name)).value, read);
  });
}

t.test('a schema whose output differs each time is still accepted', async (t) => {
  let calls = 0;
  await kv.typed(z.number().transform(() => ++calls)).set('stamp', 0);
  t.equal((await kv.get('stamp')).value, 1);
});
