import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { z } from 'zod';
import type { LocalCluster } from '../../src/cli/playground/local_cluster.js';
import { connect } from '../../src/client/index.js';
import { packageRoot } from '../../src/config/package_root.js';
import { buildRelease, requiresRelease } from '../compatibility/support/releases.js';
import { hidingPackages } from '../engine/hiding_packages.js';
import { clusterFor } from './support.js';

/* How servers select their binding. Both must be installed, so harper_binding.long.test.ts runs this file. */

t.setTimeout(300_000);

/** The last release with only one production binding. */
const release = '4643a14e';
const hasNxtedition = ['linux-x64', 'darwin-arm64'].includes(`${process.platform}-${process.arch}`);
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

/** Starts a placement member and a store, writes a key, and stops them. */
async function stoppedCluster(t: Test): Promise<LocalCluster> {
  root = packageRoot;
  const dataDir = mkdtempSync(join(tmpdir(), 'skerry-binding-'));
  t.teardown(() => rmSync(dataDir, { recursive: true }));
  const cluster = await clusterFor(t, { dataDir, stores: 1, root: () => root });
  await cluster.createKeyspace('default', { shards: 1, replicas: 1 });
  const kv = await connect(cluster.connection);
  await kv.set('key', 'kept');
  await kv.close();
  for (const server of serversOf(cluster)) await server.kill('SIGTERM');
  return cluster;
}

const serversOf = ({ placements, stores }: LocalCluster) => [...placements, ...stores];

async function valueAfterRestart(cluster: LocalCluster): Promise<unknown> {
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

void t.test('without nxtedition, servers select harper and keep it', async (t) => {
  const cluster = await without('@nxtedition/rocksdb', () => stoppedCluster(t));
  t.same(recordedBindings(cluster), ['harper', 'harper']);
  t.equal(await valueAfterRestart(cluster), 'kept');
  t.same(recordedBindings(cluster), ['harper', 'harper']);
  await without('@harperfast/rocksdb-js', async () => {
    for (const server of serversOf(cluster)) {
      await t.rejects(server.start(), /belongs to the RocksDB binding "harper".*is not installed/);
    }
  });
  await t.test('an earlier release refuses the directories', requiresRelease(release), async (t) => {
    root = await buildRelease(release);
    for (const server of serversOf(cluster)) {
      await t.rejects(server.start(), /has format version 3|not the identity of a placement member of this version/);
    }
  });
  root = packageRoot;
  t.equal(await valueAfterRestart(cluster), 'kept', 'the refused starts did no harm');
});

void t.test('servers prefer nxtedition and keep it', { skip: !hasNxtedition && 'it has no binary here' }, async (t) => {
  const cluster = await stoppedCluster(t);
  t.same(recordedBindings(cluster), ['nxtedition', 'nxtedition']);
  await t.test('an earlier release starts on the directories', requiresRelease(release), async (t) => {
    root = await buildRelease(release);
    for (const server of serversOf(cluster)) await t.resolves(server.start());
    for (const server of serversOf(cluster)) await server.kill('SIGTERM');
  });
  root = packageRoot;
  await without('@nxtedition/rocksdb', async () => {
    for (const server of serversOf(cluster)) {
      await t.rejects(server.start(), /belongs to the RocksDB binding "nxtedition"/);
    }
  });
  t.equal(await valueAfterRestart(cluster), 'kept');
});
