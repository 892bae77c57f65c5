import t from 'tap';
import * as v from 'valibot';
import { z } from 'zod';
import type { Entry } from '../../../src/client/index.js';
import { assertRejects } from '../../support/assertions.js';
import { SimWorld } from '../support/sim_world.js';

const world = await SimWorld.startSingle();
const clean = { missing: 0, stale: 0, violations: [] };

async function listIds(list: AsyncIterable<Entry<{ id?: unknown }>>): Promise<unknown[]> {
  const ids: unknown[] = [];
  for await (const { value } of list) ids.push(value.id);
  return ids;
}

await world.test(t, 'update() returns what the next read returns', async (t, kv) => {
  const schema = z.object({ id: z.number(), email: z.string().toLowerCase(), role: z.string().default('member') });
  const users = await kv.collection('returned', { schema, key: 'id' });
  const view = kv.at('view').typed(schema);
  const input = { id: 1, email: 'Ada', isAdmin: true };
  t.strictSame(await users.update(1, () => input), await users.get(1));
  t.strictSame(await view.update([1], () => input), await view.get([1]));
  const value = await kv.transaction((tx) => users.in(tx).update(2, () => ({ ...input, id: 2 })));
  t.strictSame(value, { id: 2, email: 'ada', role: 'member' });
  t.strictSame(await kv.update('date', () => ({ at: new Date(0), no: undefined })), await kv.get('date'));
});

await world.test(t, 'update() leaves as it is stored what its callback did not change', async (t, kv) => {
  const view = kv.typed(
    z.object({
      name: z.string().toLowerCase(),
      cents: z.number().transform((units) => units * 100),
      bytes: z.string().transform(Number),
      role: z.string().default('member'),
      note: z.string().optional(),
      address: z.object({ city: z.string() }),
    }),
  );
  const stored = { name: 'Ada', cents: 2, bytes: '12', note: 'n', address: { city: 'a', zip: 1 }, newer: true };
  await kv.set('kept', stored);
  await view.update('kept', (old) => old);
  t.strictSame((await kv.get('kept')).value, stored);
  await view.update('kept', (old) => old && { ...old, bytes: '13', address: { city: 'b' } });
  const { value } = await view.update('kept', (old) => {
    delete old?.note;
    return old && Object.assign(old, { name: 'Grace', newer: false });
  });
  t.strictSame(value, { name: 'grace', cents: 200, bytes: 13, role: 'member', address: { city: 'b' } });
  const expected = { name: 'grace', cents: 2, bytes: '13', address: { city: 'b', zip: 1 }, newer: true };
  t.strictSame((await kv.get('kept')).value, expected);
  const outputAsInput = view.update('kept', (old) => old && { ...old, bytes: 14 });
  await assertRejects(t, outputAsInput, { code: 'INVALID_ARGUMENT', details: { reason: 'SCHEMA' } });
});

await world.test(t, 'the items of an array keep their stored form wherever they move', async (t, kv) => {
  const cents = v.pipe(
    v.number(),
    v.transform((units) => units * 100),
  );
  const view = kv.typed(v.array(v.object({ sku: v.string(), count: v.number(), cents })));
  interface Line {
    sku: string;
    count: number;
    cents: number;
  }
  const stored = ['a', 'b', 'c', 'd'].map((sku, at) => ({ sku, count: 1, cents: at + 1, newer: sku }));
  const steps: Record<string, (lines: Line[]) => Line[]> = {
    reverse: (lines) => lines.reverse(),
    clone: (lines) => structuredClone(lines),
    shift: (lines) => lines.slice(1),
    filter: (lines) => lines.filter(({ sku }) => sku !== 'b'),
    changeOne: (lines) => lines.map((line) => (line.sku === 'c' ? { ...line, count: 5 } : line)),
    changeAll: (lines) => lines.map((line) => ({ ...line, count: line.count + 1 })),
    modify: (lines) => lines.map((line, at) => (at === 0 ? Object.assign(line, { count: 9 }) : line)),
    // Two items, because one that takes the place of another counts as a change of it.
    prepend: (lines) => [...['x', 'y'].map((sku) => ({ sku: `${sku}${lines.length}`, count: 1, cents: 7 })), ...lines],
  };
  for (const [firstName, first] of Object.entries(steps)) {
    for (const [secondName, second] of Object.entries(steps)) {
      await kv.set('lines', stored);
      await view.update('lines', (old) => second(first(old ?? [])));
      const expected = second(first(structuredClone(stored)));
      t.strictSame((await kv.get('lines')).value, expected, `${firstName}, then ${secondName}`);
    }
  }
});

await world.test(t, 'update() works with schemas that change the shape of a value', async (t, kv) => {
  const sizes = kv.typed(z.object({ width: z.number() }).transform(({ width }) => ({ area: width * width })));
  await sizes.set('size', { width: 2 });
  t.strictSame((await sizes.update('size', (old) => old)).value, { area: 4 });
  t.strictSame((await sizes.update('size', () => ({ width: 3 }))).value, { area: 9 });
  const outputOnly = sizes.update('size', () => ({ area: 1 }));
  await assertRejects(t, outputOnly, { details: { reason: 'SCHEMA' } });
  const open = z.object({ state: z.literal('open'), owner: z.string().default('nobody') });
  const tasks = kv.typed(z.union([open, z.strictObject({ state: z.literal('done'), owner: z.string() })]));
  await kv.set('task', { state: 'open', newer: 1 });
  const { value } = await tasks.update('task', (old) => old && { ...old, state: 'done' });
  t.strictSame(value, { state: 'done', owner: 'nobody' });
});

await world.test(t, 'an id is normalized like the key field, unless a document has it as it is', async (t, kv) => {
  await kv.set(['names', 'Old'], { id: 'Old', visits: 0 });
  const schemas = [
    z.object({ id: z.string().toLowerCase(), visits: z.number() }),
    v.object({ id: v.pipe(v.string(), v.toLowerCase()), visits: v.number() }),
  ];
  for (const [round, schema] of schemas.entries()) {
    const users = await kv.collection<{ id: string; visits: number }>('names', { schema, key: 'id' });
    const visit = (id: string) => users.update(id, (old) => ({ id, ...old, visits: (old?.visits ?? 0) + 1 }));
    await users.set({ id: 'Ada', visits: 1 });
    t.strictSame(await visit('ADA'), await users.get('Ada'));
    t.strictSame((await kv.transaction((tx) => users.in(tx).get('Ada'))).value, { id: 'ada', visits: 2 });
    t.strictSame([await users.delete('Ada'), (await visit('Grace')).key], [true, ['grace']]);
    const { key, value } = await visit('Old');
    t.strictSame([key, value?.visits], [['Old'], round + 1]);
  }
});

await world.test(t, 'an index is sorted and kept unique by normalized values', async (t, kv) => {
  const schema = z.object({ id: z.number(), at: z.coerce.date(), bytes: z.coerce.number(), name: z.string().trim() });
  const indexes = { byBytes: { on: ['bytes'] }, byName: { on: ['name', 'at'], unique: true } } as const;
  const files = await kv.collection('files', { schema, key: 'id', indexes });
  for (const [id, name] of [' c', 'a ', 'b'].entries()) await files.set({ id, at: '2027', bytes: `${8 + id}`, name });
  t.strictSame(await listIds(files.index('byBytes').list({ start: [9] })), [1, 2]);
  t.strictSame(await listIds(files.index('byName').list()), [1, 2, 0]);
  t.strictSame((await files.index('byName').get([' a', new Date('2027')])).key, [1]);
  await assertRejects(t, files.set({ id: 3, at: '2027-01-01', bytes: 1, name: 'c ' }), { details: { key: [0] } });
  t.strictSame(await files.verify(), clean);
  for (const id of [0, 1, 2]) await files.delete(id);
  t.equal(await kv.count({ prefix: ['files#indexes'] }), 1);
});
