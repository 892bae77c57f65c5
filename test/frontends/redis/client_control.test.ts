import { once } from 'node:events';
import { createConnection } from 'node:net';
import t, { type Test } from 'tap';
import { until } from '../../placement/support/running_members.js';
import { assertRejects } from '../../support/assertions.js';
import { blocked, redisFor } from './support.js';
import { WireClient } from './wire_client.js';

const { connect, ports } = await redisFor(t, {}, 2);
const redis = connect();

function wireClient(t: Test, port = ports[0]): WireClient {
  const client = new WireClient(port ?? 0);
  t.teardown(() => client.close());
  return client;
}

t.test('CLIENT UNBLOCK ends the wait of a client at any store', async (t) => {
  await redis.xgroup('CREATE', 'events', 'group', '$', 'MKSTREAM');
  for (const port of ports) {
    const [client, observer] = [wireClient(t, port), connect(port)];
    const id = (await client.call('CLIENT', 'ID')).slice(1);
    for (const [command, reason, reply] of [
      ['BLPOP jobs 0', [], '*-1'],
      ['XREADGROUP GROUP group me BLOCK 0 STREAMS events >', ['timeout'], '*-1'],
      ['BLMOVE jobs done LEFT LEFT 0', ['error'], '-UNBLOCKED client unblocked via CLIENT UNBLOCK'],
    ] as const) {
      client.write(`${command}\r\nECHO next\r\n`);
      await blocked(observer, 1);
      t.equal(await redis.call('CLIENT', 'UNBLOCK', id, ...reason), 1);
      t.strictSame([await client.next(), await client.next()], [reply, '$4 next']);
      t.equal(await redis.call('CLIENT', 'UNBLOCK', id), 0, 'it is no longer blocked');
    }
  }
  await redis.rpush('jobs', 'a');
  t.equal(await redis.llen('jobs'), 1, 'an unblocked client takes nothing');
  t.equal(await redis.call('CLIENT', 'UNBLOCK', 7), 0);
  await assertRejects(t, redis.call('CLIENT', 'UNBLOCK', 'me'), { message: /^ERR value is not an integer/ });
  await assertRejects(t, redis.call('CLIENT', 'UNBLOCK', 7, 'now'), { message: /should be TIMEOUT or ERROR$/ });
});

t.test('CLIENT REPLY OFF suppresses replies and errors until ON or RESET', async (t) => {
  const client = wireClient(t);
  for (const [end, reply] of [
    ['CLIENT REPLY ON', '+OK'],
    ['RESET', '+RESET'],
  ]) {
    client.write('CLIENT REPLY OFF\r\nSET count 1\r\nUNKNOWN\r\nCLIENT REPLY SKIP\r\nPING\r\n');
    client.write(`MULTI\r\nINCR count\r\nEXEC\r\nBLPOP none 0.001\r\n${end}\r\nGET count\r\n`);
    t.strictSame([await client.next(), await client.next()], [reply, '$1 2']);
  }
  t.equal(await client.call('CLIENT', 'REPLY', 'LATER'), '-ERR syntax error');
});

t.test('CLIENT REPLY SKIP suppresses only the next reply', async (t) => {
  const client = wireClient(t);
  client.write('SET count 5\r\nCLIENT REPLY SKIP\r\nCLIENT REPLY SKIP\r\nINCR count\r\nINCR count\r\n');
  t.strictSame([await client.next(), await client.next()], ['+OK', ':7']);
});

t.test('a client without replies still receives confirmations and messages of Pub/Sub', async (t) => {
  const client = wireClient(t);
  client.send('CLIENT', 'REPLY', 'OFF');
  t.equal(await client.call('SUBSCRIBE', 'news'), '*3 $9 subscribe $4 news :1');
  await redis.publish('news', 'a');
  t.equal(await client.next(), '*3 $7 message $4 news $1 a');
  t.equal(await client.call('PUNSUBSCRIBE'), '*3 $12 punsubscribe $-1 :1');
});

t.test('closes the connection of a client that keeps sending after a protocol error or QUIT', async (t) => {
  for (const [request, reply] of [
    ['*x\r\n', '-ERR Protocol error: invalid multibulk length\r\n'],
    ['QUIT\r\n', '+OK\r\n'],
  ] as const) {
    const socket = createConnection({ host: '127.0.0.1', port: ports[0] ?? 0, allowHalfOpen: true });
    t.teardown(() => socket.destroy());
    const errors: Error[] = [];
    socket.on('error', (error) => errors.push(error));
    socket.write(request);
    t.equal(String(await once(socket, 'data')), reply);
    await until('a write fails', () => {
      socket.write('more');
      return errors.length > 0;
    });
  }
});
