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

await world.test(t, 'an open collection survives the deletion of all its keys', async (t, kv) => {
  const view = kv.at('wiped');
  const users = await view.collection('users', { key: 'id', indexes });
  const calls = [
    () => users.index('byName').get(['a']),
    () => users.indexes(),
    () => users.build(),
    () => users.verify(),
    () => users.update(1, () => ({ id: 1 }), { expireIn: 60_000 }),
    () => Promise.all([1, 2, 3].map((id) => users.set({ id }))),
    () => kv.transaction((tx) => Promise.all([1, 2].map((id) => users.in(tx).set({ id })))),
  ];
  for (const call of calls) {
    await view.clear();
    await call();
    await users.set({ id: 8, name: 'a' });
    await assertRejects(t, users.set({ id: 9, name: 'a' }), { code: 'ALREADY_EXISTS' });
    t.strictSame(await users.verify(), clean);
  }
  await view.clear();
  t.strictSame([await users.index('byTeam').count(), await view.count({})], [0, 0], 'a read writes nothing');
});

await world.test(t, 'dates outside the years 0 to 9999 are sorted by time', async (t, kv) => {
  const times = [-8.64e15, -7e13 - 4e10, -7e13, -7e13 + 1, -6e13, 0, 2.5e14, 2.6e14, 8.64e15];
  const dates = times.map((time) => new Date(time));
  const ids = [...dates.keys()];
  const byTime = { at: { on: ['at'], unique: true }, byTeam: { on: ['team', 'at'] } } as const;
  for (const [name, view] of [
    ['json', kv],
    ['v8', kv.typed(codecs.v8)],
  ] as const) {
    // The build indexes some documents, and the writers the others.
    for (const id of ids.filter((one) => one % 2 === 0)) await view.set([name, id], { id, team: 'a', at: dates[id] });
    const events = await view.collection(name, { key: 'id', indexes: byTime });
    for (const id of ids.filter((one) => one % 2 === 1)) await events.set({ id, team: 'a', at: dates[id] });
    t.strictSame(await listIds(events.index('at').list({}, { reverse: true })), ids.toReversed());
    for (const [id, at] of dates.entries()) {
      t.strictSame(await listIds(events.index('at').list({ start: [at] })), ids.slice(id));
      t.strictSame(await listIds(events.index('byTeam').list({ prefix: ['a'], end: ['a', at] })), ids.slice(0, id));
      t.strictSame(await listIds(events.index('byTeam').list({ prefix: ['a', at] })), [id]);
      t.strictSame((await events.index('at').get([at])).key, [id]);
      await assertRejects(t, events.set({ id: 99, at }), { code: 'ALREADY_EXISTS' });
    }
    t.strictSame(await events.verify(), clean);

    // Release 0.6.0 wrote no sortable entries.
    for (const number of [1, 2]) {
      for await (const key of kv.list({ prefix: [`${name}#indexes`, number] }).keys()) {
        if (/"[:/]\d/.test(JSON.stringify(key))) await kv.delete(key);
      }
    }
    await kv.update<object>([`${name}#indexes`, 0], (definition) => ({ ...definition, version: 1 }));
    await view.collection(name, { key: 'id', indexes: byTime });
    t.strictSame([await events.index('at').count(), (await events.index('at').get([new Date(8.64e15)])).key], [9, [8]]);
    t.strictSame(await events.verify(), clean);
    t.strictSame(await listIds(events.index('byTeam').list()), ids);
    await events.clear();
    t.equal(await kv.count({ prefix: [`${name}#indexes`] }), 1);
  }
});

await world.test(t, 'every prefix and bound of several far dates selects the documents by time', async (t, kv) => {
  const dates = [-8e13, -7e13, 0, 2.6e14].map((time) => new Date(time));
  const events = await kv.collection('three', { key: 'id', indexes: { at: { on: ['a', 'b', 'c'] } } });
  const toDates = (digits: string) => Array.from(digits, (digit) => dates[Number(digit)]) as [Date, Date, Date];
  const all = Array.from({ length: 64 }, (_, at) => at.toString(4).padStart(3, '0'));
  for (const id of all) {
    const [a, b, c] = toDates(id);
    await events.set({ id, a, b, c });
  }
  for (const prefix of ['0', '1', '2', '3', '01', '12', '23', '30', '301']) {
    for (const bound of ['0', '2', '3', '01', '13', '31', '012', '121', '301']) {
      const [range, ids] = [{ prefix: toDates(prefix) }, all.filter((id) => id.startsWith(prefix))];
      const found = await Promise.all(
        [{ start: toDates(bound) }, { end: toDates(bound) }].map((one) =>
          listIds(events.index('at').list({ ...range, ...one })),
        ),
      );
      t.strictSame(found, [ids.filter((id) => id >= bound), ids.filter((id) => id < bound)], `${prefix}, ${bound}`);
    }
  }
  t.strictSame(await events.verify(), clean);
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
