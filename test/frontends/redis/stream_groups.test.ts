import type { Redis } from 'ioredis';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { SkerryClient } from '../../../src/client/index.js';
import { decodeHead, encodeHead } from '../../../src/frontends/redis/data/head.js';
import { allDatabaseRows, keyRow } from '../../../src/frontends/redis/data/rows.js';
import { rowsInPlaceMax } from '../../../src/frontends/redis/limits.js';
import { until } from '../../placement/support/running_members.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { redisFor } from './support.js';
import { furtherTest } from '../../support/rounds.js';

const { cluster, connect, ports } = await redisFor(t, {}, 2);
const [redis, other] = [connect(), connect(ports[1])];
const range = (length: number, from = 1): string[] => Array.from({ length }, (_, at) => `${from + at}-0`);

t.afterEach(() => redis.flushall());

function fill(key: string, count: number): Promise<unknown> {
  return Promise.all(range(count).map((id, at) => redis.xadd(key, id, 'a', at + 1)));
}

/** Returns the ids that XREADGROUP delivers from one stream. */
async function readIds(client: Redis, consumer: string, ...options: (string | number)[]): Promise<string[]> {
  const reply = (await client.call('XREADGROUP', 'GROUP', 'g', consumer, ...options)) as [[string, [string][]]] | null;
  return reply?.[0][1].map(([id]) => id) ?? [];
}

async function pendingIds(key: string, ...consumer: string[]): Promise<string[]> {
  return ((await redis.call('XPENDING', key, 'g', '-', '+', 1e6, ...consumer)) as [string][]).map(([id]) => id);
}

/** Waits until `count` consumers are registered, which a read does before it blocks. */
function untilConsumers(count: number): Promise<unknown> {
  return until('they block', async () => ((await redis.xinfo('CONSUMERS', 's', 'g')) as unknown[]).length === count);
}

t.test('blocked consumers on two stores receive each entry once, and every group receives all', async (t) => {
  await redis.xgroup('CREATE', 's', 'g', '$', 'MKSTREAM');
  await redis.xgroup('CREATE', 's', 'second', '$');
  const reads = range(6).map((name, at) =>
    readIds(connect(ports[at % 2]), name, 'COUNT', 1, 'BLOCK', 0, 'STREAMS', 's', '>'),
  );
  const second = connect().call('XREADGROUP', 'GROUP', 'second', 'c', 'COUNT', 1, 'BLOCK', 0, 'STREAMS', 's', '>');
  await untilConsumers(6);
  for (const id of range(6)) await other.xadd('s', id, 'a', 'b');
  t.strictSame((await Promise.all(reads)).flat().sort(), range(6));
  assertMatch(t, await second, [['s', [['1-0', ['a', 'b']]]]]);
  const rest = await redis.call('XREADGROUP', 'GROUP', 'second', 'c', 'STREAMS', 's', '>');
  assertMatch(t, rest, [
    [
      's',
      range(6)
        .slice(1)
        .map((id) => [id, ['a', 'b']]),
    ],
  ]);
  t.strictSame(await pendingIds('s'), range(6));
});

furtherTest(t, 'a blocked consumer wakes when its group is rewound, and fails when the group is gone', async (t) => {
  const noGroup = /^NOGROUP No such key 's' or consumer group 'g' in XREADGROUP/;
  const changes: [command: string, outcome: RegExp][] = [
    ['XGROUP SETID s g 0', /^1-0$/],
    ['XGROUP DESTROY s g', noGroup],
    ['DEL s', noGroup],
    ['PEXPIRE s 20', noGroup],
    ['RENAME s t', noGroup],
    ['FLUSHALL', noGroup],
    ['SET s text', /^WRONGTYPE/],
  ];
  const reader = connect();
  for (const [command, outcome] of changes) {
    await redis.multi().del('s').xadd('s', '1-0', 'a', 'b').xgroup('CREATE', 's', 'g', '$').exec();
    const read = readIds(reader, 'c', 'BLOCK', 0, 'STREAMS', 's', '>').then(
      String,
      (error: unknown) => (error as Error).message,
    );
    await untilConsumers(1);
    const [name = '', ...args] = command.split(' ');
    await other.call(name, ...args);
    assertMatch(t, await read, outcome, command);
  }
});

furtherTest(t, 'pending entries in many blocks agree with a model', async (t) => {
  await fill('s', 600);
  await redis.xgroup('CREATE', 's', 'g', 0);
  const owners = new Map((await readIds(redis, 'a', 'STREAMS', 's', '>')).map((id) => [id, 'a']));
  let seed = 1;
  const random = (below: number): number => (seed = (seed * 48_271) % 2_147_483_647) % below;
  for (let step = 0; step < 25; step++) {
    const density = 1 + random(10);
    const ids = range(1 + random(200), 1 + random(400)).filter((_id, at) => at === 0 || random(10) < density);
    const owner = ['a', 'b'][random(4)];
    if (owner === undefined) {
      t.equal(await redis.xack('s', 'g', ...ids), ids.filter((id) => owners.delete(id)).length);
    } else {
      t.strictSame(await redis.call('XCLAIM', 's', 'g', owner, 0, ...ids.reverse(), 'FORCE', 'JUSTID'), ids);
      for (const id of ids) owners.set(id, owner);
    }
    const all = range(600).filter((id) => owners.has(id));
    const ofB = all.filter((id) => owners.get(id) === 'b');
    t.strictSame([String(await pendingIds('s')), String(await pendingIds('s', 'b'))], [String(all), String(ofB)]);
    t.strictSame((await redis.xpending('s', 'g')).slice(0, 3), [all.length, all[0], all.at(-1)]);
  }
});

furtherTest(t, 'groups survive a trim that copies the stream, and leave no rows behind', async (t) => {
  const client = await SkerryClient.connect({ ...cluster.connection, keyspace: 'redis' });
  t.teardown(() => client.close());
  const count = rowsInPlaceMax + 10;
  await fill('s', count);
  await redis.xgroup('CREATE', 's', 'g', 0);
  t.equal((await readIds(redis, 'a', 'STREAMS', 's', '>')).length, count);
  t.ok((await client.count(allDatabaseRows)) < count * 1.1, 'pending entries share rows');
  t.equal(await redis.xtrim('s', 'MAXLEN', 1), count - 1);
  t.equal(String(await pendingIds('s', 'a')), String(range(count)));
  const [cursor, claimed, deleted] = await redis.xautoclaim('s', 'g', 'b', 0, 0, 'COUNT', count - 100, 'JUSTID');
  t.strictSame([cursor, claimed, String(deleted)], [`${count - 99}-0`, [], String(range(count - 100))]);
  await redis.copy('s', 't');
  t.equal(await redis.xgroup('DELCONSUMER', 't', 'g', 'a'), 100);
  t.equal(await redis.xgroup('DESTROY', 's', 'g'), 1);
  await redis.del('t');
  await until('the key and its entry remain', async () => (await client.count(allDatabaseRows)) === 2);
});

t.test('XINFO and XPENDING report counters and times', async (t) => {
  await fill('s', 3);
  await redis.xgroup('CREATE', 's', 'g', 0);
  await readIds(redis, 'a', 'COUNT', 1, 'STREAMS', 's', '>');
  await redis.xdel('s', '2-0');
  await redis.call('XCLAIM', 's', 'g', 'a', 0, '1-0', 'TIME', 5_000, 'RETRYCOUNT', 7);
  await readIds(redis, 'a', 'STREAMS', 's', '1');
  const entries = [1, 3].map((at) => [`${at}-0`, ['a', String(at)]]);
  const summary = ['length', 2, 'radix-tree-keys', 1, 'radix-tree-nodes', 2, 'last-generated-id', '3-0'];
  summary.push('max-deleted-entry-id', '2-0', 'entries-added', 3, 'recorded-first-entry-id', '1-0');
  t.strictSame(await redis.xinfo('STREAM', 's'), [
    ...summary,
    'groups',
    1,
    'first-entry',
    entries[0],
    'last-entry',
    entries[1],
  ]);
  const consumer = [
    'name',
    'a',
    'seen-time',
    Number,
    'active-time',
    Number,
    'pel-count',
    1,
    'pending',
    [['1-0', 5_000, 7]],
  ];
  const position = ['last-delivered-id', '1-0', 'entries-read', 1, 'lag', null];
  const group = [
    'name',
    'g',
    ...position,
    'pel-count',
    1,
    'pending',
    [['1-0', 'a', 5_000, 7]],
    'consumers',
    [consumer],
  ];
  assertMatch(t, await redis.xinfo('STREAM', 's', 'FULL'), [...summary, 'entries', entries, 'groups', [group]]);
  assertMatch(t, await redis.xpending('s', 'g', 'IDLE', 1e12, '-', '+', 5), [['1-0', 'a', Number, 7]]);
  await redis.xgroup('CREATECONSUMER', 's', 'g', 'b');
  assertMatch(t, await redis.xinfo('CONSUMERS', 's', 'g'), [
    ['name', 'a', 'pending', 1, 'idle', Number, 'inactive', Number],
    ['name', 'b', 'pending', 0, 'idle', Number, 'inactive', -1],
  ]);
});

t.test('names that do not fit into a row are rejected', async (t) => {
  const tooLong = { message: 'ERR the key, group name and consumer name can have at most 4044 bytes together' };
  await fill('s', 1);
  await assertRejects(t, redis.xgroup('CREATE', 's', 'g'.repeat(70_000), 0), tooLong);
  await redis.xgroup('CREATE', 's', 'g', 0);
  await assertRejects(t, readIds(redis, 'c'.repeat(4_043), 'STREAMS', 's', '>'), tooLong);
  t.strictSame(await readIds(redis, 'c'.repeat(4_042), 'STREAMS', 's', '>'), ['1-0']);
});

t.test('a stream that was stored without its state gets groups', async (t) => {
  await fill('s', 3);
  await redis.xdel('s', 1);
  await using client = await SkerryClient.connect({ ...cluster.connection, keyspace: 'redis' });
  const row = keyRow(Buffer.from('s'), 0);
  const { value, tag } = must(await client.getEntry(row), 'the head');
  await client.set(row, encodeHead({ ...decodeHead(value), streamState: undefined }), { tag });
  await assertRejects(t, redis.xadd('s', 3, 'a', 'b'), { message: /equal or smaller/ });
  await redis.xgroup('CREATE', 's', 'g', 0);
  assertMatch(t, await redis.xinfo('GROUPS', 's'), [{ 10: 'lag', 11: 2 }]);
  t.strictSame(await readIds(redis, 'a', 'STREAMS', 's', '>'), range(2, 2));
  await redis.xtrim('s', 'MAXLEN', 0);
  t.strictSame(await pendingIds('s'), range(2, 2));
});
