import { type AddressInfo, createServer, type Socket } from 'node:net';
import t from 'tap';
import { SkerryClient } from '../../../src/client/index.js';
import { nodeRow } from '../../../src/frontends/redis/data/rows.js';
import { unreadBytesMax } from '../../../src/frontends/redis/limits.js';
import { until } from '../../placement/support/running_members.js';
import { redisFor } from './support.js';
import { WireClient } from './wire_client.js';

t.test('messages reach the subscribers on all stores in order', async (t) => {
  const { connect, ports } = await redisFor(t, {}, 3);
  const [one, two, three] = ports.map((port) => connect(port));
  if (one === undefined || two === undefined || three === undefined) return;
  const heard: string[] = [];
  const over = new Promise<void>((resolve) => {
    two.on('message', (channel: string, message: string) => {
      heard.push(`${channel} ${message}`);
      if (message === 'over') resolve();
    });
  });
  const pattern = new Promise((resolve) => three.on('pmessage', (...message: unknown[]) => resolve(message)));
  await two.subscribe('news', 'other');
  await three.psubscribe('n?ws');
  t.strictSame(await Promise.all(['a', 'b', 'over'].map((message) => one.publish('news', message))), [2, 2, 2]);
  await over;
  t.strictSame(heard, ['news a', 'news b', 'news over']);
  t.strictSame(await pattern, ['n?ws', 'news', 'a']);
  t.strictSame(await one.pubsub('NUMSUB', 'news', 'none'), ['news', 1, 'none', 0]);
  t.strictSame((await one.pubsub('CHANNELS')).sort(), ['news', 'other']);
  t.equal(await one.pubsub('NUMPAT'), 1);
  for (const redis of [one, connect(ports[2])]) {
    t.equal(await redis.eval("return redis.call('publish', 'news', 'x')", 0), 2, 'a script counts all receivers');
    t.strictSame(await redis.multi().publish('news', 'x').publish('none', 'x').publish('news', 'x').exec(), [
      [null, 2],
      [null, 0],
      [null, 2],
    ]);
  }
  await two.unsubscribe('news');
  t.equal(await one.publish('news', 'x'), 1);
});

t.test('a transaction and a script publish once their changes are durable', async (t) => {
  const redis = (await redisFor(t)).connect();
  const listener = redis.duplicate();
  t.teardown(() => listener.disconnect());
  const heard: string[] = [];
  const over = new Promise<void>((resolve) => {
    listener.on('message', (_channel: string, message: string) => {
      heard.push(message);
      if (message === 'script') resolve();
    });
  });
  await listener.subscribe('news');
  t.strictSame(await redis.multi().set('a', 1).publish('news', 'transaction').exec(), [
    [null, 'OK'],
    [null, 1],
  ]);
  await t.rejects(redis.eval("redis.call('publish', 'news', 'never') error('x')", 0), /user_script:1: x/);
  await redis.eval("return redis.call('publish', 'news', 'script')", 0);
  await over;
  t.strictSame(heard, ['transaction', 'script']);
});

t.test('a subscribed client can run other commands with RESP3, but not with RESP2', async (t) => {
  const { connect, ports } = await redisFor(t);
  const redis = connect();
  const clients = [2, 3].map((protocol) => ({ protocol, client: new WireClient(ports[0] ?? 0) }));
  for (const { protocol, client } of clients) {
    t.teardown(() => client.close());
    await client.call('HELLO', String(protocol));
    t.equal(await client.call('SSUBSCRIBE', 'news'), `${protocol === 3 ? '>' : '*'}3 $10 ssubscribe $4 news :1`);
  }
  const [old, young] = clients.map(({ client }) => client);
  t.match(await old?.call('GET', 'a'), /^-ERR Can't execute 'get': only /);
  t.equal(await young?.call('GET', 'a'), '_');
  young?.send('BLPOP', 'list', '0');
  t.equal(await redis.spublish('news', 'x'), 2);
  t.equal(await old?.next(), '*3 $8 smessage $4 news $1 x');
  // The message does not wait for the reply to BLPOP.
  t.equal(await young?.next(), '>3 $8 smessage $4 news $1 x');
  await redis.rpush('list', 'y');
  t.equal(await young?.next(), '*2 $4 list $1 y');
});

t.test('disconnects a subscriber that does not read its messages', async (t) => {
  const { connect, ports } = await redisFor(t);
  const redis = connect();
  const client = new WireClient(ports[0] ?? 0);
  t.teardown(() => client.close());
  await client.call('SUBSCRIBE', 'news');
  client.pause();
  const message = Buffer.alloc(1024 * 1024);
  let sentBytes = 0;
  while ((await redis.publish('news', message)) > 0) sentBytes += message.length;
  t.ok(sentBytes > unreadBytesMax);
});

t.test('an unresponsive store delays PUBLISH only briefly and misses the message', async (t) => {
  const { cluster, connect } = await redisFor(t);
  const redis = connect();
  const asked: Socket[] = [];
  const silent = createServer((socket) => asked.push(socket));
  await new Promise<void>((resolve) => silent.listen(0, '127.0.0.1', resolve));
  const client = await SkerryClient.connect({ ...cluster.connection, keyspace: 'redis' });
  t.teardown(() => {
    client.close();
    silent.close();
    for (const socket of asked) socket.destroy();
  });
  await client.set(nodeRow(9), `127.0.0.1:${(silent.address() as AddressInfo).port}`);
  await until('the store is known', async () => (await redis.cluster('INFO')).includes('cluster_known_nodes:2'));
  t.equal(await redis.publish('news', 'x'), 0);
  t.equal(asked.length, 1);
});
