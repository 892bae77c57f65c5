import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import type { Machine } from '../../../src/testing/machines/machine.js';
import type { PlacementMachine } from '../../../src/testing/machines/placement_machine.js';
import { permuteAddresses } from '../../sim/permute_addresses.js';
import { listSeeds } from '../../support/seeds.js';
import { startWholeCluster, type WholeCluster } from '../support/whole_cluster.js';

async function addMembers({ clock, cluster, admin }: WholeCluster, count: number): Promise<void> {
  const machines = Array.from({ length: count }, () => cluster.newPlacement());
  for (const { address } of machines) await admin((a) => a.addMember(address));
  for (const machine of machines) machine.boot();
  await clock.until(() => cluster.convergenceProblem() === null, 'the new members vote');
}

function restartAt(machines: readonly Machine[], addresses: readonly string[]): void {
  for (const machine of machines) machine.kill();
  for (const [at, machine] of machines.entries()) machine.address = must(addresses[at], 'an address');
  for (const machine of machines) machine.boot();
}

/** The cluster converges only when placement has recorded every address. */
async function checkRecovery(t: Test, { clock, cluster, admin }: WholeCluster, name: string): Promise<void> {
  await clock.advance(30_000);
  t.equal(cluster.convergenceProblem(), null, name);
  for (const { member } of cluster.placementMachines()) {
    t.strictSame(
      member?.members().map(({ address }) => address),
      cluster.placementMachines().map(({ address }) => address),
    );
  }
  await admin((a) => a.createKeyspace(name, { wait: true }));
}

t.test('all servers return at the addresses of each other, and a running client follows', async (t) => {
  for (const seed of listSeeds(4)) {
    const prng = new Prng(seed);
    const world = await startWholeCluster(t, { stores: 4, placements: seed % 2 === 0 ? 1 : 3 });
    const { clock, cluster } = world;
    await addMembers(world, 2);
    const client = await world.connect();
    await clock.resolve(client.set('a', 'before'));
    // Every second time, members and stores also get addresses of the other kind.
    const groups = prng.chance(0.5) ? [cluster.stores, cluster.placements] : [cluster.machines.slice(1)];
    const moved = groups.flatMap((group) => permuteAddresses(group, prng));
    for (const machine of moved) clock.addTimer(prng.int(0, 5_000), () => machine.boot());
    await checkRecovery(t, world, `seed-${seed}`);
    t.equal(String(await clock.resolve(client.get('a'))), 'before');
    await clock.resolve(client.set('z', 'after'));
  }
});

t.test('members at new addresses find each other through any chain of configured addresses', async (t) => {
  for (const seed of listSeeds(4)) {
    const prng = new Prng(seed);
    const world = await startWholeCluster(t, { stores: 3, placements: 1 });
    await addMembers(world, 2);
    await addMembers(world, 2);
    const { placements, stores } = world.cluster;
    const remaining = [...placements];
    let previous: PlacementMachine | undefined;
    while (remaining.length > 0) {
      const machine = must(remaining.splice(prng.int(0, remaining.length - 1), 1)[0], 'a member');
      const known = previous;
      machine.joinAddresses = () => (known === undefined ? [] : [known.address]);
      previous = machine;
    }
    const machines = [...placements, ...stores];
    restartAt(
      machines,
      machines.map(({ name }) => `new-${name}`),
    );
    await checkRecovery(t, world, `seed-${seed}`);
  }
});

t.test('a member takes the address of one that is down, which later returns at another', async (t) => {
  const world = await startWholeCluster(t, { stores: 3, placements: 3 });
  const { clock, member, admin } = world;
  const [first, , third] = [0, 1, 2].map((at) => member(at).address);
  member(2).kill();
  restartAt([member(0)], [must(third, 'an address')]);
  await clock.advance(15_000);
  const addresses = (await admin((a) => a.listMembers())).map(({ address }) => address);
  t.strictSame(addresses, [third, member(1).address, '']);
  restartAt([member(2)], [must(first, 'an address')]);
  await checkRecovery(t, world, 'after');
});

t.test('a member that advertises the address of a running one does not take it', async (t) => {
  const { clock, cluster, member } = await startWholeCluster(t, { stores: 3, placements: 3 });
  await clock.advance(2_000);
  const { state } = must(cluster.placementLeader(), 'a leader');
  const { membersVersion } = state.metaRecord;
  must(member(0).member, 'a member').ownAddress = member(1).address;
  await clock.advance(20_000);
  t.equal(state.metaRecord.membersVersion, membersVersion);
});

t.test('a member that has missed its removal learns of it at a new address', async (t) => {
  const { clock, cluster, member, admin } = await startWholeCluster(t, { stores: 3, placements: 3 });
  await clock.advance(2_000);
  const machines = [...cluster.placements];
  member(2).kill();
  await admin((a) => a.removeMember(3, { wait: true }));
  restartAt(machines, ['new-1:1', 'new-2:1', member(0).address]);
  for (const machine of machines) machine.kill();
  member(1).joinAddresses = () => ['new-1:1'];
  member(2).joinAddresses = () => ['new-2:1'];
  member(0).joinAddresses = () => [];
  for (const machine of machines) machine.boot();
  await clock.advance(30_000);
  t.equal(member(2).wasRemoved, true);
});
