import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { packageRoot } from '../../../src/base/package_root.js';
import { supportedVersions } from '../../../src/model/cluster_version.js';
import { clusterFor } from '../../cluster/support.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { ClusterUser, type Fixture } from './cluster_user.js';
import { pollCommand } from './command.js';
import { crashFixtures } from './crash_fixtures.js';
import { entryFixtures } from './entry_fixtures.js';
import { ReleasedCluster, tokenCluster } from './released_cluster.js';
import { previousRelease, type Release } from './releases.js';
import { serviceFixtures } from './service_fixtures.js';
import { testDirectory } from '../../support/test_directory.js';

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

interface Baseline {
  readonly release: Release;
  readonly stores: number;
  /** The data that 4643a14e could not store yet. */
  readonly newFixtures: readonly Fixture[];
}

/**
 * A cluster of the release is filled with every kind of data, backed up and killed. The current servers open
 * its directories and restore its backup, and the current client reads the data. So does the client of the
 * previous release.
 */
export async function checkStoredData(t: Test, { release, stores, newFixtures }: Baseline): Promise<void> {
  const files = testDirectory(t);
  const [backup, exportFile] = [join(files, 'backup'), join(files, 'main.jsonl')];
  const source = await ReleasedCluster.start(t, release, { stores, redis: true });
  const { writer, released } = source;
  await source.create(entryFixtures);
  await writer.command.text(['backup', 'create', '--to', backup]);
  // After a clean restart this data is in the engine's files. Later data may be only in the Raft logs.
  await source.restart('SIGTERM', released);
  await source.create([...serviceFixtures, ...newFixtures]);
  await writer.command.text(['backup', 'create', '--to', backup, '--incremental']);
  await writer.command.text(['kv', 'export', '--keyspace', 'main', exportFile]);
  await source.create(crashFixtures);
  await source.restart('SIGKILL', packageRoot);

  if (release === previousRelease) {
    await t.test('the released client uses what the current one has not converted yet', async (t) => {
      await source.verify(t, await source.openUser(t, released), ({ converted }) => converted === true);
    });
  }

  await t.test('the current client reads it from the current servers', async (t) => {
    const user = await source.openUser(t, packageRoot);
    await user.command.waitUntilHealthy();
    await source.verify(t, user);
    await t.resolves(user.command.verifyAllShards(), 'all replicas are equal');
    // The cluster of the previous release needs a moment, because it has a rolling upgrade.
    await pollCommand('the latest cluster version', async () => {
      const { active } = await user.command.json<{ active: number }>('cluster version');
      return active === supportedVersions.max || null;
    });
  });

  const checkReleasedUser = async (t: Test): Promise<void> => {
    const user = await source.openUser(t, released);
    await source.verify(t, user, ({ consumed, converted }) => consumed !== true && converted !== true);
    const refusal = { message: /upgrade the client/, details: { reason: 'UNKNOWN_LAYOUT' } };
    await assertRejects(t, (await user.kv('documents')).collection('members', { key: 'id' }), refusal);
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
    await user.createKeyspace('later');
    await user.command.text('kv set --keyspace later a b');
    t.equal(await user.command.text('kv get --keyspace later a'), 'b');
    await t.resolves(user.command.text(['backup', 'create', '--keyspace', 'later', '--to', join(files, 'later')]));
    await t.resolves(user.command.verifyAllShards(), 'all replicas are equal');
  };
  if (release === previousRelease) await t.test('the released client and command still work', checkReleasedUser);
  await source.cluster.stop();

  await t.test('its backup and its export file are restored into a new cluster', async (t) => {
    const storeFlags = [...tokenCluster.storeFlags];
    const target = await clusterFor(t, { ...tokenCluster, stores, storeFlags });
    const { token } = await target.withAdmin((admin) => admin.createToken('admin'));
    const { command: restore } = await ClusterUser.open(target, packageRoot, token);
    await restore.text(['backup', 'verify', '--from', backup]);
    await restore.text(['backup', 'restore', '--from', backup, '--policies', '--access', '--metadata']);
    const user = await ClusterUser.open(target, packageRoot, source.writer.options.token);
    try {
      // The new cluster began with this user, whom the old one does not have.
      await user.command.text('user delete admin');
      // A store with a Redis port creates the keyspace `redis`, which the restore must not find.
      storeFlags.push('--redis-address', '127.0.0.1:0');
      await must(target.stores[0], 'a store').restart();
      await source.verify(t, user, ({ notInBackup }) => notInBackup !== true);
      await t.resolves(user.command.text(['backup', 'create', '--to', backup, '--incremental']), 'backups continue');
      await user.createKeyspace('imported');
      await user.command.text(['kv', 'import', '--keyspace', 'imported', exportFile]);
      const exported = parseExport(readFileSync(exportFile, 'utf8'));
      t.ok(exported.length > 20);
      t.strictSame(parseExport(await user.command.text('kv export --keyspace imported')), exported);
    } finally {
      await user.close();
    }
  });
}
