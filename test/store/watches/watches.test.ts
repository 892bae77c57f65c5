import t, { type Test } from 'tap';
import { encodeKey } from '../../../src/model/encoded_key.js';
import { Partitioning } from '../../../src/gen/skerry/v1/meta.js';
import type { Mutation, ScanOp } from '../../../src/net/wire/kv_codec.js';
import { watchedBytesMax } from '../../../store/limits.js';
import { isExpirySweep } from '../../../src/net/wire/row_codec.js';
import { set } from '../support/machine_driver.js';
import { StoreWorld } from '../support/store_world.js';
import { only, WatchingClient } from '../support/watching_client.js';

async function setUp(test: Test, stores = 1): Promise<{ world: StoreWorld; client: WatchingClient }> {
  const world = await StoreWorld.start(stores);
  await world.create(world.shard(1, [...world.stores.keys()]));
  test.teardown(() => world.close());
  return { world, client: new WatchingClient(world.store(1).store.kv) };
}

function remove(key: string): Mutation {
  return { kind: 'delete', key: Buffer.from(key) };
}

t.test('a watch first requests a read, and then delivers the changes in its range', async (t) => {
  const { world, client } = await setUp(t);
  await world.write(1, [set('a', 'before')]);
  client.watch(1, only('a'));
  client.watch(2, { prefix: Buffer.from('b') });
  client.watch(3, { startKey: Buffer.from('b1'), endKey: Buffer.from('b3') });
  client.watch(4, {});
  await world.clock.advance(50);
  for (const id of [1, 2, 3, 4]) t.strictSame(client.take(id), ['read']);
  for (const key of ['a', 'b', 'b1', 'b3', 'c', 'aa']) await world.write(1, [set(key, '1')]);
  await world.write(1, [remove('b1')]);
  t.strictSame(client.take(1), ['a=1']);
  t.strictSame(client.take(2), ['b=1', 'b1=1', 'b3=1', 'b1 delete']);
  t.strictSame(client.take(3), ['b1=1', 'b1 delete']);
  t.strictSame(client.take(4), ['a=1', 'b=1', 'b1=1', 'b3=1', 'c=1', 'aa=1', 'b1 delete']);
  t.ok(client.revisions.every((revision) => revision > 0));
});

t.test('a watch of a list of keys delivers only their changes, and counts once for each', async (t) => {
  const { world, client } = await setUp(t);
  const { watches } = world.store(1).store.kv;
  const list = (...keys: string[]): Partial<ScanOp> => ({ watchedKeys: keys.map((key) => Buffer.from(key)) });
  watches.limits.watches = 3;
  client.watch(1, list('c', 'a', 'c'));
  await world.clock.advance(50);
  client.watch(2, list('x', 'y'));
  client.watch(3, list('x', ''));
  await world.clock.advance(50);
  t.strictSame([client.take(2), client.take(3), watches.count], [['serverIsBusy'], ['invalidArgument'], 2]);
  for (const key of ['a', 'b', 'c', 'cc']) await world.write(1, [set(key, '1')]);
  t.strictSame(client.take(1), ['read', 'a=1', 'c=1']);
  client.stream.close();
  t.equal(watches.count, 0);
});

t.test('a watch of a list of keys needs a grant for each, whatever its prefix is', async (t) => {
  const { world, client } = await setUp(t);
  const read = { isAll: false, has: (key: Buffer) => key.toString().startsWith('a') };
  const permissions = { user: 'reader', forKeyspace: () => ({ read, hasAnyAccess: true }) };
  t.capture(world.store(1).store.access, 'admit', () => ({ permissions }));
  const prefix = Buffer.from('a');
  client.watch(1, { prefix, watchedKeys: [Buffer.from('a1'), Buffer.from('a2')] });
  client.watch(2, { prefix, watchedKeys: [Buffer.from('a1'), Buffer.from('b')] });
  await world.clock.advance(50);
  t.strictSame([client.take(1), client.take(2)], [['read'], ['permissionDenied']]);
});

t.test('the id of an open watch cannot be reused', async (t) => {
  const { world, client } = await setUp(t);
  client.watch(1, only('a'));
  await world.clock.advance(50);
  client.watch(1, only('b'));
  await world.clock.advance(50);
  t.strictSame(client.take(1), ['invalidArgument']);
  t.equal(world.store(1).store.kv.watches.count, 1);
  client.stream.close();
  t.equal(world.store(1).store.kv.watches.count, 0);
});

t.test('changing only the expiry produces no event', async (t) => {
  const { world, client } = await setUp(t);
  await world.write(1, [set('a', '1')]);
  client.watch(1, only('a'));
  await world.clock.advance(50);
  client.take(1);
  await world.write(1, [{ kind: 'touch', key: Buffer.from('a'), expireInMs: 60_000 }]);
  t.strictSame(client.take(1), []);
  await world.write(1, [set('a', '2')]);
  t.strictSame(client.take(1), ['a=2']);
});

t.test('a hash keyspace is watched by user keys', async (t) => {
  const world = await StoreWorld.start(1);
  await world.create(...world.hashShards(1, [1], Partitioning.HASH));
  t.teardown(() => world.close());
  const client = new WatchingClient(world.store(1).store.kv);
  client.watch(1, { prefix: Buffer.from('b') });
  await world.clock.advance(50);
  for (const key of ['a', 'b1', 'ab']) await world.write(1, [set(key, '1')]);
  t.strictSame(client.take(1), ['read', 'b1=1']);
});

t.test('in a hash keyspace, the prefix filter also applies to a single-key range', async (t) => {
  const world = await StoreWorld.start(1);
  await world.create(...world.hashShards(1, [1], Partitioning.HASH));
  t.teardown(() => world.close());
  const client = new WatchingClient(world.store(1).store.kv);
  const rangeOf = (key: string): Partial<ScanOp> => {
    const startKey = encodeKey(Partitioning.HASH, Buffer.from(key));
    return { startKey, endKey: Buffer.concat([startKey, Buffer.alloc(1)]) };
  };
  client.watch(1, { ...rangeOf('secret'), prefix: Buffer.from('b') });
  client.watch(2, { ...rangeOf('b1'), prefix: Buffer.from('b') });
  client.watch(3, rangeOf('b1'));
  await world.clock.advance(50);
  for (const key of ['secret', 'b1', 'b2']) await world.write(1, [set(key, '1')]);
  t.strictSame(client.take(1), ['read'], 'a grant on the prefix does not cover this key');
  t.strictSame(client.take(2), ['read', 'b1=1']);
  t.strictSame(client.take(3), ['read', 'b1=1']);
});

t.test('undelivered changes are coalesced by key', async (t) => {
  const { world, client } = await setUp(t);
  client.watch(1, {}, 0);
  await world.clock.advance(50);
  t.strictSame(client.take(1), ['read']);
  for (let i = 0; i < 20; i++) await world.write(1, [set(`k${i % 2}`, `${i}`)]);
  t.strictSame(client.take(1), []);
  client.allow(1, 1);
  await world.clock.advance(1);
  t.strictSame(client.take(1), ['k0=18', 'k1=19']);
  await world.write(1, [set('k0', 'later')]);
  t.strictSame(client.take(1), [], 'one result was allowed');
});

t.test('pending changes above the limit are dropped, and the client rereads the range', async (t) => {
  const { world, client } = await setUp(t);
  client.watch(1, {}, 0);
  client.watch(2, only('k1'), 0);
  await world.clock.advance(50);
  client.take(1);
  client.take(2);
  const value = 'x'.repeat(4 * 1024 * 1024);
  for (let i = 0; i * value.length <= watchedBytesMax; i++) await world.write(1, [set(`k${i}`, value)]);
  client.allow(1, 10);
  client.allow(2, 10);
  await world.clock.advance(1);
  t.strictSame(client.take(1), ['read']);
  t.strictSame(client.take(2), [`k1=${value}`], 'another watch keeps its pending changes');
  await world.write(1, [set('a', '1')]);
  t.strictSame(client.take(1), ['a=1'], 'all later changes are delivered');
});

t.test('a store limits the number of watches and the total size of pending changes', async (t) => {
  const { world, client } = await setUp(t);
  const { watches } = world.store(1).store.kv;
  watches.limits.watches = 2;
  world.store(1).store.memory.watches.bytesMax = 3_000;
  for (const id of [1, 2, 3]) client.watch(id, {}, 0);
  await world.clock.advance(50);
  t.strictSame(
    [1, 2, 3].map((id) => client.take(id)),
    [['read'], ['read'], ['serverIsBusy']],
  );
  await world.write(1, [set('a', 'x'.repeat(2_000))]);
  await world.write(1, [set('b', '1')]);
  for (const id of [1, 2]) client.allow(id, 10);
  await world.clock.advance(1);
  t.equal(client.take(1).length, 2);
  t.strictSame(client.take(2), ['read'], 'its changes exceeded the limit');
});

t.test('a range delete makes the overlapping watches reread', async (t) => {
  const { world, client } = await setUp(t);
  client.watch(1, only('a'));
  client.watch(2, only('b'));
  client.watch(3, { prefix: Buffer.from('b') });
  await world.clock.advance(50);
  for (const id of [1, 2, 3]) client.take(id);
  await world.write(1, [{ kind: 'deleteRange', key: Buffer.from('b'), end: Buffer.from('c') }]);
  t.strictSame(client.take(1), []);
  t.strictSame(client.take(2), ['read']);
  t.strictSame(client.take(3), ['read']);
});

t.test('a blocked connection gets no events until it drains', async (t) => {
  const { world, client } = await setUp(t);
  client.watch(1, {}, 1_000);
  await world.clock.advance(50);
  client.take(1);
  client.writable = false;
  const value = 'x'.repeat(7 * 1024 * 1024);
  for (let i = 0; i < 8; i++) await world.write(1, [set(`k${i % 2}`, `${i}${value}`)]);
  const { bytes: responseBytes, bytesMax: responseBytesMax } = world.store(1).store.memory.responses;
  t.ok(responseBytes < responseBytesMax / 2 + 2 * value.length, 'it counts against the response budget');
  client.take(1);
  client.writable = true;
  client.stream.drained();
  await world.clock.advance(1);
  const last = client.take(1).slice(-2);
  t.strictSame(
    last.map((told) => told.slice(0, 4)),
    ['k0=6', 'k1=7'],
    'the latest states arrive',
  );
});

t.test('a watch closes when its client cancels it or disconnects', async (t) => {
  const { world, client } = await setUp(t);
  const { watches } = world.store(1).store.kv;
  client.watch(1, only('a'));
  client.watch(2, {});
  await world.clock.advance(50);
  t.equal(watches.count, 2);
  client.allow(1, 0);
  await world.write(1, [set('a', '1')]);
  t.strictSame(client.take(1), ['read']);
  t.equal(watches.count, 1);
  client.watch(3, {});
  client.stream.close();
  await world.clock.advance(50);
  t.equal(watches.count, 0, 'also one that was still being opened');
  t.equal(world.store(1).store.replicas.machine(1)?.changes.listenerCount, 2, 'the TTL index and the change log');
});

t.test('a call without a stream cannot watch', async (t) => {
  const { world } = await setUp(t);
  t.strictSame(await world.op(1, 13, Buffer.alloc(0)), { error: 'invalidArgument NEEDS_STREAM' });
});

t.test('a split closes the watches of the shard', async (t) => {
  const { world, client } = await setUp(t);
  client.watch(1, only('a'));
  await world.clock.advance(50);
  client.take(1);
  const into = { shardId: 2, replicaIds: [21] };
  const epoch = { confVer: 1, version: 1 };
  const value = { shardId: 1, epoch, splitKey: Buffer.from('m'), into };
  world.placement.command(1, { $case: 'splitShard', value });
  await world.leaderOf(2);
  t.strictSame(client.take(1), ['epochNotMatch']);
  client.watch(2, only('z'));
  await world.clock.advance(50);
  t.strictSame(client.take(2), ['epochNotMatch'], 'a key of the other half');
});

t.test('a leader transfer closes the watches, and a follower opens none', async (t) => {
  const { world, client } = await setUp(t, 3);
  client.watch(1, {});
  await world.clock.advance(50);
  client.take(1);
  world.placement.command(1, { $case: 'transferLeader', value: { shardId: 1, toReplicaId: 12 } });
  await world.clock.until(() => world.store(2).store.multi.group(1)?.isLeader() === true, 'a new leader');
  await world.clock.advance(100);
  t.strictSame(client.take(1), ['notLeader']);
  client.watch(2, {}, 0, { allowForward: true });
  await world.clock.advance(50);
  t.strictSame(client.take(2), ['notLeader']);
  t.equal(world.store(1).store.kv.watches.count, 0);
});

t.test('a partitioned leader opens no watch once a new leader has accepted a write', async (t) => {
  const { world, client } = await setUp(t, 3);
  await world.write(1, [set('a', 'old')]);
  for (const other of [2, 3]) world.network.partition(1, other);
  const leads = (storeId: number): boolean => world.store(storeId).store.multi.group(1)?.isLeader() === true;
  await world.clock.until(() => leads(2) || leads(3), 'another leader');
  await world.write(leads(2) ? 2 : 3, [set('a', 'new')]);
  // The old leader then steps down within the deadline of the watch.
  await world.clock.advance(700);
  t.ok(leads(1), 'it does not know');
  client.watch(1, {});
  await world.clock.until(() => client.received.get(1)?.length === 1, 'a response');
  t.strictSame(client.take(1), ['notLeader']);
});

t.test('the response to an existence check does not overtake the events of its key', async (t) => {
  const { world, client } = await setUp(t);
  const { admission } = world.store(1).store.kv;
  client.watch(1, only('parked'));
  client.watch(2, only('no credit'), 0);
  await world.clock.advance(50);
  admission.hasCapacityFor = (load) => load !== client.stream.load;
  await world.write(1, [set('parked', '1'), set('no credit', '1')]);
  await world.write(1, [remove('parked'), remove('no credit')]);
  // Memory that another account releases does not resume a parked watch.
  admission.hasCapacityFor = () => true;
  client.exists(1, 'parked');
  client.exists(2, 'no credit');
  await world.clock.advance(50);
  t.strictSame(client.take(1), ['read', 'parked delete', 'exists']);
  t.strictSame(client.take(2), ['read', 'serverIsBusy', 'exists']);
});

t.test('an expiry that replaces an undelivered write still shows that the key was written', async (t) => {
  const { world, client } = await setUp(t);
  client.watch(1, only('a'), 0);
  await world.clock.advance(50);
  await world.write(1, [{ kind: 'set', key: Buffer.from('a'), value: Buffer.from('1'), expireInMs: 100 }]);
  await world.clock.advance(10_000);
  client.allow(1, 1);
  await world.clock.advance(1);
  t.strictSame(client.take(1), ['read', 'a expire']);
  t.notOk(isExpirySweep(client.lastRow));
});
