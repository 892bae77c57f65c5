import { formerMemberNoticeMs, joinAttemptsMax, joinPauseMs, memberCallTimeoutMs } from '../../../placement/limits.js';
import { must } from '../../../src/base/assert.js';
import type { AdminClient } from '../../../src/client/index.js';
import type { PlacementMachine } from '../../../src/testing/machines/placement_machine.js';
import { RpcPlacementConnector } from '../../../store/placement/placement_calls.js';
import type { SimCluster } from '../cluster.js';
import { SafetyError } from '../verdict.js';
import { catchMoment, expectRecovery, type Stage } from './stage.js';

/** The time in which a removed member that finds no other member must have been notified. */
const noticeTimeoutMs = joinAttemptsMax * (memberCallTimeoutMs + joinPauseMs) + 2 * formerMemberNoticeMs;

/**
 * The only member loses everything that its engine had not synced, including its own promotion. It restarts
 * as a learner, and no other member remains to send it a message.
 */
export async function soleMemberRestarts({ cluster }: Stage): Promise<void> {
  const successor = await replaceMembers(cluster, cluster.placementMachines());
  const synced = successor.engine.crash(() => 0);
  successor.kill();
  successor.engine = synced;
  successor.boot();
  await expectConvergence(cluster);
}

/**
 * A new member is cut off before its first snapshot. It must not tell a store that the cluster does not
 * exist, and it must still join after all members that it knew have been replaced.
 */
export async function joinerIsCutOff({ cluster, client, shard, leader }: Stage): Promise<void> {
  const { clock, net } = cluster;
  const known = cluster.placementMachines();
  const joiner = await startJoining(cluster);
  isolate(cluster, joiner);
  await clock.until(() => joiner.state === 'running', 'the new member starts');
  const connector = new RpcPlacementConnector(net.rpc.dial(client.name, client.runtime));
  const { error } = await clock.resolve(connector.getShardById(joiner.name, { ...shard, clusterId: leader.clusterId }));
  connector.close();
  if (error?.detail?.$case !== 'placementUnavailable') {
    throw new SafetyError(`a member without a state responds with "${error?.message ?? 'a route'}"`);
  }
  joiner.pause();
  await replaceMembers(cluster, known);
  net.healAll();
  joiner.resume();
  await expectConvergence(cluster);
}

/** A new member is removed before its first snapshot, and restarts without finding any member. It must exit. */
export async function joinerIsRemoved({ cluster }: Stage): Promise<void> {
  const joiner = await startJoining(cluster);
  joiner.powerCut();
  await administer(cluster, (admin) => admin.removeMember(joiner.memberId, { wait: true }));
  await expectExit(cluster, joiner);
}

/** A member is down while it and all members that it knew are removed. It must exit after its restart. */
export async function memberMissesRemoval({ cluster }: Stage): Promise<void> {
  while (cluster.placementMachines().length < 3) await addMember(cluster);
  const [first, ...known] = cluster.placementMachines();
  const absent = must(first, 'a member');
  absent.powerCut();
  await administer(cluster, (admin) => admin.removeMember(absent.memberId, { wait: true }));
  await replaceMembers(cluster, known);
  await expectExit(cluster, absent);
}

/** A store restarts with a configuration that names only members that have been removed. */
export async function storeHasOldConfiguration({ cluster, leader }: Stage): Promise<void> {
  const known = cluster.placementMachines();
  await replaceMembers(cluster, known);
  leader.powerCut();
  cluster.bootWithSeeds(
    leader,
    known.map(({ name }) => name),
  );
  await expectRecovery(cluster, () =>
    leader.store?.session.connected === true ? null : `${leader.name} has not found placement`,
  );
}

/** Adds a member, and returns at the moment at which it has learned its id. */
async function startJoining(cluster: SimCluster): Promise<PlacementMachine> {
  const machine = cluster.newPlacement();
  await administer(cluster, (admin) => admin.addMember(machine.name));
  machine.boot();
  await catchMoment(cluster, () => machine.memberId !== 0, 'the new member knows its id');
  return machine;
}

export async function addMember(cluster: SimCluster): Promise<PlacementMachine> {
  const machine = await startJoining(cluster);
  const isVoter = (): boolean => machine.member?.groupStatus().confState.voters.includes(machine.memberId) === true;
  await expectRecovery(cluster, () => (isVoter() ? null : `${machine.name} does not vote`));
  // No member can be removed until the stores have reported that they know the new one.
  await cluster.clock.advance(5_000);
  return machine;
}

/** Replaces the members with one new member, which it returns after the others have exited. */
async function replaceMembers(cluster: SimCluster, old: readonly PlacementMachine[]): Promise<PlacementMachine> {
  const successor = await addMember(cluster);
  for (const machine of old) {
    await administer(cluster, (admin) => admin.removeMember(machine.memberId, { wait: true }));
    await expectRecovery(cluster, () => (machine.wasRemoved ? null : `${machine.name} has not exited`));
  }
  return successor;
}

async function expectExit(cluster: SimCluster, removed: PlacementMachine): Promise<void> {
  removed.joinAddresses = () => ['unused:1'];
  removed.boot();
  const findProblem = (): string | null => (removed.wasRemoved ? null : `${removed.name} has not noticed its removal`);
  await expectRecovery(cluster, findProblem, noticeTimeoutMs);
}

function expectConvergence(cluster: SimCluster): Promise<void> {
  return expectRecovery(cluster, () => cluster.convergenceProblem());
}

function isolate({ net, placements }: SimCluster, machine: PlacementMachine): void {
  for (const { name } of placements.filter((other) => other !== machine)) {
    net.cut(name, machine.name);
    net.cut(machine.name, name);
  }
}

/** Connects again for each call, because the members change. */
async function administer(cluster: SimCluster, call: (admin: AdminClient) => Promise<unknown>): Promise<void> {
  const admin = await cluster.clock.resolve(cluster.admin());
  await cluster.clock.resolve(call(admin).finally(() => admin.close()));
}
