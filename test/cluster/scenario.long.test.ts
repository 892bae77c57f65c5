import t, { type Test } from 'tap';
import { compareReplicas, killAllStores, kills } from './scenario/kill_all.js';
import { killAllMembers, killEachMember, replacePlacement } from './scenario/placement_phases.js';
import { changeMsMax, checkAll, type Scenario, startScenario, untilHealthy } from './scenario/scenario.js';
import {
  addAndRemoveReplica,
  growAndShrink,
  mergeShards,
  moveReplicas,
  smallShardFlags,
  splitShards,
  transferLeaders,
} from './scenario/shard_phases.js';
import { killDuringRush, reachQuota, restoreDeletedOrders } from './scenario/shop_phases.js';
import {
  addFourthStore,
  changeReplicationFactor,
  drainDuringFailover,
  killEachStore,
  loseStore,
  minutes,
  onSlowDisk,
} from './scenario/store_phases.js';

/*
 * The schedule of faults and administrative changes for one cluster of real processes. The checkers in
 * scenario/ run throughout, and each asserts its guarantee after every phase. The phase with a slow
 * disk needs Linux and a C compiler.
 *
 * These variables make a run larger, as in `KILLS=50 node dist/test/cluster/scenario.long.test.js`:
 *
 *   KILLS     how often all stores are killed at once under load
 *   MINUTES   how long the stores are killed in turn during splits and leader transfers, instead of once each
 *   SHARDS    the number of shards of the registers and the bank
 */

// The timeout only detects hangs. It is generous because the machine may be busy.
t.setTimeout(6 * changeMsMax + (kills + minutes) * 60_000);

const scenario = await startScenario(t);
const { cluster, registers } = scenario;

type Phase = (t: Test, scenario: Scenario) => Promise<void>;

/** Each phase depends on the state that the previous one left, so the first failure ends the schedule. */
async function phase(title: string, run: Phase): Promise<void> {
  if (!t.passing()) return;
  await t.test(title, async (t) => {
    await run(t, scenario);
    await checkAll(t, scenario);
  });
}

/** The registers are written and read without any pause during this phase. */
const busyPhase = (title: string, run: Phase): Promise<void> =>
  phase(title, (t) => registers.atFullSpeed(run(t, scenario)));

await phase('orders on one item complete while the store that leads it is killed', killDuringRush);
await phase('each store is killed during splits and leader transfers, and catches up on a slow disk', (t) =>
  onSlowDisk(t, scenario, () => killEachStore(t, scenario)),
);
await phase('kill -9 of all stores at once loses no acknowledged write', async (t) => {
  await killAllStores(t, cluster);
  await untilHealthy(scenario);
  await compareReplicas(t, cluster, 'default');
});

await busyPhase('shards are split, and clients follow', splitShards);
await busyPhase('shards are merged, which fails no write', mergeShards);
await busyPhase('a fourth store takes its share', addFourthStore);
await busyPhase("a leader's replica moves to the requested store", moveReplicas);
await busyPhase('a fourth voter is added and removed', addAndRemoveReplica);
await busyPhase('leadership moves to the requested store', transferLeaders);
await busyPhase('a store is drained while the placement leader is killed', drainDuringFailover);
await busyPhase('with five stores, shards get five replicas, and three again', changeReplicationFactor);
await busyPhase('each placement member is killed, and another one leads', killEachMember);

await phase('shards are merged automatically, which fails no write', async (t) => {
  const shortOutages = ['--store-disconnect-ms', '5000', '--store-down-ms', '5000'];
  await t.test('cached routes work while all members are down', (t) =>
    killAllMembers(t, scenario, [...smallShardFlags, ...shortOutages]),
  );
  await t.test('shards split as rows are added, and merge as they are deleted', (t) => growAndShrink(t, scenario));
});
await phase('the replicas of a store that stays down are rebuilt elsewhere', loseStore);
await phase('all replicas are equal', async (t) => {
  for (const keyspace of ['default', 'watched', 'shop', 'small']) await compareReplicas(t, cluster, keyspace);
});

await phase('at the quota, orders are rejected whole, and the queue continues', reachQuota);
await phase('orders that were deleted by mistake are restored from the archive', restoreDeletedOrders);
await phase('all placement members are replaced, and stores and clients follow', async (t) => {
  const address = await replacePlacement(t, scenario);
  await registers.advance();
  await registers.finish(t, await scenario.open('default', address));
});
