import t from 'tap';
import * as v from 'valibot';
import { z } from 'zod';
import { z as z3 } from 'zod/v3';
import { Prng } from '../../../src/base/prng.js';
import { hasErrorCode, SkerryError } from '../../../src/client/errors.js';
import { TransactionAttempt } from '../../../src/client/core/transactions/raw_transaction.js';
import { codecs, type CollectionIndex, type Entry, type Kv, type Schema } from '../../../src/client/index.js';
import { assertRejects } from '../../support/assertions.js';
import { rounds } from '../../support/rounds.js';
import { listSeeds } from '../../support/seeds.js';
import { Temporal } from '../conventions/temporal.js';
import { SimWorld } from '../support/sim_world.js';

/* Programs with different schemas share a collection, and never call verify(). */

type Item = Record<string, unknown>;

const world = await SimWorld.startSingle();
const hashed = await SimWorld.startSingle({ hash: true, shards: 2 });
const indexes = {
  byName: { on: ['name'], unique: true },
  byCents: { on: ['cents'], unique: true },
  byRole: { on: ['role'] },
} as const;
const name = z.string().toLowerCase().optional();
const plain = { id: z.number(), name, cents: z.number().optional() };
const schemas = [
  z.looseObject({ ...plain, role: z.string().optional() }),
  z.looseObject({ ...plain, role: z.string().default('member') }),
  z.looseObject({ ...plain, cents: z.number().transform(Math.round).optional(), role: z.string().default('guest') }),
  v.looseObject({
    id: v.number(),
    name: v.optional(v.pipe(v.string(), v.toLowerCase())),
    role: v.optional(v.string()),
  }),
] as unknown as [Schema<Item>, Schema<Item>, Schema<Item>, ...Schema<Item>[]];
const [older, newer, newest] = schemas;
const duplicate = { code: 'ALREADY_EXISTS', details: { reason: 'DUPLICATE' } };
const changed = { code: 'FAILED_PRECONDITION', details: { reason: 'SCHEMA_CHANGES_INDEXED_VALUE' } };

function open(kv: Kv, name: string, schema: Schema<Item>) {
  return kv.collection(name, { schema, key: 'id', indexes });
}

function listValues(list: AsyncIterable<Entry<Item>>): Promise<Item[]> {
  return Array.fromAsync(list, ({ value }) => value);
}

async function listInPages(index: CollectionIndex<Item>, reverse: boolean): Promise<Item[]> {
  const values: Item[] = [];
  for (let after: string | null | undefined; after !== null;) {
    const page = index.list({ fullScan: true }, { limit: 2, after, reverse });
    values.push(...(await listValues(page)));
    after = page.hasMore ? page.cursor : null;
  }
  return reverse ? values.reverse() : values;
}

async function findDifference(kv: Kv, name: string, prng: Prng, isOrdered: boolean): Promise<string | null> {
  const pick = <T>(choices: readonly T[]): T => choices[prng.int(0, choices.length - 1)] as T;
  const programs = [await open(kv, name, older)];
  for (let step = 0; step < 120; step++) {
    if (step % 10 === 9 && programs.length < schemas.length) {
      programs.push(await open(kv, name, schemas[programs.length] ?? older));
    }
    const [writer, reader, id] = [pick(programs), pick(programs), prng.int(0, 7)];
    const change = pick<Item>([
      { name: pick(['ada', 'Ada', 'ADA', 'bob', 'BOB', 'cy']) },
      { cents: pick([1, 10, 100, 2, 20]) },
      { role: pick(['admin', 'member']) },
    ]);
    const write = pick<() => Promise<unknown>>([
      () => writer.set({ id, ...change }),
      () => writer.update(id, (old) => ({ ...old, id, ...change })),
      () => kv.transaction((tx) => writer.in(tx).update(id, (old) => ({ ...old, id, ...change }))),
      () => writer.touch(id, pick([null, 3_600_000])),
      () => (prng.chance(0.5) ? writer.delete(id) : writer.set({ id })),
      () => (prng.chance(0.5) ? kv.delete([name, id]) : kv.set([name, id], { id, ...change })),
    ]);
    await write().catch((error: unknown) => {
      if (!hasErrorCode(error, 'ALREADY_EXISTS', 'FAILED_PRECONDITION')) throw error;
      if (!['DUPLICATE', 'INDEXED_DOCUMENT'].includes(String(error.details['reason']))) throw error;
    });

    const [indexName, index] = pick(Object.entries(indexes));
    const [field] = index.on;
    const read = <T>(query: (index: CollectionIndex<Item>) => Promise<T>): Promise<T> =>
      prng.chance(0.5)
        ? query(reader.index(indexName as 'byRole'))
        : kv.transaction((tx) => query(reader.in(tx).index(indexName as 'byRole')), { readOnly: true });
    const reverse = isOrdered && prng.chance(0.5);
    const found = await read((index) => listInPages(index, reverse));
    const expected = (await listValues(reader.list({ fullScan: true }))).filter((one) => one[field] !== undefined);
    const show = (items: readonly Item[]): string =>
      items
        .map((one) => JSON.stringify(one))
        .sort()
        .join();
    const isSorted = found.every((one, at) => at === 0 || (found[at - 1]?.[field] as number) <= (one[field] as number));
    if (show(found) !== show(expected) || (isOrdered && !isSorted)) {
      return `step ${step}: ${indexName} has ${JSON.stringify(found)}, but list() has ${show(expected)}`;
    }
    if (!('unique' in index) || expected.length === 0) continue;
    if (new Set(expected.map((one) => one[field])).size < expected.length) return `step ${step} wrote a duplicate`;
    const wanted = pick(expected)[field] as string;
    const { value } = await read((index) => index.get([wanted]));
    if (value?.[field] !== wanted) return `step ${step}: ${indexName} lacks ${wanted}`;
  }
  return null;
}

for (const seed of listSeeds(rounds(3))) {
  for (const [name, one] of Object.entries({ ordered: world, hash: hashed })) {
    await one.test(t, `each program finds what it reads, in the ${name} keyspace with seed ${seed}`, async (t, kv) => {
      t.equal(await findDifference(kv, `random${seed}`, new Prng(seed), one === world), null);
    });
  }
}

await world.test(
  t,
  'a document whose indexed value a schema changes is refused until it is rewritten',
  async (t, kv) => {
    const exact = await kv.collection('cased', { key: 'id', indexes });
    await exact.set({ id: 1, name: 'Ada' });
    const users = await open(kv, 'cased', older);
    await assertRejects(t, users.get(1), { ...changed, message: /"name".*"byName" of the collection "cased"/ });
    await assertRejects(t, listValues(users.list()), { details: { key: [1] } });
    await assertRejects(t, listValues(users.index('byName').list()), changed);
    t.strictSame((await users.verify()).violations, [{ index: 'byName', key: [1], duplicateOf: null }]);
    const byNote = { byNote: { on: ['name', 'id'] } } as const;
    await assertRejects(t, kv.collection('cased', { schema: older, key: 'id', indexes: byNote }), {
      message: /the schema changes when it reads/,
      details: { reason: 'INDEX_BUILD_FAILED' },
    });
    const unindexed = await kv.collection('cased', { schema: older, key: 'id' });
    for await (const { value } of unindexed.list()) await unindexed.set(value);
    t.strictSame((await users.index('byName').get(['ADA'])).value, { id: 1, name: 'ada' });
  },
);

await world.test(t, 'a schema that does not accept its own output cannot write an indexed field', async (t, kv) => {
  for (const cents of [z.number().transform((units) => units * 100), z.string().transform(Number)]) {
    const prices = await open(kv, 'twice', z.object({ id: z.number(), cents }));
    await assertRejects(t, prices.set({ id: 1, cents: cents.safeParse(1).success ? 1 : '1' }), changed);
    t.equal(await prices.count(), 0);
  }
});

await world.test(t, 'the first constant default of a field holds for every program', async (t, kv) => {
  const old = await open(kv, 'roles', older);
  await old.set({ id: 1 });
  const users = await kv.collection('roles', { schema: newer, key: 'id', indexes, build: false });
  await assertRejects(t, users.index('byRole').count(), { details: { reason: 'INDEX_BUILDING' } });
  await old.set({ id: 2 });
  t.equal(await old.index('byRole').count(), 0, 'the index stays in use during the pass');
  await users.build();
  const [other, bare] = [await open(kv, 'roles', newest), await kv.collection('roles', { key: 'id', indexes })];
  await other.set({ id: 3 });
  const expected = ['member', 'member', 'guest'].map((role, at) => ({ id: at + 1, role }));
  for (const program of [old, users, other, bare]) {
    t.strictSame(await listValues(program.index('byRole').list({ prefix: ['member'] })), expected.slice(0, 2));
    t.strictSame(await listValues(program.list()), expected);
  }
  t.strictSame((await kv.get(['roles', 1])).value, { id: 1 }, 'no document was rewritten');
});

await world.test(t, 'a default that would repeat a unique value leaves the index as it was', async (t, kv) => {
  const old = await open(kv, 'named', older);
  await Promise.all([old.set({ id: 1 }), old.set({ id: 2 }), old.set({ id: 3, name: 'ada' })]);
  const schema = z.looseObject({ id: z.number(), name: z.string().default('nobody') }) as Schema<Item>;
  await assertRejects(t, open(kv, 'named', schema), { code: 'ALREADY_EXISTS' });
  await old.set({ id: 4 });
  t.strictSame(await listValues(old.index('byName').list()), [{ id: 3, name: 'ada' }]);
});

await world.test(t, 'defaults of every type and library are indexed, except those that vary', async (t, kv) => {
  const nowMs = kv.runtime.wallMs();
  const constants = ['a', 0, 2e9, false, 10n ** 10n, new Date(5), new Date('+010000-01-01T00:00:00Z'), Buffer.of(3)];
  const varying = [nowMs, Math.floor(nowMs / 1000), String(nowMs), new Date(nowMs), new Date(nowMs).toISOString()];
  for (const [at, value] of [...constants, ...varying, () => crypto.randomUUID()].entries()) {
    const libraries = [
      z.object({ id: z.number(), role: z.any().default(value) }),
      z3.object({ id: z3.number(), role: z3.any().default(value) }),
      v.object({ id: v.number(), role: v.optional(v.any(), value) }),
    ] as unknown as Schema<Item>[];
    for (const [library, schema] of libraries.entries()) {
      const view = kv.at('defaults', at, library).typed(codecs.v8);
      await view.set(['users', 1], { id: 1 });
      const users = await open(view, 'users', schema);
      const found = await listValues(users.index('byRole').list());
      t.strictSame(found, at < constants.length ? [{ id: 1, role: value }] : [], `${String(value)} in ${library}`);
      t.not((await users.get(1)).value?.['role'], undefined);
    }
  }
});

await world.test(t, 'a value is refused if its text has another order', async (t, kv) => {
  const byTime = { byTime: { on: ['at'] } } as const;
  const events = await kv.collection('times', { key: 'id', indexes: byTime });
  const instant = Temporal.Instant.fromEpochMilliseconds(123);
  const decimal = new (class Decimal {
    toJSON = () => '10.5';
  })();
  const refusal = { code: 'INVALID_ARGUMENT', message: /epochMilliseconds/, details: { reason: 'NOT_INDEXABLE' } };
  const date = Temporal.PlainDate.from('2027-02-01');
  const others = [Temporal.Duration.from('PT9S'), date.withCalendar('gregory'), date.with({ year: -1 }), decimal];
  for (const at of [instant, instant.toZonedDateTimeISO('UTC'), ...others]) {
    await assertRejects(t, events.set({ id: 1, at }), refusal);
    await assertRejects(
      t,
      events.update(1, () => ({ id: 1, at })),
      refusal,
    );
  }
  const schema = z.object({ id: z.number(), at: z.string().transform((text) => Temporal.Instant.from(text)) });
  const typed = await kv.collection<Item>('times', {
    schema,
    key: 'id',
    indexes: byTime,
  });
  await assertRejects(t, typed.set({ id: 1, at: '2027-02-01T10:00:00Z' }), refusal);
  const times = [1_000, 123, 120, 0].map((milliseconds) => date.toPlainDateTime().add({ milliseconds }));
  for (const [id, at] of times.entries()) await events.set({ id, at, other: instant });
  const listed = await listValues(events.index('byTime').list());
  t.strictSame(
    listed.map(({ id }) => id),
    [3, 2, 1, 0],
  );
});

await world.test(t, 'a program that may not write uses the indexes as they are', async (t, kv) => {
  await (await open(kv, 'denied', older)).set({ id: 1, name: 'ADA' });
  t.capture(TransactionAttempt.prototype, 'add', () => {
    throw new SkerryError('PERMISSION_DENIED', 'the user has only a read grant');
  });
  const users = await open(kv, 'denied', newer);
  t.strictSame((await users.index('byName').get(['ada'])).key, [1]);
  await assertRejects(t, users.index('byRole').count(), { details: { reason: 'INDEX_BUILDING' } });
});

await world.test(t, 'every call notices that the collection was created again without its indexes', async (t, kv) => {
  const view = kv.at('again');
  const users = await open(view, 'users', newer);
  const rival = { id: 2, name: 'ada' };
  const calls = [
    () => assertRejects(t, users.set(rival), duplicate),
    () => assertRejects(t, users.create(rival), duplicate),
    () =>
      assertRejects(
        t,
        users.update(2, () => rival),
        duplicate,
      ),
    () =>
      assertRejects(
        t,
        kv.transaction((tx) => users.in(tx).set(rival)),
        duplicate,
      ),
    () => kv.transaction((tx) => users.in(tx).set({ id: 3, role: 'admin' })),
    async () => t.strictSame((await users.index('byName').get(['ada'])).key, [1]),
    async () => t.equal(await kv.transaction((tx) => users.in(tx).index('byName').count(), { readOnly: true }), 1),
    async () => t.equal((await users.indexes()).length, 4),
    () => users.build(),
    () => users.verify(),
  ];
  for (const call of calls) {
    await view.clear();
    const other = await view.collection('users', { key: 'id', indexes: { byAge: { on: ['age'] } } });
    await other.set({ id: 1, name: 'ada' });
    await call();
    t.equal(await users.index('byRole').count({ prefix: ['member'] }), 1);
    await assertRejects(t, users.set(rival), duplicate);
    await assertRejects(t, other.set(rival), duplicate);
  }
  await (await view.collection('users', { key: 'id' })).dropIndex('byName');
  await users.set(rival);
  await assertRejects(t, users.index('byName').count(), { details: { reason: 'INDEX_NOT_FOUND' } });
});

await world.test(t, 'layout 1 opens with the values that its schema read, and keeps its duplicates', async (t, kv) => {
  const stored = Object.entries(indexes).map(([name, { on }], at) => {
    const readings = [{ id: at + 4, fingerprint: 'x', state: 'ready' }];
    return { name, on, unique: name !== 'byRole', id: at + 1, state: 'ready', readings };
  });
  await kv.set(['old#indexes', 0], { version: 1, key: 'id', indexes: stored, nextId: 7, dropped: [] });
  await kv.set(['old#indexes', 4, '{', '}', 1], 'a mark');
  await kv.set(['old#indexes', 1, 'gone', true], 'a stale entry');
  const documents = [
    { name: 'Ada', cents: 1 },
    { name: 'ADA', cents: 2 },
    { name: 'bob', role: 'admin' },
    { role: [] },
  ];
  for (const [id, fields] of documents.entries()) await kv.set(['old', id], { id, ...fields }, { expireIn: 3_600_000 });
  await kv.collection('old', { key: 'id' });
  const users = await kv.collection('old', { schema: newer, key: 'id', indexes, build: false });
  const ada = [0, 1].map((id) => ({ id, name: 'ada', cents: id + 1, role: 'member' }));
  t.strictSame(await listValues(users.index('byName').list({ prefix: ['ada'] })), ada);
  t.strictSame(await listValues(users.index('byRole').list({ prefix: ['member'] })), ada);
  t.not((await users.index('byCents').get([2])).expiresAt, null);
  t.equal(await kv.count({ prefix: ['old#indexes'] }), 9, 'the definition and eight entries');
  await assertRejects(t, kv.set(['old', 5], {}), { details: { reason: 'INDEXED_DOCUMENT' } });
  await assertRejects(t, users.set({ id: 5, name: 'bob' }), duplicate);
  await users.update(1, (user) => ({ ...user, cents: 3 }));
  t.ok((await users.verify()).violations.some(({ index }) => index === 'byName'));
  await users.delete(0);
  await assertRejects(t, users.set({ id: 5, name: 'ada' }), { details: { key: [1] } });
  t.strictSame((await users.index('byName').get(['Ada'])).key, [1]);
  t.equal((await users.index('byName').get(['cy'])).value, null);
});

await world.test(t, 'the conversion of layout 1 never stores a fallback', async (t, kv) => {
  const stored = [{ name: 'byRole', on: ['role'], unique: false, id: 1, state: 'ready' }];
  await kv.set(['lossy#indexes', 0], { version: 1, key: 'id', indexes: stored, nextId: 2, dropped: [] });
  await kv.set(['lossy', 1], { id: 1, role: 'owner' });
  const schema = z.object({ id: z.number(), role: z.enum(['member']).catch('member') });
  const users = await kv.collection('lossy', { schema, key: 'id', indexes: { byRole: indexes.byRole } });
  await assertRejects(t, users.get(1), changed);
  t.strictSame((await kv.get(['lossy', 1])).value, { id: 1, role: 'owner' });
});
