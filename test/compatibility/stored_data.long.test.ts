import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { must } from '../../src/base/assert.js';
import type { LocalCluster } from '../../src/local_cluster/local_cluster.js';
import { packageRoot } from '../../src/base/package_root.js';
import { clusterFor, eventually } from '../cluster/support.js';
import { assertMatch } from '../support/assertions.js';
import { type Check, ClusterUser, type Fixture } from './support/cluster_user.js';
import { crashFixtures } from './support/crash_fixtures.js';
import { entryFixtures } from './support/entry_fixtures.js';
import { buildRelease, requiresRelease } from './support/releases.js';
import { serviceFixtures } from './support/service_fixtures.js';

/**
 * A cluster of 4643a14e is filled with every kind of data, backed up and killed. The current servers open its
 * directories and restore its backup, and both the current client and the released one read the data.
 */

t.setTimeout(570_000);

const tokenClients = ['--tls-require-certificate', 'false'];
/** Shards do not split or merge automatically, so that their bounds can be compared. */
const placementFlags = [
  ...tokenClients,
  '--shards-per-store',
  '0',
  '--shards-merge-bytes',
  '0',
  '--shards-split-work',
  '0',
];

const checks = new Map<Fixture, Check>();

async function create(user: ClusterUser, fixtures: readonly Fixture[]): Promise<void> {
  for (const fixture of fixtures) checks.set(fixture, await fixture.create(user));
}

async function verify(t: Test, user: ClusterUser, applies: (fixture: Fixture) => boolean): Promise<void> {
  for (const [fixture, check] of checks) if (applies(fixture)) await t.resolves(check(user), fixture.name);
}

async function openUser(t: Test, cluster: LocalCluster, root: string, token?: string): Promise<ClusterUser> {
  const user = await ClusterUser.open(cluster, root, token);
  t.teardown(() => user.close());
  return user;
}

async function restart(cluster: LocalCluster, signal: NodeJS.Signals, whileDown?: () => void): Promise<void> {
  await Promise.all([...cluster.stores, ...cluster.placements].map((server) => server.kill(signal)));
  whileDown?.();
  await Promise.all(cluster.placements.map((server) => server.start()));
  await Promise.all(cluster.stores.map((server) => server.start()));
}

/** The records of an export file that have not expired, without revisions, which an import does not keep. */
function parseExport(text: string): string[] {
  const records = text
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as Record<string, unknown>);
  return records
    .filter(({ expiresAt }) => typeof expiresAt !== 'number' || expiresAt > Date.now())
    .map(({ key, value, encoding, tag, expiresAt }) => JSON.stringify([key, value, encoding, tag, Boolean(expiresAt)]))
    .sort();
}

t.test('the data of 4643a14e stays readable', requiresRelease('4643a14e'), async (t) => {
  const released = await buildRelease('4643a14e');
  const files = t.testdir();
  const [backup, exportFile] = [join(files, 'backup'), join(files, 'main.jsonl')];
  let root = released;
  const options = { tls: true, placementFlags, storeFlags: tokenClients };
  const cluster = await clusterFor(t, { ...options, redis: true, root: () => root });

  const { command: setup } = await ClusterUser.open(cluster, released);
  await setup.text('user set root admin');
  const token = (await setup.text('token create root')).trim();
  const writer = await openUser(t, cluster, released, token);
  await writer.command.text('access require');
  await writer.command.text('keyspace create main --split-key m');
  await create(writer, entryFixtures);
  await writer.command.text(['backup', 'create', '--to', backup]);
  // After a clean restart this data is in the engine's files. Later data may be only in the Raft logs.
  await writer.close();
  await restart(cluster, 'SIGTERM');
  await create(writer, serviceFixtures);
  await writer.command.text(['backup', 'create', '--to', backup, '--incremental']);
  await writer.command.text(['kv', 'export', '--keyspace', 'main', exportFile]);
  await create(writer, crashFixtures);
  await writer.close();
  await restart(cluster, 'SIGKILL', () => (root = packageRoot));

  await t.test('the current client reads it from the current servers', async (t) => {
    const user = await openUser(t, cluster, packageRoot, token);
    await eventually('a healthy cluster', async () =>
      (await user.command.run('cluster health')).code === 0 ? true : null,
    );
    await verify(t, user, () => true);
  });

  await t.test('the released client and command work with the current servers', async (t) => {
    const user = await openUser(t, cluster, released, token);
    await verify(t, user, ({ consumed }) => consumed !== true);
    const kv = await user.kv();
    const watch = kv.watch('a/watched');
    await watch.next();
    const lock = await kv.lock('new');
    assertMatch(t, await kv.atomic().holding(lock).set('a/watched', 1).set('z/watched', 2).commit(), { ok: true });
    assertMatch(t, (await watch.next()).value, [{ entry: { value: 1 } }]);
    const overGrpc = await user.library.SkerryClient.connect({
      ...user.options,
      keyspace: 'main',
      storeProtocol: 'grpc',
    });
    t.teardown(() => overGrpc.close());
    t.equal(String(await overGrpc.get('z/watched')), '2');
    await user.command.text('keyspace create later');
    await user.command.text('kv set --keyspace later a b');
    t.equal(await user.command.text('kv get --keyspace later a'), 'b');
    await t.resolves(user.command.text(['backup', 'create', '--keyspace', 'later', '--to', join(files, 'later')]));
    await t.resolves(user.command.verifyAllShards(), 'all replicas are equal');
  });
  await cluster.stop();

  await t.test('its backup and its export file are restored into a new cluster', async (t) => {
    const storeFlags = [...tokenClients];
    const target = await clusterFor(t, { ...options, storeFlags });
    const { command: restore } = await ClusterUser.open(target, packageRoot);
    await restore.text(['backup', 'verify', '--from', backup]);
    await restore.text(['backup', 'restore', '--from', backup, '--policies', '--access', '--metadata']);
    const user = await ClusterUser.open(target, packageRoot, token);
    try {
      await user.command.text('access require');
      // A store with a Redis port creates the keyspace `redis`, which the restore must not find.
      storeFlags.push('--redis-address', '127.0.0.1:0');
      await must(target.stores[0], 'a store').restart();
      await verify(t, user, ({ notInBackup }) => notInBackup !== true);
      await t.resolves(user.command.text(['backup', 'create', '--to', backup, '--incremental']), 'backups continue');
      await user.command.text('keyspace create imported');
      await user.command.text(['kv', 'import', '--keyspace', 'imported', exportFile]);
      const exported = parseExport(readFileSync(exportFile, 'utf8'));
      t.ok(exported.length > 20);
      t.strictSame(parseExport(await user.command.text('kv export --keyspace imported')), exported);
    } finally {
      await user.close();
    }
  });
});
