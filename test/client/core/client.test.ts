import t from 'tap';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { computeHashToken } from '../../../src/model/slot.js';
import { SkerryClient } from '../../../src/client/index.js';
import { batchOpsMax } from '../../../src/client/limits.js';
import { Partitioning } from '../../../src/gen/skerry/v1/meta.js';
import { clusterId, MockServers, type Fault } from '../support/mock_servers.js';
import { errorOf, setUp } from '../support/set_up.js';

for (const storeProtocol of ['tcp', 'grpc'] as const) {
  t.test(`a value that was set is read back, byte for byte, over ${storeProtocol}`, async (t) => {
    const { client } = await setUp(t, {}, { storeProtocol });
    const key = Buffer.from([0, 255, 1, 128]);
    const value = Buffer.from([0, 0, 255, 254]);
    await client.set(key, value);
    t.equal(client.clusterId, clusterId);
    t.strictSame(await client.get(key), value);
    t.strictSame(await client.get(new Uint8Array(key)), value);
    t.equal(await client.exists(key), true);
    await client.set('text', '');
    t.strictSame(await client.get('text'), Buffer.alloc(0), 'an empty value is a value');
    await client.delete(key);
    t.equal(await client.get(key), null);
    t.equal(await client.exists(key), false);
  });

  t.test(`a broken stream is reopened and its operations are retried, over ${storeProtocol}`, async (t) => {
    const { cluster, client } = await setUp(t, {}, { storeProtocol });
    const faults: Fault[] = [() => 'breakAfter', () => 'breakBefore'];
    cluster.fault = (op, storeId) => faults.pop()?.(op, storeId) ?? null;
    await client.set('k', 'v');
    t.equal(faults.length, 0);
    t.strictSame(await client.get('k'), Buffer.from('v'));
    t.strictSame([...cluster.applied.values()], [1], 'it was applied once');
  });
}

t.test('compareAndSwap replaces an expected value, and otherwise returns the current one', async (t) => {
  const { client } = await setUp(t);
  t.strictSame(await client.compareAndSwap('k', null, 'one'), { swapped: true, current: null });
  t.strictSame(await client.compareAndSwap('k', null, 'two'), { swapped: false, current: Buffer.from('one') });
  t.strictSame(await client.compareAndSwap('k', 'one', 'two'), { swapped: true, current: null });
  t.strictSame(await client.compareAndSwap('k', 'two', null), { swapped: true, current: null });
  t.strictSame(await client.compareAndSwap('k', 'two', 'three'), { swapped: false, current: null });
  t.equal(await client.get('k'), null);
});

t.test('operations of one tick are batched into few frames of bounded size', async (t) => {
  // The clock does not advance, because slow responses would shrink the window and thereby the frames.
  const real = nodeRuntime();
  const startMs = real.nowMs();
  const runtime = { ...real, nowMs: () => startMs };
  const { cluster, client } = await setUp(t, { stores: 1, shards: 1 }, { runtime });
  await client.set('first', 'opens the connection and the session');
  const before = client.stats().stores[0]?.frames ?? 0;
  await Promise.all(Array.from({ length: batchOpsMax * 3 }, (_, i) => client.set(`k${i}`, `${i}`)));
  t.equal((client.stats().stores[0]?.frames ?? 0) - before, 3);
  t.equal(cluster.values.size, batchOpsMax * 3 + 1);
});

t.test('batchGet returns values in the requested order across shards, with null for missing keys', async (t) => {
  const { client } = await setUp(t);
  const keys = Array.from({ length: 50 }, (_, i) => `k${i}`);
  await Promise.all(keys.map((key, i) => (i % 3 === 0 ? Promise.resolve() : client.set(key, `v${i}`))));
  const values = await client.batchGet([...keys, 'k1', 'k0']);
  t.strictSame(
    values.map((v) => v?.toString() ?? null),
    [...keys.map((_, i) => (i % 3 === 0 ? null : `v${i}`)), 'v1', null],
  );
  t.strictSame(await client.batchGet([]), []);
});

t.test('batchGet continues after a response that hit the size limit', async (t) => {
  const { cluster, client } = await setUp(t, { pageRows: 3, shards: 2 });
  const keys = Array.from({ length: 20 }, (_, i) => `k${i}`);
  await Promise.all(keys.map((key, i) => (i % 4 === 0 ? Promise.resolve() : client.set(key, key))));
  cluster.operations.length = 0;
  const values = await client.batchGet(keys);
  t.strictSame(
    values.map((v) => v?.toString() ?? null),
    keys.map((key, i) => (i % 4 === 0 ? null : key)),
  );
  t.ok(cluster.operations.length >= 7, `${cluster.operations.length} questions`);
});

t.test('batchWrite writes across shards, and the last write to a key wins', async (t) => {
  const { client } = await setUp(t);
  await client.set('gone', 'x');
  const sets = Array.from({ length: 50 }, (_, i) => ({ type: 'set', key: `k${i}`, value: `v${i}` }) as const);
  t.strictSame(
    await client.batchWrite([...sets, { type: 'delete', key: 'gone' }, { type: 'set', key: 'k7', value: 'again' }]),
    { applied: true },
  );
  t.equal((await client.get('k7'))?.toString(), 'again');
  t.equal((await client.get('k49'))?.toString(), 'v49');
  t.equal(await client.exists('gone'), false);
  t.strictSame(await client.batchWrite([]), { applied: true });
});

t.test('an atomic batch is applied entirely or not at all', async (t) => {
  const { client } = await setUp(t);
  const batch = (expected: string | null) =>
    client.batchWrite(
      [
        { type: 'compareAndSwap', key: '{tag}a', expected, value: 'one' },
        { type: 'set', key: '{tag}b', value: 'two' },
      ],
      { atomic: true },
    );
  t.strictSame(await batch('wrong'), { applied: false });
  t.equal(await client.get('{tag}b'), null);
  t.strictSame(await batch(null), { applied: true });
  t.equal((await client.get('{tag}b'))?.toString(), 'two');
});

t.test('scan walks the shards of a hash keyspace in slot order, page by page', async (t) => {
  const { client } = await setUp(t, { pageRows: 3 });
  const keys = Array.from({ length: 40 }, (_, i) => `k${i}`);
  await Promise.all(keys.map((key) => client.set(key, `value of ${key}`)));
  const rows = [];
  for await (const row of client.scan()) rows.push(row);
  t.strictSame(new Set(rows.map((r) => r.key.toString())), new Set(keys));
  t.equal(rows.length, keys.length);
  const slots = rows.map((r) => computeHashToken(r.key) >> 2);
  t.strictSame(
    slots,
    [...slots].sort((a, b) => a - b),
  );
  t.ok(rows.every((r) => r.value.toString() === `value of ${r.key.toString()}`));
  const backwards = [];
  for await (const row of client.scan({ reverse: true })) backwards.push(row);
  t.strictSame(backwards, [...rows].reverse());
  const limited = [];
  for await (const row of client.scan({ limit: 7 })) limited.push(row);
  t.strictSame(limited, rows.slice(0, 7));
});

t.test('a prefix scan reads every shard, or only one if the prefix has a hash tag', async (t) => {
  const { cluster, client } = await setUp(t);
  for (const key of ['a/1', 'a/2', 'b/1', '{a}1', '{a}2', '{b}1']) await client.set(key, '');
  const found = async (prefix: string): Promise<string[]> => {
    const keys = [];
    for await (const { key } of client.scan({ prefix })) keys.push(key.toString());
    return keys.sort();
  };
  t.strictSame(await found('a/'), ['a/1', 'a/2']);
  cluster.operations.length = 0;
  t.strictSame(await found('{a}'), ['{a}1', '{a}2']);
  t.equal(cluster.operations.length, 1, 'one shard was asked');
  const refused = await errorOf(client.scan({ prefix: 'a/', fullScan: false }).next());
  t.equal(refused.details['reason'], 'NEEDS_FULL_SCAN');
  t.match(refused.message, /fullScan.*hash tag.*ordered keyspace/s, 'it names the cures');
  t.equal(cluster.operations.length, 1, 'no request was sent for it');
  t.equal(
    (await client.scan({ prefix: '{a}', fullScan: false }).next()).done,
    false,
    'a prefix with a hash tag needs no leave',
  );
});

t.test('a scan of an ordered keyspace respects key order and bounds', async (t) => {
  const { client } = await setUp(t, { partitioning: Partitioning.RANGE, splitKeys: ['g', 'p'], pageRows: 2 });
  const keys = Array.from({ length: 26 }, (_, i) => String.fromCharCode(97 + i));
  await Promise.all(keys.map((key) => client.set(key, key)));
  const found = async (options: Parameters<SkerryClient['scan']>[0]): Promise<string> => {
    let text = '';
    for await (const { key } of client.scan(options)) text += key.toString();
    return text;
  };
  t.equal(await found({}), keys.join(''));
  t.equal(await found({ reverse: true }), [...keys].reverse().join(''));
  t.equal(await found({ start: 'e', end: 'i' }), 'efgh');
  t.equal(await found({ start: 'e', end: 'i', reverse: true }), 'hgfe');
  t.equal(await found({ start: 'g', end: 'g' }), '');
  t.equal(await found({ prefix: 'm' }), 'm');
  t.equal(await found({ start: 'y', limit: 5 }), 'yz');
});

t.test('the deadline of a scan applies to all pages, and timeoutMs to each page', async (t) => {
  const real = nodeRuntime();
  let skippedMs = 0;
  const runtime = { ...real, nowMs: () => real.nowMs() + skippedMs, wallMs: () => real.wallMs() + skippedMs };
  const { client } = await setUp(t, {}, { runtime });
  await Promise.all(Array.from({ length: 20 }, (_, i) => client.set(`k${i}`, '')));
  const rowsOf = async (time: { timeoutMs?: number; deadline?: Date }): Promise<number> => {
    let rows = 0;
    for await (const row of client.scan({ pageSize: 1, ...time })) {
      rows += row.key.length > 0 ? 1 : 0;
      skippedMs += 1_000;
    }
    return rows;
  };
  t.equal(await rowsOf({ timeoutMs: 5_000 }), 20);
  t.equal((await errorOf(rowsOf({ deadline: new Date(runtime.wallMs() + 5_000) }))).code, 'DEADLINE_EXCEEDED');
  t.equal(await rowsOf({ deadline: new Date(runtime.wallMs() + 60_000) }), 20);
});

t.test('a scan that is abandoned early leaks nothing', async (t) => {
  const { client } = await setUp(t, { pageRows: 1 });
  await Promise.all(Array.from({ length: 20 }, (_, i) => client.set(`k${i}`, '')));
  for await (const row of client.scan()) {
    t.ok(row.key);
    break;
  }
  await client.set('after', 'x');
  t.equal(client.stats().waiting, 0);
});

t.test('invalid arguments are rejected before anything is sent', async (t) => {
  const { cluster, client } = await setUp(t);
  cluster.operations.length = 0;
  const big = Buffer.alloc(8 * 1024 * 1024 + 1);
  const cases: [string, () => Promise<unknown>][] = [
    ['KEY_EMPTY', () => client.set('', 'x')],
    ['KEY_EMPTY', () => client.batchGet(['a', ''])],
    ['KEY_TOO_LARGE', () => client.get('k'.repeat(4097))],
    ['VALUE_TOO_LARGE', () => client.set('k', big)],
    ['VALUE_TOO_LARGE', () => client.compareAndSwap('k', null, big)],
    ['WRONG_TYPE', () => client.set('k', 5 as unknown as string)],
    ['UNKNOWN_OPTION', () => client.get('k', { timeout: 5 } as object)],
    ['UNKNOWN_VALUE', () => client.get('k', { consistency: 'strong' as 'stale' })],
    ['OUT_OF_RANGE', () => client.get('k', { timeoutMs: 0 })],
    ['OUT_OF_RANGE', () => client.get('k', { deadline: new Date(Number.NaN) })],
    ['OUT_OF_RANGE', () => client.scan({ limit: 0 }).next()],
    ['NEEDS_RANGE_KEYSPACE', () => client.scan({ start: 'a' }).next()],
    ['NEEDS_ATOMIC', () => client.batchWrite([{ type: 'compareAndSwap', key: 'k', expected: null, value: 'x' }])],
    ['BATCH_TOO_LARGE', () => client.batchGet(Array.from({ length: 65_537 }, (_, i) => `${i}`))],
    [
      'BATCH_TOO_LARGE',
      () =>
        client.batchWrite(
          [1, 2, 3].map((i) => ({ type: 'set', key: `{t}${i}`, value: big.subarray(0, 8_000_000) }) as const),
          { atomic: true },
        ),
    ],
  ];
  for (const [reason, attempt] of cases) {
    const error = await errorOf((async () => attempt())());
    t.equal(error.code, 'INVALID_ARGUMENT', reason);
    t.equal(error.details['reason'], reason, error.message);
  }
  t.strictSame(cluster.operations, []);
});

t.test('connect says what is wrong with the given addresses', async (t) => {
  const cluster = await MockServers.start();
  t.teardown(() => cluster.stop());
  const connect = (options: object): Promise<unknown> =>
    SkerryClient.connect({ placement: cluster.placement, connectTimeoutMs: 20_000, ...options });
  const unknown = await errorOf(connect({ keyspace: 'nowhere' }));
  t.equal(unknown.code, 'KEYSPACE_NOT_FOUND');
  t.match(unknown.message, /nowhere/);
  const absent = await errorOf(connect({ placement: '127.0.0.1:1', connectTimeoutMs: 300 }));
  t.equal(absent.code, 'PLACEMENT_UNAVAILABLE');
  t.match(absent.message, /127\.0\.0\.1:1/);
  for (const placement of ['nonsense', 'host:0', 'host:99999', '', 'a:1,b']) {
    t.equal((await errorOf(connect({ placement }))).code, 'INVALID_ARGUMENT', placement);
  }
  t.equal((await errorOf(connect({ keySpace: 'x' }))).details['reason'], 'UNKNOWN_OPTION');
  t.equal((await errorOf(connect({ storeProtocol: 'udp' }))).details['field'], 'storeProtocol');
});
