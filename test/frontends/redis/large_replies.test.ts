import { once } from 'node:events';
import { connect } from 'node:net';
import t from 'tap';
import { unreadRepliesMax } from '../../../src/frontends/redis/limits.js';
import { until } from '../../placement/support/running_members.js';
import { redisFor } from './support.js';

const value = Buffer.alloc(1024 * 1024);
const count = unreadRepliesMax / value.length + 32;
const reads = 'GET large\r\n'.repeat(count);

t.test('pipelined reads whose replies exceed the limit of unread replies', async (t) => {
  const cluster = await redisFor(t, {}, 2);
  const redis = cluster.connect();
  await redis.set('large', value);

  await t.test('are all answered, by the store with the key and by another one', async (t) => {
    for (const port of cluster.ports) {
      const socket = connect({ port, host: '127.0.0.1' });
      await once(socket.end(reads).resume(), 'close');
      t.equal(socket.bytesRead, count * (`$${value.length}\r\n\r\n`.length + value.length));
    }
  });

  await t.test('do not hold back the later writes of a client that closes without reading', async (t) => {
    for (const writes of ['SET last 1\r\n', 'MULTI\r\nSET last 1\r\nEXEC\r\n']) {
      const socket = connect({ port: cluster.ports[0] ?? 0, host: '127.0.0.1' });
      socket.write(reads + writes);
      await once(socket, 'readable');
      socket.destroy();
      await t.resolves(until('the write is applied', async () => (await redis.del('last')) === 1));
    }
  });
});
