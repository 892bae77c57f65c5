import t, { type Test } from 'tap';
import * as v from 'valibot';
import { z } from 'zod';
import { z as z3 } from 'zod/v3';
import { Prng } from '../../../src/base/prng.js';
import { hasErrorCode, SkerryError } from '../../../src/client/errors.js';
import { TransactionAttempt } from '../../../src/client/core/transactions/raw_transaction.js';
import { type CollectionIndex, connect, type Entry, type Kv, type Schema } from '../../../src/client/index.js';
import { findFingerprint } from '../../../src/client/recipes/collections/fingerprint.js';
import { assertRejects } from '../../support/assertions.js';
import { listSeeds } from '../../support/seeds.js';
import { SimWorld } from '../support/sim_world.js';

/* Programs whose schemas read the indexed fields differently share a collection, and never call verify(). */

type Item = Record<string, unknown>;

const world = await SimWorld.startSingle();
const hashed = await SimWorld.startSingle({ hash: true, shards: 2 });
const indexes = {
  byName: { on: ['name'], unique: true },
  byCents: { on: ['cents'], unique: true },
  byRole: { on: ['role'] },
} as const;
const plain = { id: z.number(), name: z.string().optional(), cents: z.number().optional() };
const cents = z.number().transform((units) => units * 10);
const schemas = [
  z.looseObject(plain),
  z.looseObject({ ...plain, name: z.string().toLowerCase().optional(), role: z.string().default('member') }),
  z.looseObject({ ...plain, cents: cents.optional(), role: z.string().default('guest') }),
  v.looseObject({ id: v.number(), name: v.optional(v.pipe(v.string(), v.toUpperCase())) }),
] as unknown as [Schema<Item>, Schema<Item>, ...Schema<Item>[]];
const [older, newer] = schemas;
const duplicate = { code: 'ALREADY_EXISTS', details: { reason: 'DUPLICATE' } };

function open(kv: Kv, name: string, schema: Schema<Item>) {
  return kv.collection(name, { schema, key: 'id', indexes });
}

async function listValues(list: AsyncIterable<Entry<Item>>): Promise<Item[]> {
  const values: Item[] = [];
  for await (const { value } of list) values.push(value);
  return values;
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
    ]);
    const listDuplicates = async (): Promise<unknown[]> => {
      const all = await listValues(writer.list({ fullScan: true }));
      const own = all.find((one) => one['id'] === id);
      const isShared = (field: string): boolean => all.some((one) => one !== own && one[field] === own?.[field]);
      return ['name', 'cents'].flatMap((field) => (own?.[field] !== undefined && isShared(field) ? [own[field]] : []));
    };
    const before = await listDuplicates();
    await write().catch((error: unknown) => {
      if (!hasErrorCode(error, 'ALREADY_EXISTS')) throw error;
    });
    if ((await listDuplicates()).some((value) => !before.includes(value))) return `step ${step} wrote a duplicate`;

    const [indexName, { on }] = pick(Object.entries(indexes));
    const [field] = on;
    const read = <T>(query: (index: CollectionIndex<Item>) => Promise<T>): Promise<T> =>
      prng.chance(0.5)
        ? query(reader.index(indexName as 'byRole'))
        : kv.transaction((tx) => query(reader.in(tx).index(indexName as 'byRole')), { readOnly: true });
    const expected = (await listValues(reader.list({ fullScan: true }))).filter((one) => one[field] !== undefined);
    const reverse = isOrdered && prng.chance(0.5);
    const found = await read((index) => listInPages(index, reverse));
    const show = (items: readonly Item[]): string =>
      items
        .map((one) => JSON.stringify(one))
        .sort()
        .join();
    const isSorted = found.every((one, at) => at === 0 || (found[at - 1]?.[field] as number) <= (one[field] as number));
    if (show(found) !== show(expected) || (isOrdered && !isSorted)) {
      return `step ${step}: ${indexName} has ${JSON.stringify(found)}, but list() has ${show(expected)}`;
    }
    if (field === 'role' || expected.length === 0) continue;
    const wanted = pick(expected)[field] as string;
    const { value } = await read((index) => index.get([wanted]));
    if (value?.[field] !== wanted) return `step ${step}: ${indexName} lacks ${wanted}`;
  }
  return null;
}

for (const seed of listSeeds(3)) {
  for (const [name, one] of Object.entries({ ordered: world, hash: hashed })) {
    await one.test(t, `each program finds what it reads, in the ${name} keyspace with seed ${seed}`, async (t, kv) => {
      t.equal(await findDifference(kv, `random${seed}`, new Prng(seed), one === world), null);
    });
  }
}

async function checkSilence(t: Test): Promise<void> {
  await using kv = await connect(world.options());
  const [old, users] = [await open(kv, 'silent', older), await open(kv, 'silent', newer)];
  const scans = t.captureFn(Reflect.get(TransactionAttempt.prototype, 'scan'));
  t.capture(TransactionAttempt.prototype, 'scan', scans);
  const countScans = async (): Promise<number> => {
    scans.calls.length = 0;
    await users.update(9, (user) => ({ id: 9, name: `${String(user?.['name'])}x` }));
    await kv.transaction((tx) => users.in(tx).index('byName').get(['ada']));
    return scans.calls.length;
  };
  t.equal(await countScans(), 0);
  await old.set({ id: 1, name: 'ADA' });
  t.ok((await countScans()) > 0);
  await world.pass(61_000);
  await users.set({ id: 9 });
  await countScans();
  t.equal(await countScans(), 0);
  t.strictSame((await users.index('byName').get(['ada'])).key, [1]);
}

await t.test('calls stop looking for marks once the other program is silent', (t) =>
  world.clock.resolve(checkSilence(t), 100_000),
);

await world.test(t, 'the writes of two schemas conflict only if they share a document or a value', async (t, kv) => {
  const [old, users] = [await open(kv, 'rolling', older), await open(kv, 'rolling', newer)];
  await using other = await connect(world.options());
  const [rival, peer] = [await open(other, 'rolling', older), await open(other, 'rolling', newer)];
  await old.set({ id: 1, name: 'ADA' });
  let attempts = 0;
  await kv.transaction(async (tx) => {
    await users.in(tx).set({ id: 2, name: 'bob' });
    if (attempts++ === 0) await Promise.all([rival.set({ id: 3, name: 'CY' }), peer.set({ id: 4, name: 'dee' })]);
  });
  t.equal(attempts, 1);
  const racing = kv.transaction(async (tx) => {
    await users.in(tx).set({ id: 5, name: 'eve' });
    await rival.set({ id: 6, name: 'EVE' });
    await peer.build();
  });
  await assertRejects(t, racing, duplicate);
});

await world.test(t, 'concurrent calls leave a few marks, and index many of them only once', async (t, kv) => {
  const [old, users] = [await open(kv, 'shared', older), await open(kv, 'shared', newer)];
  const countMarks = async (): Promise<number> => {
    let count = 0;
    for await (const { key } of kv.at('shared#indexes').list({})) if (String(key).includes('{,}')) count++;
    return count;
  };
  const lookUp = async (id: number): Promise<void> => {
    const found = await Promise.all(Array.from({ length: 8 }, () => users.index('byName').get([`n${id}`])));
    t.strictSame(new Set(found.map(({ value }) => value?.['id'])), new Set([id]));
  };
  await old.set({ id: 0, name: 'N0' });
  await lookUp(0);
  t.equal(await countMarks(), 2, 'both indexes with a reading have a mark');
  for (let id = 1; id < 40; id++) await old.set({ id, name: `N${id}` });
  await lookUp(1);
  const writes = t.captureFn(Reflect.get(TransactionAttempt.prototype, 'add'));
  t.capture(TransactionAttempt.prototype, 'add', writes);
  await lookUp(2);
  t.equal(writes.calls.length, 80, 'one entry replaces each mark');
  t.equal(await countMarks(), 40, 'the other index keeps its marks');
});

await world.test(t, 'verify() removes the entries that no registered schema reads any more', async (t, kv) => {
  const [old, users] = [await open(kv, 'left', older), await open(kv, 'left', newer)];
  await old.set({ id: 1, name: 'ADA' });
  await users.build();
  await old.set({ id: 1, name: 'bob', role: 'admin' });
  t.strictSame(await old.verify(), { missing: 0, stale: 0, violations: [] }, 'the other schema may read them');
  t.strictSame(await users.verify(), { missing: 0, stale: 2, violations: [] });
  t.equal(await users.index('byName').count(), 1);
});

await world.test(t, 'a program that may not write finds what it reads', async (t, kv) => {
  await (await open(kv, 'denied', older)).set({ id: 1, name: 'ADA' });
  t.capture(TransactionAttempt.prototype, 'add', () => {
    throw new SkerryError('PERMISSION_DENIED', 'the user has only a read grant');
  });
  const users = await open(kv, 'denied', newer);
  t.strictSame((await users.index('byName').get(['ada'])).key, [1]);
  t.equal(await users.index('byRole').count({ prefix: ['member'] }), 1);
});

await world.test(t, 'a program whose reading has been displaced by newer ones builds it again', async (t, kv) => {
  const withRole = (role: string) =>
    open(kv, 'many', z.looseObject({ id: z.number(), role: z.string().default(role) }));
  const [old, first] = [await open(kv, 'many', older), await withRole('first')];
  for (let id = 0; id < 10; id++) await Promise.all([withRole(`role${id}`), old.set({ id })]);
  t.equal(
    await kv.transaction((tx) =>
      first
        .in(tx)
        .index('byRole')
        .count({ prefix: ['first'] }),
    ),
    10,
  );
  t.equal(await first.index('byRole').count({ prefix: ['first'] }), 10);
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
    await other.set({ id: 1, name: 'Ada' });
    await call();
    t.equal(await users.index('byRole').count({ prefix: ['member'] }), 1);
    await assertRejects(t, users.set(rival), duplicate);
    await assertRejects(t, other.set({ ...rival, name: 'Ada' }), duplicate);
  }
  await (await view.collection('users', { key: 'id' })).dropIndex('byName');
  await users.set(rival);
  await assertRejects(t, users.index('byName').count(), { details: { reason: 'INDEX_NOT_FOUND' } });
});

await t.test('only a schema that can change a field has a fingerprint, which is the same for equal schemas', (t) => {
  const ofField = (field: () => z.ZodType | v.GenericSchema): string => {
    const find = (one = field()): string =>
      findFingerprint('_zod' in one ? z.object({ a: one }) : v.object({ a: one }), ['a']);
    const first = find();
    t.equal(find(), first, String(field));
    return first;
  };
  const keeping = [
    () => z.email().max(9).nullish(),
    () => z.enum(['a']),
    () => v.optional(v.pipe(v.string(), v.url())),
  ];
  for (const field of keeping) t.equal(ofField(field), '', String(field));
  const changing = [
    () => z.string().default('a'),
    () => z.string().default('b'),
    () => z.string().default(() => crypto.randomUUID()),
    () => z.number().default(() => Date.now()),
    () => z.string().catch('a'),
    () => z.string().catch('b'),
    () => z.string().trim(),
    () => z.string().toLowerCase(),
    () => z.url(),
    () => z.coerce.number(),
    () => z.number().transform((one) => one * 2),
    () => z.number().transform((one) => one * 3),
    () => v.optional(v.string(), 'a'),
    () => v.fallback(v.string(), 'a'),
    () => v.pipe(v.string(), v.trim()),
  ].map(ofField);
  t.equal(new Set(['', ...changing]).size, changing.length + 1);
  const createTree = (): z.ZodType =>
    z.object({
      get child() {
        return createTree().optional();
      },
    });
  const wholes = [
    createTree().transform(() => ({ a: 1 })),
    z.object({ a: z.string() }).transform(({ a }) => ({ a: a.trim() })),
    z.object({}).catchall(z.string().trim()),
    v.pipe(
      v.object({ a: v.string() }),
      v.transform(({ a }) => ({ a: a.trim() })),
    ),
    { '~standard': { version: 1, validate: (value: unknown) => ({ value }) } } as const,
  ];
  for (const schema of wholes) t.not(findFingerprint(schema, ['a']), '');
  t.end();
});

await t.test('a fingerprint follows every constant and lazy part of a field, but not the time', (t) => {
  const find = (schema: Schema<unknown>): string => findFingerprint(schema, ['a']);
  const createSchemas = (value: unknown): Schema<unknown>[] => {
    const [field, field3, optional] = [z.any().default(value), z3.any().default(value), v.optional(v.any(), value)];
    const whole = z.object({ a: field });
    return [
      whole,
      z.lazy(() => whole),
      z.object({ a: z.lazy(() => field) }),
      z.object({ a: z.any().default(() => structuredClone(value)) }),
      z3.object({ a: field3 }),
      z3.object({ a: z3.lazy(() => field3) }),
      v.object({ a: optional }),
      v.object({ a: v.lazy(() => optional) }),
    ];
  };
  const dates = ['1970-01-01', '2030-01-01', '2030-01-02T09:30:00Z', '9999-12-31T23:59:59.999Z'];
  const numbers = [2e9, 3e9, 2 ** 31, 3 * 2 ** 30, 1e10, Number.MAX_SAFE_INTEGER, 10n ** 10n];
  const constants = [...numbers, ...dates, ...dates.map((one) => new Date(one)), [1], [2], Buffer.of(3), Buffer.of(4)];
  const fingerprints = constants.flatMap((value) => createSchemas(value).map((one, at) => `${at} ${find(one)}`));
  t.equal(new Set(fingerprints).size, fingerprints.length);
  const forms = [Number, String, BigInt, (ms: number) => Math.floor(ms / 1000), (ms: number) => new Date(ms)];
  for (const form of [...forms, (ms: number) => new Date(ms).toISOString()]) {
    const [first, second] = [1_800_000_012_345, 1_800_000_067_890].map((ms) => createSchemas(form(ms)).map(find));
    t.strictSame(first, second, String(form));
  }
  // ArkType names no function in its expression.
  const ofArkType = (morph: (text: string) => string): string => {
    const standard = { version: 1, validate: (value: unknown) => ({ value }) } as const;
    const parts = { '~standard': standard, expression: '{ a: (In: string) => Out<unknown> }' };
    return find(Object.assign(() => null, parts, { references: [{}, { morphs: [morph] }] }));
  };
  t.not(
    ofArkType((text) => text.trim()),
    ofArkType((text) => text.toLowerCase()),
  );
  t.end();
});

await t.test('a schema of Zod 3 has a fingerprint only if it can change the field', (t) => {
  const find = (a: z3.ZodTypeAny): string => findFingerprint(z3.object({ a, b: z3.string().default('b') }), ['a']);
  const text = z3.string();
  for (const field of [text.email().nullish(), z3.enum(['a']), text.refine(Boolean)]) t.equal(find(field), '');
  const changing = [
    ...[text.default('a'), text.catch('a'), text.trim(), text.toLowerCase(), text.toUpperCase()],
    ...[text.transform(Number), z3.preprocess(String, text), z3.coerce.number(), text.pipe(text.trim())],
  ].map(find);
  t.equal(new Set(['', ...changing]).size, changing.length + 1);
  const whole = z3.object({ a: text }).transform(({ a }) => ({ a: a.trim() }));
  t.not(findFingerprint(whole, ['a']), '');
  t.end();
});
