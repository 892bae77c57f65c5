import t, { type Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { AdminCaller } from '../../src/client/admin/admin_caller.js';
import { connectToPlacement } from '../../src/client/core/connections/cluster_options.js';
import { AdminService } from '../../src/gen/skerry/v1/admin.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { startCluster } from '../../src/testing/index.js';
import { parsePolicy } from '../../src/tools/cli/placement_policy.js';
import { keyspaceName } from '../sim/workload.js';
import { startWholeCluster } from './support/whole_cluster.js';
import { AdminClient } from '../../src/client/index.js';
import { assertMatch, assertRejects } from '../support/assertions.js';

/** `regions` has the region of each store. The keyspace has two shards. */
async function setUp(t: Test, regions: string, policy: string) {
  const labels = regions.split(' ').map((region) => ({ region }));
  const whole = await startWholeCluster(
    t,
    { stores: labels.length, placements: 1, labels },
    { splitKeys: ['m'], policy: parsePolicy(policy) },
  );
  const { cluster, admin, clock } = whole;
  await clock.advance(3_000);
  const shard = (at = 0) => must(cluster.shards()[at], 'a shard');
  const regionOf = (id: number): string => cluster.stores.find(({ storeId }) => storeId === id)?.labels[0]?.value ?? '';
  return {
    ...whole,
    shard,
    /** A store of the region that has a replica of the first shard, or one that has none. */
    find: (region: string, holds: boolean): number =>
      must(
        cluster.stores.find(
          ({ storeId: id }) =>
            regionOf(id) === region && shard().replicas.some(({ storeId }) => storeId === id) === holds,
        ),
        'a store',
      ).storeId,
    layout: (): string =>
      shard()
        .replicas.map(({ storeId, role }) => regionOf(storeId) + (role === ReplicaRole.LEARNER ? '?' : ''))
        .sort()
        .join(' '),
    setPolicy: (text: string, plan = false) =>
      admin((a) => a.setKeyspacePolicy(keyspaceName, parsePolicy(text), { dryRun: plan })),
  };
}

const undone = { details: { reason: 'WOULD_BE_UNDONE' } };

t.test('voters follow their locations and exclusions, and a drain does not break them', async (t) => {
  const policy = '{ voters: 3, locations: [{ count: 2, on: { region: eu } }, { on: { region: us } }] }';
  const { layout, setPolicy, clock, admin, find } = await setUp(t, 'eu eu us ap ap', policy);
  t.equal(layout(), 'eu eu us');
  await assertRejects(
    t,
    admin((a) => a.drainStore(find('us', true))),
    /needs 1 host with region=us .* only 0 would be left/,
  );
  assertMatch(
    t,
    (await setPolicy('{ voters: 3, on: { region: { not: EU } } }', true)).join(),
    /exclusion has no effect yet/,
  );
  await setPolicy('{ voters: 3, on: { region: { not: eu } } }');
  await clock.advance(8_000);
  t.equal(layout(), 'ap ap us');
});

t.test('a policy may wait for its stores, and says why once, but may not contradict itself', async (t) => {
  const { setPolicy, clock, admin } = await setUp(t, 'eu eu us', 'voters: 3');
  const cause = /\(no store has region=EU; the stores have eu and us\)$/;
  const changes = await setPolicy('{ voters: 3, on: { region: EU }, ranges: [{ start: m, voters: 3 }] }');
  await clock.advance(2_000);
  const { findings, warnings } = await admin((a) => a.clusterStatus());
  for (const lines of [changes, [...findings, ...warnings.map(({ problem }) => problem)]]) {
    t.equal(lines.length, 1, lines.join('\n'));
    assertMatch(t, lines[0], cause);
  }
  for (const rules of [
    'on: { region: eu }, leader: { region: us }',
    'on: { region: { not: us } }, locations: [{ on: { region: us } }]',
    'on: { region: [eu, us] }, spread: { over: region, at_least: 3 }',
    'on: { host: [h1, h2] }',
    'leader: { region: us }, ranges: [{ prefix: a, on: { region: eu } }]',
  ]) {
    await assertRejects(t, setPolicy(`{ voters: 3, ${rules} }`), { details: { reason: 'RULES_CONFLICT' } }, rules);
    assertMatch(t, (await setPolicy(`{ voters: 3, ${rules} }`, true))[0], /would be rejected/);
  }
  await assertRejects(t, setPolicy('{ voters: 1, locations: [{ count: 2, on: { region: eu } }] }'), /ask for 2 voters/);
});

t.test('stored rules that contradict each other do not prevent other edits', async (t) => {
  const { cluster, clock, admin, shard } = await setUp(t, 'eu eu us', 'voters: 3');
  const rules = parsePolicy('{ voters: 3, on: { region: eu }, leader: { region: us } }');
  const { proposer } = must(cluster.placementLeader(), 'a leader');
  await clock.resolve(proposer.propose({ kind: 'setKeyspaceRules', keyspaceId: shard().keyspaceId, rules }));
  await t.resolves(
    admin((a) => a.setKeyspacePolicy(keyspaceName, { ...rules, ranges: [{ prefix: 'a', leaderOn: [] }] })),
  );
});

t.test('the edit of one range previews only its own shards', async (t) => {
  const { admin, setPolicy } = await setUp(t, 'eu eu us', 'voters: 3');
  await admin((a) => a.setSettings({ 'pause.policy_moves': true }));
  t.strictSame(await setPolicy('voters: 1'), ['2 shards: remove-extra-replica']);
  const { changes } = await admin((a) => a.setKeyspaceRange(keyspaceName, { start: 'm', voters: 2 }));
  t.strictSame(changes, ['1 shard: remove-extra-replica']);
});

t.test('a manual change is rejected only if placement would undo it', async (t) => {
  const policy = '{ voters: 3, on: { region: eu }, learners: [{ on: { region: us } }] }';
  const { admin, find, shard, layout, clock } = await setUp(t, 'eu eu eu us us', policy);
  const ids = { shardId: shard().shardId, wait: true };
  const toStoreId = find('us', false);
  const out = { ...ids, fromStoreId: find('eu', true), toStoreId };
  await assertRejects(
    t,
    admin((a) => a.moveReplica(out)),
    undone,
  );
  await assertRejects(
    t,
    admin((a) => a.removeReplica({ ...ids, storeId: find('us', true) })),
    undone,
  );
  const forced = await admin((a) => a.moveReplica({ ...out, force: true }));
  assertMatch(t, forced.warnings?.values, [/placement would undo .* does not have region=eu/]);
  await clock.advance(4_000);
  await admin((a) => a.moveReplica({ ...ids, fromStoreId: find('us', true), toStoreId }));
  await clock.advance(4_000);
  t.strictSame([layout(), find('us', true)], ['eu eu eu us?', toStoreId], 'the moved learner stays');
  const added = await admin((a) => a.addReplica({ ...ids, storeId: find('us', false) }));
  assertMatch(t, added.warnings?.values, [/would not meet its policy/], 'no store in eu could take a fourth voter');
});

t.test('an absent `force` is false, with and without a request id', async (t) => {
  const whole = await setUp(t, 'eu eu eu us', '{ voters: 3, on: { region: eu } }');
  const { cluster, clock, find, shard, admin, runtime, dial } = whole;
  const options = { placement: cluster.environment.placementSeeds(), runtime, dial };
  const caller = new AdminCaller(await clock.resolve(connectToPlacement(options)), 60_000);
  t.teardown(() => caller.connection.placement.close());
  const move = { shardId: shard().shardId, fromStoreId: find('eu', true), toStoreId: find('us', false), wait: false };
  const sendWithoutId = (force?: boolean) =>
    clock.resolve(caller.call(AdminService.moveReplica, { ...move, force }, caller.limits(false, false)));
  await assertRejects(t, sendWithoutId(false), undone);
  await assertRejects(t, clock.resolve(caller.change(AdminService.moveReplica, move)), undone);
  await assertRejects(t, sendWithoutId(), undone);
  const { warnings } = await admin((a) => a.moveReplica({ ...move, dryRun: true }));
  t.equal(warnings.at(-1), 'the change will be rejected without --force');
  assertMatch(t, (await sendWithoutId(true)).operator?.warnings?.values, [/placement would undo/]);
});

t.test('shards with learners are merged, and a learner replaces a lost voter until it returns', async (t) => {
  const policy = '{ voters: 3, learners: [{ on: { region: us } }] }';
  const { admin, shard, layout, clock, cluster, connect, store } = await setUp(t, 'eu eu eu us', policy);
  const client = await connect();
  for (const key of ['a', 'z']) await clock.resolve(client.set(key, key));
  await admin((a) => a.mergeShards({ shardId: shard(1).shardId, targetShardId: shard().shardId, wait: true }));
  t.strictSame([cluster.shards().length, layout()], [1, 'eu eu eu us?']);
  store(0).kill();
  await clock.advance(20_000);
  t.equal(layout(), 'eu eu us');
  await admin((a) => a.transferLeader({ shardId: shard().shardId, storeId: store(3).storeId, wait: true }));
  for (const key of ['a', 'z']) t.equal(String(await clock.resolve(client.get(key))), key);
  store(0).boot();
  await clock.advance(15_000);
  t.equal(layout(), 'eu eu eu us?');
});

t.test('the learner of a rule replaces a lost voter before that of an override does', async (t) => {
  const { admin, shard, layout, clock, find, store, setPolicy } = await setUp(
    t,
    'eu eu eu us ap',
    '{ voters: 3, on: { region: eu } }',
  );
  await admin((a) => a.addReplica({ shardId: shard().shardId, storeId: find('ap', false), learner: true, wait: true }));
  await setPolicy('{ voters: 3, learners: [{ on: { region: us } }] }');
  await clock.until(() => layout() === 'ap? eu eu eu us?', 'the rule has its learner');
  store(0).kill();
  await clock.advance(20_000);
  t.equal(layout(), 'ap? eu eu us');
});

t.test('startCluster() gives labels to its stores', async (t) => {
  const labels = [{ region: 'us' }, { region: 'eu' }];
  await assertRejects(t, startCluster({ stores: 3, labels }), /one object for each store/);
  const cluster = await startCluster({
    labels,
    keyspace: { policy: parsePolicy('{ voters: 1, on: { region: eu } }') },
  });
  t.teardown(() => cluster.stop());
  const admin = await AdminClient.connect(cluster.connection);
  const stores = await admin.listStores().finally(() => admin.close());
  t.strictSame(
    stores.map(({ replicaCount }) => replicaCount),
    [0, 1],
  );
});
