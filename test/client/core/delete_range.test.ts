import t from 'tap';
import { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import { Partitioning } from '../../../src/gen/skerry/v1/meta.js';
import { assertMatch } from '../../support/assertions.js';
import type { MockServers } from '../support/mock_servers.js';
import { errorOf, setUp } from '../support/set_up.js';

const range = { partitioning: Partitioning.RANGE } as const;

t.test('a prefix is deleted with one command per shard', async (t) => {
  const { cluster, client } = await setUp(t, { ...range, splitKeys: ['a/3', 'a/6', 'x'] });
  for (const key of ['a/1', 'a/4', 'a/5', 'a/7', 'a0', 'a', 'y']) await client.set(key, '1');
  cluster.writes.length = 0;
  await client.deleteRange({ prefix: 'a/' });
  t.strictSame([...cluster.values.keys()].sort(), ['a', 'a0', 'y']);
  t.equal(cluster.writes.length, 3);
  await client.deleteRange({ start: 'a0' });
  t.strictSame([...cluster.values.keys()], ['a']);
});

t.test('a deletion whose response was lost is applied once, even after a split', async (t) => {
  const { cluster, client } = await setUp(t, range);
  for (const key of ['a', 'k', 'z']) await client.set(key, '1');
  cluster.writes.length = 0;
  let lost = false;
  cluster.fault = () => {
    if (lost) return null;
    lost = true;
    return 'breakAfter';
  };
  const deleted = client.deleteRange({ start: 'a', end: 'y' });
  while (cluster.writes.length === 0) await new Promise((resolve) => setImmediate(resolve));
  cluster.split(100, Buffer.from('f'), 200);
  cluster.split(200, Buffer.from('m'), 300);
  cluster.values.set('k', Buffer.from('written later'));
  await deleted;
  t.strictSame([...cluster.values.keys()].sort(), ['k', 'z']);
  t.equal(cluster.writes.filter((write) => write.tookEffect).length, 1);
});

t.test('in a hash keyspace, a prefix with a hash tag is a range, and any other prefix needs a scan', async (t) => {
  const { cluster, client } = await setUp(t, { shards: 4 });
  for (const key of ['{u1}a', '{u1}b', '{u2}a', 'p/1', 'p/2', 'p/3', 'q']) await client.set(key, '1');
  cluster.writes.length = 0;
  await client.deleteRange({ prefix: '{u1}' });
  t.equal(cluster.writes.length, 1);
  assertMatch(t, await errorOf(client.deleteRange({ prefix: 'p/' })), { details: { reason: 'NEEDS_FULL_SCAN' } });
  await client.deleteRange({ prefix: 'p/', fullScan: true });
  t.equal(cluster.values.size, 2);
  t.equal(await client.exists('{u2}a'), true);
  assertMatch(t, await errorOf(client.deleteRange({ start: 'a' })), { details: { reason: 'NEEDS_RANGE_KEYSPACE' } });
});

t.test('an unbounded range is rejected, so that a forgotten bound cannot delete everything', async (t) => {
  const { client } = await setUp(t, range);
  assertMatch(t, await errorOf(client.deleteRange({ prefix: undefined })), { details: { reason: 'RANGE_UNBOUNDED' } });
});

for (const [kind, shape] of [
  ['an ordered', { ...range, splitKeys: ['p/3', 'p/6'] }],
  ['a hash', { shards: 4 }],
] as const) {
  for (const inFlightOps of [2, 64]) {
    t.test(`a deletion keeps its place among the writes to ${kind} keyspace, ${inFlightOps} in flight`, async (t) => {
      const { client } = await setUp(t, shape, { inFlightOps });
      const keys = ['p/1', 'p/2', 'p/4', 'p/5', 'p/7', 'p/8', 'q'];
      const deleteAll = (): Promise<void> => client.deleteRange({ prefix: 'p/', fullScan: true });
      const setAll = (value: string): Promise<unknown> =>
        client.batchWrite(keys.map((key) => ({ type: 'set', key, value })));
      await Promise.all([
        ...['first', 'second', 'third'].map(setAll),
        deleteAll(),
        client.set('p/4', 'between'),
        deleteAll(),
        client.set('p/1', 'later'),
        client.set('p/9', 'later'),
      ]);
      const values = await client.batchGet([...keys, 'p/9']);
      t.equal(values.join(), 'later,,,,,,third,later');
      assertMatch(t, client.stats(), { inFlight: 0, waiting: 0 });
    });
  }
}

t.test('a deletion that is aborted while it waits deletes nothing, and lets later writes start', async (t) => {
  const { cluster, client } = await setUp(t, range);
  const controller = new AbortController();
  const earlier = client.set('p/1', '1');
  const deleted = errorOf(client.deleteRange({ prefix: 'p/' }, { signal: controller.signal }));
  const later = [client.set('p/1', '2'), client.set('p/2', '2')];
  controller.abort();
  assertMatch(t, await deleted, { code: 'ABORTED', details: { maybeApplied: false } });
  await Promise.all([earlier, ...later]);
  t.equal([...cluster.values.values()].join(), '2,2');
});

t.test('a deletion that fails lets later writes start, and never delays those outside its range', async (t) => {
  const { cluster, client } = await setUp(t, { ...range, splitKeys: ['p/5'] });
  const controller = new AbortController();
  const deleted = errorOf(client.deleteRange({ prefix: 'p/' }, { signal: controller.signal }));
  const inside = client.set('p/1', '1');
  await client.set('a', '1');
  t.strictSame([...cluster.values.keys()], ['a']);
  controller.abort();
  await Promise.all([deleted, inside]);
  assertMatch(t, client.stats(), { inFlight: 0, waiting: 0 });
});

/** Leaves the next write to a shard without a response, and resolves when it has arrived. */
function ignoreNextWrite(cluster: MockServers, key: string): Promise<void> {
  const { shardId } = cluster.shardOf(key).shard;
  return new Promise((resolve) => {
    cluster.fault = (op) => {
      if (op.shardId !== shardId || op.op?.$case !== 'write') return null;
      cluster.fault = () => null;
      resolve();
      return 'ignore';
    };
  });
}

for (const [kind, shape] of [
  ['an ordered', range],
  ['a hash', { shards: 1 }],
] as const) {
  t.test(`in ${kind} keyspace, later writes wait until a failed deletion can no longer be applied`, async (t) => {
    const { cluster, client } = await setUp(t, shape);
    await client.set('p/1', 'old');
    // The older write keeps the watermark of the shard below the deletion.
    const [older, deletion] = [new AbortController(), new AbortController()];
    let arrived = ignoreNextWrite(cluster, 'a');
    const olderFailed = errorOf(client.set('a', '1', { signal: older.signal }));
    await arrived;
    arrived = ignoreNextWrite(cluster, 'p/1');
    const failed = errorOf(client.deleteRange({ prefix: 'p/', fullScan: true }, { signal: deletion.signal }));
    await arrived;
    deletion.abort();
    assertMatch(t, await failed, { details: { maybeApplied: true } });
    const later = client.set('p/1', 'new');
    for (const key of ['y', 'z']) await client.set(key, '1');
    t.equal(String(await client.get('p/1')), 'old');
    older.abort();
    await Promise.all([olderFailed, later]);
    t.equal(String(await client.get('p/1')), 'new');
    assertMatch(t, client.stats(), { inFlight: 0, waiting: 0 });
  });
}

for (const [kind, shape, splitKey] of [
  ['an ordered', range, Buffer.from('p/4')],
  ['a hash', { shards: 1 }, Buffer.of(0x80, 0)],
] as const) {
  for (const silentId of [100, 200]) {
    t.test(`in ${kind} keyspace, a shard splits under a deletion, and only half ${silentId} is held up`, async (t) => {
      const { cluster, client } = await setUp(t, shape);
      const keys = Array.from({ length: 8 }, (_, at) => `p/${at}`);
      for (const key of keys) await client.set(key, 'old');
      // The first write of a scanning deletion only checks the grants.
      let writesLeft = shape === range ? 1 : 2;
      cluster.fault = ({ op, shardId }) => {
        if (op?.$case !== 'write' || --writesLeft > 0) return null;
        if (writesLeft === 0) cluster.split(100, splitKey, 200);
        return writesLeft < 0 && shardId === silentId ? 'ignore' : null;
      };
      const controller = new AbortController();
      const options = { signal: controller.signal, timeoutMs: 600_000 };
      const failed = errorOf(client.deleteRange({ prefix: 'p/', fullScan: true }, options));
      const later = keys.map((key) => client.set(key, 'new', options));
      const ended = Promise.allSettled(later);
      await Promise.race(later);
      const isHealthy = keys.map((key) => cluster.shardOf(key).shard.shardId !== silentId);
      await Promise.all(later.filter((_, at) => isHealthy[at]));
      t.ok(isHealthy.includes(false));
      t.strictSame(
        (await client.batchGet(keys)).map(String),
        isHealthy.map((one) => (one ? 'new' : 'old')),
      );
      controller.abort();
      assertMatch(t, await failed, { code: 'UNDETERMINED' });
      await ended;
    });
  }
}

t.test('writes that wait for a deletion take no slots, and are limited like other queued operations', async (t) => {
  const limits = { inFlightOps: 4, inFlightBytes: 1_024, waitingBytes: 21 * 1_024 };
  const { cluster, client } = await setUp(t, { ...range, splitKeys: ['p/z'] }, limits);
  const controller = new AbortController();
  const arrived = ignoreNextWrite(cluster, 'p/1');
  const failed = errorOf(client.deleteRange({ prefix: 'p/' }, { signal: controller.signal }));
  await arrived;
  const writes = Array.from({ length: 20 }, (_, at) => client.set(`p/x${at % 10}`, String(at)));
  assertMatch(t, await errorOf(client.set('p/y', '1')), { code: 'CLIENT_OVERLOADED' });
  await client.set('z', '1');
  t.strictSame([...cluster.values.keys()], ['z']);
  assertMatch(t, client.stats(), { waiting: 20 });
  controller.abort();
  await Promise.all([failed, ...writes]);
  t.equal(String(cluster.values.get('p/x3')), '13');
  assertMatch(t, client.stats(), { inFlight: 0, waiting: 0 });
});

t.test('a deletion by shard delays only the writes to the shard that it has reached', async (t) => {
  const { cluster } = await setUp(t, { ...range, splitKeys: ['p/3', 'p/6'] });
  const client = await KeyspaceClient.connect({ placement: cluster.placement });
  t.teardown(() => client.close());
  for (const key of ['p/0', 'p/4', 'p/7']) await client.set(key, 'old');
  const controller = new AbortController();
  const arrived = ignoreNextWrite(cluster, 'p/4');
  const failed = errorOf(client.deleteRangeByShard({ prefix: 'p/' }, { signal: controller.signal }));
  await arrived;
  const delayed = client.set('p/5', 'new');
  for (const key of ['p/1', 'p/8']) await client.set(key, 'new');
  t.strictSame([...cluster.values.keys()].sort(), ['p/1', 'p/4', 'p/7', 'p/8']);
  controller.abort();
  assertMatch(t, await failed, { code: 'UNDETERMINED', details: { partsApplied: 1 } });
  await delayed;
  await client.deleteRangeByShard({ prefix: 'p/' });
  t.equal(cluster.values.size, 0);
});
