import { deepStrictEqual } from 'node:assert';
import t from 'tap';
import { z } from 'zod';
import { must } from '../../../src/base/assert.js';
import { codecs, type Kv, type MaybeEntry, type Schema } from '../../../src/client/index.js';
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

t.test('the key of a checked entry names that entry in every view that contains it', async (t) => {
  const [outer, inner] = [kv.at('outer'), kv.at('outer', 'inner')];
  await using lease = await kv.lease({ ttl: 60_000 });
  const sources = [
    () => inner.get(['x']),
    () => inner.get('x'),
    () => outer.get(['inner', 'x']),
    () => kv.get(['outer', 'inner', 'x']),
  ];
  for (const read of sources) {
    for (const view of [kv, outer, inner]) {
      const before = await kv.count({});
      let entry = await read();
      await view.atomic().check(entry).set(entry.key, 1, { lease }).commit();
      t.equal((await inner.get('x')).value, 1);
      entry = await read();
      await view.atomic().touch(entry.key, null).check(entry).commit();
      t.equal((await inner.get('x')).expiresAt, null);
      await inner.delete('x');
      entry = await read();
      const write = kv.at('sibling').atomic().check(entry);
      await view.in(write).sum(entry.key, 2).commit();
      t.equal((await inner.get('x')).value, 2n);
      entry = await read();
      await view.atomic().check(entry).delete(entry.key).commit();
      t.equal(await kv.count({}), before);
    }
  }
});

t.test('a checked entry can be copied and moved under its key', async (t) => {
  const drafts = kv.at('drafts');
  for (const id of ['copied', 'created', 'moved']) await drafts.set([id], id);
  const [copied, created, moved] = [
    await drafts.get(['copied']),
    await drafts.get(['created']),
    await drafts.get(['moved']),
  ];
  await kv.at('archive').atomic().check(copied).set(copied.key, 1).commit();
  await kv.atomic().check(created, { key: created.key, revision: null }).set(created.key, 2).commit();
  await drafts.in(kv.atomic().check(moved).set(moved.key, 3)).delete(moved.key).commit();
  const found = [...(await kv.getMany([['archive', 'copied'], ['created'], ['moved']]))];
  found.push(...(await drafts.getMany(['copied', 'created', 'moved'])));
  t.strictSame(
    found.map(({ value }) => value),
    [1, 2, 3, 'copied', 'created', null],
  );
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
