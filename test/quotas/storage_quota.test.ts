import t, { type Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { connect } from '../../src/client/index.js';
import { placementRegistry } from '../../placement/placement_metrics.js';
import { collect } from '../compat/support/command.js';
import { startWholeCluster } from '../placement/support/whole_cluster.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { furtherTest } from '../support/rounds.js';

const quotaBytes = 100_000;
const value = 'x'.repeat(1_000);
const exceeded = { code: 'QUOTA_EXCEEDED', retryable: false, message: /keyspace tenant .* 100000 bytes.*delete data/ };
/** The time within which the stores learn of a change in the size of a keyspace. */
const reactionMs = 3_000;

/** Starts a cluster whose keyspace `tenant` has a quota, and shards that begin at `splitKeys`. */
async function clusterWithQuota(t: Test, placements = 1, splitKeys: (string | Buffer)[] = ['m']) {
  const world = await startWholeCluster(t, { stores: 3, placements });
  const { admin, clock, cluster, runtime, dial } = world;
  await admin((a) => a.createKeyspace('tenant', { splitKeys, wait: true }));
  await admin((a) => a.setKeyspaceLimits('tenant', { storageBytes: quotaBytes }));
  const placement = cluster.environment.placementSeeds();
  const kv = await clock.resolve(connect({ placement, keyspace: 'tenant', runtime, dial }));
  const run = <T>(call: Promise<T>): Promise<T> => clock.resolve(call);
  /** Writes entries of 1 kB, and waits until the stores know the resulting size. */
  const fill = async (prefix: string, count: number): Promise<void> => {
    await run(Promise.all(Array.from({ length: count }, (_, i) => kv.set(`${prefix}${i}`, value))));
    await clock.advance(reactionMs);
  };
  return { ...world, kv, run, fill };
}

t.test('a keyspace at its quota rejects growth while another one keeps writing', async (t) => {
  const { kv, run, fill, admin, clock, cluster, connect: connectOther } = await clusterWithQuota(t);
  const other = await connectOther();
  const status = () => admin((a) => a.clusterStatus());
  await fill('a', 50);
  t.strictSame((await status()).warnings, []);
  await fill('z', 35);
  assertMatch(t, (await status()).warnings, [{ problem: /^keyspace tenant uses 8\d% of its storage quota: / }]);
  await fill('y', 20);
  assertMatch(t, await status(), { warnings: [{ problem: /uses 10\d% .* and rejects writes/ }] });
  t.strictSame((await status()).findings, [], 'the cluster stays healthy');

  await assertRejects(t, run(kv.set('new', 'v')), exceeded);
  await assertRejects(t, run(kv.set('a0', `${value}!`)), exceeded, 'a longer value');
  await assertRejects(t, run(kv.increment('counter')), exceeded);
  await assertRejects(t, run(kv.atomic().set('a', 1).set('z', 1).commit()), exceeded, 'across shards');
  await run(Promise.all(Array.from({ length: 300 }, (_, i) => other.set(`key${i}`, value))));
  t.equal((await run(kv.get('a0'))).value, value, 'reads work, and nothing was applied');
  const metrics = await placementRegistry(must(cluster.placements[0]?.member, 'a member')).metrics();
  t.match(metrics, /^skerry_placement_keyspace_quota_bytes\{keyspace="tenant"\} 100000$/m);
  t.match(metrics, /^skerry_placement_keyspace_quota_used_bytes\{keyspace="tenant"\} 10\d{4}$/m);

  // This is less than the change in size that a shard without a quota reports.
  await run(Promise.all(Array.from({ length: 9 }, (_, i) => kv.delete(`z${i}`))));
  await clock.advance(reactionMs);
  await t.resolves(run(kv.set('new', 'v')), 'writable again');
});

t.test('every write that does not add data works at the quota', async (t) => {
  const { kv, run, fill } = await clusterWithQuota(t);
  await run(kv.increment('counter'));
  await fill('a', 80);
  await fill('z', 80);
  await assertRejects(t, run(kv.set('new', 'v')), exceeded);

  await run(kv.delete('a0'));
  await run(kv.set('a1', 'shorter'));
  await run(kv.set('a2', value, { expireIn: 60_000 }));
  t.equal(await run(kv.increment('counter')), 2n);
  assertMatch(t, await run(kv.atomic().delete('a3').delete('z3').commit()), { ok: true });
  assertMatch(t, await run(kv.atomic().delete('a4').set('a-deleted', 'a4').commit()), { ok: true });
  await run(
    kv.transaction(async (tx) => {
      for await (const { key } of tx.list({ prefix: 'z7' })) tx.delete(key);
      tx.delete('a5');
    }),
  );
  await run(kv.raw.deleteRange({ prefix: 'a6' }));
  await run((await run(kv.lock('cleanup'))).release());
  t.equal(await run(kv.raw.count({ prefix: 'z' })), 68);

  // The client sends the writes to one key as a run.
  const writes = Array.from({ length: 200 }, (_, i) => (i % 2 === 0 ? kv.delete('hot') : kv.set('hot', value)));
  const outcomes = await run(Promise.allSettled(writes));
  t.ok(outcomes.every(({ status }, i) => status === (i % 2 === 0 ? 'fulfilled' : 'rejected')));
});

furtherTest(t, 'consumers drain a queue at the quota, even if it spans shards', async (t) => {
  const { kv, run, fill, admin, clock, cluster } = await clusterWithQuota(t, 1, []);
  const queue = kv.queue<number>('jobs');
  await run(Promise.all(Array.from({ length: 20 }, (_, i) => queue.enqueue(i))));
  const keys = await run(collect(kv.raw.scan({ prefix: Buffer.of(0xfc) })));
  const { keyspaceId } = must((await admin((a) => a.listKeyspaces())).at(-1), 'the keyspace');
  const { shardId } = must(
    cluster.shards().find((shard) => shard.keyspaceId === keyspaceId),
    'its shard',
  );
  await admin((a) => a.splitShard({ shardId, splitKey: must(keys[10], 'a message').key, wait: true }));
  await fill('a', 120);
  await assertRejects(t, run(queue.enqueue(99)), exceeded);

  const handled = new Set<number>();
  const consumer = queue.consume(
    ({ value: job, attempt }) => {
      if (job === 1 || (job === 2 && attempt === 1)) throw new Error('a failure whose text makes the message longer');
      handled.add(job);
    },
    { maxAttempts: 2, backoff: [10], onError: () => undefined },
  );
  await clock.until(() => handled.size === 19, 'the messages are handled');
  await clock.advance(1_000);
  await run(consumer.stop());
  t.strictSame([await run(queue.count()), await run(queue.deadLetters.count())], [0, 1]);
});

furtherTest(t, 'the quota holds across a placement failover and a store restart, until it is raised', async (t) => {
  const { kv, run, fill, admin, clock, cluster } = await clusterWithQuota(t, 3);
  await fill('a', 60);
  await fill('z', 60);
  must(
    cluster.placements.find(({ member }) => member?.leading !== null),
    'a leader',
  ).kill();
  for (let i = 0; i < 50; i++) {
    await assertRejects(t, run(kv.set(i % 2 === 0 ? 'b' : 'y', 'v')), exceeded);
    await clock.advance(100);
  }
  for (const store of cluster.stores) store.kill();
  for (const store of cluster.stores) store.boot();
  await clock.advance(10_000);
  await assertRejects(t, run(kv.set('new', 'v')), exceeded);

  const both = await admin((a) => a.setKeyspaceLimits('tenant', { requestsPerSecond: 500 }));
  assertMatch(t, both, { storageBytes: quotaBytes, requestsPerSecond: 500 }, 'an omitted limit is kept');
  await admin((a) => a.setKeyspaceLimits('tenant', { storageBytes: 2 * quotaBytes }));
  await clock.advance(100);
  await t.resolves(run(kv.set('new', 'v')));
  await admin((a) => a.setKeyspaceLimits('tenant', { storageBytes: 0, requestsPerSecond: 0 }));
  await clock.advance(1_000);
  t.equal((await admin((a) => a.listKeyspaces())).at(-1)?.limits, undefined);
  await assertRejects(
    t,
    admin((a) => a.setKeyspaceLimits('tenant', { storageBytes: -1 })),
    { code: 'INVALID_ARGUMENT' },
  );
  await assertRejects(
    t,
    admin((a) => a.setKeyspaceLimits('missing', { storageBytes: 1 })),
    { code: 'KEYSPACE_NOT_FOUND' },
  );
});

t.test('stores that restart while placement is down enforce the last limits', async (t) => {
  const { kv, run, fill, admin, clock, cluster, member } = await clusterWithQuota(t);
  const restartAlone = async (): Promise<void> => {
    for (const machine of cluster.machines) machine.kill();
    for (const store of cluster.stores) store.boot();
    await clock.advance(reactionMs);
  };
  await fill('a', 120);
  await restartAlone();
  await assertRejects(t, run(kv.set('b', 'v')), exceeded);
  member(0).boot();
  await admin((a) => a.setKeyspaceLimits('tenant', { storageBytes: 0 }));
  await clock.advance(2 * reactionMs);
  await restartAlone();
  await t.resolves(run(kv.set('b', 'v')), 'a removed quota stays removed');
});
