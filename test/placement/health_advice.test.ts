import t from 'tap';
import { supportedVersions } from '../../src/model/cluster_version.js';
import { startWholeCluster } from './support/whole_cluster.js';

t.test('a new cluster lists no upgrade, and health says when the repair of a stopped store starts', async (t) => {
  const { cluster, clock } = await startWholeCluster(t, { stores: 3, placements: 1 }, { splitKeys: [] });
  const admin = await clock.resolve(cluster.admin());
  await clock.resolve(admin.setSettings({ store_down_ms: 1_800_000 }));
  await clock.advance(10_000);
  t.equal((await clock.resolve(admin.clusterStatus())).clusterVersion?.active, supportedVersions.max);
  t.strictSame((await clock.resolve(admin.listEvents({ kind: 'upgrade' }))).events, []);
  cluster.stores.find(({ storeId }) => storeId === 3)?.kill();
  await clock.advance(70_000);
  const { findings, cures } = await clock.resolve(admin.clusterStatus());
  t.match(findings.at(-1), /than required: the repair starts in 29 min, unless store 3 returns$/);
  t.equal(cures.at(-1), 'skerry store list');
});
