import { Redis } from 'ioredis';
import t from 'tap';
import { unrestricted } from '../../../src/access/authenticator.js';
import { startCluster } from '../../../src/testing/index.js';
import { until } from '../../placement/support/running_members.js';
import { assertRejects } from '../../support/assertions.js';
import { followServerSockets } from '../../support/server_sockets.js';
import { redisFor, serveRedis } from './support.js';
import { WireClient } from './wire_client.js';

t.test('a closing store finishes requests in progress and disconnects blocked clients', async (t) => {
  const cluster = await startCluster();
  t.teardown(() => cluster.stop());
  let handled = (): void => undefined;
  const admit = (): typeof unrestricted => {
    handled();
    return unrestricted;
  };
  const server = await serveRedis(cluster, 1, { admit });
  const connect = (): Redis => {
    const client = new Redis({ port: server.port, host: '127.0.0.1', maxRetriesPerRequest: 0, protocol: 2 });
    client.on('error', () => undefined);
    t.teardown(() => client.disconnect());
    return client;
  };
  const [counting, waiting] = [connect(), connect()];
  // Any reply, even a null one, would end a wait that the client could continue on another store.
  const waited = assertRejects(t, waiting.blpop('jobs', 0), { name: 'MaxRetriesPerRequestError' });
  await until('it waits', async () => (await counting.info('clients')).includes('blocked_clients:1\r'));
  const closed = new Promise<void>((resolve) => {
    handled = () => resolve(Promise.resolve().then(() => server.close()));
  });
  t.equal(await counting.incr('count'), 1);
  await waited;
  await closed;
});

t.test('a closing store runs the rest of a pipeline whose client has left', async (t) => {
  const { cluster, connect } = await redisFor(t);
  const cases = [
    { key: 'ended', count: 5, commands: 'MULTI\r\nINCR ended\r\nEXEC\r\n' },
    { key: 'reset', count: 5, commands: 'MULTI\r\nINCR reset\r\nEXEC\r\n' },
    { key: 'queued', count: 300, commands: 'INCR queued\r\n' },
  ];
  for (const { key, count, commands } of cases) {
    const server = await serveRedis(cluster, 1);
    const accepted = followServerSockets(t, server.port);
    const client = new WireClient(server.port);
    await client.call('PING');
    const [socket] = accepted;
    const closed = new Promise<void>((resolve) => {
      if (key !== 'ended') socket?.once('data', () => socket.destroy());
      socket?.once(key === 'ended' ? 'data' : 'close', () => resolve(server.close()));
    });
    client.write(commands.repeat(count));
    client.end();
    await closed;
    t.equal(await connect().get(key), String(count), key);
  }
});
