import t from 'tap';
import type { LocalCluster } from '../../src/local_cluster/local_cluster.js';
import { AdminClient, SkerryClient } from '../../src/client/index.js';
import { parsePolicy } from '../../src/config/placement_policy.js';
import type { ShardStatus } from '../../src/gen/skerry/v1/admin.js';
import { opTimeoutMaxMs } from '../../store/limits.js';
import { OperationsPhases } from './operations_phases.js';
import { RegisterLoad } from './register_load.js';
import { clusterFor, eventually, shardId, shardsOf, storesOf } from './support.js';

/**
 * Runs routine operations on a cluster under load. One store joins, another is drained and a third crashes.
 * Shards are split and merged, the replication factor changes to five and back to three, and every placement
 * member is killed and restarted. CI uses few shards and one member, since placement_failover.long.test.ts
 * covers the failover between members. For a long run:
 *
 *     SHARDS=1000 MEMBERS=3 PAUSE_MS=100 node dist/test/cluster/operations.long.test.js
 *
 * PAUSE_MS is the pause between the calls of each of the 48 writers and readers while the cluster
 * changes. With 0 they keep two cores busy.
 */
const shardCount = Number(process.env['SHARDS'] ?? 16);
const memberCount = Number(process.env['MEMBERS'] ?? 1);
const pauseMs = Number(process.env['PAUSE_MS'] ?? 1_500);
// The maximum timeout that a store allows. Only a stalled machine should reach it.
const timeoutMs = opTimeoutMaxMs;
const keyspace = 'default';

// These timeouts only detect hangs. They are generous because the machine may be busy.
const waitTimeoutMs = 120_000 + shardCount * 600;
t.setTimeout(6 * waitTimeoutMs);

/** Waits until every shard has a leader and `replicas` replicas, none of them on the stores in `without`. */
async function untilSettled(admin: AdminClient, what: string, replicas: number, without: number[]): Promise<void> {
  const isSettled = (shard: ShardStatus): boolean => {
    const stores = storesOf(shard);
    return stores.length === replicas && !stores.some((id) => without.includes(id)) && shard.route?.leaderStoreId !== 0;
  };
  await eventually(what, async () => ((await shardsOf(admin, keyspace)).every(isSettled) ? true : null), waitTimeoutMs);
}

/** Waits for the shard count. Placement learns of splits and merges from the leaders after a short delay. */
async function untilCount(admin: AdminClient, count: number): Promise<void> {
  await eventually(`${count} shards are listed`, async () =>
    (await shardsOf(admin, keyspace)).length === count ? true : null,
  );
}

/** Waits until a placement leader responds. */
async function untilPlacementLeads(admin: AdminClient): Promise<void> {
  await eventually('the members have a leader', async () => (await admin.clusterStatus().catch(() => null)) ?? null);
}

t.test('changes to stores, shards and placement members under load cause no client errors', async (t) => {
  const cluster = await clusterFor(t, { placements: memberCount });
  await cluster.createKeyspace(keyspace, { shards: shardCount });
  const client = await SkerryClient.connect({ placement: cluster.placement });
  t.teardown(() => client.close());
  const load = new RegisterLoad(client, 'day', 48, { pauseMs, timeoutMs });
  load.start();
  await load.ackedMore(200);
  const admin = await AdminClient.connect({ placement: cluster.placementAddresses, timeoutMs: waitTimeoutMs });
  t.teardown(() => admin.close());
  const phases = new OperationsPhases(admin, keyspace, load, (line) => t.comment(line));
  const scenario: Scenario = { cluster, admin, load, phases, say: (line) => t.comment(line) };
  await phases.begin();

  await addFourthStore(scenario);
  t.pass('a fourth store takes its share');
  await drainFirstStore(scenario);
  t.pass('a store is drained and stopped');
  await killSecondStore(scenario);
  t.pass('a store is killed and comes back');
  await splitAndMerge(scenario);
  t.pass('shards are split and merged again');
  await fiveReplicasAndThree(scenario);
  t.pass('with five stores, shards have five replicas, and three again');
  await restartPlacement(scenario);
  t.pass('every placement member was killed and came back');

  await load.ackedMore(100);
  const report = await load.stop();
  t.strictSame(report.violations, [], 'no read was stale and no acknowledged write is missing');
  t.strictSame([...report.failures], [], 'no operation failed');
  t.comment(`${report.writes} writes, ${report.reads} reads, longest gap ${Math.round(report.longestGapMs)} ms`);
});

interface Scenario {
  readonly cluster: LocalCluster;
  readonly admin: AdminClient;
  readonly load: RegisterLoad;
  readonly phases: OperationsPhases;
  readonly say: (line: string) => void;
}

function idOf({ cluster }: Scenario, at: number): number {
  return cluster.stores[at]?.ready.storeId ?? 0;
}

async function addFourthStore({ cluster, admin, phases }: Scenario): Promise<void> {
  const fourth = await cluster.addStore();
  await eventually(
    'the new store holds its share',
    async () => {
      const held = (await shardsOf(admin, keyspace)).filter((s) => storesOf(s).includes(fourth.ready.storeId ?? 0));
      return held.length >= shardCount * 0.6 ? true : null;
    },
    waitTimeoutMs,
  );
  await phases.end('a fourth store');
}

async function drainFirstStore(scenario: Scenario): Promise<void> {
  const { cluster, admin, load, phases } = scenario;
  const first = idOf(scenario, 0);
  await admin.drainStore(first);
  await untilSettled(admin, 'the drained store is empty', 3, [first]);
  await phases.end('a drain');
  await cluster.stores[0]?.stop();
  await load.ackedMore(200);
}

async function killSecondStore({ cluster, load, phases }: Scenario): Promise<void> {
  await cluster.stores[1]?.kill('SIGKILL');
  await load.ackedMore(200);
  await cluster.stores[1]?.start();
  await load.ackedMore(200);
  await phases.end('a stop, a kill and a return');
}

async function splitAndMerge({ admin, load, phases }: Scenario): Promise<void> {
  const before = await shardsOf(admin, keyspace);
  const split = before.slice(0, 4).map(shardId);
  for (const id of split) await insist(`shard ${id} is split`, () => load.during(splitInTwo(admin, id)));
  await untilCount(admin, before.length + split.length);
  await load.ackedMore(100);
  await phases.end('splits');
  load.allowsMerges = true;
  for (const id of split) await insist(`shard ${id} is merged`, () => mergeWithRightNeighbour(admin, id));
  await untilCount(admin, before.length);
  await load.ackedMore(100);
  await phases.end('merges');
  load.allowsMerges = false;
}

async function fiveReplicasAndThree(scenario: Scenario): Promise<void> {
  const { cluster, admin, load, phases } = scenario;
  await cluster.stores[0]?.start();
  await admin.drainStore(idOf(scenario, 0), true);
  await cluster.addStore();
  await admin.setKeyspacePolicy(keyspace, parsePolicy('voters: 5'), false);
  await untilSettled(admin, 'every shard has five replicas', 5, []);
  await phases.end('from three replicas to five');
  await load.ackedMore(200);
  await admin.setKeyspacePolicy(keyspace, parsePolicy('voters: 3'), false);
  await untilSettled(admin, 'every shard has three replicas again', 3, []);
  await phases.end('from five to three');
  await load.ackedMore(200);
}

async function restartPlacement({ cluster, admin, load, phases, say }: Scenario): Promise<void> {
  for (const member of cluster.placements) {
    const killedMs = performance.now();
    await member.kill('SIGKILL');
    if (memberCount >= 3) {
      await untilPlacementLeads(admin);
      say(`${member.name} was killed: placement answers ${Math.round(performance.now() - killedMs)} ms later`);
    }
    await load.ackedMore(100);
    await member.start();
    await untilPlacementLeads(admin);
  }
  await phases.end('restarts of placement');
}

/**
 * Retries a change until it succeeds. Placement rejects it while the balancer is working on the same shard.
 */
async function insist(what: string, attempt: () => Promise<unknown>): Promise<void> {
  let rejection: unknown = null;
  try {
    await eventually(
      what,
      async () => {
        try {
          await attempt();
          return true;
        } catch (error) {
          rejection = error;
          return null;
        }
      },
      waitTimeoutMs,
    );
  } catch (error) {
    throw new Error(`${String(error)}: ${String(rejection)}`, { cause: error });
  }
}

async function splitInTwo(admin: AdminClient, id: number): Promise<void> {
  // Finding a middle key requires rows. In a hash keyspace, a slot boundary works as well.
  const shard = (await admin.getShard(id)).route?.shard;
  const tokenOf = (bound: Uint8Array | undefined, open: number): number =>
    bound === undefined || bound.length === 0 ? open : Buffer.from(bound).readUInt16BE(0);
  const splitKey = Buffer.alloc(2);
  splitKey.writeUInt16BE(Math.floor((tokenOf(shard?.startKey, 0) + tokenOf(shard?.endKey, 0x10000)) / 8) * 4);
  await admin.splitShard({ shardId: id, splitKey, wait: true });
}

async function mergeWithRightNeighbour(admin: AdminClient, id: number): Promise<void> {
  const shards = await shardsOf(admin, keyspace);
  const endKey = Buffer.from(shards.find((shard) => shardId(shard) === id)?.route?.shard?.endKey ?? []);
  const right = shards.find((shard) => endKey.equals(Buffer.from(shard.route?.shard?.startKey ?? [])));
  if (right === undefined || endKey.length === 0) throw new Error(`shard ${id} has no right neighbour`);
  await admin.mergeShards({ shardId: shardId(right), targetShardId: id, wait: true });
}
