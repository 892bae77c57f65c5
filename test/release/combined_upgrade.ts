import { join } from 'node:path';
import t, { type Test } from 'tap';
import { SlowDisk } from '../../bench/support/faults/slow_disk.js';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import { supportedVersions } from '../../src/model/cluster_version.js';
import type { ServerProcess } from '../../src/tools/local_cluster/server_process.js';
import { runGo } from '../clients/go_toolchain.js';
import { MixedLoad } from '../clients/mixed_load.js';
import { type ClientWorker, JavaScriptWorker, spawnWorker } from '../clients/workers.js';
import { eventually } from '../cluster/support.js';
import { pollCommand, SkerryCommand } from '../compat/support/command.js';
import { buildRelease, importEntry } from '../compat/support/releases.js';
import { UpgradeSteps } from '../compat/support/upgrade.js';
import { assertMatch } from '../support/assertions.js';
import { listEntries } from '../tools/backup/support/backup_rig.js';
import { ended } from '../tools/cli/support/run_skerry.js';
import { ReplicaLoad } from './replica_load.js';
import { SecureSite } from './secure_site.js';

/*
 * A release check that uses a mirror, bounded-staleness reads and the Go client together, with TLS and users,
 * while a cluster with one slow disk is upgraded from 0.2.0. It ends with a switchover to the standby.
 *
 * Its name keeps it out of the test tiers. It needs Linux, Go, a C compiler and the git history, and fails
 * without them.
 */

// The timeout only detects hangs, and allows for the first build of the Go client.
t.setTimeout(900_000);

const slowDelays = { syncMs: 200, readMs: 5 };
const noCaches = ['--engine-value-cache-bytes', '0', '--engine-cache-bytes', '1'];
const timeoutMs = 60_000;
const put = { op: 'put', key: 'probe', value: 'v', timeoutMs } as const;
const commit = { op: 'atomic', increments: ['a/probe', 'z/probe'], timeoutMs } as const;

const released = await buildRelease('317fdd80');
let root = released;
const disk = new SlowDisk();
const sourceOptions = { placements: 3, root: () => root, storeEnvironment: disk.environment() };
const [source, standby] = await Promise.all([
  SecureSite.start(t, sourceOptions, noCaches),
  SecureSite.start(t, { stores: 1 }),
]);
const { stores, placements, dataDir } = source.cluster;
const steps = new UpgradeSteps(source.cluster);
const slowStore = must(stores[1], 'a second store');
const goWorker = join(dataDir, 'worker');
await runGo(['build', '-o', goWorker, './internal/worker']);

function startGo({ cluster, ca }: SecureSite, token: string): ClientWorker {
  const credentials = [`SKERRY_TEST_CA=${ca}`, `SKERRY_TEST_TOKEN=${token}`];
  const worker = spawnWorker('Go', ['env', ...credentials, goWorker, cluster.placement, 'default']);
  t.teardown(() => worker.close());
  return worker;
}

function mirrorCommand(atSource: Record<string, string>, atStandby: Record<string, string>): SkerryCommand {
  const renamed = Object.entries(atSource).map(([name, value]) => [name.replace('_', '_SOURCE_'), value] as const);
  return new SkerryCommand(packageRoot, { ...atStandby, ...Object.fromEntries(renamed) });
}

/** A slow store fails `cluster health`, so this waits only for the replicas, as the manual does. */
async function upgradeStore(t: Test, store: ServerProcess): Promise<void> {
  const timeStep = async (name: string, step: Promise<unknown>): Promise<void> => {
    const startMs = performance.now();
    await step;
    t.comment(`${store.name} took ${Math.round(performance.now() - startMs)} ms to ${name}`);
  };
  await timeStep('drain', steps.drainLeaders(store));
  await timeStep('stop', store.stop());
  await timeStep('start', store.start());
  disk.set({ ...slowDelays, pid: slowStore.pid });
  await source.command.text(`store drain ${store.address} --cancel`);
  await timeStep('catch up', source.command.text('cluster wait'));
}

const tokens = {
  writer: await source.addUser('application', 'read:default write:default'),
  reader: await source.addUser('reports', 'read:default'),
  mirror: await standby.addUser('mirror', 'admin:default metadata'),
  standbyWriter: await standby.addUser('application', 'read:default write:default'),
};
await source.command.text('keyspace history set default --retain 1h');
const mirror = mirrorCommand(source.environment(tokens.reader), standby.environment(tokens.mirror)).start('mirror run');
t.teardown(() => void mirror.kill('SIGKILL'));
const mirrorExit = ended(mirror);
await pollCommand('the standby is readable', async () => {
  if (mirror.exitCode !== null) throw new Error(`the mirror has exited: ${(await mirrorExit).stderr}`);
  return (await standby.command.json<{ role: string }>('mirror status')).role === 'standby' || null;
});

const go = startGo(source, tokens.writer);
const readOnlyGo = startGo(source, tokens.reader);
const standbyGo = startGo(standby, tokens.standbyWriter);
const writer = await source.connect({ token: tokens.writer });
const auditor = await standby.connect({ token: tokens.standbyWriter });
const load = new ReplicaLoad({
  incrementer: go,
  readers: await Promise.all(
    ['h1', 'h2', 'h3'].map((host) => source.connect({ token: tokens.reader, locality: { host } })),
  ),
  pairWriter: await source.connect({ token: tokens.writer }, (await importEntry(released)).connect),
  auditor,
});
let mixed: MixedLoad | undefined;
t.teardown(() => Promise.all([load.stop(), mixed?.stop()]));

/** Each phase depends on the previous one, so the first failure ends the check. */
async function phase(title: string, run: (t: Test) => Promise<void>): Promise<void> {
  if (t.passing()) await t.test(title, run);
}

await phase('all servers run 0.2.0', async (t) => {
  disk.set({ ...slowDelays, pid: slowStore.pid });
  await load.advance(t, 'before the upgrade');
  assertMatch(t, await go.call(commit), { error: 'FAILED_PRECONDITION', message: /upgrade/ }, '0.2.0 has no gateway');
});

await phase('the placement members are upgraded', async (t) => {
  root = packageRoot;
  for (const member of placements) await steps.restartMember(member);
  await load.advance(t, 'after the upgrade of placement');
});

await phase('the stores are upgraded', async (t) => {
  for (const store of stores) {
    await upgradeStore(t, store);
    // From now on, at least one store serves the atomic writes and locks of the Go client.
    mixed ??= new MixedLoad([go, new JavaScriptWorker(writer)]);
    const when = `after the upgrade of ${store.name}`;
    await Promise.all([load.advance(t, when), mixed.advance(t, when)]);
  }
});

await phase('the cluster version is raised, and the slow store is found', async (t) => {
  await steps.waitForVersion(supportedVersions.max);
  await source.cluster.withAdmin((admin) =>
    eventually(
      'the store with the slow disk is marked',
      async () =>
        (await admin.listStores()).find(
          ({ address, slowCause }) => address === slowStore.address && Boolean(slowCause),
        ) ?? null,
    ),
  );
  await load.advance(t, 'at the latest cluster version, with the slow store marked');
  for (const store of stores.filter((one) => one !== slowStore))
    t.ok(
      (await source.readMetric(store, 'skerry_bounded_reads_total')) > 0,
      `${store.name} served bounded reads alone`,
    );
  for (const request of [put, commit]) {
    assertMatch(t, await readOnlyGo.call(request), { error: 'PERMISSION_DENIED' }, `${request.op} needs a grant`);
    assertMatch(
      t,
      await standbyGo.call(request),
      { message: /read-only standby/ },
      `the standby rejects ${request.op}`,
    );
  }
  await must(mixed, 'the load of both languages').finish(t);
  await load.finish(t);
  await t.resolves(source.command.verifyAllShards(), 'all replicas are equal');
});

await phase('the standby takes over', async (t) => {
  const promotion = await mirrorCommand(source.cluster.environment, standby.cluster.environment).json('mirror promote');
  assertMatch(t, promotion, { role: 'promoted', lossless: true }, 'the switchover is lossless');
  assertMatch(t, await mirrorExit, { code: 0, stderr: /was promoted/ }, 'one mirror process ran throughout');
  t.strictSame(await listEntries(auditor.raw), await listEntries(writer.raw), 'both clusters have the same entries');
  assertMatch(t, await go.call(put), { message: /read-only standby/ }, 'the old source rejects writes');
  assertMatch(t, await standbyGo.call(commit), { applied: true }, 'the promoted keyspace accepts them');

  const binding = process.env['SKERRY_STORE_ENGINE_BINDING'] ?? 'nxtedition';
  const bindings = new Set([...source.readBindings(), ...standby.readBindings()]);
  t.strictSame([...bindings], [binding], `all stores used the binding ${binding}`);
});
