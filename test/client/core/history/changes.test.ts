import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { connect, type Key } from '../../../../src/client/index.js';
import { assertMatch, assertThrows } from '../../../support/assertions.js';
import { errorOf } from '../../support/set_up.js';
import { SimWorld } from '../../support/sim_world.js';
import { cursorNow, dayMs, describe, mergeFirstTwo, split, take } from './support.js';
import { hasAllRounds } from '../../../support/rounds.js';

const world = await SimWorld.start({ splitKeys: ['m'] });

await world.test(t, 'a feed needs history, and says how to turn it on', async (t, kv) => {
  const off = { code: 'FAILED_PRECONDITION', details: { reason: 'HISTORY_OFF' }, message: /keyspace history set/ };
  for (const options of [{}, { snapshot: true }, { after: await kv.set('a', 0) }]) {
    assertMatch(t, await errorOf(kv.changes({}, options).next()), off);
  }
  assertMatch(t, await kv.raw.history.setRetention(dayMs), { retainMs: dayMs, shards: 2, loggingShards: 2 });
});

await world.test(t, 'every kind of change is delivered in order, also from 200 writers of one key', async (t, kv) => {
  const feed = kv.changes({});
  await take(feed, 0);
  const revisions = await Promise.all(Array.from({ length: 200 }, (_, i) => kv.set('hot', i)));
  const { changes: hot } = await take(feed, 200);
  t.strictSame(
    hot.map(({ revision }) => revision),
    revisions,
  );
  await (await kv.lock('internal')).release();
  await kv.set('b', 1);
  await kv.touch('b', 60_000);
  await kv.increment('c', 5);
  await kv.delete('b');
  await kv.deleteRange({ prefix: 'c' });
  const { changes } = await take(feed, 5);
  t.strictSame(changes.map(describe), ['b=1', 'b=1', 'c=5', '-b', 'deleteRange']);
  const [written, touched, , , range] = changes;
  assertMatch(t, touched, { entry: { revision: written?.revision, expiresAt: Number } });
  t.strictSame(range?.type === 'deleteRange' && ['b', 'c', 'cc', 'd'].map((key) => range.contains(key)), [
    false,
    true,
    true,
    false,
  ]);
  const waiting = feed.next();
  await feed.return?.();
  t.strictSame(await waiting, { done: true, value: undefined }, 'return() ends a feed that is waiting');
});

await world.test(t, 'a cursor survives splits, merges and a failover, and repeats nothing', async (t, kv) => {
  let cursor = await cursorNow(kv);
  const keys = ['a', 'g', 'n', 'x'];
  let round = 0;
  const writeRound = async (): Promise<string[]> => {
    round++;
    for (const key of keys) await kv.set(key, round);
    return keys.map((key) => `${key}=${round}`);
  };
  const leader = (): SimWorld['cluster']['stores'][number] => world.leaderOf(must(world.shardIds()[0], 'a shard'));
  const failOver = (): Promise<void> => {
    const store = leader();
    store.kill();
    return world.pass(5_000).then(() => store.boot());
  };
  const mergeTwice = (): Promise<void> => mergeFirstTwo(world).then(() => mergeFirstTwo(world));
  const first = cursor;
  for (const disturb of [() => split(world, 'f'), mergeTwice, failOver, () => split(world, 'm')]) {
    const expected = await writeRound();
    await disturb();
    expected.push(...(await writeRound()));
    const feed = kv.changes({}, { after: cursor });
    const taken = await take(feed, expected.length);
    await feed.return?.();
    t.strictSame(taken.changes.map(describe).sort(), expected.sort());
    ({ cursor } = taken);
  }
  const feed = kv.changes({}, { after: first });
  const ofOneKey = (await take(feed, 4 * round)).changes.map(describe).filter((one) => one.startsWith('g'));
  t.strictSame(
    ofOneKey,
    Array.from({ length: round }, (_, i) => `g=${i + 1}`),
  );
  await feed.return?.();
});

await world.test(t, 'transactions come whole and in revision order, however large', async (t, kv) => {
  const after = await cursorNow(kv);
  const large = kv.atomic();
  for (let i = 0; i < 600; i++) large.set(`${i % 2 === 0 ? 'a' : 'z'}/${i}`, 'x'.repeat(4_000));
  await kv.atomic().set('a', 1).set('z', 1).commit();
  await large.commit();
  await kv.set('a', 'alone');
  const sizes: number[] = [];
  for await (const { transactions } of kv.changes({}, { after, transactions: true })) {
    sizes.push(...transactions.map(({ changes }) => changes.length));
    if (sizes.length >= 3) break;
  }
  t.strictSame(sizes, [2, 600, 1]);
});

if (hasAllRounds) {
  await world.test(t, 'a feed that is interrupted during its snapshot continues without a gap', async (t, kv) => {
    const rows = kv.at('row').typed<number>({ tag: 16, encode: (n) => Buffer.from(`${n}`), decode: Number });
    await Promise.all(Array.from({ length: 2_500 }, (_, i) => rows.set([i], 0)));
    const copy = new Map<Key[number], number>();
    let cursor: string | undefined;
    let rounds = 0;
    while (copy.get(-1) === undefined) {
      for await (const batch of rows.changes({}, { after: cursor, snapshot: true, transactions: true })) {
        for (const change of batch.changes) {
          const id = change.type === 'deleteRange' ? t.fail('no range was deleted') : must(change.key[0], 'a part');
          if (change.type !== 'set') copy.delete(id);
          else if (change.entry.value < (copy.get(id) ?? 0)) t.fail('a key went back');
          else copy.set(id, change.entry.value);
        }
        ({ cursor } = batch);
        break;
      }
      if (++rounds > 4) await rows.create([-1], 0);
      else await Promise.all([rows.set([0], rounds), rows.set([2_499], rounds), rows.delete([rounds * 500])]);
    }
    const stored = new Map<Key[number], number>();
    for await (const { key, value } of rows.list({})) stored.set(must(key[0], 'a part'), value);
    t.strictSame([copy.size, [...stored].every(([id, value]) => copy.get(id) === value)], [stored.size, true]);
  });
}

if (hasAllRounds) {
  await world.test(t, 'a consumer that stops reading makes the stores send only a bounded amount', async (t, kv) => {
    const sent = (): number =>
      world.cluster.running().reduce((sum, { store }) => sum + store.kv.history.changesSent, 0);
    const after = await cursorNow(kv);
    await Promise.all(Array.from({ length: 100 }, (_, i) => kv.set(`big/${i}`, 'x'.repeat(100_000))));
    const before = sent();
    const feed = kv.changes({}, { after });
    const { changes } = await take(feed, 1);
    await world.pass(10_000);
    t.ok(sent() - before <= 20, `${sent() - before} of 100 were sent`);
    t.equal((await take(feed, 100 - changes.length)).changes.length, 100 - changes.length);
    await feed.return?.();
  });
}

await world.test(t, 'wrong cursors, aborts and a closed client give typed errors', async (t, kv) => {
  const cursor = await cursorNow(kv, { prefix: 'a' });
  assertThrows(t, () => kv.changes({ prefix: 'b' }, { after: cursor }), {
    code: 'INVALID_ARGUMENT',
    details: { reason: 'CURSOR_MISMATCH' },
  });
  for (const after of ['nonsense', cursor.slice(0, -2), 7 as unknown as string]) {
    assertThrows(t, () => kv.changes({ prefix: 'a' }, { after }), {
      code: 'INVALID_ARGUMENT',
      details: { reason: 'MALFORMED' },
    });
  }
  const old = kv.changes({}, { after: '0'.repeat(20) });
  assertMatch(t, await errorOf(old.next()), { code: 'FAILED_PRECONDITION', details: { reason: 'CURSOR_EXPIRED' } });
  const controller = new AbortController();
  const aborted = errorOf(kv.changes({ prefix: 'a' }, { after: cursor, signal: controller.signal }).next());
  const other = await connect(world.options());
  const closed = errorOf(other.changes({ prefix: 'a' }, { after: cursor }).next());
  await world.pass(100);
  controller.abort();
  await other.close();
  t.strictSame([(await aborted).code, (await closed).code], ['ABORTED', 'CLIENT_CLOSED']);
});

const hashed = await SimWorld.start({ shards: 40 });

await hashed.test(
  t,
  'in a hash keyspace with many shards, a prefix filters and the cursor stays short',
  async (t, kv) => {
    await kv.raw.history.setRetention(dayMs);
    const range = { prefix: '{a}' };
    const [tagged, spread] = [kv.changes(range), kv.changes({ prefix: 'user/' })];
    await Promise.all([take(tagged, 0), take(spread, 0)]);
    await Promise.all(Array.from({ length: 60 }, (_, i) => kv.set(`${i % 2 === 0 ? 'user' : 'other'}/${i}`, i)));
    await kv.set('{a}1', 1);
    await kv.deleteRange(range);
    t.strictSame((await take(tagged, 2)).changes.map(describe), ['{a}1=1', 'deleteRange']);
    const { changes } = await take(spread, 30);
    t.strictSame([changes.length, changes.every((change) => describe(change).startsWith('user/'))], [30, true]);
    await hashed.pass(11_000);
    let cursor = '';
    for (let i = 0; i < 2; i++) {
      await kv.set('user/again', i);
      ({ cursor } = await take(spread, 1));
      await hashed.pass(2_000);
    }
    t.ok(cursor.length < 600, `${cursor.length} characters`);
    await Promise.all([tagged.return?.(), spread.return?.()]);
    const resumed = kv.changes({ prefix: 'user/' }, { after: cursor });
    await kv.set('user/last', 0);
    t.ok((await take(resumed, 1)).changes.length < 4, 'checkpoints have moved the cursor past the early changes');
    await resumed.return?.();
  },
);
