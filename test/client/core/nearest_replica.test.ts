import { once } from 'node:events';
import t from 'tap';
import type { Kv, Locality, ReadOptions } from '../../../src/client/index.js';
import { replicaAvoidedMs, replicaStallMs, roundTripProbeMs, roundTripSamples } from '../../../src/client/limits.js';
import { PlacementPolicy } from '../../../src/gen/skerry/v1/admin.js';
import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import type { StoreMachine } from '../../../src/testing/machines/store_machine.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { countersOf, testInZones, timed, type ZonedWorld } from '../support/zoned_world.js';
import { variants } from '../../support/rounds.js';

const levels: Record<string, ReadOptions> = {
  follower: { consistency: 'follower' },
  stale: { consistency: 'stale' },
  bounded: { maxStaleness: 200 },
};

/** Reads for a while, and returns the names of the running stores that received reads. */
async function findServers({ world }: ZonedWorld, kv: Kv, options: ReadOptions, forMs = 500): Promise<string[]> {
  const stores = world.cluster.running().map(({ machine }) => machine);
  const before = stores.map((store) => countersOf(store).reads);
  for (const untilMs = world.clock.nowMs + forMs; world.clock.nowMs < untilMs;) {
    await kv.get('key', options);
    await world.pass(50);
  }
  return stores.filter((store, at) => countersOf(store).reads !== before[at]).map(({ name }) => name);
}

const apart = (...pairs: [StoreMachine, number][]): Map<StoreMachine, number> => new Map(pairs);

for (const [level, options] of variants(Object.entries(levels))) {
  testInZones(t, `${level} reads go to the client's zone, or else by round trips`, async (t, zones) => {
    const { leader, near, other, reader, open } = zones;
    await reader.set('key', 'connects to the leader first');
    t.strictSame(await findServers(zones, reader, options), [near.name]);

    const distances = apart([leader, 60], [other, 30]);
    const kv = await open({}, distances);
    await findServers(zones, kv, options);
    t.strictSame(await findServers(zones, kv, options), [near.name]);
    distances.set(near, 60);
    await findServers(zones, kv, options, (roundTripSamples + 1) * roundTripProbeMs);
    t.strictSame(await findServers(zones, kv, options), [other.name], 'the network has changed');
    distances.clear();
    await findServers(zones, kv, options, 2 * roundTripProbeMs);
    t.equal((await findServers(zones, kv, options)).length, 3, 'equally near stores share the reads');
  });

  for (const fault of ['kill', 'pause'] as const) {
    testInZones(t, `${level} reads leave the nearest store after a ${fault}, and return`, async (t, zones) => {
      const { world, leader, near, other, open } = zones;
      const kv = await open({ locality: { zone: near.name } }, apart([leader, 60], [other, 30]));
      await findServers(zones, kv, options);
      near[fault]();
      const first = await timed(world, Promise.all(Array.from({ length: 200 }, () => kv.get('key', options))));
      t.ok(first.tookMs < (fault === 'kill' ? 0 : replicaStallMs) + 100, `the first reads took ${first.tookMs} ms`);
      for (let i = 0; i < 100; i++) {
        const { tookMs } = await timed(world, kv.get('key', options));
        if (tookMs > 45) t.fail(`a later read took ${tookMs} ms`);
      }
      near.resume();
      near.boot();
      await near.booted();
      await findServers(zones, kv, options, replicaAvoidedMs + 1_000);
      t.strictSame(await findServers(zones, kv, options), [near.name]);
    });
  }
}

testInZones(t, 'reads leave a local store that responds much later than a remote one', async (t, zones) => {
  const { leader, near, other, open } = zones;
  const kv = await open({ locality: { zone: near.name } }, apart([leader, 60], [other, 30], [near, 300]));
  await findServers(zones, kv, { consistency: 'stale' });
  t.strictSame(await findServers(zones, kv, { consistency: 'stale' }), [other.name]);
});

testInZones(t, 'a first read does not wait for a local store that drops all packets', async (t, zones) => {
  zones.near.pause();
  const { tookMs } = await timed(zones.world, zones.reader.get('key', { consistency: 'stale' }));
  t.ok(tookMs < replicaStallMs + 100, `it took ${tookMs} ms`);
});

// https://github.com/tikv/tikv/issues/15200
for (const timeoutMs of [10_000, 300]) {
  testInZones(t, `reads with a timeout of ${timeoutMs} ms avoid a replica that is far behind`, async (t, zones) => {
    const { world, near, writer, reader } = zones;
    const read = () => reader.get('key', { consistency: 'follower', timeoutMs });
    await read();
    near.slowSyncMs = 5_000;
    await writer.set('key', 'new');
    if (timeoutMs < replicaStallMs) await assertRejects(t, read(), { code: 'DEADLINE_EXCEEDED' });
    else t.ok((await timed(world, read())).tookMs < replicaStallMs + 100);
    const { result, tookMs } = await timed(world, read());
    t.equal(result.value, 'new');
    t.ok(tookMs < 10, `the next read took ${tookMs} ms`);
  });
}

testInZones(t, 'reads do not keep moving if every replica is slow', async (t, zones) => {
  const { world, leader, near, other, open } = zones;
  const kv = await open({}, apart([leader, 700], [other, 700], [near, 700]));
  await kv.get('key', { consistency: 'stale' });
  const { retries } = kv.raw.stats();
  for (let i = 0; i < 20; i++) t.ok((await timed(world, kv.get('key', { consistency: 'stale' }))).tookMs < 750);
  t.equal(kv.raw.stats().retries, retries);
});

// https://github.com/tikv/client-go/issues/1185
testInZones(t, 'a replica without a leader passes a read on without a backoff', async (t, zones) => {
  const { world, near, reader, isolate } = zones;
  await findServers(zones, reader, { consistency: 'follower' });
  isolate(near);
  await world.pass(5_000);
  const { tookMs } = await timed(world, reader.get('key', { consistency: 'follower' }));
  t.ok(tookMs < 5, `it took ${tookMs} ms`);
});

// https://github.com/tikv/tikv/issues/9713
testInZones(t, 'a follower read of a hibernating shard takes only round trips', async (t, { world, reader }) => {
  await reader.get('key', { consistency: 'follower' });
  await world.pass(10_000);
  t.ok(world.cluster.running().every(({ store }) => store.multi.stats().hibernating > 0));
  const { tookMs } = await timed(world, reader.get('key', { consistency: 'follower' }));
  t.ok(tookMs < 10, `it took ${tookMs} ms`);
});

// https://github.com/tikv/tikv/issues/18417 and https://github.com/tikv/tikv/pull/9239
testInZones(t, 'follower reads during leader transfers are current, and wait for no timeout', async (t, zones) => {
  const { world, leader, near, other, writer, reader } = zones;
  const admin = await world.cluster.admin();
  const [shardId = 0] = world.shardIds();
  for (const target of [other, near, leader]) {
    await writer.set('key', target.name);
    const transfer = admin.transferLeader({ shardId, storeId: target.storeId, wait: true });
    const hasTakenOver = (): boolean => target.store?.multi.group(shardId)?.isLeader() === true;
    const reads = [];
    // A read is in flight at every step of the transfer, and until the new leader has committed an entry.
    for (let readsAfter = 0; readsAfter < 20; readsAfter += Number(hasTakenOver())) {
      reads.push(timed(world, reader.get('key', { consistency: 'follower' })));
      await world.pass(0.2);
    }
    await transfer;
    const wrong = (await Promise.all(reads)).filter(
      ({ result, tookMs }) => result.value !== target.name || tookMs >= replicaStallMs,
    );
    t.strictSame(wrong, [], `${reads.length} reads during the transfer to ${target.name}`);
  }
});

// https://github.com/etcd-io/etcd/issues/10589
testInZones(t, 'a learner serves all three kinds of reads, also beside a single voter', async (t, zones) => {
  const { world, leader, near, open } = zones;
  const admin = await world.cluster.admin();
  const on = ({ name }: StoreMachine) => [{ key: 'zone', values: [name] }];
  const policy = PlacementPolicy.create({ voters: 1, votersOn: on(leader), learners: [{ count: 1, on: on(near) }] });
  await admin.createKeyspace('learned', { policy, shards: 1, wait: true });
  const roles = () =>
    world.cluster
      .shards()
      .at(-1)
      ?.replicas.map(({ storeId, role }) => `${storeId}:${role}`)
      .sort();
  const wanted = [`${leader.storeId}:${ReplicaRole.VOTER}`, `${near.storeId}:${ReplicaRole.LEARNER}`].sort();
  while (roles()?.join() !== wanted.join()) await world.pass(100);
  await world.pass(2_000);
  const kv = await open({ keyspace: 'learned', locality: { zone: near.name } });
  await kv.set('key', 'new');
  t.equal((await kv.get('key', { consistency: 'follower' })).value, 'new');
  for (const options of Object.values(levels)) t.strictSame(await findServers(zones, kv, options), [near.name]);
  t.equal(kv.raw.stats().retries, 0);
});

testInZones(t, 'a client that reads only from leaders sends no probes', async (t, zones) => {
  await findServers(zones, zones.reader, {});
  assertMatch(t, zones.reader.raw.stats().stores, [{ storeId: zones.leader.storeId, operations: 10 }]);
});

testInZones(t, 'a mistyped label gets a warning, and reads go by round trips', async (t, zones) => {
  const { leader, near, other, open } = zones;
  const typos: [Locality, RegExp][] = [
    [{ zone: 'nowhere' }, /zone=nowhere.*the values of zone are store-1:1, store-2:1, store-3:1$/],
    [{ zoen: near.name }, /no store has a label zoen \(known: zone\)$/],
  ];
  for (const [locality, message] of typos) {
    const warned = once(process, 'warning');
    const kv = await open({ locality }, apart([leader, 60], [near, 30]));
    assertMatch(t, await warned, [{ code: 'SKERRY_LOCALITY', message }]);
    await findServers(zones, kv, { consistency: 'stale' });
    t.strictSame(await findServers(zones, kv, { consistency: 'stale' }), [other.name]);
  }
  for (const locality of ['zone=a', ['a'], null, new Map(), { zone: undefined }, { zone: '' }, { zone: 1 }]) {
    await assertRejects(t, open({ locality: locality as Locality }), { details: { field: 'locality' } });
  }
});
