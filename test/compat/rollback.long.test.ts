import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import { supportedVersions } from '../../src/model/cluster_version.js';
import { connect } from '../../src/client/index.js';
import { openRocksdbEngine } from '../../src/storage/rocksdb/rocksdb_engine.js';
import { Quarantines } from '../../store/replicas/quarantines.js';
import { clusterFor } from '../cluster/support.js';
import { testedBinding } from '../storage/tested_binding.js';
import { assertRejects } from '../support/assertions.js';
import { collect, pollCommand, SkerryCommand } from './support/command.js';
import { buildRelease, previousRelease as release, requiresRelease } from './support/releases.js';
import { UpgradeSteps } from './support/upgrade.js';

t.test(`${release} opens upgraded directories until the version rises`, requiresRelease(release), async (t) => {
  const released = await buildRelease(release);
  let root = released;
  const cluster = await clusterFor(t, { placements: 3, root: () => root });
  await cluster.createKeyspace('default', { splitKeys: ['m'] });
  const command = new SkerryCommand(packageRoot, cluster.environment);
  await command.text('cluster version hold');
  const servers = [...cluster.placements, ...cluster.stores];

  const keys: string[] = [];
  const writeAndVerify = async (step: string): Promise<void> => {
    // A client's first write also allocates its session, so the log of placement advances too.
    const kv = await connect({ ...cluster.connection, timeoutMs: 60_000 });
    t.teardown(() => kv.close());
    for (const key of [`a/${step}`, `z/${step}`]) {
      await kv.set(key, key);
      keys.push(key);
    }
    const values = (await kv.getMany(keys)).map(({ value }) => value);
    t.strictSame(values, keys, step);
    await kv.close();
  };

  root = packageRoot;
  await Promise.all(servers.map((server) => server.stop()));
  await Promise.all(servers.map((server) => server.start()));
  await writeAndVerify('upgraded');

  const store = must(cluster.stores[0], 'a store');
  const [first] = await cluster.withAdmin((admin) => collect(admin.listShards('default')));
  const replica = first?.route?.shard?.replicas.find(({ storeId }) => storeId === store.ready.storeId);
  await store.stop();
  const path = join(cluster.dataDir, store.name, 'engine');
  const engine = await openRocksdbEngine({ binding: testedBinding, path, onFatal: (error) => t.threw(error) });
  await new Quarantines(engine, 1).add(must(replica, 'a replica').replicaId, 'contradicted');
  await engine.close();

  const checkQuarantine = async (): Promise<void> => {
    const findings = await pollCommand('a report of the quarantine', async () => {
      const { findings } = await cluster.withAdmin((admin) => admin.clusterStatus());
      return findings.some((finding) => finding.includes('contradicting history')) ? findings : null;
    });
    t.match(findings.join('\n'), /store 1 has 1 replica with a contradicting history/);
  };

  // One server of each kind is killed, and leaves its pid file and an open log behind.
  const killed = [cluster.placements[1], cluster.stores[1]];
  const replaceServers = async (order: typeof servers, from: string): Promise<void> => {
    root = from;
    for (const server of order) {
      await (killed.includes(server) ? server.kill() : server.stop());
      await server.start();
    }
  };

  await replaceServers([...cluster.stores, ...cluster.placements], released);
  await writeAndVerify('rolled back');
  await checkQuarantine();

  await replaceServers(servers, packageRoot);
  await writeAndVerify('upgraded again');
  await checkQuarantine();
  for (const { name, running, logFile } of servers) {
    t.ok(running, `${name} runs`);
    t.notMatch(readFileSync(logFile, 'utf8'), /old copy|directoryCopied|has run in its place/, 'and was not refused');
  }

  await command.text('cluster version release');
  await new UpgradeSteps(cluster).waitForVersion(supportedVersions.max);
  await writeAndVerify('raised');
  const bothVersions = /supports cluster versions 1 to 13, but the cluster has version 14/;
  for (const server of [store, must(cluster.placements[0], 'a member')]) {
    root = released;
    await assertRejects(t, server.restart(), bothVersions, `the old ${server.name} does not restart`);
    root = packageRoot;
    await server.start();
  }
  await writeAndVerify('after the refused starts');
  root = released;
  await assertRejects(t, cluster.addStore(), bothVersions, 'an old store does not join');
});
