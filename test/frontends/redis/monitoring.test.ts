import { once } from 'node:events';
import type { Redis } from 'ioredis';
import t from 'tap';
import { unrestricted } from '../../../src/access/authenticator.js';
import { Permissions } from '../../../src/access/permissions.js';
import { Permission } from '../../../src/gen/skerry/v1/access.js';
import { censusRestMsMin, scannedRowsMax } from '../../../src/frontends/redis/limits.js';
import { hashToken } from '../../../src/access/token.js';
import { until } from '../../placement/support/running_members.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { redisFor } from './support.js';
import { WireClient } from './wire_client.js';

function userWith(name: string, prefix: string): Permissions {
  const permissions = [Permission.READ, Permission.WRITE];
  const grants = permissions.map((permission) => ({ permission, keyspaceId: 0, prefix: Buffer.from(prefix) }));
  return new Permissions({ name, number: 1 }, grants);
}

const [narrow, wide] = [userWith('narrow', 'app:'), userWith('wide', '')];
const { cluster, connect, ports } = await redisFor(
  t,
  {
    admit: ({ tokenHash }) =>
      tokenHash === null ? unrestricted : { permissions: tokenHash.equals(hashToken('wide')) ? wide : narrow },
  },
  2,
);
const [redis, other] = [connect(), connect(ports[1])];

async function infoFields(client: Redis, ...sections: string[]): Promise<Record<string, string>> {
  const lines = (await client.info(...sections)).matchAll(/^(\w+):(.*)\r$/gm);
  return Object.fromEntries(Array.from(lines, ([, name = '', value = '']) => [name, value]));
}

t.test('ROLE reports a master', async (t) => {
  t.strictSame(await redis.role(), ['master', 0, []]);
});

t.test('CLIENT LIST shows the clients of all stores, with distinct ids', async (t) => {
  const [blocked, subscriber] = [connect(ports[1]), connect(ports[1])];
  await blocked.client('SETNAME', 'worker');
  await blocked.call('CLIENT', 'SETINFO', 'LIB-VER', '1.2');
  const id = await blocked.client('ID');
  const popped = blocked.blpop('jobs', 0);
  await subscriber.subscribe('news');
  await until('it waits', async () => (await infoFields(other, 'clients'))['blocked_clients'] === '1');
  const line = new RegExp(`^id=${id} addr=.* name=worker .* flags=b .* cmd=blpop user=default .* lib-ver=1.2\n$`);
  assertMatch(t, await redis.client('LIST', 'ID', id), line);
  t.match(await redis.client('LIST', 'TYPE', 'PUBSUB'), /^id=.* flags=P db=0 sub=1 .*\n$/);
  const ids = String(await redis.client('LIST')).match(/^id=\d+/gm);
  t.strictSame([ids?.length, new Set(ids).size], [6, 6], 'the links between the stores are not listed');
  await redis.rpush('jobs', 'a');
  await popped;
  await assertRejects(t, redis.call('HELLO', 2, 'SETNAME', 'a\nid=1'), { message: /^ERR Client names cannot contain/ });
});

t.test('CLIENT KILL disconnects the matching clients of any store', async (t) => {
  const kills: [filter: (victim: Redis) => Promise<(string | number)[]>, reply: unknown][] = [
    [async (victim) => ['ID', await victim.client('ID')], 1],
    [async (victim) => [/addr=(\S+)/.exec(await victim.client('INFO'))?.[1] ?? ''], 'OK'],
    [(victim) => victim.auth('wide').then(() => ['USER', 'wide', 'TYPE', 'normal']), 1],
  ];
  for (const [filterFor, reply] of kills) {
    const victim = connect(ports[1]);
    const filter = await filterFor(victim);
    const closed = once(victim, 'close');
    t.equal(await redis.call('CLIENT', 'KILL', ...filter), reply);
    await closed;
    victim.disconnect();
  }
  await assertRejects(t, redis.client('KILL', '127.0.0.1:1'), { message: 'ERR No such client' });
  await assertRejects(t, redis.call('CLIENT', 'KILL', 'TYPE', 'normal', 'OTHER', 1), { message: 'ERR syntax error' });
  const self = connect();
  const id = await self.client('ID');
  t.equal(await self.client('KILL', 'ID', id), 0);
  const closed = once(self, 'close');
  t.equal(await self.call('CLIENT', 'KILL', 'ID', id, 'SKIPME', 'NO'), 1);
  await closed;
  self.disconnect();
});

t.test('SLOWLOG keeps the latest slow commands, abbreviated and without tokens', async (t) => {
  await other.config('SET', 'slowlog-log-slower-than', 0, 'slowlog-max-len', 3);
  const client = connect();
  await client.client('SETNAME', 'slow');
  await client.auth('wide');
  await client.set('key', 'v'.repeat(130));
  await client.del(Array.from({ length: 40 }, String));
  const entries = (await redis.slowlog('GET', -1)) as [number, number, number, string[], string, string][];
  assertMatch(t, entries[0], [
    Number,
    Number,
    Number,
    { length: 32, 31: '... (10 more arguments)' },
    /^127.0.0.1:/,
    'slow',
  ]);
  t.strictSame(
    entries.slice(1).map(([, , , request]) => request),
    [
      ['set', 'key', `${'v'.repeat(128)}... (2 more bytes)`],
      ['auth', '(redacted)'],
    ],
  );
  await redis.config('SET', 'slowlog-log-slower-than', -1);
  t.equal(await redis.slowlog('LEN'), 3);
  await redis.slowlog('RESET');
  t.strictSame(await redis.slowlog('GET'), []);
});

t.test('CONFIG SET changes all settings or none', async (t) => {
  await assertRejects(t, redis.config('SET', 'slowlog-max-len', 9, 'maxmemory', 1), {
    message: /cannot change 'maxmemory'/,
  });
  await assertRejects(t, redis.config('SET', 'slowlog-max-len', 1e9), { message: /between 0 and 10000/ });
  t.strictSame(await redis.config('GET', 'slowlog-max-len'), ['slowlog-max-len', '3']);
});

t.test('INFO counts the commands, errors and bytes of its store', async (t) => {
  await redis.config('RESETSTAT');
  const client = new WireClient(ports[0] ?? 0);
  t.teardown(() => client.close());
  for (const words of ['SET a b', 'GET a', 'GET', 'LLEN a', 'OTHER']) await client.call(...words.split(' '));
  const fields = await infoFields(redis, 'stats', 'commandstats', 'errorstats');
  assertMatch(t, fields, {
    total_connections_received: /^1$/,
    total_commands_processed: /^4$/,
    total_error_replies: /^3$/,
    total_net_input_bytes: /^157$/,
    total_net_output_bytes: /^193$/,
    cmdstat_get: /^calls=1,usec=\d+,usec_per_call=[\d.]+,rejected_calls=1,failed_calls=0$/,
    cmdstat_llen: /^calls=1,.*,failed_calls=1$/,
    errorstat_ERR: 'count=2',
    errorstat_WRONGTYPE: 'count=1',
  });
});

t.test('INFO counts the keys of each database', async (t) => {
  await redis.flushall();
  const names = Array.from({ length: scannedRowsMax + 10 }, (_, at) => `{a}${at}`);
  await redis
    .multi()
    .mset(names.flatMap((name) => [name, '']))
    .sadd('{a}set', names)
    .set('z', 1)
    .exec();
  await redis.multi().select(15).set('a', 1, 'EX', 10_000).set('b', 1).select(0).exec();
  const counts = { db0: `keys=${names.length + 2},expires=0,avg_ttl=0`, db15: /^keys=2,expires=1,avg_ttl=\d{7,8}$/ };
  assertMatch(t, await infoFields(redis, 'keyspace'), counts);
  await until('the default sections catch up', async () => {
    // The pause between two counts is a multiple of their duration, so it can be minutes on a busy machine.
    await cluster.advance(censusRestMsMin);
    return (await infoFields(other))['db0'] === counts.db0;
  });
});

t.test('these commands need grants for the whole keyspace', async (t) => {
  const client = connect();
  const call = (command: string): Promise<unknown> => {
    const [name = '', ...args] = command.split(' ');
    return client.call(name, args);
  };
  await client.auth('narrow');
  for (const command of ['CLIENT LIST', 'SLOWLOG GET', 'SKERRY.PEER CLIENTS kill']) {
    await assertRejects(t, call(command), { message: /^NOPERM/ }, command);
  }
  t.notMatch(await client.info(), /Keyspace/);
  await client.auth('wide');
  t.match(await client.info(), /Keyspace/);
  t.equal(await call('CONFIG RESETSTAT'), 'OK');
  for (const command of [
    'CLIENT KILL TYPE normal',
    'CLIENT UNBLOCK 1',
    'SLOWLOG RESET',
    'CONFIG SET slowlog-max-len 1',
  ]) {
    await assertRejects(t, call(command), { message: /^NOPERM .* requires the admin grant/ }, command);
  }
});

t.test('INFO relates the memory in use to its peak', async (t) => {
  const { used_memory: used, used_memory_peak: peak, used_memory_peak_perc: share } = await infoFields(redis, 'memory');
  t.equal(share, `${((100 * Number(used)) / Number(peak)).toFixed(2)}%`);
});
