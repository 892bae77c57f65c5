import t from 'tap';
import { Partitioning } from '../../../src/net/gen/skerry/v1/meta.js';
import { assertMatch } from '../../support/assertions.js';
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
