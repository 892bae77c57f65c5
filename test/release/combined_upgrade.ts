import type { ChildProcess } from 'node:child_process';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { SlowDisk } from '../../bench/support/faults/slow_disk.js';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import { supportedVersions } from '../../src/model/cluster_version.js';
import { rangeText, shardView } from '../../src/tools/cli/commands/shard_view.js';
import type { ServerProcess } from '../../src/tools/local_cluster/server_process.js';
import { runGo } from '../clients/go_toolchain.js';
import { MixedLoad } from '../clients/mixed_load.js';
import { python, skipWithoutPython } from '../clients/python_toolchain.js';
import { type ClientWorker, JavaScriptWorker, spawnWorker } from '../clients/workers.js';
import { hangMs } from '../cluster/scenario/workers.js';
import { eventually, isSettled, shardsOf, storesOf } from '../cluster/support.js';
import { pollCommand, SkerryCommand } from '../compat/support/command.js';
import { buildRelease, importEntry, previousRelease as release, releases } from '../compat/support/releases.js';
import { UpgradeSteps } from '../compat/support/upgrade.js';
import { assertMatch } from '../support/assertions.js';
import { listEntries } from '../tools/backup/support/backup_rig.js';
import { type Ended, ended } from '../tools/cli/support/run_skerry.js';
import { ReplicaLoad } from './replica_load.js';
import { SecureSite } from './secure_site.js';

/*
 * A release check that upgrades a cluster, its standby and their mirror from 0.7.0, with TLS, users and one
 * slow disk. The JavaScript, Go and Python clients of both releases apply a load throughout. A range policy
 * then moves keys to a new store, and the check ends with a switchover to the standby.
 *
 * Its name keeps it out of the test tiers. It needs Linux, Go, Python, a C compiler and the git history, and
 * fails without them.
 */

// The timeout only detects hangs, and allows for the first build of the Go client.
t.setTimeout(1_500_000);
// Each worker and each cluster listens for the exit of this process.
process.setMaxListeners(20);

const slowDelays = { syncMs: 200, readMs: 5 };
const noCaches = ['--engine-value-cache-bytes', '0', '--engine-cache-bytes', '1'];
const timeoutMs = 60_000;
const put = { op: 'put', key: 'probe', value: 'v', timeoutMs } as const;
const commit = { op: 'atomic', increments: ['a/probe', 'z/probe'], timeoutMs } as const;

if (skipWithoutPython !== false) throw new Error(skipWithoutPython);
const released = await buildRelease(release);
let root = released;
const disk = new SlowDisk();
const sourceOptions = { placements: 3, root: () => root, storeEnvironment: disk.environment() };
const [source, standby] = await Promise.all([
  SecureSite.start(t, sourceOptions, noCaches),
  SecureSite.start(t, { stores: 1, root: () => root }),
]);
const { stores, placements, dataDir } = source.cluster;
const steps = new UpgradeSteps(source.cluster);
const slowStore = must(stores[1], 'a second store');

/** Returns the commands that start the workers of the package at `from`. */
async function buildWorkers(from: string): Promise<Record<'Go' | 'Python', string[]>> {
  const goWorker = join(dataDir, from === released ? 'released_worker' : 'worker');
  await runGo(['build', '-o', goWorker, './internal/worker'], join(from, 'clients/go'));
  const pythonRoot = join(from, 'clients/python');
  return { Go: [goWorker], Python: [`PYTHONPATH=${pythonRoot}/src`, python, `${pythonRoot}/tools/worker.py`] };
}
const [oldWorkers, newWorkers] = [await buildWorkers(released), await buildWorkers(packageRoot)];

function startWorker(name: string, command: readonly string[], site: SecureSite, token: string): ClientWorker {
  const credentials = [`SKERRY_TEST_CA=${site.ca}`, `SKERRY_TEST_TOKEN=${token}`];
  const worker = spawnWorker(name, ['env', ...credentials, ...command, site.cluster.placement, 'default']);
  t.teardown(() => worker.close());
  return worker;
}

/** The command belongs to the release from which servers start. */
function mirrorCommand(atSource: Record<string, string>, atStandby: Record<string, string>): SkerryCommand {
  const renamed = Object.entries(atSource).map(([name, value]) => [name.replace('_', '_SOURCE_'), value] as const);
  return new SkerryCommand(root, { ...atStandby, ...Object.fromEntries(renamed) });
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

function startMirror(): { readonly child: ChildProcess; readonly exit: Promise<Ended> } {
  const child = mirrorCommand(source.environment(tokens.reader), standby.environment(tokens.mirror)).start(
    'mirror run',
  );
  t.teardown(() => void child.kill('SIGKILL'));
  return { child, exit: ended(child) };
}
let mirror = startMirror();
await pollCommand('the standby is readable', async () => {
  if (mirror.child.exitCode !== null) throw new Error(`the mirror has exited: ${(await mirror.exit).stderr}`);
  return (await standby.command.json<{ role: string }>('mirror status')).role === 'standby' || null;
});

const go = startWorker('Go', newWorkers.Go, source, tokens.writer);
const readOnlyGo = startWorker('Go', newWorkers.Go, source, tokens.reader);
const standbyGo = startWorker('Go', newWorkers.Go, standby, tokens.standbyWriter);
const oldWriter = await source.connect({ token: tokens.writer }, (await importEntry(released)).connect);
const writer = await source.connect({ token: tokens.writer });
const auditor = await standby.connect({ token: tokens.standbyWriter });
const load = new ReplicaLoad({
  incrementer: go,
  readers: await Promise.all(
    ['h1', 'h2', 'h3'].map((host) => source.connect({ token: tokens.reader, locality: { host } })),
  ),
  pairWriter: oldWriter,
  auditor,
});
const mixed = new MixedLoad([
  go,
  startWorker('Go 0.7.0', oldWorkers.Go, source, tokens.writer),
  startWorker('Python', newWorkers.Python, source, tokens.writer),
  startWorker('Python 0.7.0', oldWorkers.Python, source, tokens.writer),
  new JavaScriptWorker(writer),
]);
t.teardown(() => Promise.all([load.stop(), mixed.stop()]));

async function advance(t: Test, when: string): Promise<void> {
  await Promise.all([load.advance(t, when), mixed.advance(t, when)]);
}

/** Both ranges contain keys of the load. They must leave the slow store for a new one. */
function setRanges(): Promise<unknown> {
  const votersOn = [{ key: 'host', values: ['h1', 'h3', 'h4'] }];
  const ranges = ['a/', 'register'].map((prefix) => ({ prefix, votersOn }));
  return source.cluster.withAdmin(async (admin) =>
    admin.setKeyspacePolicy('default', { ...(await admin.getKeyspacePolicy('default')), ranges }),
  );
}

/** Each phase depends on the previous one, so the first failure ends the check. */
async function phase(title: string, run: (t: Test) => Promise<void>): Promise<void> {
  if (t.passing()) await t.test(title, run);
}

await phase('all servers run 0.7.0', async (t) => {
  disk.set({ ...slowDelays, pid: slowStore.pid });
  await source.command.text('cluster version hold');
  await advance(t, 'before the upgrade');
});

await phase('the placement members are upgraded', async (t) => {
  root = packageRoot;
  for (const member of placements) {
    await member.restart();
    await source.command.text('cluster wait');
  }
  await advance(t, 'after the upgrade of placement');
});

await phase('the stores are upgraded', async (t) => {
  for (const store of stores) {
    await upgradeStore(t, store);
    await advance(t, `after the upgrade of ${store.name}`);
  }
  assertMatch(t, await steps.version(), { active: releases[release].clusterVersion, held: true });
});

await phase('the standby and the mirror are upgraded', async (t) => {
  await load.whileIdle(async () => {
    for (const server of [...standby.cluster.placements, ...standby.cluster.stores]) await server.restart();
  });
  await new UpgradeSteps(standby.cluster).waitForVersion(supportedVersions.max);
  await load.advance(t, 'with the mirror of 0.7.0 between upgraded clusters');
  t.ok(mirror.child.kill('SIGTERM'), 'one mirror process ran throughout');
  await mirror.exit;
  mirror = startMirror();
  await load.advance(t, 'with the new mirror');
});

await phase('the cluster version is raised, and the slow store is found', async (t) => {
  await source.command.text('cluster version release');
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
  await advance(t, 'at the latest cluster version, with the slow store marked');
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
});

await phase('a range policy moves keys to a new store', async (t) => {
  await source.cluster.addStore();
  await setRanges();
  await source.cluster.withAdmin(async (admin) => {
    const arePlaced = async (): Promise<true | null> => {
      const found = (await shardsOf(admin, 'default'))
        .filter(isSettled)
        .map((shard) => `${rangeText(shardView(shard))} on ${storesOf(shard).join()}`);
      return (found.includes('a/ to a0 on 1,3,4') && found.includes('register to registes on 1,3,4')) || null;
    };
    await eventually('both ranges are on their stores', arePlaced, hangMs);
  });
  await advance(t, 'after the ranges have moved');
  await mixed.finish(t);
  await load.finish(t);
  await t.resolves(source.command.verifyAllShards(), 'all replicas are equal');
});

await phase('the standby takes over', async (t) => {
  const promotion = await mirrorCommand(source.cluster.environment, standby.cluster.environment).json('mirror promote');
  assertMatch(t, promotion, { role: 'promoted', lossless: true }, 'the switchover is lossless');
  assertMatch(t, await mirror.exit, { code: 0, stderr: /was promoted/ }, 'the mirror ran until the switchover');
  t.strictSame(await listEntries(auditor.raw), await listEntries(writer.raw), 'both clusters have the same entries');
  assertMatch(t, await go.call(put), { message: /read-only standby/ }, 'the old source rejects writes');
  assertMatch(t, await standbyGo.call(commit), { applied: true }, 'the promoted keyspace accepts them');

  const binding = process.env['SKERRY_STORE_ENGINE_BINDING'] ?? 'nxtedition';
  const bindings = new Set([...source.readBindings(), ...standby.readBindings()]);
  t.strictSame([...bindings], [binding], `all stores used the binding ${binding}`);
});
