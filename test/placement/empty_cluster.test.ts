import t from 'tap';
import { must } from '../../src/base/assert.js';
import { MetaClient } from '../../src/client/meta_client.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { PlacementGroup } from './support/placement_group.js';
import { startWholeCluster } from './support/whole_cluster.js';

const foreign = {
  code: 'PLACEMENT_UNAVAILABLE',
  message: /stores of an existing cluster are calling.*recover placement/,
};

t.test('a new cluster serves nothing before its first store', async (t) => {
  for (const members of [1, 3]) {
    const group = await PlacementGroup.startEmpty(members);
    const error = { code: 'PLACEMENT_UNAVAILABLE', message: /no store has registered.*start its stores.*is mounted/ };
    await assertRejects(t, group.meta(), error);
    await assertRejects(t, group.admin(), error);
  }
});

for (const placements of [1, 3]) {
  t.test(`${placements} members on empty disks serve nothing, and their disks can return`, async (t) => {
    const { clock, cluster, connect, admin, runtime, dial, store } = await startWholeCluster(t, {
      stores: 3,
      placements,
    });
    const client = await connect();
    await clock.resolve(client.set('a', 'x'));
    const meta = await clock.resolve(
      MetaClient.connect({ placement: cluster.environment.placementSeeds(), runtime, dial }),
    );
    const originals = cluster.unmountPlacement();
    for (const machine of cluster.placements) machine.boot();
    await clock.advance(10_000);
    await assertRejects(t, connect(), foreign);
    await assertRejects(t, clock.resolve(meta.get('service')), foreign);
    await assertRejects(
      t,
      admin((a) => a.listKeyspaces()),
      foreign,
    );
    t.equal(String(await clock.resolve(client.get('a'))), 'x');

    const added = cluster.newStore('store-4:1');
    added.boot();
    await clock.advance(20_000);
    t.equal(added.storeId, 0, 'a store with an empty directory waits');

    for (const machine of cluster.placements) machine.kill();
    cluster.placements.splice(0, placements, ...originals);
    for (const machine of originals) machine.boot();
    await clock.advance(10_000);
    t.equal(added.clusterId, store(0).clusterId);
    t.equal(String(await clock.resolve((await connect()).get('a'))), 'x');
  });
}

t.test('a store that has lost its disk together with placement does not make the empty cluster serve', async (t) => {
  const { clock, cluster, connect, admin, store, member } = await startWholeCluster(t, { stores: 3, placements: 1 });
  for (const machine of cluster.machines) machine.kill();
  cluster.unmountPlacement();
  store(0).loseDisk();
  for (const machine of [member(0), store(0)]) machine.boot();
  await clock.until(() => store(0).state === 'running', 'the empty store has registered');
  for (const at of [1, 2]) store(at).boot();
  await clock.advance(5_000);
  await assertRejects(t, connect(), foreign);

  // The administrator does want a new cluster.
  for (const at of [1, 2]) {
    store(at).loseDisk();
    store(at).boot();
  }
  await clock.advance(20_000);
  t.equal(must(cluster.placementLeader(), 'a leader').state.stores.size, 3);
  t.strictSame(await admin((a) => a.listKeyspaces()), []);
});

t.test('a cluster that has had a keyspace keeps serving, and its health names the stores of another one', async (t) => {
  const { clock, cluster, admin, store } = await startWholeCluster(t, { stores: 3, placements: 1 });
  const stranger = cluster.newStore('stranger:1');
  Object.assign(stranger, { storeId: 9, clusterId: 7, clusterVersion: store(0).clusterVersion });
  stranger.boot();
  await clock.advance(5_000);
  const { findings, cures } = await admin((a) => a.clusterStatus());
  assertMatch(t, findings, [/^stores of cluster 7 .* are calling/]);
  t.match(cures[0], /^skerry recover placement plan .* --stores stranger:1/);
});
