import { join } from 'node:path';
import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { AdminClient } from '../../../src/client/index.js';
import { certificatePaths } from '../../../src/tools/certificates/certificates.js';
import { freePorts } from '../../../src/tools/local_cluster/free_ports.js';
import { ServerProcess } from '../../../src/tools/local_cluster/server_process.js';
import { eventually, reasonOf } from '../support.js';
import type { Scenario } from './scenario.js';
import { hangMs } from './workers.js';

/* The phases in which placement members fail, join and leave. */

const memberIdOf = (member: ServerProcess): number => must(member.ready.memberId, 'the id of a member');

/** Waits until a running member leads. */
function findLeader({ cluster, admin }: Scenario): Promise<ServerProcess> {
  const poll = async (): Promise<ServerProcess | null> => {
    const { leaderId } = await admin.clusterStatus();
    return cluster.placements.find((member) => member.running && memberIdOf(member) === leaderId) ?? null;
  };
  return eventually('a running member leads', poll, hangMs);
}

/** Returns the killed member, once another one has taken over. */
export async function killPlacementLeader(t: Test, scenario: Scenario): Promise<ServerProcess> {
  const leader = await findLeader(scenario);
  await leader.kill('SIGKILL');
  await scenario.registers.advance();
  t.pass(`${(await findLeader(scenario)).name} has taken over from ${leader.name}`);
  return leader;
}

/** Creating a keyspace needs the stores, which reconnect to a new leader at different times. */
async function useNewKeyspace(t: Test, scenario: Scenario, admin: AdminClient, name: string, placement?: string) {
  const running = scenario.cluster.stores.filter((store) => store.running).map(({ ready }) => ready.storeId);
  const areConnected = async (): Promise<boolean> =>
    (await admin.listStores()).every((store) => store.lastHeartbeatAgeMs >= 0 || !running.includes(store.storeId));
  await eventually('the stores are connected to the new leader', async () => (await areConnected()) || null, hangMs);
  await admin.createKeyspace(name, { shards: 4, wait: true });
  const client = await scenario.open(name, placement);
  await client.set('key', 'value');
  t.equal(String(await client.get('key')), 'value', 'a new keyspace serves a new client');
  client.close();
  const stores = await admin.listStores();
  if (stores.every(({ storeId, state }) => state === 'tombstone' || running.includes(storeId)))
    await admin.dropKeyspace(name);
  else await t.rejects(admin.dropKeyspace(name), /have not confirmed the drop/);
}

/** The leader is killed first. */
export async function killEachMember(t: Test, scenario: Scenario): Promise<void> {
  const leader = await killPlacementLeader(t, scenario);
  await useNewKeyspace(t, scenario, scenario.admin, 'after-failover');
  await leader.start();
  for (const member of scenario.cluster.placements.filter((one) => one !== leader)) {
    await member.kill('SIGKILL');
    await scenario.registers.advance();
    t.pass(`${(await findLeader(scenario)).name} leads without ${member.name}`);
    await member.start();
  }
}

/** Kills all members, and restarts them with additional flags. */
export async function killAllMembers(t: Test, scenario: Scenario, flags: readonly string[]): Promise<void> {
  const { cluster, registers, placementFlags } = scenario;
  await Promise.all(cluster.placements.map((member) => member.kill('SIGKILL')));
  await registers.check(t);
  placementFlags.push(...flags);
  await Promise.all(cluster.placements.map((member) => member.start()));
  await findLeader(scenario);
}

async function removeMember(t: Test, admin: AdminClient, member: ServerProcess): Promise<void> {
  const remove = (): Promise<true | null> =>
    admin.removeMember(memberIdOf(member), { wait: true }).then(
      () => true,
      (error: unknown) => {
        if (reasonOf(error) === 'STORES_NOT_TOLD') return null;
        throw error;
      },
    );
  await eventually('the stores know a remaining member', remove);
  await eventually('the removed member exits', () => !member.running || null);
  t.pass(`${member.name} was removed and has exited`);
}

/**
 * Shrinks placement to one member, and replaces that one. Stores and clients were configured with none of the
 * addresses that then remain. Returns the address of the new member.
 */
export async function replacePlacement(t: Test, scenario: Scenario): Promise<string> {
  const { cluster, admin, registers } = scenario;
  const last = await findLeader(scenario);
  for (const member of cluster.placements.filter((one) => one !== last)) await removeMember(t, admin, member);

  const [port = 0] = await freePorts(1);
  const address = `127.0.0.1:${port}`;
  const memberId = await admin.addMember(address);
  const { cert, key } = certificatePaths(cluster.certificates, 'placement');
  const joining = new ServerProcess({
    name: 'placement-new',
    binary: 'skerry-placement',
    logFile: join(cluster.dataDir, 'placement-new.log'),
    flags: () => [
      ...['--join', last.address, '--address', address, '--data-dir', join(cluster.dataDir, 'placement-new')],
      ...['--tls-cert', cert, '--tls-key', key, '--tls-ca', certificatePaths(cluster.certificates, 'ca').cert],
    ],
  });
  // The cluster stops its members.
  cluster.placements.push(joining);
  await joining.start();
  t.equal(joining.ready.memberId, memberId);
  await admin.addMember(address, { wait: true });
  await removeMember(t, admin, last);
  await registers.advance();

  const newAdmin = await AdminClient.connect({ ...cluster.connection, placement: address, timeoutMs: hangMs });
  t.teardown(() => newAdmin.close());
  t.strictSame(
    (await newAdmin.listMembers()).map((member) => [member.memberId, member.leader]),
    [[memberId, true]],
  );
  await useNewKeyspace(t, scenario, newAdmin, 'after-replacement', address);
  await joining.restart();
  return address;
}
