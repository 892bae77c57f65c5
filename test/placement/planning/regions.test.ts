import t from 'tap';
import { SimCluster, type ShardProfile } from '../../../bench/support/placement_model/sim_cluster.js';
import { candidatesPerRoundMax } from '../../../placement/limits.js';
import { finish } from '../../../placement/paced_work.js';
import { explainStore } from '../../../placement/planning/explain.js';
import { plainRules } from '../../../placement/planning/rules/placement_rules.js';

/** Adds stores and a keyspace that is confined to them. `pick` gives the position of each shard's store. */
function addRegion(
  cluster: SimCluster,
  region: string,
  stores: number,
  shards: number,
  pick: (at: number) => number,
  profile?: ShardProfile,
) {
  const ids = Array.from({ length: stores }, () => cluster.addStore({ region }));
  const keyspaceId = cluster.createPlacedKeyspace(
    Array.from({ length: shards }, (_, at) => [ids[pick(at)] ?? 0]),
    profile,
  );
  const rules = { ...plainRules(1), votersOn: [{ key: 'region', values: [region] }] };
  cluster.apply({ kind: 'setKeyspaceRules', keyspaceId, rules });
  return ids;
}

t.test('a busier region does not hide a hot store', async (t) => {
  const cluster = new SimCluster();
  addRegion(cluster, 'us', 4, 160, (at) => at % 4, { readsPerS: () => 4_000 });
  const eu = addRegion(cluster, 'eu', 2, 16, (at) => at % 2, { readsPerS: (at) => (at % 2 === 0 ? 3_000 : 0) });
  cluster.run(600);
  for (const storeId of eu) t.ok(cluster.view.usage.on(storeId).work >= 9_000, `store ${storeId} shares the load`);
});

t.test('neither a fuller region nor an emptier one hides an uneven region', async (t) => {
  const cluster = new SimCluster();
  addRegion(cluster, 'us', 1, candidatesPerRoundMax + 1, () => 0, { bytes: () => 2 ** 27 });
  addRegion(cluster, 'ap', 20, 1, () => 0);
  const eu = addRegion(cluster, 'eu', 2, 12, (at) => Number(at < 2));
  cluster.run(100);
  t.strictSame(
    eu.map((storeId) => cluster.replicasPerStore().get(storeId)),
    [6, 6],
  );
  const [why] = finish(explainStore(cluster.planner.explainContext(), cluster.state.stores.find(eu[0] ?? 0)));
  t.equal(why?.proposal, 'replica score 6.0, target 6.0');
});
