import t, { type Test } from 'tap';
import { z } from 'zod';
import { asMaintaining } from '../../../src/client/core/mutations.js';
import { codecs, connect, type Entry, type Key, type Kv } from '../../../src/client/index.js';
import { KeyCodec } from '../../../src/client/kv/key_codec.js';
import { assertRejects, assertThrows } from '../../support/assertions.js';
import { SimWorld } from '../support/sim_world.js';

const world = await SimWorld.startSingle();
const User = z.object({ id: z.number(), email: z.string().optional(), team: z.string().optional() });
const indexes = { byEmail: { on: ['email'], unique: true }, byTeam: { on: ['team', 'id'] } } as const;
const clean = { missing: 0, stale: 0, violations: [] };

const open = (kv: Kv, name: string) => kv.collection(name, { schema: User, key: 'id', indexes });

/** Writes as a faulty client could. */
function bypass(kv: Kv, key: Key, document: object): Promise<unknown> {
  const set = { type: 'set', key: KeyCodec.whole.encode(key), tag: 1, value: JSON.stringify(document) } as const;
  return kv.raw.write({ mutations: [asMaintaining(set)] });
}

async function listIds(list: AsyncIterable<Entry<{ id?: unknown }>>): Promise<unknown[]> {
  const ids: unknown[] = [];
  for await (const { value } of list) ids.push(value.id);
  return ids;
}

await world.test(t, 'one of many concurrent writers gets a unique value, and can give it up', async (t, kv) => {
  const users = await open(kv, 'unique');
  const outcomes = await Promise.allSettled(Array.from({ length: 10 }, (_, id) => users.set({ id, email: 'a' })));
  const id = outcomes.findIndex(({ status }) => status === 'fulfilled');
  t.equal(await users.count(), 1);
  t.strictSame(await users.index('byEmail').get(['a']), await users.get(id));
  await assertRejects(t, users.set({ id: 20, email: 'a' }), {
    code: 'ALREADY_EXISTS',
    details: { index: 'byEmail', key: [id] },
  });
  await users.set({ id, email: 'a' });
  await users.update(id, () => ({ id, email: 'b' }));
  t.equal((await users.index('byEmail').get(['a'])).value, null);
  await kv.transaction((tx) => Promise.allSettled([21, 22].map((id) => users.in(tx).set({ id, email: 'a' }))));
  t.strictSame(await listIds(users.list()), [id, 21], 'a failed write leaves nothing in its transaction');
  t.strictSame([await users.delete(21), await users.delete(21)], [true, false]);
  t.strictSame(await users.verify(), clean);
});

await world.test(t, 'an index is listed in pages, without the documents that do not match', async (t, kv) => {
  const users = await open(kv.at('tenant'), 'pages');
  for (let id = 0; id < 8; id++) await users.set({ id, email: `e${id}`, team: ['b', 'a'][id % 3] });
  const byTeam = users.index('byTeam');
  t.strictSame(await listIds(byTeam.list()), [1, 4, 7, 0, 3, 6]);
  t.strictSame(await listIds(byTeam.list({ start: ['a', 4], end: ['b', 3] }, { reverse: true })), [0, 7, 4]);
  t.strictSame(await listIds(users.index('byEmail').list({ prefix: ['e2'] })), [2]);
  await bypass(kv, ['tenant', 'pages', 1], { id: 1, email: 'e2', team: 'c' });
  const first = byTeam.list({ prefix: ['a'] }, { limit: 1 });
  t.strictSame([await listIds(first), first.hasMore], [[4], true]);
  const second = byTeam.list({ prefix: ['a'] }, { limit: 1, after: first.cursor });
  t.strictSame([await listIds(second), second.hasMore], [[7], false]);
  t.equal(await kv.transaction((tx) => users.in(tx).index('byTeam').count(), { readOnly: true }), 5);
  const found = { missing: 1, stale: 2, violations: [{ index: 'byEmail', key: [1], duplicateOf: [2] }] };
  t.strictSame([await users.verify({ repair: false }), await users.verify()], [found, found]);
  await users.delete(1);
  t.strictSame(await users.verify(), clean, 'deleting a duplicate keeps the entry of the other document');
});

await world.test(t, 'older code maintains an index whose build is interrupted and resumed', async (t, kv) => {
  const old = await kv.collection('build', { schema: z.object({ id: z.number() }), key: 'id' });
  await Promise.all(Array.from({ length: 250 }, (_, id) => kv.set(['build', id], { id, team: 'a' })));
  const users = await kv.collection('build', { key: 'id', indexes: { byTeam: { on: ['team'] } }, build: false });
  const abort = new AbortController();
  await assertRejects(t, users.build({ signal: abort.signal, onProgress: () => abort.abort() }), { code: 'ABORTED' });
  await assertRejects(t, users.index('byTeam').count(), { details: { reason: 'INDEX_BUILDING' } });
  await old.set({ id: 0 });
  const progress: number[] = [];
  await users.build({ onProgress: ({ documents }) => progress.push(documents) });
  t.strictSame(progress, [250]);
  t.equal(await kv.count({ prefix: ['build#indexes', 1] }), 249);
  t.equal(await users.index('byTeam').count(), 249);
  t.strictSame([await old.dropIndex('byTeam'), await old.dropIndex('byTeam')], [true, false]);
  await assertRejects(t, users.index('byTeam').count(), { details: { reason: 'INDEX_NOT_FOUND' } });
  t.equal(await kv.count({ prefix: ['build#indexes'] }), 1);
});

await world.test(t, 'a failed build names the documents, and leaves no index behind', async (t, kv) => {
  const old = await kv.collection('twice', { key: 'id' });
  for (const [id, email] of ['a', 'a', ['b']].entries()) await old.set({ id, email });
  const violations = [
    { key: [1], duplicateOf: [0] },
    { key: [2], duplicateOf: null },
  ];
  await assertRejects(t, open(kv, 'twice'), {
    code: 'ALREADY_EXISTS',
    message: /1.* duplicates .*0/,
    details: { violations },
  });
  await old.set({ id: 2, email: 'a' });
  for (const id of [0, 1]) await old.delete(id);
  t.strictSame((await (await open(kv, 'twice')).index('byEmail').get(['a'])).key, [2]);
});

await world.test(t, 'a duplicate can be rewritten during a build, unless it expires', async (t, kv) => {
  for (const id of [1, 2, 3]) await kv.set(['doomed', id], { id, email: 'a' }, id === 3 ? { expireIn: 9_000 } : {});
  const users = await kv.collection('doomed', { key: 'id', indexes, build: false });
  for (const id of [1, 2]) await users.set({ id, email: 'a' });
  await assertRejects(t, users.set({ id: 3, email: 'a' }), { code: 'ALREADY_EXISTS' });
  await assertRejects(t, users.build(), { details: { violations: [{ key: [2] }, { key: [3] }] } });
});

async function checkExpiry(t: Test): Promise<void> {
  await using kv = await connect(world.options());
  await using lease = await kv.lease({ ttl: 30_000 });
  const old = await kv.collection('ttl', { key: 'id' });
  await old.set({ id: 1, team: 'a' }, { lease });
  await old.set({ id: 2, team: 'a' }, { expireIn: 1_000 });
  const users = await open(kv, 'ttl');
  const { expiresAt } = await users.update(3, () => ({ id: 3, email: 'a', team: 'b' }), { expireIn: 1_000 });
  t.equal((await users.update(3, () => ({ id: 3, email: 'a', team: 'c' }), { keepExpiry: true })).expiresAt, expiresAt);
  await world.pass(2_000);
  await users.set({ id: 4, email: 'a', team: 'a' }, { lease });
  t.strictSame(await users.verify({ repair: false }), clean);
  await world.pass(160_000);
  t.strictSame(await listIds(users.index('byTeam').list()), [1, 4]);
  t.equal(await kv.count({ prefix: ['ttl#indexes', 2] }), 2);
}

await t.test('index entries outlive their documents, but hold no unique value then', (t) =>
  world.clock.resolve(checkExpiry(t), 200_000),
);

await world.test(t, 'dates, bigints and bytes are indexed with the codec of the view', async (t, kv) => {
  const events = await kv.typed(codecs.v8).collection('v8', { key: 'id', indexes: { at: { on: ['at', 'hash'] } } });
  for (const id of [1n, 2n, 3n]) await events.set({ id, at: new Date(Number(9n - id)), hash: Buffer.of(0) });
  t.strictSame(await listIds(events.index('at').list({ start: [new Date(7)] })), [2n, 1n]);
});

await world.test(t, 'the compiler and the client reject mistakes', async (t, kv) => {
  const users = await open(kv, 'bad');
  const rejects = (reason: string, call: Promise<unknown>) => assertRejects(t, call, { details: { reason } });
  // @ts-expect-error The index was not declared.
  await rejects('INDEX_NOT_FOUND', users.index('byName').count());
  // @ts-expect-error The values are a tuple.
  await rejects('WRONG_TYPE', users.index('byEmail').get('a'));
  // @ts-expect-error An address is a string.
  t.equal((await users.index('byEmail').get([1])).value, null);
  // @ts-expect-error An id is a number.
  t.equal((await users.get('1')).value, null);
  // @ts-expect-error The schema has no such field.
  await rejects('KEY_CHANGED', kv.collection('bad', { schema: User, key: 'name' }));
  const changed = { schema: User, key: 'id', indexes: { byTeam: { on: ['name'] } } } as const;
  // @ts-expect-error The schema has no such field.
  await rejects('INDEX_CHANGED', kv.collection('bad', changed));
  await rejects('MALFORMED', kv.collection('bad', { key: 'id', indexes: { byCity: { on: ['address.city'] } } }));
  // @ts-expect-error The option is a boolean.
  await rejects('WRONG_TYPE', users.verify({ repair: 'false' }));
  // @ts-expect-error A change is a function.
  await rejects('WRONG_TYPE', users.update(1, { id: 1 }));
  assertThrows(t, () => kv.in(kv as never), { details: { reason: 'WRONG_TYPE' } });
  await rejects('NOT_UNIQUE', users.index('byTeam').get(['a', 1]));
  await rejects('NOT_INDEXABLE', users.set({ id: 1, email: 'x'.repeat(5_000) }));
  await rejects(
    'BAD_DOCUMENT_KEY',
    users.update(1, () => ({ id: 2 })),
  );
  await rejects(
    'MISSING_AWAIT',
    kv.transaction((tx) => void users.in(tx).set({ id: 1 })),
  );
  await kv.set(['bad#indexes', 0], { version: 3 });
  await rejects('UNKNOWN_LAYOUT', users.set({ id: 1 }));
  await kv.set(['bad', 2], { id: 2 });
  await kv.deleteRange({ prefix: ['bad#indexes'] });
  await rejects('COLLECTION_DELETED', users.set({ id: 1 }));
  t.strictSame(await listIds(users.list()), [2]);
});
