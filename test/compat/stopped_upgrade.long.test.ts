import { writeFileSync } from 'node:fs';
import t, { type Test } from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import { supportedVersions } from '../../src/model/cluster_version.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { OldCluster, untilLogged } from './support/old_cluster.js';
import { previousRelease, type Release, requiresRelease } from './support/releases.js';

/* The mistakes that an operator can make in the upgrade of an older cluster (src/migration/upgrade). */

const remedy = /stop all (its )?servers, and then start them with this release/;

// 4643a14e skips the fields of an entry that it does not know, and 50163e2a is the latest of these releases.
for (const release of ['4643a14e', '50163e2a'] as const) {
  t.test(`the upgrade of ${release}`, requiresRelease(release), async (t) => {
    const old = await OldCluster.start(t, release, 3);
    await old.write(old.released, 'first');
    await t.test('a rolling upgrade is refused, and can be undone', (t) => tryRollingUpgrade(t, old));
    await t.test('forgotten servers get no entries, and a store returns late', (t) => forgetServers(t, old, release));
  });
}

async function tryRollingUpgrade(t: Test, old: OldCluster): Promise<void> {
  for (const server of [old.member(1), old.store(1)]) {
    await server.stop();
    await assertRejects(t, old.startCurrent(server), remedy, server.name);
    await old.startOld(server);
  }
  await t.resolves(old.write(old.released, 'undone'), 'the old release continues');
}

async function forgetServers(t: Test, old: OldCluster, release: Release): Promise<void> {
  const members = [old.member(1), old.member(2)];
  const [store, forgottenStore, lateStore, forgottenMember] = [old.store(1), old.store(2), old.store(3), old.member(3)];
  await lateStore.kill();
  await old.write(old.released, 'missed');
  await Promise.all([...members, store].map((server) => server.kill()));
  await assertRejects(t, old.startCurrent(old.member(1)), /are running \(placement member 3, store 2 at /);

  // A paused server is as unreachable as one behind a partition.
  for (const server of [forgottenStore, forgottenMember]) await server.kill('SIGSTOP');
  await old.startCurrent(...members, store);
  assertMatch(t, await old.steps.version(), { active: supportedVersions.max, held: true });

  // Placement would stop the store, so only the handshake protects it here.
  for (const member of members) await member.kill('SIGSTOP');
  await forgottenStore.kill('SIGCONT');
  await untilLogged(store, /host 2 does not support cluster version 14/);
  for (const member of [...members, forgottenMember]) await member.kill('SIGCONT');
  await untilLogged(old.member(1), /host 3 does not support cluster version 14/);
  await old.member(2).kill();
  await t.resolves(old.startCurrent(old.member(2)), 'the forgotten member does not turn a current one away');

  await old.startCurrent(lateStore);
  await old.write(packageRoot, 'without the forgotten ones');
  await old.checkEntries(t, 'the late store has caught up, and completes the majority');

  for (const server of [store, old.member(1)]) {
    await server.kill();
    const refusal = /cluster has version 14|has format version 4|identity.* this version/;
    await assertRejects(t, old.startOld(server), refusal, `${release} refuses the directory of ${server.name}`);
    await old.startCurrent(server);
  }
  for (const server of [forgottenStore, forgottenMember]) {
    await server.kill();
    await old.startCurrent(server);
  }
  await old.checkUpgraded(t);
}

t.test('a store that missed version 13 joins a rolling upgrade', requiresRelease(previousRelease), async (t) => {
  const old = await OldCluster.start(t, previousRelease, 1);
  const store = old.store(1);
  await store.stop();
  const missed = { ...old.readIdentity(store), clusterVersion: { active: 12, required: 13 } };
  writeFileSync(old.identityPath(store), JSON.stringify(missed));
  await old.startCurrent(store);
  assertMatch(t, old.readIdentity(store), { clusterVersion: { active: 13, required: 13 } });
  await old.store(2).stop();
  await old.write(old.released, 'with one store of each release');
  await store.stop();
  await old.startOld(store);
  await old.checkEntries(t, 'it can be rolled back');
});
