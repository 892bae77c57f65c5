import t from 'tap';
import { must } from '../../../src/base/assert.js';
import type { CreateKeyspaceRequest } from '../../../src/gen/skerry/v1/admin.js';
import { AdminService, PlacementPolicy } from '../../../src/gen/skerry/v1/admin.js';
import { ScriptedCluster, reasonOf, withoutBalance } from '../support/scripted_cluster.js';

const policy: PlacementPolicy = {
  voters: 3,
  votersOn: [{ key: 'disk', values: ['ssd'] }],
  spread: 'zone',
  spreadOver: 3,
  leaderOn: [{ key: 'zone', values: ['a'] }],
  learners: [],
};

/** Zone and disk of each store. */
const stores = ['a ssd', 'a ssd', 'b ssd', 'c ssd', 'c ssd', 'b hdd', 'd hdd'];

t.test('a keyspace is placed according to its policy, and a dry run creates nothing', async (t) => {
  const cluster = await ScriptedCluster.start(0, withoutBalance);
  for (const [i, text] of stores.entries()) {
    const [zone = '', disk = ''] = text.split(' ');
    await cluster.addStore(`s${i}`, [
      { key: 'zone', value: zone },
      { key: 'disk', value: disk },
      { key: 'host', value: `h${i}` },
    ]);
  }
  const create = (part: Partial<CreateKeyspaceRequest>) =>
    cluster.createKeyspace('ks', { shards: 12, policy, ...part });
  const reason = async (part: Partial<CreateKeyspaceRequest>): Promise<string> => reasonOf((await create(part)).error);

  const planned = await create({ plan: true });
  t.equal(planned.keyspace, undefined);
  t.equal(planned.changes.length, 5, 'the stores with the label');
  t.match(planned.changes[0], /^store 1 gets 6 replicas and leads 6 shards$/);
  t.strictSame((await cluster.call(AdminService.listKeyspaces, {})).keyspaces, []);

  t.equal(await reason({ policy: { ...policy, voters: 0 } }), 'invalidArgument VOTERS_OUT_OF_RANGE');
  t.equal(await reason({ replicaCount: 5 }), 'invalidArgument REPLICA_COUNT_NOT_VOTERS');
  t.equal(
    await reason({ policy: { ...policy, votersOn: [{ key: 'disk', values: ['hdd'] }] } }),
    'failedPrecondition TOO_FEW_STORES',
  );
  t.equal(await reason({ policy: { ...policy, voters: 5, spreadOver: 4 } }), 'failedPrecondition TOO_FEW_PLACES');
  t.equal(
    await reason({ policy: { ...policy, leaderOn: [{ key: 'zone', values: ['d'] }] } }),
    'failedPrecondition NO_LEADER_PLACE',
  );

  const created = await create({});
  t.equal(created.error, undefined);
  t.equal(created.keyspace?.replicaCount, 3);
  const kept = await cluster.call(AdminService.getKeyspacePolicy, { keyspace: 'ks' });
  t.strictSame(kept.policy, PlacementPolicy.fromPartial(policy));
  const zoneOf = (storeId: number): string => must(stores[storeId - 1], 'a store').split(' ')[0] ?? '';
  for (const { shard, leaderStoreId } of cluster.world.shards.values()) {
    const zones = shard.replicas.map((r) => zoneOf(r.storeId)).sort();
    t.strictSame(zones, ['a', 'b', 'c']);
    t.equal(zoneOf(leaderStoreId), 'a');
    t.ok(shard.replicas.every((r) => r.storeId <= 5));
  }
  t.equal(cluster.world.shards.size, 12);
  const changes = await cluster.call(AdminService.setKeyspacePolicy, { keyspace: 'ks', policy, plan: true });
  t.strictSame(changes.changes, [], 'nothing is left to move');
});
