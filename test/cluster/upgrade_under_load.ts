import type { Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { supportedVersions } from '../../src/model/cluster_version.js';
import { connect } from '../../src/client/index.js';
import { packageRoot } from '../../src/base/package_root.js';
import type { ServerProcess } from '../../src/tools/local_cluster/server_process.js';
import { pollCommand } from '../compat/support/command.js';
import { buildRelease, importEntry, type Release, releases } from '../compat/support/releases.js';
import { UpgradeSteps } from '../compat/support/upgrade.js';
import { assertMatch } from '../support/assertions.js';
import { clusterFor } from './support.js';
import { UpgradeLoad } from './upgrade_load.js';

/** Replaces the servers of a release one at a time, while its client and the current one write. */
export async function upgradeUnderLoad(t: Test, release: Release): Promise<void> {
  const released = await buildRelease(release);
  const { clusterVersion } = releases[release];
  let root = released;
  const cluster = await clusterFor(t, { stores: 3, placements: 3, root: () => root });
  await cluster.createKeyspace('default', { splitKeys: ['a/m', 'm', 'z/m'] });
  const steps = new UpgradeSteps(cluster);
  const options = { ...cluster.connection, timeoutMs: 60_000 };
  const clients = { current: await connect(options), released: await (await importEntry(released)).connect(options) };
  for (const kv of Object.values(clients)) t.teardown(() => kv.close());

  const heldLock = await clients.released.lock('held throughout', { ttl: 30_000 });
  const load = new UpgradeLoad();
  for (const [name, kv] of Object.entries(clients)) load.addClient(name, kv);

  const restartStore = async (store: ServerProcess): Promise<void> => {
    await load.intensify(0, async () => {
      await steps.drainLeaders(store);
      await store.stop();
    });
    await store.start();
    await load.intensify(5, () => steps.cancelDrain(store));
  };

  await load.during(async () => {
    await load.intensify(5);
    root = packageRoot;
    for (const member of cluster.placements) await steps.restartMember(member);
    const [first, second, last] = cluster.stores;

    // The new store gets its replicas as snapshots from stores of the old release.
    const added = await cluster.addStore();
    await pollCommand('a replica on the new store', async () => {
      const shards = await steps.command.json<unknown[]>(`shard list --store ${added.ready.storeId ?? 0}`);
      return shards.length > 0 ? true : null;
    });
    for (const store of [first, second]) await restartStore(must(store, 'a store'));
    await t.resolves(steps.command.verifyAllShards(), 'replicas on old and new stores are equal');
    const isOlder = clusterVersion < supportedVersions.max;
    const blockers = isOlder ? [new RegExp(`store 3 supports only cluster versions? (1 to )?${clusterVersion}`)] : [];
    assertMatch(t, await steps.versionWithBlockers(blockers.length), {
      active: clusterVersion,
      required: clusterVersion,
      blockers,
    });

    await restartStore(must(last, 'a store'));
    await load.intensify(20, () => steps.waitForVersion(supportedVersions.max));
  });
  t.pass(`no operation failed in these rounds: ${JSON.stringify(Object.fromEntries(load.rounds))}`);
  assertMatch(t, await steps.command.json('cluster status'), { clusterVersion: { active: supportedVersions.max } });
  t.notOk(heldLock.signal.aborted, 'a lock that was acquired before the upgrade is still held');
  t.equal(await clients.current.lock('held throughout', { wait: false }), null);
  await t.resolves(steps.command.verifyAllShards(), 'all replicas are equal');
}
