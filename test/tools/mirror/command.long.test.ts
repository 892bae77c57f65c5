import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { packageRoot } from '../../../src/base/package_root.js';
import type { LocalCluster } from '../../../src/tools/local_cluster/local_cluster.js';
import { clusterFor, eventually } from '../../cluster/support.js';
import { assertMatch } from '../../support/assertions.js';
import { testDirectory } from '../../support/test_directory.js';
import { runHosted } from '../cli/support/run_hosted.js';
import { ended, startSkerry } from '../cli/support/run_skerry.js';

type Environment = Readonly<Record<string, string>>;

async function run(env: Environment, line: string): Promise<{ code: number | null; stdout: string; stderr: string }> {
  const { code, stdout, stderr } = await runHosted(line.split(' '), { env });
  return { code, stdout: stdout.toString(), stderr };
}

/** Starts a cluster with its own CA, and returns the environment of a user with these grants. */
async function startSite(
  t: Test,
  grants: string,
  ...placementFlags: string[]
): Promise<{ cluster: LocalCluster; user: Environment }> {
  const cluster = await clusterFor(t, { stores: 1, tls: true, placementFlags });
  await cluster.createKeyspace('orders', { splitKeys: ['m'] });
  for (const line of [`role set mirror ${grants}`, 'user set mirror mirror'])
    assertMatch(t, await run(cluster.environment, line), { code: 0 }, line);
  const { token } = await cluster.withAdmin((admin) => admin.createToken('mirror'));
  return { cluster, user: { ...cluster.environment, SKERRY_TOKEN: token } };
}

function asSource(env: Environment): Environment {
  return Object.fromEntries(
    Object.entries(env).map(([name, value]) => [name.replace('SKERRY_', 'SKERRY_SOURCE_'), value]),
  );
}

t.test('the systemd unit mirrors between clusters with their own CAs and users, until a switchover', async (t) => {
  const auditLog = join(testDirectory(t), 'audit.log');
  const source = await startSite(t, 'read:orders', '--audit-log', auditLog);
  const standby = await startSite(t, 'admin:orders metadata');
  const keyspace = { SKERRY_KEYSPACE: 'orders' };
  const [atSource, atStandby] = [source, standby].map(({ cluster }) => ({ ...cluster.environment, ...keyspace }));
  if (atSource === undefined || atStandby === undefined) throw new Error('there are two sites');
  const mirrorUser = { ...standby.user, ...asSource(source.user), ...keyspace };
  assertMatch(t, await run(atStandby, 'mirror run'), { code: 2, stderr: /SKERRY_SOURCE_PLACEMENT/ });
  assertMatch(t, await run(atStandby, 'mirror promote'), { code: 2, stderr: /if the source is lost, use --force/ });
  assertMatch(t, await run(atStandby, 'mirror stauts'), { code: 2, stderr: /unknown command 'stauts'.* status,/ });
  assertMatch(t, await run(atStandby, 'recover plan'), { code: 0, stderr: /recovers 0 shards, cannot recover 0/ });
  assertMatch(t, await run(atStandby, 'recover plan --dead-stores 1,nowhere'), { code: 3, stderr: /host nowhere/ });
  assertMatch(t, await run(mirrorUser, 'mirror run'), { code: 6, stderr: /keeps no history/ });
  await run(atSource, 'keyspace history set orders --retain 1h');
  await run(atSource, 'kv set first 1');
  const withoutOwn = { ...standby.user, ...keyspace, SKERRY_SOURCE_PLACEMENT: standby.cluster.placement };
  const inherited = await run(withoutOwn, 'mirror run --timeout 2000');
  assertMatch(
    t,
    inherited,
    { code: 4, stderr: /^error: at the source: / },
    "the source gets none of the standby's credentials",
  );

  const unreachable = await run(withoutOwn, 'mirror promote --dry-run --timeout 2000');
  assertMatch(t, unreachable, { code: 4, stderr: /if it is lost, promote the standby with --force/ });
  const unknownUser = await run({ ...mirrorUser, SKERRY_SOURCE_TOKEN: 'wrong' }, 'mirror promote');
  assertMatch(t, unknownUser, { code: 8, stderr: /^error: at the source: / }, 'a living source needs no force');

  const unit = await readFile(join(packageRoot, 'deploy/systemd/skerry-mirror@.service'), 'utf8');
  const args = /^ExecStart=\S+ \S+ (.+)$/m.exec(unit)?.[1]?.replace('%i', 'orders').split(' ') ?? [];
  const start = () => {
    const child = startSkerry(args, { env: mirrorUser });
    t.teardown(() => void child.kill('SIGKILL'));
    return { child, exit: ended(child) };
  };
  const arrives = (key: string): Promise<boolean> =>
    eventually(`${key} arrives`, async () => ((await run(atStandby, `kv get ${key}`)).code === 0 ? true : null));
  const first = start();
  await arrives('first');
  assertMatch(t, await run(atStandby, 'kv set own 1'), { code: 6, stderr: /read-only standby/ });
  const status =
    /ROLE +standby\nPEER +keyspace orders of cluster \d+\n(.*\n){2}LAG +\d+\.\d s\nMIRROR RUNNING +yes\nLINEAGE +verified/;
  assertMatch(t, await run(atStandby, 'mirror status'), { code: 0, stdout: status });
  assertMatch(t, await run(mirrorUser, 'mirror reset'), { code: 2, stderr: /add --confirm orders/ });
  first.child.kill('SIGTERM');
  assertMatch(t, await first.exit, { code: 0, stderr: /^copying .*\n1 entry copied.*\nfollowing .*\n$/ });
  assertMatch(t, await run(atStandby, 'mirror status'), { stdout: /MIRROR RUNNING +no\nLINEAGE +unchecked/ });

  for (const line of ['history off orders', 'history set orders --retain 1h']) await run(atSource, `keyspace ${line}`);
  assertMatch(t, await start().exit, { code: 6, stderr: /no longer reaches back.*CURSOR_EXPIRED/ });
  const asJson = await run(mirrorUser, 'mirror promote --dry-run --output json');
  assertMatch(t, JSON.parse(asJson.stderr), { error: { code: 'FAILED_PRECONDITION', reason: 'CURSOR_EXPIRED' } });
  const expired = /PROBLEM +.*no longer reaches back.*skerry mirror reset/;
  assertMatch(t, await run(atStandby, 'mirror status'), { code: 0, stdout: expired }, 'the status names the cause');
  assertMatch(t, await run(mirrorUser, 'mirror reset --confirm orders'), { code: 0 });
  assertMatch(t, JSON.parse((await run(atStandby, 'mirror status --output json')).stdout), { problem: null });

  const second = start();
  await arrives('first');
  assertMatch(
    t,
    await run(mirrorUser, 'mirror promote'),
    { code: 8, stderr: /at the source: / },
    'reading is not enough',
  );
  assertMatch(t, await run(atSource, 'kv set second 2'), { code: 0 });
  await arrives('second');
  await run(atSource, 'role set app read:orders');
  await run(atSource, 'user set app app');
  const { token } = await source.cluster.withAdmin((admin) => admin.createToken('app'));
  const admins = { ...atStandby, ...asSource(atSource) };
  assertMatch(t, await run(admins, 'mirror promote --dry-run'), { code: 0, stdout: /MISSING +user app is missing/ });
  assertMatch(t, await run(mirrorUser, 'mirror promote --dry-run'), { code: 0, stdout: /MISSING +unknown/ });
  const swapped = await run({ ...atSource, ...asSource(atStandby) }, 'mirror copy-settings');
  assertMatch(t, swapped, { code: 6, stderr: /is not a standby of/ }, 'the source keeps its own settings');
  const early = await run(admins, 'mirror copy-settings --keyspace later --source-keyspace orders');
  assertMatch(t, early, { code: 3, stderr: /`skerry mirror run` creates it/ });
  assertMatch(t, await run(admins, 'mirror copy-settings'), { code: 0, stdout: /fixed: user app is missing/ });
  assertMatch(t, await run({ ...atStandby, SKERRY_TOKEN: token }, 'kv get second'), { code: 0 });
  for (const line of ['keyspace list', 'cluster status'])
    assertMatch(t, await run(atStandby, line), { stdout: /standby of keyspace orders of cluster \d+, lag/ }, line);
  const promoted = await run({ ...atStandby, ...asSource(atSource) }, 'mirror promote --output json');
  assertMatch(t, JSON.parse(promoted.stdout), {
    role: 'promoted',
    lossless: true,
    lineage: 'verified',
    dataLoss: 'none',
  });
  assertMatch(t, await run(admins, 'mirror copy-settings'), { code: 2, stderr: /add --confirm orders/ });
  assertMatch(t, await run(admins, 'mirror copy-settings --confirm orders'), { code: 0 });
  assertMatch(t, await second.exit, { code: 0, stderr: /was promoted/ });
  assertMatch(t, await run(atStandby, 'kv set own 1'), { code: 0 });
  assertMatch(t, await run(atSource, 'kv set late 1'), { code: 6, stderr: /keyspace orders of cluster \d+ at / });
  assertMatch(t, await start().exit, { code: 6, stderr: /remove this mirror/ }, 'systemd does not restart it');

  const audited = await eventually('the switchover is audited', async () => {
    const text = await readFile(auditLog, 'utf8');
    return text.includes('Mirror.Demote') ? text.split('\n').filter((line) => line.includes('"Mirror.')) : null;
  });
  const entries = audited.map((line) => JSON.parse(line) as Record<string, string>);
  t.strictSame(
    entries.map(({ user, call, outcome }) => `${user} ${call} ${outcome}`),
    ['mirror Mirror.Claim permissionDenied', 'admin Mirror.Freeze ok', 'admin Mirror.Demote ok'],
  );
});
