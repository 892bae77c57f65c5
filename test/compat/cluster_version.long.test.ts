import { join } from 'node:path';
import t, { type Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { supportedVersions } from '../../src/model/cluster_version.js';
import { freePorts } from '../../src/tools/local_cluster/free_ports.js';
import type { LocalCluster } from '../../src/tools/local_cluster/local_cluster.js';
import { ServerProcess } from '../../src/tools/local_cluster/server_process.js';
import { connect, type Kv } from '../../src/client/index.js';
import { packageRoot } from '../../src/base/package_root.js';
import { clusterFor } from '../cluster/support.js';
import { assertRejects } from '../support/assertions.js';
import { collect } from './support/command.js';
import { buildRelease, releases, requiresRelease } from './support/releases.js';
import { UpgradeSteps } from './support/upgrade.js';

/** Adds a placement member that runs the package at `root`. The member is removed again in any case. */
async function joinMember(t: Test, cluster: LocalCluster, root: string): Promise<void> {
  const address = `127.0.0.1:${must((await freePorts(1))[0], 'a port')}`;
  const memberId = await cluster.withAdmin((admin) => admin.addMember(address));
  const dataDir = join(cluster.dataDir, 'placement-new');
  const server = new ServerProcess({
    name: 'placement-new',
    binary: 'skerry-placement',
    logFile: `${dataDir}.log`,
    root: () => root,
    flags: () => [
      '--join',
      cluster.placement,
      '--address',
      address,
      '--data-dir',
      dataDir,
      '--metrics-address',
      '127.0.0.1:0',
    ],
  });
  t.teardown(() => server.stop());
  try {
    await server.start();
  } finally {
    await cluster.withAdmin((admin) => admin.removeMember(memberId));
  }
}

t.test('a rollback to 4643a14e is possible until the version rises', requiresRelease('4643a14e'), async (t) => {
  const released = await buildRelease('4643a14e');
  let root = released;
  // The rolling upgrade tests cover replication between the versions.
  const cluster = await clusterFor(t, { stores: 1, root: () => root });
  await cluster.createKeyspace('default', { splitKeys: ['m'] });
  const steps = new UpgradeSteps(cluster);
  const [member, store] = [must(cluster.placements[0], 'a member'), must(cluster.stores[0], 'a store')];
  const kv = await connect({ ...cluster.connection, timeoutMs: 60_000 });
  t.teardown(() => kv.close());

  const written: string[] = [];
  /** Writes with the running servers, and reads everything that their predecessors wrote. */
  const writeAndVerify = async (stage: string): Promise<void> => {
    await kv.atomic().set(`a/${stage}`, stage).set(`z/${stage}`, stage, { expireIn: 3_600_000 }).commit();
    await kv.set(`z/${stage}/expired`, stage, { expireIn: 1 });
    written.push(stage);
    for (const prefix of ['a/', 'z/']) {
      t.strictSame(
        (await collect(kv.list({ prefix }))).map(({ value }) => value),
        written,
        `${stage}: ${prefix}`,
      );
    }
  };
  const switchTo = async (next: string): Promise<void> => {
    root = next;
    // A rollback goes in the reverse order of an upgrade.
    const servers = [member, ...cluster.stores];
    for (const server of next === released ? servers.reverse() : servers) await server.restart();
    await steps.command.waitUntilHealthy();
  };

  await writeAndVerify('1 released');
  await steps.command.text('cluster version hold');
  await switchTo(packageRoot);
  await writeAndVerify('2 upgraded');
  await steps.command.text('keyspace create made-while-held --replicas 1');
  await steps.command.text('kv set --keyspace made-while-held a b');
  t.strictSame(await steps.versionWithBlockers(0), { active: 1, required: 1, held: true, blockers: [] });

  await switchTo(released);
  await writeAndVerify('3 rolled back');
  t.equal(await steps.command.text('kv get --keyspace made-while-held a'), 'b');

  await switchTo(packageRoot);
  await steps.command.text('cluster version release');
  await steps.waitForVersion(supportedVersions.max);
  await writeAndVerify('4 raised');

  root = released;
  await t.rejects(
    store.restart(),
    /has format version \d+; this program reads version 2/,
    'an old store does not restart',
  );
  const bothVersions = /ended with code [^]*supports cluster version 1, but the cluster has version \d/;
  await assertRejects(t, cluster.addStore(), bothVersions, 'an old store does not join');
  await assertRejects(t, joinMember(t, cluster, released), bothVersions, 'an old member does not join');
  await t.rejects(member.restart(), /is this member too old/, 'an old member does not restart');

  root = packageRoot;
  await member.start();
  await store.start();
  await steps.command.waitUntilHealthy();
  await writeAndVerify('5 after the rejected starts');
});

/**
 * Adds to counters in a burst. Some writes check a key that none changes, and some a flag that an earlier one
 * sets. The outcomes and revisions must be those of a serial execution.
 */
async function checkSharedCounters(t: Test, kv: Kv, name: string, counters: readonly string[]): Promise<void> {
  const numbers = Array.from({ length: 40 }, (_, at) => at);
  const [flag, flagSetter] = [`z/${name}/flag`, 20];
  const results = await Promise.all(
    numbers.map((at) => {
      const write = counters.reduce((all, key) => all.sum(key, 1), kv.atomic()).max(`z/${name}/max`, at);
      if (at === flagSetter) write.set(flag, true);
      if (at % 4 === 1) write.check({ key: flag, revision: null });
      if (at % 4 === 2) write.check({ key: `z/${name}/absent`, revision: null });
      return write.set(`z/${name}/row/${at}`, at).commit();
    }),
  );
  const applied = numbers.filter((at) => at % 4 !== 1 || at < flagSetter);
  t.strictSame(
    results.flatMap(({ ok }, at) => (ok ? at : [])),
    applied,
    `${name}: the outcomes`,
  );
  const revisions = results.flatMap((result) => (result.ok ? result.revision : []));
  t.strictSame(revisions, [...new Set(revisions)].sort(), `${name}: the revisions ascend`);
  const rows = await kv.getMany(numbers.map((at) => `z/${name}/row/${at}`));
  t.strictSame(
    rows.flatMap(({ revision }) => revision ?? []),
    revisions,
    `${name}: the rows have them`,
  );
  t.strictSame(
    (await kv.getMany([...counters, `z/${name}/max`])).map(({ value, revision }) => [Number(value), revision]),
    [...counters.map(() => [applied.length, revisions.at(-1)]), [numbers.at(-1), revisions.at(-1)]],
    `${name}: the counters`,
  );
}

t.test('a current client shares counters correctly on stores of 50163e2a', requiresRelease('50163e2a'), async (t) => {
  const released = await buildRelease('50163e2a');
  const cluster = await clusterFor(t, { stores: 1, root: () => released });
  await cluster.createKeyspace('default', { splitKeys: ['m'] });
  await using kv = await connect({ ...cluster.connection, timeoutMs: 60_000 });
  await new UpgradeSteps(cluster).waitForVersion(releases['50163e2a'].clusterVersion);
  await checkSharedCounters(t, kv, 'run', ['z/run/total']);
  await checkSharedCounters(t, kv, 'group', ['a/group/total', 'z/group/total']);

  const count = (): Promise<void> =>
    kv.transaction(async (tx) => void tx.sum('a/counted', await tx.count({ prefix: 'z/run/row/' })));
  await Promise.all(Array.from({ length: 8 }, count));
  t.equal(Number((await kv.get('a/counted')).value), 8 * (await kv.count({ prefix: 'z/run/row/' })), 'with ranges');
});

t.test('a current store and a current client reject a cluster of 45cd09f', requiresRelease('45cd09f'), async (t) => {
  let root = await buildRelease('45cd09f');
  const cluster = await clusterFor(t, { stores: 1, root: () => root });
  const steps = new UpgradeSteps(cluster);
  root = packageRoot;
  await t.rejects(cluster.addStore(), /ended with code [^]*supports cluster versions 1 to \d[^]*has version 0/);
  t.equal((await steps.command.json<unknown[]>('store list')).length, 1, 'it was not registered');
  await assertRejects(t, connect(cluster.connection), {
    code: 'FAILED_PRECONDITION',
    message: /wire version 1.*version 2/,
  });
});
