import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { transactionMsMax } from '../../../src/base/limits.js';
import type { SkerryClient } from '../../../src/client/index.js';
import { SimWorld } from '../../client/support/sim_world.js';
import { dataKey } from '../../../src/storage/keys.js';
import { LockTable } from '../../../store/transactions/lock_table.js';

function lockCount(world: SimWorld): number {
  const machines = world.cluster.running().flatMap(({ store }) => [...store.replicas.machines()]);
  return machines.reduce((sum, { locks }) => sum + locks.size, 0);
}

/** Counts the whole keyspace in a transaction, and closes the client as soon as every replica has the lock. */
async function lockEverythingAndCrash(world: SimWorld): Promise<void> {
  const client = await world.connectSilent();
  const report = client.transaction(async (tx) => tx.add({ type: 'set', key: 'n', value: String(await tx.count()) }));
  const ended = report.catch(() => undefined);
  while (lockCount(world) === 0) await world.clock.advance(0.05);
  client.close();
  await world.resolve(ended);
  await world.clock.advance(100);
}

async function isBlocked(world: SimWorld, client: SkerryClient, key: string): Promise<boolean> {
  const write = client.set(key, '1', { timeoutMs: 300 });
  return world.resolve(
    write.then(
      () => false,
      () => true,
    ),
  );
}

await t.test('a range lock survives a split and a restart, and is removed after its client has crashed', async (t) => {
  const world = await SimWorld.start({ splitKeys: [] });
  const writer = await world.connect();
  await lockEverythingAndCrash(world);
  const shardId = must(world.shardIds()[0], 'a shard');
  await world.admin((admin) => admin.splitShard({ shardId, splitKey: Buffer.from('m'), wait: true }));
  t.strictSame([await isBlocked(world, writer, 'a'), await isBlocked(world, writer, 'x')], [true, true]);
  t.equal(await world.resolve(writer.get('x')), null, 'a range lock does not block readers');
  const locks = lockCount(world);
  const [store] = world.cluster.stores;
  store?.kill();
  store?.boot();
  await world.clock.advance(500);
  t.equal(lockCount(world), locks, 'both parts of the lock are on disk');
  await world.clock.advance(3 * transactionMsMax);
  t.equal(lockCount(world), 0);
  t.strictSame([await isBlocked(world, writer, 'a'), await isBlocked(world, writer, 'x')], [false, false]);
  writer.close();
});

/** More touches than fit into one command make a write large without making the test slow. */
const largeWrite = {
  mutations: [
    ...['a', 'h', 'x'].map((key) => ({ type: 'set', key, value: 'new' }) as const),
    ...Array.from({ length: 20 }, (_, at) => ({ type: 'touch', key: `t${at}`, expireInMs: null }) as const),
  ],
};

for (const isCommitted of [true, false]) {
  await t.test(`stores ${isCommitted ? 'complete' : 'roll back'} the large write of a crashed client`, async (t) => {
    const world = await SimWorld.start({ splitKeys: ['g', 'm'] });
    const client = await world.connectSilent();
    const write = client.write(largeWrite).then(
      () => client.close(),
      () => undefined,
    );
    if (!isCommitted) {
      while (lockCount(world) === 0) await world.clock.advance(0.05);
      client.close();
    }
    await world.resolve(write);
    await world.clock.advance(200);
    t.ok(lockCount(world) > 0);
    await world.clock.advance(isCommitted ? 12_000 : 30_000);
    t.equal(lockCount(world), 0);
    const reader = await world.connect();
    const values = await world.resolve(reader.batchGet(['a', 'h', 'x']));
    t.strictSame(values.map(String), Array(3).fill(isCommitted ? 'new' : 'null'));
    reader.close();
  });
}

t.test('a split cuts a range lock, so that a later merge does not extend it again', async (t) => {
  const key = (text: string) => dataKey(1, Buffer.from(text));
  const id = { sessionId: 1, number: 1 };
  const range = { startKey: Buffer.from('a'), endKey: Buffer.from('z'), prefix: Buffer.alloc(0) };
  const left = new LockTable();
  left.lock(key('a'), { id, primaryKey: Buffer.from('a'), revision: 1, write: undefined, timeMs: 0, range });
  const { right, leftRows } = left.splitAt(key('m'));
  t.equal(leftRows.length, 1);
  t.ok(right.findWriteConflict(key('x'), null));
  right.remove(key('m'), id, 'ranges');
  left.take(right);
  t.ok(left.findWriteConflict(key('b'), null));
  t.equal(left.findWriteConflict(key('x'), null), null);
});
