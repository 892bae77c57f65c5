import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import t from 'tap';
import { storeWarmUpMs } from '../../placement/limits.js';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import { AdminClient } from '../../src/client/index.js';
import { supportedVersions } from '../../src/model/cluster_version.js';
import { clusterFor, eventually } from '../cluster/support.js';
import { collect, SkerryCommand } from './support/command.js';
import { buildRelease, previousRelease as release, requiresRelease } from './support/releases.js';
import { UpgradeSteps } from './support/upgrade.js';

/** Each region has more stores than a shard has voters, so that every shard could move. */
const zones = ['us-1', 'us-1', 'us-2', 'us-3', 'eu-1', 'eu-2', 'eu-3', 'eu-3'];

const policies = {
  anywhere: 'voters: 3',
  regions: 'voters: 5\nspread: { over: [region, zone], at_least: 2 }',
  tenants: `
voters: 3
on: { region: us }
spread: { over: zone, at_least: 3 }
leader: [{ zone: us-1 }, { zone: us-2 }]
ranges:
  - prefix: 'eu/'
    on: { region: eu }
    leader: [{ zone: eu-1 }]
`,
};
const splitFlags = ['c', 'eu/g', 'eu/n', 'eu/t', 'k', 'p', 'u'].flatMap((key) => ['--split-key', key]);

/** Longer than the time for which balancing ignores a restarted store. */
const quietMs = storeWarmUpMs + 5000;

/** Replica ids are never reused, so they also reveal a replica that has left and returned. */
async function listReplicas(admin: AdminClient): Promise<string[]> {
  const shards = (await collect(admin.listShards())).map(({ route }) => must(route?.shard, 'a shard'));
  return shards.flatMap(({ shardId, replicas }) =>
    replicas.map(({ replicaId, storeId }) => `shard ${shardId}: replica ${replicaId} on store ${storeId}`),
  );
}

async function waitUntilSettled(admin: AdminClient): Promise<string[]> {
  let last = { replicas: await listReplicas(admin), sinceMs: performance.now() };
  const poll = async (): Promise<string[] | null> => {
    const replicas = await listReplicas(admin);
    if (!isDeepStrictEqual(replicas, last.replicas)) last = { replicas, sinceMs: performance.now() };
    const isQuiet = performance.now() - last.sinceMs > quietMs;
    return isQuiet && (await admin.listOperators()).length === 0 ? replicas : null;
  };
  return eventually('the replicas have settled', poll, 8 * quietMs);
}

t.test(`an upgrade of a settled cluster of ${release} moves no replica`, requiresRelease(release), async (t) => {
  let root = await buildRelease(release);
  const storeFlags = (number: number): string[] => {
    const zone = must(zones[number - 1], 'a zone');
    return ['--labels', `host=h${number},region=${zone.slice(0, 2)},zone=${zone}`];
  };
  const cluster = await clusterFor(t, { stores: zones.length, placements: 1, storeFlags, root: () => root });
  const released = new SkerryCommand(root, cluster.environment);
  const admin = await AdminClient.connect({ ...cluster.connection, timeoutMs: 60_000 });
  t.teardown(() => admin.close());
  await released.waitUntilHealthy();
  for (const [name, policy] of Object.entries(policies)) {
    const file = join(cluster.dataDir, `${name}.yaml`);
    writeFileSync(file, policy);
    await released.text(['keyspace', 'create', name, '--policy', file, ...splitFlags]);
  }
  await released.waitUntilHealthy();
  const before = await waitUntilSettled(admin);
  t.equal(before.length, 8 * 3 + 8 * 5 + 10 * 3, 'every shard has its voters, and the range adds two shards');

  root = packageRoot;
  const steps = new UpgradeSteps(cluster);
  for (const server of [...cluster.placements, ...cluster.stores]) await steps.restartMember(server);
  await steps.waitForVersion(supportedVersions.max);
  t.strictSame(await waitUntilSettled(admin), before, 'every replica is where it was');
  await t.resolves(steps.command.waitUntilHealthy(), 'the cluster is healthy');
});
