import t from 'tap';
import * as v from 'valibot';
import { z } from 'zod';
import type { Kv } from '../../../src/client/index.js';
import { assertRejects } from '../../support/assertions.js';
import { SimWorld } from '../support/sim_world.js';

const world = await SimWorld.startSingle();
const schemaError = { details: { reason: 'SCHEMA' } };

await world.test(t, 'every write takes the input type of its schema', async (t, kv) => {
  const schema = z.object({ id: z.number(), role: z.string().default('member'), bytes: z.string().transform(Number) });
  const [input, output] = [
    { id: 1, bytes: '12' },
    { id: 1, role: 'member', bytes: 12 },
  ];
  const view = kv.typed(schema).at('inputs');
  const [files, inherited] = [
    await kv.collection('files', { schema, key: 'id' }),
    await view.collection('inherited', { key: 'id' }),
  ];
  await Promise.all([view.set([1], input), view.create([2], input), view.atomic().set([3], input).commit()]);
  await Promise.all([
    files.create(input),
    inherited.set(input),
    view.enqueue('a', input),
    view.queue('a').enqueue(input),
  ]);
  await view.transaction((tx) => tx.set([4], input).enqueue('a', input).enqueue(view.queue('a'), input));
  await kv.transaction(async (tx) => {
    view.in(tx).set([5], input);
    tx.typed(schema).set(['inputs', 6], input);
    await files.in(tx).set(input);
  });
  const entries = [...(await view.getMany([1, 2, 3, 4, 5, 6].map((id) => [id]))), await files.get(1)];
  for (const { value } of entries) t.strictSame(value, output);
  // @ts-expect-error Neither the input nor the output has such a role.
  await assertRejects(t, files.set({ ...input, role: 1 }), schemaError);
  // @ts-expect-error The input needs this field.
  const incomplete = view.update([7], () => ({ id: 1 }));
  await assertRejects(t, incomplete, schemaError);
  const sizes = kv.typed(v.object({ unit: v.optional(v.string(), 'kB') }));
  t.strictSame((await sizes.update('size', () => ({}))).value, { unit: 'kB' });
  // @ts-expect-error A unit is a string.
  await assertRejects(t, sizes.set('size', { unit: 1 }), schemaError);
});

await world.test(t, 'a collection without a schema is checked against a named type', async (t, kv) => {
  interface User {
    id: number;
    email: string;
  }
  const indexes = { byEmail: { on: ['email'], unique: true } } as const;
  const named = await kv.collection<User>('named', { key: 'id', indexes });
  // @ts-expect-error An id is a number.
  t.equal((await named.get('1')).value, null);
  t.equal((await (await kv.collection<User>('other', { key: 'email' })).get('a')).value, null);
  const inferred = await (kv as Kv<User>).collection('named', { key: 'id', indexes });
  const complete = await kv.collection<User, 'id', typeof indexes>('named', { key: 'id', indexes });
  for (const users of [inferred, complete]) {
    // @ts-expect-error The index was not declared.
    await assertRejects(t, users.index('byName').count(), { details: { reason: 'INDEX_NOT_FOUND' } });
    // @ts-expect-error An address is a string.
    t.equal((await users.index('byEmail').get([1])).value, null);
  }
});
