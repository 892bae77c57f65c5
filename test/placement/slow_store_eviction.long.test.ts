import t from 'tap';
import { healthyAfterMs } from '../../placement/limits.js';
import { placementRegistry } from '../../placement/placement_metrics.js';
import { must } from '../../src/base/assert.js';
import { healthyLink } from '../../src/testing/simulated/memory_network/memory_network.js';
import { assertMatch } from '../support/assertions.js';
import { startWholeCluster, type WholeCluster } from './support/whole_cluster.js';
import { furtherTest } from '../support/rounds.js';

const splitKeys = ['b', 'c', 'd', 'e', 'f'];
const prefixes = ['a', ...splitKeys];

/** Calls `step` with a new key of every shard, about twice a second. */
async function load({ clock }: WholeCluster, forMs: number, step: (key: string) => Promise<unknown>): Promise<void> {
  for (const untilMs = clock.nowMs + forMs; clock.nowMs < untilMs;) {
    await clock.resolve(Promise.all(prefixes.map((prefix) => step(`${prefix}/${clock.nowMs}`))));
    await clock.advance(500);
  }
}

async function listMarks({ admin }: WholeCluster): Promise<string[]> {
  const stores = await admin((one) => one.listStores());
  return stores.flatMap(({ storeId, slowCause }) => (slowCause === undefined ? [] : [`${storeId} ${slowCause}`]));
}

t.test('a store with a slow disk loses its leaders and its follower reads until it has recovered', async (t) => {
  const whole = await startWholeCluster(t, { stores: 3, placements: 3 }, { splitKeys });
  const { clock, cluster, admin } = whole;
  const client = await whole.connect();
  const write = (key: string): Promise<unknown> => client.set(key, 'value');
  const slow = whole.store(1);
  const store = must(slow.store, 'a running store');
  const findLeading = () =>
    must(
      cluster.placements.find(({ member }) => member?.leading),
      'the placement leader',
    );
  const countFollowerReads = async (): Promise<number> => {
    const before = store.kv.counters.reads;
    await load(whole, 3_000, () => client.get('a', { consistency: 'follower' }));
    return store.kv.counters.reads - before;
  };
  t.ok((await countFollowerReads()) > 0);

  await admin((one) => one.setSettings({ 'pause.evictions': 'true' }));
  slow.slowSyncMs = 300;
  await load(whole, 6_000, write);
  t.strictSame(await listMarks(whole), [`${slow.storeId} disk`]);
  t.ok(store.multi.leaderCount > 0, 'evictions are paused');
  const finding = new RegExp(`^store ${slow.storeId} is marked as slow: it has a slow disk \\(a sync takes 30\\d ms`);
  assertMatch(t, (await admin((one) => one.clusterStatus())).findings, [finding]);
  await admin((one) => one.setSettings({ 'pause.evictions': null }));
  await load(whole, 3_000, write);
  t.equal(store.multi.leaderCount, 0);
  t.equal(await countFollowerReads(), 0);
  const evicted = await admin((one) => one.clusterStatus());
  t.strictSame(evicted.findings, [], 'the cluster is healthy once the leaders have moved');
  t.equal(evicted.warnings.filter(({ problem }) => finding.test(problem)).length, 1);
  const metrics = await placementRegistry(must(findLeading().member, 'a member')).metrics();
  t.ok(metrics.includes(`skerry_placement_store_slow{store="${slow.storeId}",cause="disk"} 1`));

  slow.slowSyncMs = 0;
  const former = findLeading();
  former.kill();
  former.boot();
  await load(whole, healthyAfterMs / 2, write);
  t.strictSame(await listMarks(whole), [`${slow.storeId} disk`], 'the next placement leader keeps the mark');
  t.equal(store.multi.leaderCount, 0);
  const { findings, warnings } = await admin((one) => one.clusterStatus());
  t.strictSame(findings, []);
  t.ok(warnings.some(({ problem }) => problem.startsWith(`store ${slow.storeId} was slow (disk)`)));

  await load(whole, healthyAfterMs, write);
  t.strictSame(await listMarks(whole), []);
  await clock.until(() => store.multi.leaderCount > 0, 'the leaders return');
  t.ok((await countFollowerReads()) > 0);
  const { events } = await admin((one) => one.listEvents({ storeId: slow.storeId }));
  assertMatch(
    t,
    events.map(({ text }) => text).filter((text) => text.includes('slow')),
    [finding, /is no longer marked as slow/],
  );
});

furtherTest(t, 'a store with slow table reads stays marked although it no longer reads', async (t) => {
  const whole = await startWholeCluster(t, { stores: 3, placements: 1 }, { splitKeys });
  const client = await whole.connect();
  const slow = whole.store(0);
  const { engine } = slow;
  const getMany = engine.getMany.bind(engine);
  engine.getMany = (...args) =>
    new Promise<void>((resolve) => whole.clock.addTimer(50, resolve)).then(() => getMany(...args));
  for (const forMs of [6_000, 3 * healthyAfterMs]) {
    await load(whole, forMs, (key) => client.get(key));
    t.strictSame(await listMarks(whole), [`${slow.storeId} reads`]);
    t.equal(slow.store?.multi.leaderCount, 0);
  }
});

furtherTest(t, 'no store is marked for being in a distant zone', async (t) => {
  const whole = await startWholeCluster(t, { stores: 3, placements: 1 }, { splitKeys });
  const client = await whole.connect();
  const far = whole.store(0).storeId;
  for (const { storeId } of whole.cluster.stores.slice(1)) {
    const policy = { ...healthyLink, delayMinMs: 30, delayMaxMs: 45 };
    whole.cluster.net.storeRaft.setPolicy(far, storeId, policy);
    whole.cluster.net.storeRaft.setPolicy(storeId, far, policy);
  }
  await load(whole, 60_000, (key) => client.set(key, 'value'));
  const { events } = await whole.admin((one) => one.listEvents({}));
  t.strictSame(
    events.filter(({ text }) => text.includes('slow')),
    [],
  );
  const { view } = must(whole.member(0).member?.leading, 'the placement leader');
  const roundTripsMs = view.slowStores.delays.listLinks(far, view.nowMs).map(({ meanMs }) => meanMs);
  t.strictSame(
    roundTripsMs.map((ms) => ms > 60 && ms < 90),
    [true, true],
    roundTripsMs.join(', '),
  );
});
