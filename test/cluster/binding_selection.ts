import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { z } from 'zod';
import type { LocalCluster } from '../../src/tools/local_cluster/local_cluster.js';
import type { ServerProcess } from '../../src/tools/local_cluster/server_process.js';
import { connect } from '../../src/client/index.js';
import { packageRoot } from '../../src/base/package_root.js';
import { SkerryCommand } from '../compat/support/command.js';
import { buildRelease, importEntry, releaseClusterFor, requiresRelease } from '../compat/support/releases.js';
import { hidingPackages } from '../storage/hiding_packages.js';
import { assertRejects } from '../support/assertions.js';

/* How servers select their binding. Both must be installed, so harper_binding.long.test.ts runs this file. */

t.setTimeout(300_000);

/** The last release with only one production binding. */
const release = '4643a14e';
const hasNxtedition = ['linux-x64', 'darwin-arm64'].includes(`${process.platform}-${process.arch}`);
const needsBoth = hasNxtedition ? requiresRelease(release) : { skip: 'nxtedition has no binary for this platform' };
let root = packageRoot;

/** Servers that start during `body` cannot load this package. */
async function without<T>(name: string, body: () => Promise<T>): Promise<T> {
  process.env['NODE_OPTIONS'] = hidingPackages(name);
  try {
    return await body();
  } finally {
    delete process.env['NODE_OPTIONS'];
  }
}

/** Starts a placement member and a store from a package, writes a key, and stops them. */
async function stoppedCluster(t: Test, from: string): Promise<LocalCluster> {
  const dataDir = mkdtempSync(join(tmpdir(), 'skerry-binding-'));
  t.teardown(() => rmSync(dataDir, { recursive: true }));
  root = from;
  const cluster = await releaseClusterFor(t, { dataDir, stores: 1, root: () => root });
  await new SkerryCommand(from, cluster.environment).text('keyspace create default --replicas 1');
  const kv = await (await importEntry(from)).connect(cluster.connection);
  await kv.set('key', 'kept');
  await kv.close();
  for (const server of serversOf(cluster)) await server.kill('SIGTERM');
  return cluster;
}

const serversOf = ({ placements, stores }: LocalCluster) => [...placements, ...stores];

async function valueAfterRestart(cluster: LocalCluster, from: string): Promise<unknown> {
  root = from;
  for (const server of serversOf(cluster)) await server.start();
  const kv = await connect(cluster.connection);
  const { value } = await kv.get('key');
  await kv.close();
  for (const server of serversOf(cluster)) await server.kill('SIGTERM');
  return value;
}

function recordedBindings({ dataDir }: LocalCluster): (string | undefined)[] {
  const identity = z.object({ engineBinding: z.string().optional() });
  return ['placement-1/identity.json', 'store-1/identity'].map(
    (path) => identity.parse(JSON.parse(readFileSync(join(dataDir, path), 'utf8'))).engineBinding,
  );
}

async function assertRefused(t: Test, servers: readonly ServerProcess[], from: string, message: RegExp): Promise<void> {
  root = from;
  for (const server of servers) await assertRejects(t, server.start(), message);
}

void t.test('without nxtedition, servers select harper and keep it', async (t) => {
  const cluster = await without('@nxtedition/rocksdb', () => stoppedCluster(t, packageRoot));
  t.strictSame(recordedBindings(cluster), ['harper', 'harper']);
  await without('@harperfast/rocksdb-js', () =>
    assertRefused(t, serversOf(cluster), packageRoot, /belongs to the RocksDB binding "harper".*is not installed/),
  );
  t.equal(await valueAfterRestart(cluster, packageRoot), 'kept');
  t.strictSame(recordedBindings(cluster), ['harper', 'harper']);
});

void t.test(`directories of ${release} keep nxtedition`, needsBoth, async (t) => {
  const old = await buildRelease(release);
  const cluster = await stoppedCluster(t, old);
  await without('@nxtedition/rocksdb', () =>
    assertRefused(t, serversOf(cluster), packageRoot, /belongs to the RocksDB binding "nxtedition"/),
  );
  t.equal(await valueAfterRestart(cluster, packageRoot), 'kept');
});

void t.test('new servers prefer nxtedition', needsBoth, async (t) => {
  t.strictSame(recordedBindings(await stoppedCluster(t, packageRoot)), ['nxtedition', 'nxtedition']);
});
