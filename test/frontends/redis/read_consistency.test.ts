import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { SkerryClient } from '../../../src/client/index.js';
import { commands } from '../../../src/frontends/redis/commands/index.js';
import { RowTransaction } from '../../../src/frontends/redis/data/row_transaction.js';
import { Keys } from '../../../src/frontends/redis/data/keys.js';
import { redisFor } from './support.js';
import { furtherTest } from '../../support/rounds.js';

furtherTest(t, 'a command or transaction reads a consistent snapshot while another store writes', async (t) => {
  const { connect, ports } = await redisFor(t, {}, 3);
  const [writer, reader] = [connect(), connect(ports[1])];
  const write = (value: number): Promise<unknown> =>
    writer.multi().mset({ a: value, b: value, c: value }).hset('{a}h', 'x', value, 'y', value).exec();
  await write(0);
  const torn: unknown[] = [];
  let isOver = false;
  const writes = (async () => {
    for (let value = 1; !isOver; value++) await write(value);
  })();
  for (let at = 0; at < 100; at++) {
    const strings = await reader.mget('a', 'b', 'c');
    const fields = await reader.hmget('{a}h', 'x', 'y');
    const replies = (await reader.multi().get('a').hget('{a}h', 'x').hget('{a}h', 'y').exec()) ?? [];
    const found = [strings, fields, replies.map(([, value]) => value)];
    if (found.some((values) => new Set(values).size > 1)) torn.push(found);
  }
  isOver = true;
  await writes;
  t.strictSame(torn, []);
});

t.test('reads of an element and of the metadata of its key are validated together, in either order', async (t) => {
  const { cluster, connect } = await redisFor(t);
  const redis = connect();
  const client = await SkerryClient.connect({ ...cluster.connection, keyspace: 'redis' });
  t.teardown(() => client.close());
  const key = Buffer.from('h');
  await redis.hset('h', 'field', 0);
  /** Returns whether these commands commit as one transaction if the key changes after it was read. */
  const areOneMoment = async (...names: readonly string[]): Promise<boolean> => {
    let attempts = 0;
    await client.transaction(async (transaction) => {
      const tx = new RowTransaction(transaction, { discard: () => undefined });
      const keys = new Keys(tx, nodeRuntime());
      await keys.prepare([key]);
      if (++attempts === 1) await redis.hincrby('h', 'field', 1);
      tx.begin();
      for (const name of names) {
        const { run } = must(commands[name], name);
        await run(keys, [key, Buffer.from('field')], { authorize: () => undefined });
      }
      tx.end();
    });
    return attempts === 1;
  };
  t.equal(await areOneMoment('HGET', 'HLEN'), false);
  t.equal(await areOneMoment('HLEN', 'HGET'), false);
  t.equal(await areOneMoment('HGET', 'HGET'), false);
  // A single read is always consistent, so it is not validated.
  t.equal(await areOneMoment('HGET'), true);
  t.equal(await areOneMoment('HLEN', 'HLEN'), true);
});
