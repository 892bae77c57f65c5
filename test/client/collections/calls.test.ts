import t, { type Test } from 'tap';
import { z } from 'zod';
import { type Changes, connect } from '../../../src/client/index.js';
import { assertRejects, assertThrows } from '../../support/assertions.js';
import { SimWorld } from '../support/sim_world.js';

const world = await SimWorld.startSingle();
const indexes = { byName: { on: ['name'], unique: true }, byTeam: { on: ['team'] } } as const;
const clean = { missing: 0, stale: 0, violations: [] };
const minuteMs = 60_000;

await world.test(t, 'create() writes only if the id is free', async (t, kv) => {
  const users = await kv.collection('create', { key: 'id', indexes });
  const revisions = await Promise.all(
    ['a', 'b', 'c'].map((name) => users.create({ id: 1, name }, { expireIn: 9_000 })),
  );
  const entry = await users.index('byName').get(['a']);
  t.strictSame(revisions, [entry.revision, null, null]);
  t.not(entry.expiresAt, null);
  t.equal(await users.create({ id: 1, name: 'a' }), null);
  await assertRejects(t, users.create({ id: 2, name: 'a' }), { code: 'ALREADY_EXISTS' });
  await assertRejects(t, users.create({ id: 1 }, { expireIn: -1 }), { code: 'INVALID_ARGUMENT' });
  await assertRejects(t, users.create({ id: 1 }, { keepExpiry: true } as never), { code: 'INVALID_ARGUMENT' });
  t.strictSame(await users.verify(), clean);
});

await world.test(t, 'getMany() keeps the order, and every call takes the key of an entry', async (t, kv) => {
  const users = await kv.collection('many', { key: 'id', indexes });
  for (const id of [1, 2]) await users.set({ id });
  const entries = [await users.get(2), await users.get(3), await users.get(1)];
  t.strictSame(await users.getMany([2, 3, 1]), entries);
  t.strictSame(await kv.transaction((tx) => users.in(tx).getMany(entries.map(({ key }) => key))), entries);
  const { key } = await users.get(1);
  t.strictSame((await users.update(key, (old) => ({ ...old, name: 'a' }))).value, (await users.get(key)).value);
  t.strictSame([await users.touch(key, null), await users.delete(key), await users.count()], [true, true, 1]);
  await assertRejects(t, users.getMany(1 as never), { details: { reason: 'WRONG_TYPE' } });
  await assertRejects(t, users.get([2, 1]), { details: { reason: 'WRONG_TYPE' } });
});

await world.test(t, 'the compiler takes the key of an entry for an id of any type', async (t, kv) => {
  const numbered = await kv.collection('numbered', { schema: z.object({ id: z.number() }), key: 'id' });
  const named = await kv.collection('named', { schema: z.object({ id: z.string() }), key: 'id' });
  await Promise.all([numbered.set({ id: 1 }), named.set({ id: 'a' })]);
  const [one, other] = [await numbered.get(1), await named.get('a')];
  t.strictSame([await numbered.getMany([one.key]), await named.get(other.key)], [[one], other]);
  await numbered.watch({ keys: [one.key] }).return?.();
  await named.watch(other.key).return?.();
  // @ts-expect-error An id is a number.
  t.equal(await numbered.delete('1'), false);
  t.equal(await kv.transaction((tx) => numbered.in(tx).delete(one.key)), true);
});

await world.test(t, 'watch() delivers only documents', async (t, kv) => {
  const users = await kv.collection('watch', { key: 'id', indexes });
  const next = async (changes: Changes<unknown>): Promise<unknown> =>
    (await changes.next()).value?.map((change) => [
      change.type,
      (change.type === 'set' ? change.entry : change).key[0],
    ]);
  await users.set({ id: 1 });
  await kv.set(['watch', 1, 'post'], 1);
  const watches = [users.watch(), users.watch(1), users.watch({ keys: [1] })] as const;
  for (const changes of watches) t.strictSame(await next(changes), [['set', 1]]);
  t.strictSame(await next(watches[0]), []);
  await kv.set(['watch', 1, 'post'], 2);
  await users.delete(1);
  for (const changes of watches) {
    t.strictSame(await next(changes), [['delete', 1]]);
    await changes.return?.();
  }
  assertThrows(t, () => users.watch(null as never), { code: 'INVALID_ARGUMENT' });
});

async function checkTouch(t: Test): Promise<void> {
  await using kv = await connect(world.options());
  await using lease = await kv.lease({ ttl: 30_000 });
  const users = await kv.collection('touch', { key: 'id', indexes });
  for (const id of [1, 2, 3]) await users.set({ id, name: `n${id}`, team: 'a' }, { expireIn: 5_000 });
  await users.set({ id: 4, name: 'n4', team: 'a' }, { lease });
  const { revision } = await users.get(1);
  t.strictSame([await users.touch(1, 10 * minuteMs), await users.touch(9, null)], [true, false]);
  t.equal(await kv.transaction((tx) => users.in(tx).touch(2, null)), true);
  await users.touch(3, 1_000);
  await users.touch(4, minuteMs);
  await assertRejects(t, users.touch(9, 0), { code: 'INVALID_ARGUMENT' });
  await world.pass(4 * minuteMs);
  t.equal((await users.index('byName').get(['n1'])).revision, revision);
  t.strictSame(
    [await users.count(), await users.index('byTeam').count(), await users.index('byName').count()],
    [3, 3, 3],
  );
  t.strictSame(await users.verify(), clean);
  t.equal(await kv.count({ prefix: ['touch#indexes', 'touched'] }), 0);
}

await t.test('touch() keeps the revision, the lease and the index entries', (t) =>
  world.clock.resolve(checkTouch(t), 5 * minuteMs),
);

async function checkTouchDuringUpdate(t: Test): Promise<void> {
  await using kv = await connect(world.options());
  await using other = await connect(world.options());
  const open = (from: typeof kv) => from.collection('kept', { key: 'id', indexes });
  const [users, others] = [await open(kv), await open(other)];
  // The touch comes before the write has read its marker, or between that and the commit.
  for (const id of [1, 2]) {
    await users.set({ id }, { expireIn: 5_000 });
    let touching: Promise<boolean> | undefined;
    await kv.transaction(async (tx) => {
      await users.in(tx).get(id);
      if (id === 1) await (touching ??= others.touch(id, 10 * minuteMs));
      await users.in(tx).set({ id, team: 'a' }, { keepExpiry: true });
      await (touching ??= others.touch(id, 10 * minuteMs));
    });
  }
  await world.pass(3 * minuteMs);
  t.equal(await users.index('byTeam').count(), 2);
}

await t.test('a write that keeps the expiry notices a concurrent touch()', (t) =>
  world.clock.resolve(checkTouchDuringUpdate(t), 4 * minuteMs),
);

await world.test(t, 'touch() works for a leased document with many indexes', async (t, kv) => {
  const many = Object.fromEntries(Array.from({ length: 20 }, (_, at) => [`by${at}`, { on: ['team'] }]));
  const users = await kv.collection('wide', { key: 'id', indexes: many });
  await using lease = await kv.lease({ ttl: 30_000 });
  await users.set({ id: 1, team: 'a' }, { lease });
  t.equal(await users.touch(1, minuteMs), true);
  t.strictSame(await users.verify(), clean);
});

await world.test(t, 'clear() keeps the indexes right when it is interrupted, and beside writers', async (t, kv) => {
  const write = kv.atomic().set(['clear', 5, 'post'], 1);
  for (let id = 0; id < 450; id++) write.set(['clear', id], { id, name: `n${id}`, team: 'a' });
  await write.commit();
  const users = await kv.collection('clear', { key: 'id', indexes });
  const abort = new AbortController();
  const interrupted = assertRejects(t, users.clear({ signal: abort.signal }), { code: /ABORTED|UNDETERMINED/ });
  for await (const [change] of users.watch(0)) if (change?.type === 'delete') break;
  abort.abort();
  await interrupted;
  const left = await users.count();
  t.ok(left > 0 && left < 450);
  t.strictSame([await users.index('byName').count(), await users.verify({ repair: false })], [left, clean]);
  const writing = (async () => {
    for (let id = 440; id < 460; id++) await users.set({ id, name: `m${id}`, team: 'b' });
  })();
  await Promise.all([users.clear(), writing]);
  t.strictSame(
    [await users.index('byTeam').count({ prefix: ['a'] }), await users.verify({ repair: false })],
    [0, clean],
  );
  await users.clear();
  t.strictSame([await kv.count({ prefix: ['clear'] }), await kv.count({ prefix: ['clear#indexes'] })], [1, 1]);
});
