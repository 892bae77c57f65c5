import { setTimeout as sleep } from 'node:timers/promises';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { AdminClient } from '../../src/client/index.js';
import { supportedVersions } from '../../src/model/cluster_version.js';
import type { ServerProcess } from '../../src/tools/local_cluster/server_process.js';
import { eventually, leaderOf, shardId, shardsOf } from '../cluster/support.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { OldCluster, untilLogged } from './support/old_cluster.js';
import { importEntry, previousRelease, requiresRelease } from './support/releases.js';

/** Starts a server with the current release, and kills it when it has logged a line. */
async function crashAt(old: OldCluster, server: ServerProcess, line: RegExp): Promise<void> {
  // The start fails if the kill comes first.
  const started = Promise.allSettled([old.startCurrent(server)]);
  await untilLogged(server, line);
  await server.kill();
  await started;
}

t.test('an upgrade of 50163e2a survives a crash after each of its steps', requiresRelease('50163e2a'), async (t) => {
  const old = await OldCluster.start(t, '50163e2a', 3);
  await old.write(old.released, 'first');
  await old.killAll();
  const [first, second, third] = [old.member(1), old.member(2), old.member(3)];
  const store = old.store(1);

  await crashAt(old, store, /waiting for placement to upgrade the cluster/);
  assertMatch(t, old.readIdentity(store), { clusterVersion: { required: 12 } }, 'a store changes nothing by itself');

  await crashAt(old, first, /marked the data directory/);
  await assertRejects(t, old.startOld(first), /identity file that this version can read/, 'the mark is durable');

  // Either member can become the leader, and the other one may not have applied the command.
  await old.startCurrent(first, second);
  await eventually('a leader has upgraded the cluster', async () => {
    const { code, stdout } = await old.steps.command.run('cluster version');
    return (code === 0 && stdout.toString().includes(`version ${supportedVersions.max}`)) || null;
  });
  await old.killAll();

  // The third member has not seen the command, and gets it from the only one that runs.
  await old.startCurrent(third, second);
  const started = Promise.allSettled([old.startCurrent(store)]);
  const isRecorded = (): boolean =>
    JSON.stringify(old.readIdentity(store)).includes(`"active":${supportedVersions.max}`);
  await eventually('the store records the version', () => Promise.resolve(isRecorded() || null));
  await old.killAll();
  await started;

  await old.startCurrent(...old.cluster.stores, ...old.cluster.placements);
  await old.checkUpgraded(t);
});

const isMerging = async (admin: AdminClient): Promise<boolean> =>
  (await shardsOf(admin, 'default')).some(({ route }) => route?.shard?.merge?.into !== undefined);

/** Pauses a follower, which then misses some writes and keeps a merge prepared. */
async function prepareMerge(old: OldCluster, admin: AdminClient): Promise<true | null> {
  const shards = await shardsOf(admin, 'default');
  const follower = old.cluster.stores.find(({ ready }) => shards.every((shard) => leaderOf(shard) !== ready.storeId));
  const [source = 0, target = 0] = shards.map(shardId);
  await must(follower, 'a store without leaders').kill('SIGSTOP');
  await old.write(old.released, 'missed');
  const { operatorId } = await admin.mergeShards({ shardId: source, targetShardId: target, wait: false });
  for (let poll = 0; poll < 20; poll++) {
    if (await isMerging(admin)) return true;
    await sleep(100);
  }
  // The leader has noticed the pause first, and rejects the merge.
  await admin.cancelOperator(operatorId, { wait: true });
  await follower?.kill('SIGCONT');
  return sleep(2_000, null);
}

// The merges of 92f21a8c have no marks, so other rules decide them.
for (const release of ['92f21a8c', '50163e2a', previousRelease] as const) {
  t.test(`${release} crashes with a lagging replica and a prepared merge`, requiresRelease(release), async (t) => {
    const old = await OldCluster.start(t, release, 1);
    await old.write(old.released, 'first');
    const released = await (await importEntry(old.released)).AdminClient.connect(old.connection);
    await eventually('a merge is prepared', () => prepareMerge(old, released)).finally(() => released.close());
    await old.killAll();

    await old.startCurrent(...old.cluster.placements, ...old.cluster.stores);
    const admin = await AdminClient.connect(old.connection);
    t.teardown(() => admin.close());
    await eventually('the merge has ended', async () => !(await isMerging(admin)) || null);
    await old.checkUpgraded(t);
  });
}
