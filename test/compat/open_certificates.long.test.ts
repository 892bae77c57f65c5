import { once } from 'node:events';
import t, { type Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import { connect } from '../../src/client/index.js';
import type { LocalCluster } from '../../src/tools/local_cluster/local_cluster.js';
import {
  connectRedis,
  optionalCertificates,
  withCertificate,
  withoutCertificate,
} from '../access/support/tls_callers.js';
import { eventually } from '../cluster/support.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { SkerryCommand } from './support/command.js';
import {
  buildRelease,
  importEntry,
  previousRelease,
  type Release,
  releaseClusterFor,
  requiresRelease,
} from './support/releases.js';

/** Starts a cluster with TLS but without access control, and an application whose certificate has no user. */
async function startOpenCluster(t: Test, release: Release, placements: number) {
  const servers = { root: await buildRelease(release) };
  const options = { stores: 1, placements, tls: true, redis: true, storeFlags: optionalCertificates };
  const cluster = await releaseClusterFor(t, { ...options, root: () => servers.root });
  await cluster.createKeyspace('default');
  const released = await importEntry(await buildRelease(previousRelease));
  const web = await released.connect({ ...cluster.connection, ...(await withCertificate(cluster, 'web')) });
  t.teardown(() => web.close());
  await web.set('key', 1);
  servers.root = packageRoot;
  return { cluster, web, command: new SkerryCommand(packageRoot, cluster.environment) };
}

function untilNamed(command: SkerryCommand, report: string, ...names: string[]): Promise<string> {
  return eventually(`${report} names exactly ${names.join()}`, async () => {
    const text = (await command.run(report)).stdout.toString();
    const named = Array.from(text.matchAll(/certificate of (\S+) has connected without a user/g), ([, name]) => name);
    return named.join() === names.join() ? text : null;
  });
}

async function checkEnforcement(t: Test, cluster: LocalCluster): Promise<void> {
  const stranger = await withCertificate(cluster, 'stranger');
  await assertRejects(t, connect({ ...cluster.connection, ...stranger }), { code: 'PERMISSION_DENIED' });
  await assertRejects(t, connectRedis(t, cluster, stranger).get('key'), { message: /^NOPERM/ });
}

const timeout = 300_000;

t.test(
  'the raise waits until every certificate has a user',
  { timeout, ...requiresRelease(previousRelease) },
  async (t) => {
    const { cluster, web, command } = await startOpenCluster(t, previousRelease, 3);
    const store = must(cluster.stores[0], 'a store');
    for (const server of [...cluster.placements, store]) await server.restart();
    await assertRejects(t, connectRedis(t, cluster, withoutCertificate(cluster)).get('key'), { message: /^NOAUTH/ });
    const idle = connectRedis(t, cluster, await withCertificate(cluster, 'idle'));
    await once(idle, 'ready');
    assertMatch(t, await untilNamed(command, 'cluster health', 'idle', 'web'), /skerry user set idle ROLE/);

    // No server remembers a connection afterwards.
    idle.disconnect();
    for (const server of [store, ...cluster.placements]) await server.restart();
    await web.set('key', 2);
    await command.text('role set app write:default');
    await command.text('user set web app');
    assertMatch(t, await untilNamed(command, 'cluster version', 'idle'), /^cluster version 13\n/);

    await command.text('user set idle app');
    const isRaised = async (): Promise<true | null> => (await command.text('cluster version')).includes('14') || null;
    await eventually('the version rises', isRaised, timeout / 2);
    await t.resolves(web.set('key', 3), 'the application keeps its session');
    await eventually('the store enforces the grants', () => web.get('key').then(() => null, String));
    await checkEnforcement(t, cluster);
    t.notMatch(await command.text('cluster health'), /certificate/);
  },
);

const older = '50163e2a';
t.test(
  'a stopped cluster stays open to certificates until it is told',
  { timeout, ...requiresRelease(older) },
  async (t) => {
    const { cluster, web, command } = await startOpenCluster(t, older, 1);
    const servers = [...cluster.placements, ...cluster.stores];
    for (const server of servers) await server.stop();
    for (const server of servers) await server.start();
    assertMatch(t, await command.text('cluster version'), /^cluster version 14/);
    await t.resolves(web.set('key', 2));
    await assertRejects(t, connectRedis(t, cluster, withoutCertificate(cluster)).get('key'), { message: /^NOAUTH/ });
    await using late = await connect({ ...cluster.connection, ...(await withCertificate(cluster, 'late')) });
    assertMatch(t, await untilNamed(command, 'cluster health', 'late', 'web'), /still has full access/);

    await command.text('role set app write:default');
    for (const line of ['user set web app', 'user set late app', 'access require']) await command.text(line);
    for (const kv of [web, late]) await t.resolves(kv.set('key', 3), 'the applications keep their sessions');
    await checkEnforcement(t, cluster);
    assertMatch(t, (await command.run('access open')).stderr, /TLS implies access control/);
  },
);
