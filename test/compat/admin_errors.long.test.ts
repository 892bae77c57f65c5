import t, { type Test } from 'tap';
import { AdminClient } from '../../src/client/index.js';
import type { LocalCluster } from '../../src/tools/local_cluster/local_cluster.js';
import { clusterFor } from '../cluster/support.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { buildRelease, importEntry, previousRelease, releaseClusterFor, requiresRelease } from './support/releases.js';

/** Two of the three members forward each call. */
async function checkErrors(t: Test, cluster: LocalCluster, client: typeof AdminClient): Promise<void> {
  await cluster.createKeyspace('orders');
  for (const placement of cluster.placementAddresses) {
    const admin = await client.connect({ ...cluster.connection, placement });
    t.teardown(() => admin.close());
    await assertRejects(t, admin.moveReplica({ shardId: 999, fromStoreId: 1, toStoreId: 1 }), {
      code: 'SHARD_NOT_FOUND',
      details: { shardId: 999 },
    });
    await assertRejects(t, admin.createKeyspace('orders', { replicas: 1 }), { code: 'ALREADY_EXISTS' });
    await assertRejects(t, admin.getDrain(1), { code: 'FAILED_PRECONDITION', details: { reason: 'NOT_DRAINING' } });
  }
}

const options = requiresRelease(previousRelease);

t.test(`the AdminClient of ${previousRelease} gets typed errors from the current placement`, options, async (t) => {
  const old = await importEntry(await buildRelease(previousRelease));
  await checkErrors(t, await clusterFor(t, { stores: 1, placements: 3 }), old.AdminClient);
});

t.test(
  `the current AdminClient gets typed errors and names from placement of ${previousRelease}`,
  options,
  async (t) => {
    const root = await buildRelease(previousRelease);
    const cluster = await releaseClusterFor(t, { stores: 1, placements: 3, root: () => root });
    await checkErrors(t, cluster, AdminClient);
    using admin = await AdminClient.connect(cluster.connection);
    assertMatch(t, await admin.listStores(), [{ state: 'up' }]);
    assertMatch(t, await admin.listShards({ keyspace: 'orders' }), [{ replicas: [{ role: 'voter' }] }]);
  },
);
