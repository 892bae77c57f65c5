import t from 'tap';
import { codecs, type Entry } from '../../../src/client/index.js';
import { assertRejects } from '../../support/assertions.js';
import { SimWorld } from '../support/sim_world.js';

const world = await SimWorld.startSingle();
const indexes = { byName: { on: ['name'], unique: true }, byTeam: { on: ['team'] } } as const;
const clean = { missing: 0, stale: 0, violations: [] };

async function listIds(list: AsyncIterable<Entry<{ id?: unknown }>>): Promise<unknown[]> {
  const ids: unknown[] = [];
  for await (const { value } of list) ids.push(value.id);
  return ids;
}

await world.test(t, 'longer keys are no documents', async (t, kv) => {
  const ids = [1, 2, 4, 6];
  for (const id of ids) await kv.set(['nest', id], { id, name: `n${id}` });
  // The long runs make a list seek, and the short ones use up its limit.
  for (const [id, count] of [1, 2, 1100, 3, 0, 1100, 2].entries()) {
    const write = kv.atomic();
    for (let post = 0; post < count; post++) write.set(['nest', id, post], { id: post, name: 'n1' });
    if (count > 0) await write.commit();
  }
  let documents = 0;
  const users = await kv.collection('nest', { key: 'id', indexes, onProgress: (all) => (documents = all.documents) });
  t.equal(documents, 4);
  t.strictSame(
    [await users.count(), await users.count({ start: [2] }), await users.index('byName').count()],
    [4, 3, 4],
  );
  for (const reverse of [false, true]) {
    const expected = reverse ? ids.toReversed() : ids;
    t.strictSame(await listIds(users.list({}, { reverse })), expected);
    t.strictSame(await kv.transaction((tx) => listIds(users.in(tx).list({}, { reverse }))), expected);
    let after: string | undefined;
    for (const id of expected) {
      const page = users.list({}, { reverse, limit: 1, after });
      t.strictSame([await listIds(page), page.hasMore], [[id], id !== expected.at(-1)]);
      after = page.cursor;
    }
  }
  t.equal(await kv.transaction((tx) => users.in(tx).count()), 4);
  t.strictSame(await users.verify(), clean);
});

await world.test(t, 'an index entry that 0.6.0 wrote for a longer key is stale', async (t, kv) => {
  const users = await kv.collection('old', { key: 'id', indexes });
  await kv.set(['old', 7, 1], { id: 1, name: 'a' });
  const reference = Buffer.from('f903c01c0000000000000103bff0000000000000', 'hex');
  await kv.typed(codecs.bytes).set(['old#indexes', 1, 'a', true], reference);
  t.equal(await users.index('byName').count(), 0);
  t.strictSame(await users.verify({ repair: false }), { ...clean, stale: 1 });
  await users.set({ id: 1, name: 'a' });
});

await world.test(t, 'a cursor of a dropped index is rejected, and one of the new index is not', async (t, kv) => {
  const open = () => kv.collection('cursor', { key: 'id', indexes });
  const [users, outdated] = [await open(), await open()];
  for (const id of [1, 2, 3]) await users.set({ id, team: 'a' });
  const findCursor = async (): Promise<string | undefined> => {
    const page = users.index('byTeam').list({}, { limit: 1 });
    await listIds(page);
    return page.cursor;
  };
  const after = await findCursor();
  await users.dropIndex('byTeam');
  const reopened = await open();
  for (const reverse of [false, true]) {
    const list = reopened.index('byTeam').list({}, { after, reverse });
    await assertRejects(t, listIds(list), { details: { reason: 'INDEX_NOT_FOUND' }, message: /restart the list/ });
  }
  t.strictSame(await listIds(outdated.index('byTeam').list({}, { after: await findCursor() })), [2, 3]);
});

await world.test(t, 'a failed build does not hold up the later indexes', async (t, kv) => {
  for (const id of [1, 2]) await kv.set(['failed', id], { id, name: 'a', team: 'a' });
  await assertRejects(t, kv.collection('failed', { key: 'id', indexes }), { details: { index: 'byName' } });
  const users = await kv.collection('failed', { key: 'id' });
  t.strictSame(await users.indexes(), [{ name: 'byTeam', on: ['team'], unique: false, state: 'ready' }]);
});
