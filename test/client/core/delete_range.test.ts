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
