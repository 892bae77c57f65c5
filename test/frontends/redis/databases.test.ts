import type { Redis } from 'ioredis';
import t from 'tap';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { databaseOfRow, databases, keyRow, slotOf, slotOfRow } from '../../../src/frontends/redis/data/rows.js';
import { scannedRowsMax } from '../../../src/frontends/redis/limits.js';
import { until } from '../../placement/support/running_members.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { redisFor } from './support.js';

const { connect } = await redisFor(t);
const redis = connect();
t.beforeEach(() => redis.flushall());

async function connectTo(database: number): Promise<Redis> {
  const client = connect();
  await client.select(database);
  return client;
}

t.test('database 0 keeps its row format, and a row tells its database and slot', (t) => {
  const key = Buffer.from('foo');
  t.equal(keyRow(key, 0).toString('hex'), 'ff2f9600666f6f');
  for (let database = 0; database < databases; database++) {
    const row = keyRow(key, database);
    t.strictSame([databaseOfRow(row), slotOfRow(row), row.length], [database, slotOf(key), 7]);
  }
  t.end();
});

t.test('databases are isolated, and FLUSHDB clears only the selected one', async (t) => {
  const clients = await Promise.all([0, 1, 2, 15].map(connectTo));
  for (const [at, client] of clients.entries()) {
    await client.set('string', at);
    await client.rpush('list', at);
  }
  await clients[1]?.flushdb();
  t.strictSame(await Promise.all(clients.map((one) => one.get('string'))), ['0', null, '2', '3']);
  t.strictSame(await Promise.all(clients.map((one) => one.lrange('list', 0, -1))), [['0'], [], ['2'], ['3']]);
  await redis.flushdb();
  t.strictSame(await Promise.all(clients.map((one) => one.dbsize())), [0, 0, 2, 2]);
  await redis.flushall();
  t.strictSame(await Promise.all(clients.map((one) => one.dbsize())), [0, 0, 0, 0]);
  await assertRejects(t, redis.call('select', databases), { message: 'ERR DB index is out of range' });
});

t.test('MOVE and COPY carry the elements and the expiry to another database', async (t) => {
  const other = await connectTo(1);
  await redis.hset('hash', { a: 1, b: 2 });
  await redis.expire('hash', 1_000);
  t.equal(await redis.move('hash', 1), 1);
  t.strictSame([await redis.exists('hash'), await other.hgetall('hash')], [0, { a: '1', b: '2' }]);
  t.ok((await other.ttl('hash')) > 0);
  t.equal(await other.copy('hash', 'hash', 'DB', 0), 1);
  t.equal(await redis.move('hash', 1), 0, 'the target exists');
  await assertRejects(t, redis.move('hash', 0), { message: /^ERR source and destination objects are the same/ });
});

t.test('a SELECT in MULTI lasts, and one in a script does not', async (t) => {
  const client = connect();
  await client.multi().set('k', 0).call('select', 2).set('k', 2).exec();
  t.equal(await client.get('k'), '2');
  t.equal(await client.eval("redis.call('select', 0) return redis.call('get', 'k')", 0), '0');
  t.equal(await client.get('k'), '2');
});

t.test('WATCH and blocking commands refer to the database in which they were sent', async (t) => {
  const other = await connectTo(1);
  await other.watch('k');
  await redis.set('k', 1);
  t.not(await other.multi().get('k').exec(), null);
  await other.watch('k');
  await (await connectTo(1)).set('k', 1);
  await other.select(2);
  t.equal(await other.multi().get('k').exec(), null);

  const popped = other.blpop('jobs', 0);
  await until('it is blocked', async () => (await redis.info('clients')).includes('blocked_clients:1\r'));
  await redis.rpush('jobs', 'zero');
  await (await connectTo(2)).rpush('jobs', 'two');
  t.strictSame(await popped, ['jobs', 'two']);
  t.equal(await redis.llen('jobs'), 1);
});

t.test('KEYS, SCAN, DBSIZE and INFO work in transactions and scripts, and see their writes', async (t) => {
  await redis.mset({ old: 1, gone: 1 });
  const replies = await redis.multi().del('gone').hset('new', 'a', 1).dbsize().keys('n*').scan(0).info().exec();
  const [, , size, keys, scanned, info] = replies?.map(([, reply]) => reply) ?? [];
  t.strictSame([size, keys], [2, ['new']]);
  t.strictSame((scanned as [string, string[]])[1].sort(), ['new', 'old']);
  t.match(info, /redis_version:/);
  const clear =
    "for _, key in ipairs(redis.call('keys', '*')) do redis.call('del', key) end return redis.call('dbsize')";
  t.equal(await redis.eval(clear, 0), 0);
  t.equal(await redis.dbsize(), 0);
});

t.test('a scan of all keys passes over small and large collections', async (t) => {
  const names = Array.from({ length: 200 }, (_, at) => `hash${at}`);
  await redis.pipeline(names.map((name) => ['hset', name, 'a', 1, 'b', 2])).exec();
  await redis.sadd('large', ...Array.from({ length: 2 * scannedRowsMax + 1 }, (_, at) => at));
  t.equal(await redis.dbsize(), names.length + 1);
  const found: string[] = [];
  for await (const keys of redis.scanStream({ count: 30 })) found.push(...(keys as string[]));
  t.strictSame(found.sort(), [...names, 'large'].sort());
});

t.test('CLIENT LIST shows the address and the database of a connection', async (t) => {
  const client = await connectTo(7);
  await client.client('SETNAME', 'worker');
  const line = new RegExp(`addr=127.0.0.1:${client.stream.localPort} .*name=worker .* db=7 `);
  assertMatch(t, await redis.client('LIST'), line);
});

t.test('COMMAND INFO reports no key positions for commands on a whole database', async (t) => {
  const described = (await redis.call('COMMAND', 'INFO', 'dbsize', 'scan', 'get')) as unknown[][];
  t.strictSame(
    described.map((one) => one.slice(3, 6).join(' ')),
    ['0 0 0', '0 0 0', '1 1 1'],
  );
});

t.test('a script in a transaction has the same time as the other commands', async (t) => {
  const runtime = nodeRuntime();
  const wallMs = runtime.wallMs.bind(runtime);
  let reads = 0;
  // Every reading of this clock is at least one millisecond later than the previous one.
  runtime.wallMs = () => wallMs() + reads++;
  const client = (await redisFor(t, { runtime })).connect();
  const replies = await client.multi().eval("redis.call('SET', KEYS[1], 'v', 'PX', 10000)", 1, 'k').pttl('k').exec();
  t.strictSame(replies?.[1], [null, 10_000]);
});
