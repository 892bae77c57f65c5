import t, { type Test } from 'tap';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import { Dictionary, noValue } from '../../../src/frontends/redis/data/dictionary.js';
import { RowTransaction } from '../../../src/frontends/redis/data/row_transaction.js';
import { Keys } from '../../../src/frontends/redis/data/keys.js';
import { allDatabaseRows, areaStart, keyOfRow } from '../../../src/frontends/redis/data/rows.js';
import {
  rowsInPlaceMax,
  scannedRowsMax,
  sweepIntervalMs,
  writeAheadMsMax,
} from '../../../src/frontends/redis/limits.js';
import { sweepStep } from '../../../src/frontends/redis/garbage.js';
import type { TestCluster } from '../../../src/testing/index.js';
import { until } from '../../placement/support/running_members.js';
import { assertRejects } from '../../support/assertions.js';
import { redisFor } from './support.js';
import { furtherTest } from '../../support/rounds.js';

/** Connects to the keyspace that holds the Redis data. */
async function clientOf(t: Test, cluster: TestCluster): Promise<KeyspaceClient> {
  const client = await KeyspaceClient.connect({ ...cluster.connection, keyspace: 'redis' });
  t.teardown(() => client.close());
  return client;
}

async function countElements(client: KeyspaceClient): Promise<number> {
  let count = 0;
  const range = { ...allDatabaseRows, keysOnly: true };
  for await (const { key } of client.scan(range)) if (keyOfRow(key) === null) count++;
  return count;
}

t.test('removes the elements of keys that are deleted, expired or overwritten by a string', async (t) => {
  const { cluster, connect } = await redisFor(t);
  const redis = connect();
  const client = await clientOf(t, cluster);
  const elements = (): Promise<number> => countElements(client);
  const many = Array.from({ length: scannedRowsMax + 1 }, (_, at) => String(at));
  await redis.rpush('deleted', ...many);
  await redis.del('deleted');
  await until('the list is removed', async () => (await elements()) === 0);
  for (const key of ['{same}a', '{same}b', 'other']) await redis.hset(key, { one: 1, two: 2 });
  await redis.sadd('large', ...many);
  await redis.hset('stays', { one: 1, two: 2 });
  await redis.zadd('{same}stays', 1, 'one');
  await redis.set('other', 'a string');
  for (const key of ['{same}a', '{same}b', 'large']) await redis.pexpire(key, 20_000);
  t.equal(await elements(), 6 + many.length + 4);
  // If a sweep fails, the next one catches up.
  await until('only the elements of two keys are left', async () => {
    await cluster.advance(sweepIntervalMs);
    return (await elements()) === 4;
  });
  t.strictSame(await redis.hgetall('stays'), { one: '1', two: '2' });
  t.strictSame(await redis.zrange('{same}stays', 0, -1), ['one']);
});

furtherTest(t, 'the sweep tells the collections of different databases apart', async (t) => {
  const { cluster, connect } = await redisFor(t);
  const redis = connect();
  const client = await clientOf(t, cluster);
  for (const database of [0, 1, 15]) {
    await redis.select(database);
    await redis.sadd('set', 'a', 'b');
    if (database === 1) await redis.set('set', 'a string');
  }
  await until('only the elements of two sets are left', async () => {
    await cluster.advance(sweepIntervalMs);
    return (await countElements(client)) === 4;
  });
  t.strictSame((await redis.smembers('set')).sort(), ['a', 'b']);
});

furtherTest(
  t,
  'writes the elements of a large collection ahead of its key, and removes them if the commit fails',
  async (t) => {
    const { cluster, connect } = await redisFor(t);
    const redis = connect();
    const client = await clientOf(t, cluster);
    const names = Array.from({ length: rowsInPlaceMax + 1 }, (_, at) => Buffer.from(String(at)));
    const runtime = cluster.connection.runtime ?? nodeRuntime();
    const failing = client.transaction(async (transaction) => {
      const tx = new RowTransaction(transaction, { discard: () => undefined, writeAheadClient: client });
      await tx.runAtomically(async () => {
        const set = await Dictionary.open(new Keys(tx, runtime), Buffer.from('s'), 'set');
        await set.put(names.map((name) => ({ name, value: noValue })));
        set.save();
        return null;
      });
      await tx.flush();
      await redis.set('s', 'came first');
      throw new Error('no commit');
    });
    await assertRejects(t, failing, { message: 'no commit' });
    const removed: Buffer[] = [];
    for (let from: Buffer | null = areaStart(0, 0); from !== null;) {
      from = await sweepStep(client, from, (elements) => removed.push(elements));
    }
    t.strictSame(removed, [], 'a commit may still come');
    t.equal(await countElements(client), names.length + 1);
    await until('they are removed once the mark has expired', async () => {
      await cluster.advance(Math.max(writeAheadMsMax, sweepIntervalMs));
      return (await countElements(client)) === 0;
    });
    t.equal(await redis.get('s'), 'came first');
  },
);
