import { cpSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { assert, must } from '../../../src/base/assert.js';
import { Peer } from '../../../src/consensus/host/replica/peer.js';
import { RemnantRecord } from '../../../src/gen/skerry/v1/kv.js';
import { storeKey } from '../../../src/storage/keys.js';
import { readRemnants } from '../../../store/replicas/remnants.js';
import { shardsOf } from '../../cluster/support.js';
import { assertMatch } from '../../support/assertions.js';
import { testDirectory } from '../../support/test_directory.js';
import { salvageAndRead } from './support/backups.js';
import { CrashableCluster, withEngine } from './support/crashed_cluster.js';

/*
 * Store 5 keeps an early replica of the parent. Store 3 replaces it, logs some writes without applying them, and
 * misses a split. The new half then displaces that replica.
 */

const directory = testDirectory(t);
const cluster = await CrashableCluster.start(1, 5);
const { clock } = cluster;
const machine = (storeId: number) => must(cluster.stores[storeId - 1], 'a store');
const replicasOf = (storeId: number) => must(machine(storeId).store, 'a running store').replicas;
await cluster.withAdmin((admin) =>
  admin.setSettings({ 'pause.balancing': true, 'pause.merges': true, store_down_ms: 1_800_000 }),
);
await cluster.createKeyspace('orders', { splitKeys: ['x'], replicas: 3 });
const shards = await cluster.withAdmin((admin) => shardsOf(admin, 'orders'));
const [parent = 0, other = 0] = shards.map(({ route }) => route?.shard?.shardId ?? 0);
const move = (shardId: number, fromStoreId: number, toStoreId: number) =>
  cluster.withAdmin((admin) => admin.moveReplica({ shardId, fromStoreId, toStoreId, wait: true }));
for (const [at, wanted] of [
  [1, 2, 5],
  [1, 2, 4],
].entries()) {
  const { shardId, replicas } = must(shards[at]?.route?.shard, 'a shard');
  const present = replicas.map(({ storeId }) => storeId);
  const absent = wanted.filter((storeId) => !present.includes(storeId));
  for (const from of present.filter((storeId) => !wanted.includes(storeId)))
    await move(shardId, from, must(absent.pop(), 'a destination'));
  await cluster.withAdmin((admin) => admin.transferLeader({ shardId, storeId: 2, wait: true }));
}
const client = await cluster.client('orders');
for (const key of ['a', 'deleted', 'p']) await clock.resolve(client.set(key, 'early'));
await clock.advance(3_000);
machine(5).kill();
await move(parent, 5, 3);
await clock.advance(3_000);

const peer = replicasOf(3).group(parent);
assert(peer instanceof Peer, 'a running replica');
const step = peer.core.step.bind(peer.core);
peer.core.step = (message) => step({ ...message, commit: 0 });
await clock.resolve(client.set('expired', 'logged', { expireInMs: 1 }));
await clock.advance(100);
await clock.resolve(client.set('a', 'logged'));
await clock.resolve(client.delete('deleted'));
// Store 3 gets the lock of this transaction, but not its outcome.
const transaction = client.transaction(async (tx) => {
  await tx.count({ start: 'y' });
  // The shard with the most writes is the primary, which takes no locks.
  for (const key of ['b', 'y', 'z']) tx.add({ type: 'set', key, value: 'transaction' });
});
const leader = must(replicasOf(2).machine(parent), 'the leader');
while (![...leader.locks.all()].some(({ lock }) => lock.write !== undefined)) await clock.advance(0.1);
const lockIndex = leader.applied.index;
while (peer.status().stableIndex < lockIndex) await clock.advance(0.1);
machine(3).kill();
await clock.resolve(transaction);
const primaryWrites = { y: 'transaction', z: 'transaction' };

await cluster.withAdmin((admin) => admin.splitShard({ shardId: parent, splitKey: 'm', wait: true }));
for (const key of ['c', 'p']) await clock.resolve(client.set(key, 'late'));
await move(parent, 2, 4);
await clock.advance(10_000);
for (const storeId of [1, 4]) machine(storeId).kill();
machine(3).boot();
await clock.resolve(machine(3).booted());
await clock.advance(30_000);
assert(replicasOf(3).machine(parent)?.phase === 'displaced', 'the parent is displaced');
const { all, stores, placement } = await cluster.crash(directory);
const [, second = '', third = '', , fifth = ''] = stores;

t.test('a remnant supplies the keys that no replica has, with the writes of its log', async (t) => {
  const { ranges, entries, transactions, warnings } = await salvageAndRead([second, third, placement], directory);
  t.strictSame([entries['orders'], warnings], [{ a: 'logged', p: 'late', ...primaryWrites }, []]);
  assertMatch(t, ranges, [
    { status: 'behind', shardId: parent, storeId: 3, isRemnant: true, reason: /is a remnant/, entries: 1 },
    { status: 'complete', startKey: Buffer.from('m') },
    { shardId: other },
  ]);
  t.strictSame(transactions, { committed: 0, rolledBack: 0, undetermined: 1 });
});

t.test('a remnant wins against an older replica', async (t) => {
  const { entries } = await salvageAndRead([fifth, third, placement], directory);
  t.strictSame(entries['orders'], { a: 'logged', p: 'late' });
});

t.test('a newer replica wins against a remnant', async (t) => {
  const { entries, statuses } = await salvageAndRead(all, directory);
  t.strictSame(entries['orders'], { a: 'logged', b: 'transaction', c: 'late', p: 'late', ...primaryWrites });
  t.strictSame(statuses, ['complete']);
});

/** Salvages a copy of store 3 in which the record of the remnant has another content. */
async function salvageWithRecord(name: string, encode: (record: RemnantRecord) => Uint8Array) {
  const copy = join(directory, name);
  cpSync(third, copy, { recursive: true });
  await withEngine(copy, async (engine) => {
    const batch = engine.newBatch();
    for await (const record of readRemnants(engine))
      batch.put(storeKey(`remnant/${record.shard.keyspaceId}/`), Buffer.from(encode(record)));
    await engine.write(batch);
  });
  return salvageAndRead([copy, placement], directory);
}

t.test('a record that has come back claims no rows of a replica', async (t) => {
  const { ranges } = await salvageWithRecord('overlapping', (record) => {
    const shard = { ...must(record.shard, 'a range'), endKey: Buffer.from('x'), epoch: { version: 99, confVer: 1 } };
    return RemnantRecord.encode({ ...record, shard }).finish();
  });
  t.strictSame(
    ranges.map(({ endKey, isRemnant }) => [endKey.toString(), isRemnant]),
    [
      ['m', true],
      ['x', undefined],
      ['', undefined],
    ],
  );
});

t.test('an unreadable record costs only the remnant', async (t) => {
  const { ranges, entries, warnings } = await salvageWithRecord('unreadable', () => Buffer.from([0xff]));
  t.strictSame([ranges[0]?.status, entries['orders']], ['missing', { p: 'late' }]);
  assertMatch(t, warnings, [/its list of remnants cannot be read/]);
});
