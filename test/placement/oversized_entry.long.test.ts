import { readFileSync } from 'node:fs';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import { AdminClient } from '../../src/client/index.js';
import { buildRelease, importEntry, releaseClusterFor, requiresRelease } from '../compat/support/releases.js';
import { assertRejects } from '../support/assertions.js';
import { until } from './support/running_members.js';

const release = '50163e2a';

/** JSON writes six bytes for each of these characters. */
function excludeHosts(length: number): { host: { not: string[] } } {
  return { host: { not: Array.from({ length }, (_, at) => `${at}`.padEnd(256, '\u0001')) } };
}

t.test(`a member starts with the entry that stopped ${release}`, requiresRelease(release), async (t) => {
  let root = await buildRelease(release);
  const cluster = await releaseClusterFor(t, { stores: 1, root: () => root });
  const member = must(cluster.placements[0], 'a member');
  const options = { ...cluster.connection, timeoutMs: 60_000 };
  const old = await (await importEntry(root)).AdminClient.connect(options);
  await old.createKeyspace('tenant', { replicas: 1, wait: true });
  await old.setKeyspaceRange('tenant', { prefix: 'a', on: excludeHosts(2_600) });
  const { revision } = await old.getKeyspacePolicyEntry('tenant');
  const fatal = assertRejects(t, old.setKeyspacePolicy('tenant', { voters: 1, on: excludeHosts(42_500) }), {
    name: 'SkerryError',
  });
  await until('the member exits', () => !member.running, 120_000);
  old.close();
  await fatal;
  t.match(readFileSync(member.logFile, 'utf8'), /an engine value is at most 64 MiB/);

  root = packageRoot;
  const store = must(cluster.stores[0], 'a store');
  await store.stop();
  await member.start();
  await store.start();
  const admin = await AdminClient.connect(options);
  t.teardown(() => admin.close());
  const stored = await admin.getKeyspacePolicyEntry('tenant');
  t.equal(stored.revision, revision, 'the entry was rejected');
  t.equal((await admin.applyKeyspacePolicy('tenant', stored.policy)).revision, revision, 'the range can be set again');
  await member.kill();
  await member.start();
  await admin.createKeyspace('other', { replicas: 1, wait: true });
});
