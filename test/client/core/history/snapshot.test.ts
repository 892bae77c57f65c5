import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { viewIdleMs } from '../../../../src/base/limits.js';
import { connect, type Entry, type Kv, type Snapshot } from '../../../../src/client/index.js';
import { ReadSnapshots } from '../../../../store/history/read_snapshots.js';
import { assertMatch, assertThrows } from '../../../support/assertions.js';
import { errorOf } from '../../support/set_up.js';
import { SimWorld } from '../../support/sim_world.js';
import { mergeFirstTwo, split, until } from './support.js';
import { hasAllRounds, variants } from '../../../support/rounds.js';

const accounts = Array.from({ length: 10 }, (_, i) => `account/${i}`);

async function all<T>(entries: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = [];
  for await (const entry of entries) found.push(entry);
  return found;
}

async function total(snapshot: Snapshot): Promise<bigint> {
  const entries = await all<Entry<bigint>>(snapshot.list({ prefix: 'account/', fullScan: true }));
  return entries.reduce((sum, { value }) => sum + value, 0n);
}

/** Moves money between accounts until the returned function is called. */
async function transfer(kv: Kv): Promise<() => Promise<unknown>> {
  for (const key of accounts) await kv.increment(key, 100);
  let isStopped = false;
  const lanes = [0, 1, 2].map(async (lane) => {
    for (let n = lane; !isStopped; n += 7) {
      const [from = '', to = ''] = [accounts[n % 10], accounts[(n + 3 + lane) % 10]];
      await kv.atomic().sum(from, -3).sum(to, 3).commit();
    }
  });
  return () => ((isStopped = true), Promise.all(lanes));
}

function openSnapshots(world: SimWorld): number {
  return world.cluster.running().reduce((sum, { store }) => sum + store.kv.readSnapshots.count, 0);
}

for (const [name, keyspace] of variants(
  Object.entries({
    ordered: { splitKeys: ['account/3', 'account/6'] },
    hash: { shards: 4 },
  }),
)) {
  const world = await SimWorld.start(keyspace);

  await world.test(t, `${name}: snapshots during transfers have the right total, without history`, async (t, kv) => {
    const stop = await transfer(kv);
    const totals = new Set<bigint>();
    for (let i = 0; i < 10; i++) {
      await using snapshot = await kv.snapshot();
      totals.add(await total(snapshot));
    }
    await stop();
    t.strictSame([...totals], [1000n]);
    t.equal(openSnapshots(world), 0);
  });

  await world.test(t, `${name}: concurrent gets of a snapshot share requests, and see its transfers`, async (t, kv) => {
    const stop = await transfer(kv);
    const large = 'x'.repeat(600_000);
    for (const key of ['large/0', 'large/1', 'large/2']) await kv.set(key, large);
    const missing = Array.from({ length: 1_500 }, (_, at) => `missing/${at}`);
    const requests = t.capture(ReadSnapshots.prototype, 'run', Reflect.get(ReadSnapshots.prototype, 'run'));
    for (let i = 0; i < 5; i++) {
      await using snapshot = await kv.snapshot();
      const entries = await Promise.all(accounts.map((key) => snapshot.get<bigint>(key)));
      t.equal(
        entries.reduce((sum, { value }) => sum + (value ?? 0n), 0n),
        await total(snapshot),
      );
      requests();
      const values = (await snapshot.getMany(['large/0', 'large/1', ...missing, 'large/2'])).map(({ value }) => value);
      t.ok(values.every((value, at) => value === (at < 2 || at === values.length - 1 ? large : null)));
      t.ok(requests().length < 20);
    }
    await stop();
  });

  await world.test(t, `${name}: a snapshot has the earlier writes and ignores later ones`, async (t, kv) => {
    const users = kv.at('{user}');
    const revision = await users.set([1], 'Ada');
    await users.set([2], 'Bob');
    await users.set([3], 'expired', { expireIn: 50 });
    await users.set([4], 'alive', { expireIn: 2_000 });
    await world.pass(100);
    await using lock = await kv.lock('internal');
    await using snapshot = await users.snapshot();
    t.ok(snapshot.revision >= revision && !lock.signal.aborted);
    await users.set([1], 'changed');
    await users.deleteRange({ start: [2] }).catch(() => users.delete([2]));
    t.ok((await users.set([5], 'new')) > snapshot.revision);
    await world.pass(4_000);
    t.strictSame(
      (await all(snapshot.list({}))).map(({ value }) => value),
      ['Ada', 'Bob', 'alive'],
    );
    t.strictSame(await snapshot.get([1]), { key: [1], value: 'Ada', revision, expiresAt: null });
    t.strictSame(
      (await snapshot.getMany([[5], [2], [3]])).map(({ value }) => value),
      [null, 'Bob', null],
    );
    const page = snapshot.list({}, { limit: 2 });
    t.strictSame([await all(page.keys()), page.hasMore], [[[1], [2]], true]);
    t.strictSame(await all(snapshot.list({}, { after: page.cursor }).keys()), [[4]]);
  });
}

const world = await SimWorld.start({ splitKeys: ['account/5'] });

await world.test(t, 'a snapshot is read in pages through splits, merges and the loss of a store', async (t, kv) => {
  const count = 3_500;
  await kv.raw.batchWrite(Array.from({ length: count }, (_, i) => ({ type: 'set', key: `account/${i}`, value: 'x' })));
  await using snapshot = await kv.snapshot();
  await kv.deleteRange({ prefix: 'account/' });
  await split(world, 'account/2');
  await mergeFirstTwo(world);
  for (const store of world.cluster.stores.slice(0, 2)) {
    store.kill();
    t.equal((await all(snapshot.list({}))).length, count);
    t.notOk((await snapshot.getMany(accounts)).some(({ revision }) => revision === null));
    store.boot();
    await until(world, () => store.state === 'running');
  }
  const last = must(world.cluster.stores[2], 'a store');
  last.kill();
  last.boot();
  await until(world, () => last.state === 'running');
  assertMatch(t, await errorOf(all(snapshot.list({}))), {
    code: 'FAILED_PRECONDITION',
    details: { reason: 'SNAPSHOT_LOST' },
  });
});

await world.test(t, 'a stalled store delays a snapshot only briefly', async (t, kv) => {
  const stalled = must(world.cluster.stores[0], 'a store');
  stalled.pause();
  await Promise.all([kv.set('account/1', 1), kv.set('z', 1)]);
  const startMs = world.clock.nowMs;
  const snapshot = await kv.snapshot();
  t.equal((await snapshot.get('z')).value, 1);
  await snapshot.close();
  t.ok(world.clock.nowMs - startMs < 1_000, 'in virtual time');
  stalled.resume();
});

if (hasAllRounds) {
  await world.test(t, '200 concurrent callers each get a snapshot', async (t, kv) => {
    await kv.set('shared', 1);
    const read = async (): Promise<unknown> => {
      await using snapshot = await kv.snapshot();
      return (await snapshot.get('shared')).value;
    };
    t.strictSame(new Set(await Promise.all(Array.from({ length: 200 }, read))), new Set([1]));
  });
}

await world.test(t, 'wrong use gets a typed error', async (t, kv) => {
  const snapshot = await kv.snapshot({ range: { prefix: 'account/' } });
  assertMatch(t, await errorOf(snapshot.get('other')), {
    code: 'INVALID_ARGUMENT',
    details: { reason: 'OUTSIDE_SNAPSHOT' },
  });
  assertThrows(t, () => snapshot.list({}, { reverse: true } as object), { code: 'INVALID_ARGUMENT' });
  await snapshot.close();
  assertMatch(t, await errorOf(snapshot.get('account/1')), { details: { reason: 'SNAPSHOT_CLOSED' } });
  assertMatch(t, await errorOf(kv.snapshot({ signal: AbortSignal.abort() })), { code: 'ABORTED' });
});

if (hasAllRounds) {
  await t.test('a snapshot is kept while its client is running, and released after the client crashes', async (t) => {
    const runtime = world.newProcess();
    const [crashing, kv] = await world.resolve(
      Promise.all([connect(world.options(runtime)), connect(world.options())]),
    );
    const [, kept] = await world.resolve(Promise.all([crashing.snapshot(), kv.snapshot()]));
    runtime.kill();
    await world.clock.advance(viewIdleMs + 5_000);
    t.equal(openSnapshots(world), 3, 'one snapshot is left on each store');
    t.equal((await world.resolve(kept.get('shared'))).value, 1);
    await world.resolve(kv.close());
    t.equal(openSnapshots(world), 0, 'closing the client releases it');
  });
}
