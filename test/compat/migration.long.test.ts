import { cpSync, mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import type { SalvageView } from '../../src/tools/cli/commands/store_salvage.js';
import * as current from '../../src/client/index.js';
import { Partitioning } from '../../src/gen/skerry/v1/meta.js';
import { toEnumName } from '../../src/model/enum_names.js';
import type { LocalCluster } from '../../src/tools/local_cluster/local_cluster.js';
import { clusterFor, retryUntilDone, shardId, shardsOf } from '../cluster/support.js';
import { describeFiles, type Entries, salvageAndRead } from '../tools/salvage/support/backups.js';
import { assertMatch } from '../support/assertions.js';
import { collect, SkerryCommand } from './support/command.js';
import { buildRelease, importEntry, requiresRelease, releaseClusterFor } from './support/releases.js';
import { testDirectory } from '../support/test_directory.js';

/** A cluster of 45cd09f is filled, killed and migrated as CHANGELOG.md describes. */

type Library = typeof current;

/** Shards do not split or merge automatically, so that their bounds can be compared. */
const placementFlags = ['--shards-merge-bytes', '0'];
const keyspaces = ['hashed', 'ordered'];

/** Reads everything that a migration must preserve. */
async function readCluster({ AdminClient, MetaClient, SkerryClient }: Library, cluster: LocalCluster) {
  const connection = { placement: cluster.placementAddresses, timeoutMs: 60_000 };
  const [admin, meta] = [await AdminClient.connect(connection), await MetaClient.connect(connection)];
  const entries: Record<string, Entries> = {};
  const definitions = [];
  for (const { name, partitioning, replicaCount } of await admin.listKeyspaces()) {
    const client = await SkerryClient.connect({ ...connection, keyspace: name });
    const rows = await collect(client.scan({}));
    entries[name] = Object.fromEntries(
      rows.map(({ key, value }) => [key.toString('latin1'), value.toString('latin1')]),
    );
    client.close();
    const starts = (await shardsOf(admin, name)).map(({ route }) =>
      Buffer.from(route?.shard?.startKey ?? []).toString(),
    );
    const shards = name === 'ordered' ? starts : starts.length;
    // Fields that were added later are undefined, which JSON omits.
    const policy: unknown = JSON.parse(JSON.stringify(await admin.getKeyspacePolicy(name)));
    // The client of the old release reports the number of the enum.
    const given = partitioning as string | number;
    const named = typeof given === 'number' ? toEnumName(Partitioning, given) : given;
    definitions.push({ name, partitioning: named, replicaCount, shards, policy });
  }
  const rows = await collect(meta.list());
  const metadata = Object.fromEntries(rows.map(({ key, value }) => [key, value.toString('latin1')]));
  admin.close();
  meta.close();
  return { entries, metadata, definitions: definitions.sort((a, b) => a.name.localeCompare(b.name)) };
}

async function fill(client: current.SkerryClient, round: number): Promise<void> {
  const keyOf = (i: number): string => `${String.fromCharCode(97 + (i % 26))}/${i}`;
  await Promise.all(Array.from({ length: 300 }, (_, i) => client.set(keyOf(100 * round + i), `round ${round}`)));
  await client.set(Buffer.from([0xff, 0, round]), Buffer.alloc(100_000, round));
  await client.set(`empty/${round}`, '');
  await client.delete(keyOf(100 * round + 1));
  await client.compareAndSwap(keyOf(100 * round + 2), `round ${round}`, 'swapped');
  await client.compareAndSwap(keyOf(100 * round + 3), 'another value', 'not swapped');
  await client.compareAndSwap(keyOf(100 * round + 4), `round ${round}`, null);
  await client.compareAndSwap(`created/${round}`, null, 'by a swap');
}

t.test('a cluster of 45cd09f is migrated', requiresRelease('45cd09f'), async (t) => {
  const released = await buildRelease('45cd09f');
  const old = await importEntry(released);
  const files = testDirectory(t);
  let root = released;
  const cluster = await releaseClusterFor(t, { placementFlags, root: () => root });
  const servers = [...cluster.stores, ...cluster.placements];
  const directories = servers.map(({ name }) => join(cluster.dataDir, name));
  const connection = { placement: cluster.placementAddresses, timeoutMs: 60_000 };
  const [admin, meta] = [await old.AdminClient.connect(connection), await old.MetaClient.connect(connection)];
  await retryUntilDone('the stores have reported', () =>
    admin.createKeyspace('hashed', { shards: 3, replicas: 3, wait: true }).catch(() => null),
  );
  await admin.createKeyspace('ordered', { splitKeys: ['d', 'h'], replicas: 3, wait: true });
  const clients = await Promise.all(keyspaces.map((keyspace) => old.SkerryClient.connect({ ...connection, keyspace })));
  t.teardown(() => [admin, meta, ...clients].forEach((one) => one.close()));
  for (const client of clients) await fill(client, 0);
  const shardAt = async (at: number): Promise<number> => (await shardsOf(admin, 'ordered')).map(shardId)[at] ?? 0;
  await retryUntilDone('a merge', async () =>
    admin.mergeShards({ shardId: await shardAt(1), targetShardId: await shardAt(0), wait: true }),
  );
  await meta.set('deleted', 'soon');
  const atCleanStop = await readCluster(old, cluster);

  await Promise.all(servers.map((server) => server.kill('SIGTERM')));
  const { entries, metadata, statuses } = await salvageAndRead(directories, files);
  t.strictSame(
    { entries, metadata, statuses },
    { entries: atCleanStop.entries, metadata: atCleanStop.metadata, statuses: ['complete'] },
    'after a clean stop',
  );
  for (const { name } of servers) cpSync(join(cluster.dataDir, name, 'engine'), join(files, name), { recursive: true });
  await Promise.all(servers.map((server) => server.start()));

  for (const client of clients) await fill(client, 1);
  await retryUntilDone('a split', async () =>
    admin.splitShard({ shardId: await shardAt(1), splitKey: Buffer.from('q'), wait: true }),
  );
  for (const client of clients) await fill(client, 2);
  await admin.createKeyspace('late', { shards: 1, replicas: 1, wait: true });
  const leaderOn = [{ key: 'host', values: ['h1', 'h2', 'h3'] }];
  await admin.setKeyspacePolicy('ordered', {
    voters: 3,
    votersOn: [],
    spread: 'host',
    spreadOver: 2,
    leaderOn,
    learners: [],
  });
  await meta.set('service/web', Buffer.from([0, 255]));
  await meta.delete('deleted');
  for (const client of clients) await fill(client, 3);
  const expected = await readCluster(old, cluster);
  assertMatch(t, expected.definitions.at(-1), { name: 'ordered', shards: ['', 'h', 'q'] });
  await Promise.all(clients.map((client) => client.set('last', 'acknowledged')));
  await Promise.all(servers.map((server) => server.kill('SIGKILL')));
  for (const name of keyspaces) Object.assign(expected.entries[name] ?? {}, { last: 'acknowledged' });

  await t.test('the current servers reject its directories and name the command', async (t) => {
    root = packageRoot;
    for (const server of servers.slice(-2)) {
      await t.rejects(
        server.start(),
        /ended with code [1-9][^]*written by a release before 0\.1\.0.*skerry store salvage/,
      );
    }
  });

  await t.test('after SIGKILL, everything is restored into a new cluster', async (t) => {
    const backup = join(files, 'backup');
    const before = describeFiles(directories);
    const report = await new SkerryCommand(packageRoot, {}).json<SalvageView>([
      'store',
      'salvage',
      ...directories,
      '--to',
      backup,
    ]);
    t.strictSame([report.complete, report.warnings], [true, []]);
    t.strictSame(describeFiles(directories), before, 'the directories are unchanged');
    const target = await clusterFor(t, { placementFlags: [...placementFlags, '--shards-per-store', '0'] });
    const command = new SkerryCommand(packageRoot, target.environment);
    await command.text(['backup', 'restore', '--from', backup, '--policies', '--metadata']);
    t.strictSame(await readCluster(current, target), expected);
  });

  await t.test('after a power failure, the Raft logs supply what the engines lost', async (t) => {
    for (const { name } of servers) {
      const engine = join(cluster.dataDir, name, 'engine');
      rmSync(engine, { recursive: true });
      mkdirSync(engine);
      cpSync(join(files, name), engine, { recursive: true });
    }
    const { entries, metadata, ranges, manifest } = await salvageAndRead(directories, files);
    t.strictSame({ entries, metadata }, { entries: expected.entries, metadata: expected.metadata });
    // A real power failure cannot undo the creation of a replica, which is synced.
    t.strictSame(
      ranges.filter(({ status }) => status !== 'complete').map(({ keyspace }) => keyspace),
      ['late'],
    );
    const starts = manifest.keyspaces.find(({ name }) => name === 'ordered')?.shards.map(({ start }) => atob(start));
    t.strictSame(starts, ['', 'h', 'q']);
  });
});
