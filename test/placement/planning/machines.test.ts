import t from 'tap';
import { SimCluster } from '../../../bench/support/placement_model/sim_cluster.js';
import { findMachineWarnings } from '../../../placement/reports/machine_warnings.js';
import { assertMatch } from '../../support/assertions.js';

/** Adds one store without a host label for each letter, which names its machine. */
function addStores(cluster: SimCluster, machines: string): void {
  for (const machine of machines) cluster.addStore({ machine });
}

/** Returns the distinct ways in which shards are spread over machines, such as `2+1`. */
function listSpreads({ state }: SimCluster): string[] {
  const spreads = [...state.shards.all()].map(({ replicas }) => {
    const machines = replicas.map(({ storeId }) => state.stores.get(storeId)?.labels[0]?.value);
    const counts = [...new Set(machines)].map((machine) => machines.filter((one) => one === machine).length);
    return counts.sort((a, b) => b - a).join('+');
  });
  return [...new Set(spreads)];
}

function listWarnings({ state, view: { census } }: SimCluster): object[] {
  census.refresh();
  return findMachineWarnings(state, census.dependents);
}

for (const [machines, replicas, spread] of [
  ['aaabbbccc', 3, '1+1+1'],
  ['aaaaaabc', 3, '1+1+1'],
  ['aaabbbccc', 5, '2+2+1'],
] as const) {
  t.test(`${replicas} replicas on the machines ${machines} start and stay as ${spread}`, async (t) => {
    const cluster = new SimCluster();
    addStores(cluster, machines);
    cluster.createKeyspace(60, replicas);
    t.strictSame(listSpreads(cluster), [spread]);
    t.not(cluster.runUntilQuiet(2_000), -1);
    t.strictSame(listSpreads(cluster), [spread], 'balancing does not undo it');
    cluster.kill(1);
    cluster.run(60);
    t.not(cluster.runUntilQuiet(2_000), -1);
    t.equal(cluster.state.shards.idsOn(1).size, 0);
    t.strictSame(listSpreads(cluster), [spread], 'neither does a repair');
    t.strictSame(listWarnings(cluster), []);
  });
}

t.test('a cluster on one machine works with a warning, and spreads out when machines are added', async (t) => {
  const cluster = new SimCluster();
  addStores(cluster, 'aaa');
  cluster.createKeyspace(30);
  cluster.run(100);
  t.strictSame([cluster.finished.length, cluster.planner.blocked.size], [0, 0], 'nothing is moved or blocked');
  const warning = { problem: /^stores 1, 2, 3 run on one machine, and 30 shards would lose the quorum with it/ };
  assertMatch(t, listWarnings(cluster), [warning]);
  addStores(cluster, 'b');
  t.not(cluster.runUntilQuiet(2_000), -1);
  t.strictSame(listSpreads(cluster), ['2+1']);
  assertMatch(t, listWarnings(cluster), [warning]);
  addStores(cluster, 'c');
  t.not(cluster.runUntilQuiet(2_000), -1);
  t.strictSame(listSpreads(cluster), ['1+1+1']);
  t.strictSame(listWarnings(cluster), []);
});
