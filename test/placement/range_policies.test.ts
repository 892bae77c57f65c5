import t, { type Test } from 'tap';
import { rangesMax } from '../../placement/limits.js';
import { must } from '../../src/base/assert.js';
import type { AdminClient, CreateKeyspaceOptions } from '../../src/client/index.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { inRange } from '../../src/model/encoded_key.js';
import { formatKey, parseKey } from '../../src/model/text_form/keys.js';
import { parsePolicy, policyView } from '../../src/tools/cli/placement_policy.js';
import { keyspaceName } from '../sim/workload.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { startWholeCluster } from './support/whole_cluster.js';

const labels = ['us', 'us', 'us', 'eu', 'eu', 'eu'].map((region, at) => ({
  region,
  zone: `${region}-${(at % 3) + 1}`,
}));

async function setUp(
  t: Test,
  keyspace: CreateKeyspaceOptions = { policy: parsePolicy('{ voters: 3, on: { region: us } }') },
) {
  const { cluster, clock, admin } = await startWholeCluster(t, { stores: 6, placements: 1, labels }, keyspace);
  const shardAt = (key: string) =>
    must(
      cluster.shards().find(({ startKey, endKey }) => inRange(parseKey(key), startKey, endKey)),
      'a shard',
    );
  const zoneOf = (storeId: number): string =>
    labels[cluster.stores.findIndex((m) => m.storeId === storeId)]?.zone ?? '';
  const view = () => must(cluster.placementLeader()?.leading, 'a leader').view;
  return {
    cluster,
    clock,
    admin,
    shardAt,
    storeIn: (zone: string): number =>
      must(
        cluster.stores.find(({ storeId }) => zoneOf(storeId) === zone),
        'a store',
      ).storeId,
    /** The zones of a key's replicas. A learner's is in parentheses. */
    zonesAt: (key: string): string =>
      shardAt(key)
        .replicas.map(({ storeId, role }) => (role === ReplicaRole.VOTER ? zoneOf(storeId) : `(${zoneOf(storeId)})`))
        .sort()
        .join(' '),
    leaderAt: (key: string): string => zoneOf(view().findLeader(shardAt(key).shardId)?.leaderStoreId ?? 0),
    starts: (): string[] => cluster.shards().map(({ startKey }) => (startKey.length === 0 ? '' : formatKey(startKey))),
    setPolicy: (text: string, plan = false) =>
      admin((a) => a.setKeyspacePolicy(keyspaceName, parsePolicy(text), { dryRun: plan })),
    health: async (): Promise<string> => {
      const { findings, warnings } = await admin((a) => a.clusterStatus());
      return [...findings, ...warnings.map(({ problem }) => problem)].join('\n');
    },
  };
}

const [us, eu] = ['us-1 us-2 us-3', 'eu-1 eu-2 eu-3'];
const example = `
voters: 3
on: { region: us }
ranges:
  - prefix: [tenant, acme]
    on: { region: eu }
    leader: [{ zone: eu-1 }]
  - { prefix: [tenant, acme, logs], leader: { zone: eu-2 } }
  - { prefix: billing/, voters: 5, on: {} }
`;
const acme = '["tenant", "acme", 1]';

t.test('ranges are split off and moved, are not merged, and return to the policy when they are removed', async (t) => {
  const { cluster, clock, admin, shardAt, storeIn, zonesAt, leaderAt, starts, setPolicy, health } = await setUp(t);
  const plan = (await setPolicy(example, true)).join('\n');
  assertMatch(
    t,
    plan,
    /shard \d+ is split at billing\/\n[^]*at the end of \["tenant", "acme", "logs", ...\]\n1 more split\nat most 0 B to copy/,
  );
  t.strictSame(starts(), [''], 'a plan changes nothing');

  await admin((a) => a.setSettings({ 'pause.splits': true, 'shards.per_store': 0, 'shards.rest_ms': 1_000 }));
  await setPolicy(example);
  await clock.advance(2_000);
  assertMatch(t, await health(), /1 shard does not meet the policy of keyspace \w+ yet \(shard \d+: it must be split/);
  t.equal(zonesAt(acme), us, 'a shard does not move before it is split');
  await admin((a) => a.setSettings({ 'pause.splits': null }));
  await clock.advance(15_000);
  t.strictSame([zonesAt('a'), zonesAt(acme), zonesAt('["tenant", "acme"]')], [us, eu, us]);
  t.equal(zonesAt('billing/1').split(' ').length, 5);
  t.strictSame([leaderAt(acme), leaderAt('["tenant", "acme", "logs", 1]')], ['eu-1', 'eu-2']);
  t.equal(starts().length, 7, 'empty shards are not merged across a boundary');
  t.equal(await health(), '');
  const [why] = await admin((a) => a.whyShard(shardAt(acme).shardId));
  assertMatch(t, why, {
    by: 'policy',
    wants: /^prefix \["tenant", "acme"\] of .*: 3 voters on region=eu, leader on zone=eu-1; met$/,
  });

  const { keyspaceId, startKey, shardId } = shardAt(acme);
  const ranks = must(cluster.stores[0]?.store, 'a store').replicas.leaderRanks;
  const rankOf = (zone: string, key: Uint8Array): number => ranks.rank(keyspaceId, storeIn(zone), key);
  t.strictSame([rankOf('eu-1', startKey), rankOf('eu-2', startKey), rankOf('eu-2', Buffer.alloc(0))], [0, 1, 0]);
  const merge = { shardId, targetShardId: shardAt('["tenant", "acme", "logs", 1]').shardId, wait: true };
  await assertRejects(
    t,
    admin((a) => a.mergeShards(merge)),
    { details: { reason: 'NOT_MERGEABLE' }, message: /boundary/ },
  );
  await assertRejects(
    t,
    admin((a) => a.drainStore(storeIn('eu-3'))),
    { message: /prefix \["tenant", "acme".* needs 3 hosts with region=eu/ },
  );

  const stored = await admin((a) => a.getKeyspacePolicy(keyspaceName));
  const reparsed = parsePolicy(JSON.stringify(policyView(stored)));
  t.strictSame(reparsed.ranges, stored.ranges, 'the output of policy get can be set again');
  assertMatch(t, (await setPolicy('{ voters: 3, on: { region: us } }')).join(), /^3 ranges are kept$/);
  assertMatch(t, (await setPolicy('{ voters: 3, on: { region: us }, ranges: [] }')).join(), /3 ranges are removed/);
  await clock.advance(25_000);
  t.strictSame([starts(), zonesAt(acme)], [[''], us]);
});

t.test('a plan names a range whose leader, spread or learner no store can provide', async (t) => {
  const { setPolicy } = await setUp(t);
  const plan = async (rules: string): Promise<string> => {
    const base = 'voters: 3, on: { region: us }, leader: { zone: us-1 }';
    return (await setPolicy(`{ ${base}, ranges: [{ prefix: a/, ${rules} }] }`, true)).join('\n');
  };
  const noLeader = /prefix a\/ of .* prefers a leader on a store with zone=us-1, but no such store may hold its voters/;
  assertMatch(t, await plan('on: { region: eu }'), noLeader);
  assertMatch(t, await plan('leader: { zone: us-9 }'), /prefers a leader on a store with zone=us-9/);
  assertMatch(t, await plan('spread: { over: region, at_least: 2 }'), /needs voters in 2 values of region, .* have 1/);
  assertMatch(t, await plan('learners: [{ on: { region: asia } }]'), /needs 1 host with region=asia/);
  t.notMatch(await plan('on: { region: eu }, leader: { zone: eu-1 }, spread: { at_least: 3 }'), /needs|prefers/);
});

t.test('a new keyspace begins with its ranges in place, and health names one that cannot be met', async (t) => {
  const { clock, zonesAt, leaderAt, setPolicy, health } = await setUp(t, { policy: parsePolicy(example) });
  t.strictSame([zonesAt('a'), zonesAt(acme), leaderAt(acme)], [us, eu, 'eu-1']);
  const changes = await setPolicy(example.replace('region: eu', 'region: asia'));
  assertMatch(
    t,
    changes.join('\n'),
    /prefix \["tenant", "acme"\] of .* needs 3 hosts with region=asia .* the cluster has 0/,
  );
  await clock.advance(2_000);
  assertMatch(
    t,
    await health(),
    /^3 shards cannot meet the policy: prefix \["tenant", "acme"\] of .*no store has region=asia; the stores have eu and us\)$/,
  );
  t.equal(zonesAt(acme), eu);
});

t.test('mistakes in ranges are rejected with their cause', async (t) => {
  const { admin, setPolicy } = await setUp(t);
  for (const [ranges, reason, message] of [
    ['{ start: a, end: m }, { start: f, end: z }', 'RANGES_OVERLAP', /range a to m and range f to z overlap in part/],
    ['{ prefix: a }, { start: a, end: b }', 'RANGE_TWICE', /prefix a is listed twice/],
    ['{ start: m, end: a }', 'RANGE_INVALID', /range 1 of the policy has no keys/],
    ['{ prefix: a, voters: 2, spread: { at_least: 3 } }', 'SPREAD_OUT_OF_RANGE', /prefix a: spread_over/],
    ['{ prefix: a, never_lead: { zone: moon } }', 'UNKNOWN_LABEL', /prefix a: never_lead names zone=moon/],
  ] as const) {
    await assertRejects(t, setPolicy(`{ voters: 3, ranges: [${ranges}] }`), { details: { reason }, message });
  }
  const policy = parsePolicy('{ voters: 3, ranges: [{ prefix: a, on: { region: asia } }] }');
  const create = (options: CreateKeyspaceOptions) => admin((a) => a.createKeyspace('new', { policy, ...options }));
  await assertRejects(t, create({ hash: true }), {
    details: { reason: 'RANGES_IN_HASH_KEYSPACE' },
    message: /scatters/,
  });
  await assertRejects(t, create({}), { details: { reason: 'TOO_FEW_STORES' }, message: /prefix a: 3 replicas need/ });
  const wrongType = { details: { reason: 'WRONG_TYPE' } };
  const on = [{ key: 'zone', values: 'z1' as never }];
  for (const rules of [{ votersOn: on }, { learners: [{ count: 1, on }] }, { neverLead: { selectors: [{ on }] } }]) {
    await assertRejects(t, create({ policy: { ...policy, ranges: [{ prefix: 'a', ...rules }] } }), wrongType);
  }
  await assertRejects(
    t,
    admin((a) => a.removeReplicaOverrides(keyspaceName, { all: 'false' as never })),
    wrongType,
  );
  const many = Array.from({ length: rangesMax + 1 }, (_, at) => ({ prefix: ['tenant', at], voters: 5 }));
  await assertRejects(t, create({ policy: { ...policy, ranges: many } }), { details: { reason: 'TOO_MANY_RANGES' } });
  const plan = await admin((a) =>
    a.setKeyspacePolicy(keyspaceName, { ...policy, ranges: many.slice(1) }, { dryRun: true }),
  );
  t.ok(plan.includes(`${2 * rangesMax - 5} more splits`));
  for (const [range, message] of [
    ['{ voters: 5 }', /line 1: ranges.0: needs either a prefix/],
    ['{ prefix: 2024 }', /ranges.0.prefix: .*put a number in quotes/],
    ['{ prefix: [id, 9007199254740993] }', /too large a number/],
    [`{ prefix: '[tenant, acme]' }`, /looks like a tuple, but is none/],
    [`{ start: '["tenant", "acme"' }`, /looks like a tuple, but is none/],
    [`{ prefix: '' }`, /is empty/],
  ] as const) {
    t.throws(() => parsePolicy(`{ voters: 3, ranges: [${range}] }`), RegExp(message));
  }
});

for (const [kind, keyspace, splitKey] of [
  ['an ordered', {}, Buffer.from('m')],
  ['a hash', { shards: 1 }, Buffer.of(0x80, 0)],
] as const) {
  t.test(
    `in ${kind} keyspace, manual replicas outlast splits, merges and a lost store, until they are removed`,
    async (t) => {
      const { cluster, clock, admin, health } = await setUp(t, keyspace);
      const roles = (): string[] =>
        cluster.shards().map(({ replicas }) =>
          replicas
            .map(({ role }) => (role === ReplicaRole.VOTER ? 'v' : 'l'))
            .sort()
            .join(''),
        );
      const list = async (): Promise<unknown> =>
        (await admin((a) => a.listReplicaOverrides(keyspaceName))).map(({ voters, learnerStoreIds }) => [
          voters,
          learnerStoreIds,
        ]);
      const remove = (selection: Parameters<AdminClient['removeReplicaOverrides']>[1]) =>
        admin((a) => a.removeReplicaOverrides(keyspaceName, selection));
      await admin((a) => a.setSettings({ 'pause.balancing': true }));
      const { shardId, replicas } = must(cluster.shards()[0], 'a shard');
      const [voter, learner] = cluster.stores.filter((m) => !replicas.some(({ storeId }) => storeId === m.storeId));
      const split = () => admin((a) => a.splitShard({ shardId, splitKey, wait: true }));
      await admin((a) => a.addReplica({ shardId, storeId: voter?.storeId ?? 0, learner: false, wait: true }));
      await split();
      await clock.advance(3_000);
      t.strictSame(roles(), ['vvvv', 'vvvv']);
      await admin((a) =>
        a.mergeShards({ shardId: cluster.shards()[1]?.shardId ?? 0, targetShardId: shardId, wait: true }),
      );
      await admin((a) => a.addReplica({ shardId, storeId: learner?.storeId ?? 0, learner: true, wait: true }));
      await split();
      learner?.kill();
      await clock.advance(12_000);
      t.strictSame(roles(), ['vvvv', 'vvvv']);
      assertMatch(
        t,
        await health(),
        /2 shards do not meet .* with an override yet \(shard \d+: it has no learner on store/,
      );
      learner?.boot();
      await clock.advance(8_000);
      t.strictSame([roles(), await list()], [['lvvvv', 'lvvvv'], [[4, [learner?.storeId]]]]);

      await assertRejects(t, remove({}), { details: { reason: 'SELECTION_INVALID' } });
      await assertRejects(t, remove({ overrideId: 99 }), { details: { reason: 'OVERRIDE_NOT_FOUND' } });
      t.equal(await remove({ shardId }), 1);
      await clock.advance(3_000);
      t.strictSame(roles(), ['vvv', 'lvvvv']);
      const changes = await admin((a) => a.setKeyspacePolicy(keyspaceName, parsePolicy('voters: 5')));
      assertMatch(t, changes.join('\n'), /1 override keeps its number of voters/);
      assertMatch(t, await health(), /overrides give 1 shard of keyspace \w+ fewer voters than its policy/);
      t.equal(await remove({ all: true }), 1);
      await clock.advance(5_000);
      t.strictSame([roles(), await list()], [['vvvvv', 'vvvvv'], []]);
    },
  );
}
