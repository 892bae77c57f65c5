import { cpSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import type { PlacementRecoveryPlan } from '../../placement/rebuild/rebuild_placement.js';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import { certificatePaths } from '../../src/tools/certificates/certificates.js';
import { ended } from '../tools/cli/support/run_skerry.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import type { ClusterUser, Fixture } from './support/cluster_user.js';
import { listShards } from './support/entry_fixtures.js';
import { limitFixture } from './support/limit_fixture.js';
import { ReleasedCluster } from './support/released_cluster.js';
import { previousRelease, type Release, requiresRelease } from './support/releases.js';
import { assertContains } from './support/service_fixtures.js';

/**
 * A release recovers its placement service, and the current code opens the recovered member. Stores of the
 * previous release start without placement, so they also fence off the replaced member, and provide the catalog
 * from which the current command rebuilds placement.
 */

/** Plans and applies a recovery of the stopped member with the user's command. Returns the plan. */
async function recoverPlacement({ cluster, command }: ClusterUser, flags: string[]): Promise<PlacementRecoveryPlan> {
  const file = join(cluster.dataDir, 'placement.yaml');
  const { certificates, placement } = cluster;
  const tls = { ca: certificatePaths(certificates, 'ca').cert, ...certificatePaths(certificates, 'placement') };
  const config = { member_id: 1, members: { 1: placement }, data_dir: join(cluster.dataDir, 'placement-1'), tls };
  writeFileSync(file, JSON.stringify(config));
  const run = async (...args: string[]): Promise<PlacementRecoveryPlan & { confirmation: string }> => {
    const line = ['recover', 'placement', ...args, '--config', file, ...flags, '--output', 'json'];
    const { code, stdout, stderr } = await ended(command.start(line));
    if (code !== 0) throw new Error(`skerry ${line.join(' ')} exited with ${String(code)}: ${stderr}`);
    return JSON.parse(stdout.toString()) as PlacementRecoveryPlan & { confirmation: string };
  };
  const plan = await run('plan');
  await run('apply', '--plan', plan.planId, '--confirm', plan.confirmation);
  return plan;
}

async function readRecords(user: ClusterUser): Promise<unknown[]> {
  const { clusterId } = await user.command.json<{ clusterId: number }>('cluster status');
  const records: unknown[] = [clusterId, await listShards(user, 'main'), await listShards(user, 'later')];
  for (const line of ['keyspace policy get later', 'role list', 'user list'])
    records.push(await user.command.json(line));
  return records;
}

/** It is created after the recovery, so only the new generation has it. */
const recordsFixture: Fixture = {
  name: 'the cluster id, keyspaces, shards, a policy, users, roles and tokens',
  async create(user) {
    await user.createKeyspace('later', '--shards', '2');
    await user.command.text('role set reader read:main');
    await user.command.text('user set web reader');
    const token = (await user.command.text('token create web')).trim();
    await (await user.kv()).set('z', 1);
    const records = await readRecords(user);
    return async (user) => {
      assertContains(await readRecords(user), records);
      assertContains(await (await user.kvWithToken(token)).get('z'), { value: 1 });
    };
  },
};

for (const release of ['317fdd80', previousRelease] as const)
  t.test(`a placement service that ${release} has recovered`, requiresRelease(release), (t) => check(t, release));

async function check(t: Test, release: Release): Promise<void> {
  const source = await ReleasedCluster.start(t, release, { stores: 1 });
  const { cluster, writer } = source;
  const [member, store] = [must(cluster.placements[0], 'a member'), must(cluster.stores[0], 'a store')];
  const path = (name: string): string => join(cluster.dataDir, name);
  const replace = (name: string, copy: string): void => {
    rmSync(path(name), { recursive: true });
    renameSync(path(copy), path(name));
  };

  await source.create([limitFixture]);
  await writer.close();
  await member.stop();
  cpSync(path(member.name), path('previous-member'), { recursive: true });
  assertMatch(t, await recoverPlacement(writer, []), { survivor: Object });
  await member.start();
  await source.create([recordsFixture]);
  await writer.command.text('meta set written after-the-recovery');
  await source.stop('SIGTERM', packageRoot);
  // The current placement leader replaces the catalog, so the second test needs the store as it is now.
  cpSync(path(store.name), path('released-store'), { recursive: true });

  await t.test('the current servers continue with the recovered member', async (t) => {
    await source.restart('SIGTERM', packageRoot);
    const user = await source.openUser(t, packageRoot);
    await user.command.waitUntilHealthy();
    await source.verify(t, user);
    t.equal(await user.command.text('meta get written'), 'after-the-recovery');
  });

  if (release !== previousRelease) return;
  await source.stop('SIGKILL', packageRoot);
  replace(store.name, 'released-store');
  replace(member.name, 'previous-member');
  await store.start();

  await t.test('the generation on the store fences off the previous member', async (t) => {
    await assertRejects(t, member.start(), /placement was recovered without the member/);
  });

  await t.test('the current command rebuilds placement from the catalog', async (t) => {
    await member.kill();
    rmSync(path(member.name), { recursive: true });
    const user = await source.openUser(t, packageRoot);
    assertMatch(t, await recoverPlacement(user, ['--stores', store.address]), {
      survivor: null,
      access: { required: true, users: 2, roles: 1, tokens: 2 },
    });
    await member.start();
    await user.command.waitUntilHealthy();
    await source.verify(t, user);
    await assertRejects(t, user.kvWithToken(undefined), { code: 'UNAUTHENTICATED' });
  });
}
