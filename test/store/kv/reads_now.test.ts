import t from 'tap';
import { anonymous } from '../../../src/model/identity.js';
import { Consistency } from '../../../src/gen/skerry/v1/kv.js';
import type { WireOp } from '../../../src/net/wire/kv_codec.js';
import { encodeKeyList, OpKind, ResultKind } from '../../../src/net/wire/kv_codec.js';
import { assertMatch } from '../../support/assertions.js';
import { set, swap } from '../support/machine_driver.js';
import { StoreWorld } from '../support/store_world.js';

/** Returns the kind of the result if execute() responds synchronously, and null otherwise. */
function answerNow(
  world: StoreWorld,
  storeId: number,
  kind: OpKind,
  body: Buffer,
  consistency = 0,
  isProvisional = false,
): ResultKind | null {
  const { kv } = world.store(storeId).store;
  const head = { id: 1, shardId: 1, confVer: 0, version: 0, timeoutMs: 1_000, allowForward: false };
  const answers: ResultKind[] = [];
  const respond = (_op: WireOp, resultKind: ResultKind): void => void answers.push(resultKind);
  kv.execute({ ...head, consistency, isProvisional, kind, body }, { identity: anonymous, load: null, respond });
  const [atOnce = null] = answers;
  kv.flush();
  return atOnce;
}

const keyA = Buffer.from('a');

t.test('a leader with a lease serves cached values synchronously', async (t) => {
  const world = await StoreWorld.start(3, 1, { leases: true });
  await world.create(world.shard(1, [1, 2, 3]));
  await world.write(1, [set('a', '1')]);
  await world.clock.advance(1_000);
  t.equal(
    answerNow(world, 2, OpKind.get, keyA, Consistency.STALE),
    null,
    'a follower caches only values that are read',
  );
  await world.clock.advance(100);
  t.equal(answerNow(world, 2, OpKind.get, keyA, Consistency.STALE), ResultKind.get);
  t.equal(world.store(2).store.kv.counters.staleReads, 2, 'both ways count');
  t.equal(answerNow(world, 1, OpKind.get, keyA), ResultKind.get);
  t.equal(answerNow(world, 1, OpKind.exists, keyA), ResultKind.exists);
  t.equal(answerNow(world, 1, OpKind.batchGet, encodeKeyList([keyA])), ResultKind.rows);
  t.equal(answerNow(world, 1, OpKind.get, Buffer.from('b')), null, 'a value that is not in memory takes longer');
  t.equal(answerNow(world, 2, OpKind.get, keyA, Consistency.FOLLOWER), null, 'a follower asks its leader');
  t.equal(world.store(1).store.kv.admission.store.count, 1, 'only waiting reads count as in flight');
  await world.close();
});

t.test('a leader holds a cached response until a majority has confirmed it, unless it is provisional', async (t) => {
  const world = await StoreWorld.start();
  await world.create(world.shard(1, [1, 2, 3]));
  await world.write(1, [set('a', '1')]);
  await world.clock.advance(1_000);
  const { kv, multi } = world.store(1).store;
  const { readRounds } = multi.stats();
  t.equal(answerNow(world, 1, OpKind.get, keyA, Consistency.LINEARIZABLE, true), ResultKind.get);
  await world.clock.advance(50);
  t.equal(multi.stats().readRounds, readRounds);
  t.equal(answerNow(world, 1, OpKind.get, keyA), null);
  t.equal(kv.admission.store.count, 1, 'a held response counts as in flight');
  await world.clock.advance(50);
  t.strictSame([kv.admission.store.count, multi.stats().readRounds], [0, readRounds + 1]);
  await world.close();
});

t.test('a fast-path read sees every acknowledged write', async (t) => {
  const world = await StoreWorld.start();
  await world.create(world.shard(1, [1, 2, 3]));
  for (let i = 0; i < 50; i++) {
    assertMatch(t, await world.write(1, [i % 5 === 4 ? swap('a', `${i - 1}`, `${i}`) : set('a', `${i}`)]), {
      applied: true,
    });
    t.strictSame(await world.get(1, 'a'), { value: `${i}` });
  }
  await world.close();
});

t.test('a partitioned leader serves no fast-path read once a new leader has accepted a write', async (t) => {
  const world = await StoreWorld.start(3, 1, { leases: true });
  await world.create(world.shard(1, [1, 2, 3]));
  await world.write(1, [set('a', 'old')]);
  await world.clock.advance(1_000);
  for (const other of [2, 3]) world.network.partition(1, other);
  t.equal(answerNow(world, 1, OpKind.get, keyA), ResultKind.get, 'its lease lasts');
  const leads = (storeId: number): boolean => world.store(storeId).store.multi.group(1)?.isLeader() === true;
  await world.clock.until(() => leads(2) || leads(3), 'another leader');
  t.ok(leads(1), 'it does not know');
  t.strictSame(await world.write(leads(2) ? 2 : 3, [set('a', 'new')]), { applied: true, current: null });
  t.equal(answerNow(world, 1, OpKind.get, keyA), null);
  await world.close();
});
