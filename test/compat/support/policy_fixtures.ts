import { deepStrictEqual as same } from 'node:assert/strict';
import { must } from '../../../src/base/assert.js';
import type { AdminClient } from '../../../src/client/index.js';
import { changeShard, eventually, isSettled, shardId, shardsOf, storesOf } from '../../cluster/support.js';
import type { ClusterUser, Fixture } from './cluster_user.js';
import { assertContains } from './service_fixtures.js';

async function withAdmin<T>({ library, options }: ClusterUser, run: (admin: AdminClient) => Promise<T>): Promise<T> {
  const admin = await library.AdminClient.connect(options);
  return run(admin).finally(() => admin.close());
}

/** `expected` has the number of replicas of each shard, in ascending order. */
function waitForReplicas(admin: AdminClient, keyspace: string, expected: readonly number[]): Promise<true> {
  return eventually(`the shards of ${keyspace} have ${expected.join()} replicas`, async () => {
    const counts = (await shardsOf(admin, keyspace)).filter(isSettled).map((shard) => storesOf(shard).length);
    return counts.sort().join() === expected.join() || null;
  });
}

/** The rules for ranges of keys, which 92f21a8c introduced. They need three stores. */
export const policyFixtures: readonly Fixture[] = [
  {
    name: 'a policy with its own rules for a prefix',
    async create(user) {
      await user.command.text('keyspace create ranged --replicas 2');
      await (await user.kv('ranged')).set('billing/1', 1);
      const policy = await withAdmin(user, async (admin) => {
        const ranges = [{ prefix: 'billing/', voters: 3 }];
        await admin.setKeyspacePolicy('ranged', { ...(await admin.getKeyspacePolicy('ranged')), ranges });
        await waitForReplicas(admin, 'ranged', [2, 2, 3]);
        return admin.getKeyspacePolicy('ranged');
      });
      return (user) =>
        withAdmin(user, async (admin) => {
          assertContains((await admin.getKeyspacePolicy('ranged')).ranges, policy.ranges);
          await waitForReplicas(admin, 'ranged', [2, 2, 3]);
          same((await (await user.kv('ranged')).get('billing/1')).value, 1);
        });
    },
  },
  {
    name: 'a replica override',
    notInBackup: true,
    async create(user) {
      await user.command.text('keyspace create overridden --replicas 2');
      const storeId = await withAdmin(user, (admin) =>
        changeShard(
          admin,
          'overridden',
          (shards) => shards[0],
          async (shard) => {
            const free = [1, 2, 3].find((id) => !storesOf(shard).includes(id));
            await admin.addReplica({
              shardId: shardId(shard),
              storeId: must(free, 'a store'),
              learner: true,
              wait: true,
            });
            return free;
          },
        ),
      );
      return (user) =>
        withAdmin(user, async (admin) => {
          assertContains(await admin.listReplicaOverrides('overridden'), [{ learnerStoreIds: [storeId] }]);
          const [shard] = await shardsOf(admin, 'overridden');
          same(shard?.route?.shard?.replicas.length, 3);
        });
    },
  },
];

/** The voters per location and the excluded values, which 50163e2a introduced. They need three stores. */
export const locationFixture: Fixture = {
  name: 'a policy with locations, and a range that was set alone and excludes a host',
  async create(user) {
    const waitForStores = (admin: AdminClient): Promise<true> =>
      eventually('the shards of located follow their rules', async () => {
        const shards = (await shardsOf(admin, 'located')).filter(isSettled);
        const layouts = shards.map((shard) => storesOf(shard).join()).sort();
        return layouts.join(' ') === '1,2 1,2 1,3' || null;
      });
    const policy = await withAdmin(user, async (admin) => {
      const locations = [{ count: 1, on: { host: 'h1' } }];
      await admin.createKeyspace('located', { policy: { voters: 2, on: { host: { not: 'h3' } }, locations } });
      await admin.setKeyspaceRange('located', { prefix: 'far/', on: { host: { not: 'h2' } } });
      await waitForStores(admin);
      return admin.getKeyspacePolicy('located');
    });
    await (await user.kv('located')).set('far/1', 1);
    return (user) =>
      withAdmin(user, async (admin) => {
        assertContains(await admin.getKeyspacePolicy('located'), policy);
        await waitForStores(admin);
        same((await (await user.kv('located')).get('far/1')).value, 1);
      });
  },
};
