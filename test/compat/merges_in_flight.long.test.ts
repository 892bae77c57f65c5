import { setTimeout as sleep } from 'node:timers/promises';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import { AdminClient, connect, SkerryError } from '../../src/client/index.js';
import { supportedVersions } from '../../src/model/cluster_version.js';
import type { ServerProcess } from '../../src/tools/local_cluster/server_process.js';
import { clusterFor, eventually } from '../cluster/support.js';
import { UpgradeLoad } from '../cluster/upgrade_load.js';
import { collect } from './support/command.js';
import { buildRelease, previousRelease as release, requiresRelease } from './support/releases.js';
import { UpgradeSteps } from './support/upgrade.js';

t.test(`an upgrade from ${release} and its rollback finish prepared merges`, requiresRelease(release), async (t) => {
  const released = await buildRelease(release);
  let root = released;
  const cluster = await clusterFor(t, { stores: 3, placements: 1, root: () => root });
  await cluster.createKeyspace('default', { splitKeys: ['m'] });
  const steps = new UpgradeSteps(cluster);
  await steps.command.text('cluster version hold');
  const options = { ...cluster.connection, timeoutMs: 120_000 };
  const [kv, admin] = [await connect(options), await AdminClient.connect(options)];
  t.teardown(() => kv.close());
  t.teardown(() => admin.close());
  await admin.setSettings({ 'pause.balancing': true });

  const listShards = async () =>
    (await collect(admin.listShards('default'))).map(({ route }) => ({
      ...must(route?.shard, 'a shard'),
      leaderStoreId: route?.leaderStoreId,
    }));
  const isMerging = async () => (await listShards()).some(({ merge }) => merge?.into !== undefined);
  /** A request is rejected while the previous operator runs, or a restarted replica lags. */
  const request = (what: string, send: () => Promise<unknown>) =>
    eventually(what, () =>
      send().catch((error: unknown) => {
        if (error instanceof SkerryError && error.code === 'FAILED_PRECONDITION') return null;
        throw error;
      }),
    );

  const keys: string[] = [];
  const outcomes = { committed: 0, rolledBack: 0 };
  /** Pauses a follower, so that a merge stays prepared until `step` resumes it. */
  const duringMerge = async (name: string, step: (resume: () => void) => Promise<void>): Promise<void> => {
    await steps.command.waitUntilHealthy();
    for (const key of [`a/${name}`, `z/${name}`]) await kv.set(key, key).then(() => keys.push(key));
    const shards = await listShards();
    const [source, target] = keys.length % 4 === 0 ? shards : shards.reverse();
    const merge = { shardId: must(source, 'a source').shardId, targetShardId: must(target, 'a target').shardId };
    const isFollower = ({ ready }: ServerProcess) => shards.every((one) => one.leaderStoreId !== ready.storeId);
    const follower = must(cluster.stores.find(isFollower), 'a store without leaders');
    const resume = (): void => {
      if (follower.running) process.kill(follower.pid, 'SIGCONT');
    };
    try {
      await eventually('the merge is prepared', async () => {
        process.kill(follower.pid, 'SIGSTOP');
        const { operatorId } = await admin.mergeShards({ ...merge, wait: false });
        for (let poll = 0; poll < 20; poll++) {
          if (await isMerging()) return true;
          await sleep(100);
        }
        // The leader has noticed the pause first, and rejects the merge.
        await admin.cancelOperator(operatorId, { wait: true });
        resume();
        await steps.command.waitUntilHealthy();
        return sleep(500, null);
      });
      await step(resume);
    } finally {
      resume();
    }
    await eventually('the merge has ended', async () => !(await isMerging()) || null);
    const isCommitted = (await listShards()).length === 1;
    outcomes[isCommitted ? 'committed' : 'rolledBack']++;
    const shardId = merge.targetShardId;
    if (isCommitted) await request('a split', () => admin.splitShard({ shardId, splitKey: 'm', wait: true }));
    await eventually('two shards', async () => (await listShards()).length === 2 || null);
    const values = (await kv.getMany(keys)).map(({ value }) => value);
    t.strictSame(values, keys, name);
  };
  const replaceServers = async (phase: string, from: string, servers: ServerProcess[]): Promise<void> => {
    root = from;
    for (const [at, server] of servers.entries()) {
      await duringMerge(`${phase} of ${server.name}`, async (resume) => {
        await server.kill();
        resume();
        // Without this store, the others must abort the merge, unless it already has the source's last entry.
        if (at === 1) await eventually('the merge ends on two stores', async () => !(await isMerging()) || null);
        await server.start();
      });
    }
  };

  const load = new UpgradeLoad();
  load.addClient('current', kv);
  await load.during(async () => {
    await replaceServers('upgrade', packageRoot, [...cluster.placements, ...cluster.stores]);
    await replaceServers('rollback', released, [...cluster.stores, ...cluster.placements]);
    await replaceServers('second upgrade', packageRoot, [...cluster.placements, ...cluster.stores]);
    await duringMerge('activation', async (resume) => {
      await steps.command.text('cluster version release');
      resume();
      await steps.waitForVersion(supportedVersions.max);
    });
    await duringMerge('timeout', async () => {
      await eventually('the merge times out', async () => !(await isMerging()) || null);
    });
  });
  t.ok(outcomes.committed > 0 && outcomes.rolledBack > 0, JSON.stringify(outcomes));
  await steps.command.waitUntilHealthy();
  await t.resolves(steps.command.verifyAllShards(), 'all replicas are equal');
});
