import t, { type Test } from 'tap';
import { divideRate } from '../../placement/leader/rate_shares.js';
import { connect, type SkerryError } from '../../src/client/index.js';
import { startWholeCluster } from '../placement/support/whole_cluster.js';
import { assertMatch } from '../support/assertions.js';

const limit = 120;

async function clusterWithRateLimit(t: Test) {
  const world = await startWholeCluster(t, { stores: 3, placements: 1 });
  await world.admin((a) => a.createKeyspace('tenant', { shards: 6, wait: true }));
  await world.admin((a) => a.setKeyspaceLimits('tenant', { requestsPerSecond: limit }));
  return { ...world, client: await world.connect('tenant') };
}

type Client = Awaited<ReturnType<typeof clusterWithRateLimit>>['client'];

const writeTwo = (client: Client, caller: number): Promise<unknown> =>
  client.write({ mutations: ['a', 'b'].map((k) => ({ type: 'set', key: `${k}${caller}`, value: 'v' })) });

const loads = [
  { name: 'writes to one key', count: 200, keys: 1, request: (client: Client) => client.set('hot', 'v') },
  { name: 'cached reads of one key', count: 200, keys: 1, request: (client: Client) => client.get('hot') },
  { name: 'deletes', count: 30, keys: 1, request: (client: Client, caller: number) => client.delete(`${caller}`) },
  { name: 'atomic writes across shards', count: 30, keys: 2, request: writeTwo },
];

for (const { name, count, keys, request } of loads) {
  t.test(`${count} callers of ${name} are slowed to the limit, and none fails`, async (t) => {
    const { client, clock, admin, connect } = await clusterWithRateLimit(t);
    const other = await connect();
    const progress = { served: 0, isRunning: true };
    const callers = Array.from({ length: count }, async (_, caller) => {
      while (progress.isRunning) {
        await request(client, caller);
        progress.served += keys;
      }
    });
    const finished = Promise.allSettled(callers);
    await clock.advance(3_000);
    progress.served = 0;
    await clock.advance(6_000);
    const rate = progress.served / 6;
    t.ok(rate > 0.8 * limit && rate < 1.1 * limit, `${rate} per second`);
    assertMatch(t, (await admin((a) => a.clusterStatus())).warnings, [{ problem: /^keyspace tenant is throttled/ }]);
    const beganMs = clock.nowMs;
    await clock.resolve(Promise.all(Array.from({ length: 3 * limit }, (_, i) => other.set(`key${i}`, 'v'))));
    t.ok(clock.nowMs - beganMs < 1_000, 'another keyspace is not limited');
    progress.isRunning = false;
    t.strictSame(
      (await clock.resolve(finished)).flatMap((one) => (one.status === 'rejected' ? [String(one.reason)] : [])),
      [],
    );
  });
}

t.test('locks, leases, claims and deletes go ahead of a client that uses up the limit', async (t) => {
  const { client, clock, cluster, runtime, dial } = await clusterWithRateLimit(t);
  const kv = await clock.resolve(
    connect({ placement: cluster.environment.placementSeeds(), keyspace: 'tenant', runtime, dial }),
  );
  const locks = await clock.resolve(Promise.all([0, 1, 2, 3, 4].map((id) => kv.lock(['lock', id], { ttl: 2_000 }))));
  const lease = await kv.lease({ ttl: 2_000 });
  await clock.resolve(Promise.all([kv.set('leased', 1, { lease }), kv.enqueue('jobs', 1)]));
  const claim = await clock.resolve(
    new Promise<AbortSignal>((resolve) => {
      kv.queue('jobs').consume(({ signal }) => new Promise(() => resolve(signal)), { visibilityTimeout: 2_000 });
    }),
  );
  let isRunning = true;
  const flood = Array.from({ length: 400 }, async (_, caller) => {
    while (isRunning) await Promise.allSettled([client.set(`row${caller}`, 'v')]);
  });
  await clock.advance(6_000);
  const beganMs = clock.nowMs;
  await clock.resolve(Promise.all([0, 1, 2, 3, 4].map((id) => kv.delete(`row${id}x`))));
  t.ok(clock.nowMs - beganMs < 100, 'the deletes did not wait');
  t.strictSame(
    [...locks, lease, { signal: claim }].filter(({ signal }) => signal.aborted),
    [],
  );
  isRunning = false;
  await clock.resolve(Promise.all([...flood, kv.close()]));
});

t.test('a request that cannot wait for the rate limit fails with a typed error', async (t) => {
  const { client, clock, cluster } = await clusterWithRateLimit(t);
  await clock.advance(1_000);
  const reads = Array.from({ length: 1_000 }, () => client.get('hot', { timeoutMs: 200 }));
  const last = (await clock.resolve(Promise.allSettled(reads))).at(-1);
  assertMatch(t, last?.status === 'rejected' && (last.reason as SkerryError), {
    code: 'SERVER_BUSY',
    retryable: true,
    message: /request rate limit/,
    details: { limit: 'keyspace_rate' },
  });
  const stores = cluster.running().map(({ store }) => store.kv);
  t.ok(stores.some(({ limiters }) => (limiters.all()[0]?.rejections.rate ?? 0) > 0));
  t.ok(
    stores.every(({ counters }) => counters.busy === 0),
    'it does not count as overload',
  );
});

t.test('a rate limit is divided by demand, and an idle store keeps a share', async (t) => {
  const demand = (admittedPerSecond: number, throttledPerSecond = 0) => ({ admittedPerSecond, throttledPerSecond });
  const divide = (...demands: ReturnType<typeof demand>[]) => divideRate(600, demands).map(Math.round);
  t.strictSame(divide(demand(0), demand(0), demand(0)), [200, 200, 200]);
  t.strictSame(divide(demand(200, 1), demand(0), demand(0)), [580, 10, 10]);
  t.strictSame(divide(demand(10, 900), demand(100), demand(400, 1)), [240, 120, 240]);
});
