import { randomBytes } from 'node:crypto';
import { createInterface } from 'node:readline';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { SkerryClient, SkerryError } from '../../src/client/index.js';
import { ended, runSkerry, startSkerry } from '../tools/cli/support/run_skerry.js';
import { assertMatch } from '../support/assertions.js';
import { startSilentServer } from '../support/silent_server.js';
import { checkSecrets } from './api/secrets.js';
import { checkTypedClient } from './api/typed_client.js';
import { ReflectionClient } from './api/reflection_client.js';
import { clusterFor, connectionsBetween, eventually, shardId, shardsOf, stableLeaders } from './support.js';

/* Tests a healthy cluster of three stores through the clients, the command and a generic gRPC client. */

// The test of secrets reads the logs.
const verbose = ['--log-level', 'trace'];
const cluster = await clusterFor(t, {
  storeFlags: [...stableLeaders.storeFlags, ...verbose],
  placementFlags: [...stableLeaders.placementFlags, ...verbose],
});
const keyspaceName = 'hashed';
await cluster.withAdmin((admin) => admin.createKeyspace(keyspaceName, { shards: 16, wait: true }));
const client = await SkerryClient.connect({ ...cluster.connection, keyspace: keyspaceName, timeoutMs: 60_000 });
t.teardown(() => client.close());

/**
 * Repeats a call as every gRPC client has to: until the store has learned who leads the shard, and if it has lost
 * its connection to the leader, which a pause of 0.7 s causes.
 */
function callLeader(
  store: ReflectionClient,
  method: string,
  request: object,
  repeatedErrors = ['notLeader', 'undetermined'],
): Promise<Record<string, unknown>> {
  return eventually(`${method} reaches the leader`, async () => {
    const reply = await store.call(method, request);
    return repeatedErrors.includes((reply['error'] as { detail: string } | null)?.detail ?? '') ? null : reply;
  });
}

t.test('set, get, exists, delete, with keys and values of any bytes', async (t) => {
  const key = Buffer.from([0, 255, 10, 13, 0, 128]);
  const value = randomBytes(100_000);
  t.equal(await client.get(key), null);
  await client.set(key, value);
  t.strictSame(await client.get(key), value);
  t.equal(await client.exists(key), true);
  await client.set(key, '');
  t.strictSame(await client.get(key), Buffer.alloc(0), 'an empty value is a value');
  await client.delete(key);
  t.equal(await client.get(key), null);
  t.equal(await client.exists(key), false);
  await client.delete(key);
});

t.test('reads work at every consistency level', async (t) => {
  await client.set('consistency', 'x');
  t.equal(String(await client.get('consistency', { consistency: 'linearizable' })), 'x');
  t.equal(String(await client.get('consistency', { consistency: 'follower' })), 'x');
  await eventually('every replica has applied the write', async () =>
    String(await client.get('consistency', { consistency: 'stale' })) === 'x' ? true : null,
  );
});

t.test('the read commands take a staleness bound and a locality', async (t) => {
  await client.set('bounded', 'x');
  const env = { SKERRY_PLACEMENT: cluster.placement, SKERRY_KEYSPACE: keyspaceName, SKERRY_LOCALITY: 'host=h2' };
  const run = (line: string) => runSkerry(['kv', ...line.split(' '), '--max-staleness', '1'], { env });
  const printed = {
    'get bounded': 'x',
    'exists bounded': 'true\n',
    'count --prefix bounded': '1\n',
    'scan --prefix bounded': 'bounded\tx\n',
  };
  for (const [line, text] of Object.entries(printed)) t.equal(String((await run(line)).stdout), text, line);
  assertMatch(t, (await run('get bounded --consistency follower')).stderr, /contradicts consistency 'follower'/);
  assertMatch(t, (await run('get bounded --locality host=typo')).stderr, /the values of host are h1, h2, h3/);
});

t.test('batches, scans over all shards, prefixes and limits', async (t) => {
  const keys = Array.from({ length: 1000 }, (_, i) => `scan/${String(i).padStart(4, '0')}`);
  await client.batchWrite(keys.map((key) => ({ type: 'set', key, value: `v-${key}` })));
  const values = await client.batchGet([...keys, 'scan/none']);
  t.strictSame(
    values.slice(0, -1).map(String),
    keys.map((key) => `v-${key}`),
  );
  t.equal(values.at(-1), null);
  const seen: string[] = [];
  for await (const row of client.scan({ prefix: 'scan/', fullScan: true, pageSize: 37 })) {
    seen.push(String(row.key));
    if (String(row.value) !== `v-${String(row.key)}`) t.fail(`wrong value at ${String(row.key)}`);
  }
  t.equal(seen.length, keys.length, 'each key once');
  t.strictSame([...seen].sort(), keys);
  let limited = 0;
  for await (const row of client.scan({ prefix: 'scan/', fullScan: true, limit: 10, keysOnly: true })) {
    limited++;
    t.equal(row.value.length, 0);
  }
  t.equal(limited, 10);
});

t.test('compare-and-swap lets one of many contenders win', async (t) => {
  t.strictSame(await client.compareAndSwap('lock', null, 'free'), { swapped: true, current: null });
  const outcomes = await Promise.all(
    Array.from({ length: 20 }, (_, i) => client.compareAndSwap('lock', 'free', `owner-${i}`)),
  );
  t.equal(outcomes.filter((outcome) => outcome.swapped).length, 1);
  const failed = await client.compareAndSwap('lock', 'free', 'late');
  t.equal(failed.swapped, false);
  t.match(String(failed.current), /^owner-\d+$/);
});

t.test('a batch within one hash tag is applied atomically', async (t) => {
  await client.batchWrite(
    [
      { type: 'set', key: '{acct}a', value: '1' },
      { type: 'set', key: '{acct}b', value: '2' },
    ],
    { atomic: true },
  );
  const refused = await client.batchWrite(
    [
      { type: 'set', key: '{acct}a', value: 'changed' },
      { type: 'compareAndSwap', key: '{acct}b', expected: 'wrong', value: 'changed' },
    ],
    { atomic: true },
  );
  t.equal(refused.applied, false);
  t.strictSame((await client.batchGet(['{acct}a', '{acct}b'])).map(String), ['1', '2']);
});

t.test('a gRPC client that knows only reflection can set, get, scan and delete', async (t) => {
  const placement = await ReflectionClient.connect(cluster.placementAddresses[0] ?? '', 'skerry.v1.Placement');
  t.teardown(() => placement.close());
  const clusterId = (await placement.call('GetClusterInfo', {}))['clusterId'];
  const { keyspace } = await placement.call('GetKeyspace', { clusterId, name: keyspaceName });
  const keyspaceId = (keyspace as { keyspaceId: number }).keyspaceId;
  const store = await ReflectionClient.connect(cluster.stores[0]?.address ?? '', 'skerry.v1.Kv');
  t.teardown(() => store.close());
  const header = { clusterId, keyspaceId, allowForward: true, timeoutMs: 20_000 };
  // Any store accepts the request and forwards it if it does not lead the key's shard.
  for (let i = 0; i < 8; i++) {
    const key = Buffer.from(`stranger-${i}`);
    t.equal((await callLeader(store, 'Set', { header, key, value: Buffer.from('hello') }))['error'], null);
    t.strictSame((await callLeader(store, 'Get', { header, key }))['value'], Buffer.from('hello'));
    t.equal((await callLeader(store, 'Delete', { header, key }))['error'], null);
    t.equal((await callLeader(store, 'Exists', { header, key }))['exists'], false);
  }
  await client.set('stranger-scan', 'row');
  const routes = await placement.call('ListRoutes', { clusterId, keyspaceId });
  const list = routes['routes'] as { shard: { shardId: number }; leaderStoreId: number }[];
  t.equal(list.length, 16);
  let rows = 0;
  for (const route of list) {
    const page = await callLeader(store, 'Scan', {
      header: { ...header, shardId: route.shard.shardId },
      prefix: Buffer.from('stranger-scan'),
    });
    t.equal(page['error'], null);
    rows += (page['rows'] as unknown[]).length;
  }
  t.equal(rows, 1);
});

t.test('bad requests get a typed error that says how to fix them', async (t) => {
  const placement = await ReflectionClient.connect(cluster.placementAddresses[0] ?? '', 'skerry.v1.Placement');
  t.teardown(() => placement.close());
  const clusterId = (await placement.call('GetClusterInfo', {}))['clusterId'] as number;
  const { keyspace } = await placement.call('GetKeyspace', { clusterId, name: keyspaceName });
  const keyspaceId = (keyspace as { keyspaceId: number }).keyspaceId;
  const store = await ReflectionClient.connect(cluster.stores[0]?.address ?? '', 'skerry.v1.Kv');
  t.teardown(() => store.close());
  const header = { clusterId, keyspaceId, allowForward: true, timeoutMs: 20_000 };
  const kv = { key: Buffer.from('k'), value: Buffer.from('v') };
  const detailOf = async (request: object): Promise<unknown> =>
    ((await callLeader(store, 'Set', request, ['notLeader']))['error'] as { detail: string } | null)?.detail;

  t.equal(await detailOf({ ...kv, header: { ...header, clusterId: clusterId + 1 } }), 'clusterMismatch');
  t.equal(await detailOf({ ...kv, header: { ...header, clusterId: 0 } }), 'clusterMismatch');
  t.equal(await detailOf({ ...kv, header: { ...header, storeId: 999_999 } }), 'storeNotMatch');
  t.equal(await detailOf({ ...kv, header: { ...header, shardId: 999_999 } }), 'shardNotFound');
  t.equal(await detailOf({ ...kv, key: Buffer.alloc(0), header }), 'invalidArgument');
  t.equal(await detailOf({ ...kv, key: Buffer.alloc(4097), header }), 'invalidArgument');
  t.equal(await detailOf({ ...kv, value: Buffer.alloc(8 * 2 ** 20 + 1), header }), 'invalidArgument');
  const [shard] = await cluster.withAdmin((admin) => shardsOf(admin, keyspaceName));
  const stale = { ...header, shardId: shard ? shardId(shard) : 0, epoch: { confVer: 999, version: 999 } };
  t.equal(await detailOf({ ...kv, header: stale }), 'epochNotMatch');
  assertMatch(t, await placement.call('GetKeyspace', { clusterId, name: 'none' }), {
    error: { detail: 'keyspaceNotFound' },
  });
  assertMatch(t, await placement.call('GetKeyspace', { clusterId: clusterId + 1, name: keyspaceName }), {
    error: { detail: 'clusterMismatch' },
  });
});

t.test('the client rejects bad arguments before it sends anything', async (t) => {
  const codes = async (promise: Promise<unknown>): Promise<string> =>
    promise.then(
      () => 'resolved',
      (error: unknown) => (error instanceof SkerryError ? error.code : String(error)),
    );
  t.equal(await codes(client.set('', 'v')), 'INVALID_ARGUMENT');
  t.equal(await codes(client.set(Buffer.alloc(4097), 'v')), 'INVALID_ARGUMENT');
  t.equal(await codes(client.set('k', Buffer.alloc(8 * 2 ** 20 + 1))), 'INVALID_ARGUMENT');
  t.equal(
    await codes(SkerryClient.connect({ placement: cluster.placement, keyspace: 'none', connectTimeoutMs: 30_000 })),
    'KEYSPACE_NOT_FOUND',
  );
  const silent = await startSilentServer(t);
  t.equal(
    await codes(SkerryClient.connect({ placement: silent.address, connectTimeoutMs: 1000 })),
    'PLACEMENT_UNAVAILABLE',
  );
});

t.test('the largest key and value are accepted', async (t) => {
  const key = Buffer.alloc(4096, 'k');
  const value = randomBytes(8 * 2 ** 20);
  await client.set(key, value, { timeoutMs: 30_000 });
  t.ok(value.equals((await client.get(key, { timeoutMs: 30_000 })) ?? Buffer.alloc(0)));
});

t.test('each pair of stores has exactly one TCP connection between them', async (t) => {
  const pids = cluster.stores.map((store) => store.pid);
  for (const [i, a] of pids.entries()) {
    for (const b of pids.slice(i + 1)) {
      // On a busy machine, a connection may have timed out and be reconnecting.
      const hasOne = eventually('there is one connection', () => connectionsBetween(a, b) === 1 || null);
      await t.resolves(hasOne, `stores ${a} and ${b}`);
    }
  }
});

t.test('skerry kv watch prints a line for each change', async (t) => {
  await client.set('greeting', 'hello');
  const watch = startSkerry(['kv', 'watch', 'greeting', '--limit', '3'], {
    env: { SKERRY_PLACEMENT: cluster.placement, SKERRY_KEYSPACE: keyspaceName },
  });
  const end = ended(watch);
  const lines = createInterface({ input: must(watch.stdout, 'its output') })[Symbol.asyncIterator]();
  t.equal((await lines.next()).value, 'set\tgreeting\thello');
  await client.set('greeting', 'bye');
  t.equal((await lines.next()).value, 'set\tgreeting\tbye');
  await client.delete('greeting');
  t.equal((await lines.next()).value, 'delete\tgreeting');
  t.equal((await end).code, 0);
});

t.test('sessions, conflicts, a lock with fencing, watched flags and leader election work', (t) =>
  checkTypedClient(t, cluster),
);

t.test('keys, values and tokens appear in no log or error, even at the most verbose level', (t) =>
  checkSecrets(t, cluster),
);
