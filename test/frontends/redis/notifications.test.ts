import { join } from 'node:path';
import t from 'tap';
import { SkerryClient } from '../../../src/client/index.js';
import { commands } from '../../../src/frontends/redis/commands/index.js';
import { expiryIndexRows } from '../../../src/frontends/redis/data/rows.js';
import { eventRules } from '../../../src/frontends/redis/notifications/command_events.js';
import { until } from '../../placement/support/running_members.js';
import { assertRejects } from '../../support/assertions.js';
import { exchangesOf, replayEvents } from './recorded.js';
import { redisFor, serveRedis } from './support.js';
import { WireClient } from './wire_client.js';

const { cluster, connect, ports } = await redisFor(t, {}, 2);
const [redis, other] = [connect(), connect(ports[1])];
const setting = 'notify-keyspace-events';

/** Returns a list that receives the messages of the matching channels. */
async function listen(pattern: string): Promise<string[]> {
  const heard: string[] = [];
  const subscriber = connect(ports[1]);
  subscriber.on('pmessage', (_pattern, channel: string, message: string) => heard.push(`${channel} ${message}`));
  await subscriber.psubscribe(pattern);
  return heard;
}

t.test('every command that writes has a rule for its events', async (t) => {
  const writes = Object.entries(commands).filter(([, { access }]) => access !== 'read');
  t.strictSame(
    writes.map(([name]) => name).filter((name) => eventRules[name] === undefined),
    [],
  );
});

t.test('a subscriber on another store receives the events of Redis', async (t) => {
  const recorded = exchangesOf(join('test', 'frontends', 'redis', 'keyspace_events.txt'));
  const found = await replayEvents(ports[0] ?? 0, recorded, ports[1]);
  for (const [at, { command, reply }] of recorded.entries()) t.equal(found[at]?.reply, reply, command);
});

t.test('the setting applies to all stores, also to one that starts later', async (t) => {
  await assertRejects(t, redis.config('SET', setting, 'Km'), { message: /Invalid event class character/ });
  await redis.config('SET', setting, 'E$Kg');
  t.strictSame(await other.config('GET', 'notify*'), [setting, 'g$KE']);
  const late = await serveRedis(cluster, 3);
  const client = new WireClient(late.port);
  t.equal(await client.call('CONFIG', 'GET', setting), `*2 $22 ${setting} $4 g$KE`);
  client.close();
  await late.close();
});

t.test('a script that fails publishes nothing, and a blocked pop publishes its event', async (t) => {
  await redis.config('SET', setting, 'KA');
  const heard = await listen('__keyspace@0__:job*');
  await t.rejects(redis.eval("redis.call('SET', 'job', 1) error('failed')", 0), /user_script:1: failed/);
  const popped = connect().blpop('jobs', 0);
  await until('it waits', async () => (await redis.info('clients')).includes('blocked_clients:1\r'));
  await redis.rpush('jobs', 'a');
  await popped;
  await until('the events arrive', () => heard.length >= 3);
  t.strictSame(
    heard,
    ['rpush', 'lpop', 'del'].map((name) => `__keyspace@0__:jobs ${name}`),
  );
});

t.test('exactly the keys that expire are reported, each once', async (t) => {
  const client = await SkerryClient.connect({ ...cluster.connection, keyspace: 'redis' });
  t.teardown(() => client.close());
  const hourMs = 3_600_000;
  await redis.config('SET', setting, '');
  await redis.set('earlier', 1, 'PX', hourMs);
  const heard = await listen('__keyevent@*:expired');
  await redis.config('SET', setting, 'Ex');
  const indexed = (): Promise<number> =>
    client.count({ prefix: expiryIndexRows, below: Buffer.concat([expiryIndexRows, Buffer.of(16)]) });
  await until('the existing key is indexed', async () => (await indexed()) === 1);
  const names = ['deleted', 'overwritten', 'persisted', 'renamed', 'moved'];
  await Promise.all(names.map((name) => other.set(name, 1, 'PX', hourMs)));
  await redis.multi().rpush('emptied', 1).pexpire('emptied', hourMs).select(2).set('flushed', 1, 'PX', hourMs).exec();
  await redis.flushdb();
  await redis.select(0);
  await Promise.all([redis.del('deleted'), redis.set('overwritten', 2), redis.persist('persisted')]);
  await Promise.all([redis.lpop('emptied'), redis.rename('renamed', 'target'), redis.move('moved', 1)]);
  await redis.swapdb(1, 3);
  t.equal(await indexed(), 3, 'earlier, target and moved');
  await other.multi().pexpire('earlier', 50).pexpire('target', 50).select(3).pexpire('moved', 50).select(0).exec();
  await redis.multi().hset('hash', 'a', 1).pexpire('hash', 50).exec();
  await until('the index is empty', async () => (await indexed()) === 0 && heard.length >= 4);
  const expected = ['0__:expired earlier', '0__:expired hash', '0__:expired target', '3__:expired moved'];
  t.strictSame(
    heard.sort(),
    expected.map((text) => `__keyevent@${text}`),
  );
  await redis.set('later', 1, 'PX', hourMs);
  await redis.config('SET', setting, '');
  t.equal(await client.count({ prefix: expiryIndexRows }), 0);
});
