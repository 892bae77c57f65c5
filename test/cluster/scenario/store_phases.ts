import type { Test } from 'tap';
import type { ShardInfo } from '../../../src/client/index.js';
import { scrape } from '../../../bench/support/prometheus_text.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { TlsFiles } from '../../../src/net/tls/tls_files.js';
import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { parsePolicy } from '../../../src/tools/cli/placement_policy.js';
import { eventually, readKnob, reasonOf, retryUntilDone, shardId, shardsOf, storesOf } from '../support.js';
import { killPlacementLeader } from './placement_phases.js';
import {
  advanceLoad,
  checkAll,
  idOf,
  isHealthy,
  type Scenario,
  storeOf,
  untilHealthy,
  untilShards,
} from './scenario.js';

/* The phases in which stores fail, join and leave. */

/** The minimum duration of killEachStore(). */
export const minutes = readKnob('MINUTES', 0);

/** Kills the stores in turn, at least once each, during bank transfers, splits and leader transfers. */
export async function killEachStore(t: Test, scenario: Scenario): Promise<void> {
  const { cluster, registers, bank, watches } = scenario;
  const prng = new Prng(7);
  const endMs = performance.now() + minutes * 60_000;
  for (let round = 0; round < cluster.stores.length || performance.now() < endMs; round++) {
    const victim = storeOf(scenario, 1 + (round % cluster.stores.length));
    const kill = async (): Promise<void> => {
      await bank.tellers.advance(2);
      await startRandomChanges(scenario, prng);
      await victim.kill('SIGKILL');
    };
    await registers.atFullSpeed(bank.tellers.atFullSpeed(watches.writers.atFullSpeed(kill())));
    // Two of three stores are a majority, so writes continue on every key.
    await advanceLoad(scenario);
    await victim.start();
    await untilHealthy(scenario);
    t.pass(`${victim.name} has caught up`);
    await bank.check(t);
  }
}

/** Runs a phase that restarts all stores. They come back without caches, on a disk with slow reads. */
export async function onSlowDisk(t: Test, scenario: Scenario, restartStores: () => Promise<void>): Promise<void> {
  const { cluster, disk, storeFlags, registers, bank } = scenario;
  storeFlags.push('--engine-value-cache-bytes', '0', '--engine-cache-bytes', '1');
  disk?.set({ readMs: 1 });
  await restartStores();
  await registers.atFullSpeed(bank.tellers.atFullSpeed(advanceLoad(scenario)));
  if (disk === null) t.comment('the disk cannot be slowed down on this system');
  else {
    const pages = await Promise.all(
      cluster.stores.map(({ ready }) => scrape(ready.metrics ?? '', tlsOptionsOf(cluster))),
    );
    t.ok(
      pages.some((page) => (page.get('skerry_engine_reader_threads') ?? 0) > 0),
      'reader threads were used',
    );
  }
  await checkAll(t, scenario);
  disk?.set({});
  storeFlags.length = 0;
}

function tlsOptionsOf({ connection: { tls } }: Scenario['cluster']): Parameters<typeof scrape>[1] {
  return typeof tls === 'object' ? new TlsFiles(tls, nodeRuntime(), () => undefined).current().options : undefined;
}

async function startRandomChanges({ admin }: Scenario, prng: Prng): Promise<void> {
  const shards = await shardsOf(admin, 'default');
  const changes = Array.from({ length: 4 }, (_, at) => {
    const shard = must(shards.splice(prng.int(0, shards.length - 1), 1)[0], 'a shard');
    const request = { shardId: shardId(shard), wait: false };
    return at % 2 === 0
      ? admin.transferLeader({ ...request, storeId: must(storesOf(shard)[prng.int(0, 2)], 'a store') })
      : admin.splitShard({ ...request, splitKey: Buffer.alloc(0) });
  });
  for (const outcome of await Promise.allSettled(changes)) {
    if (outcome.status === 'fulfilled') continue;
    if (!['OPERATOR_RUNNING', 'NO_LEADER'].includes(reasonOf(outcome.reason) ?? '')) throw outcome.reason;
  }
}

export async function addFourthStore(t: Test, scenario: Scenario): Promise<void> {
  // The balancer leaves a shard alone for an hour after a manual transfer, and a long run makes many.
  for (const shard of await shardsOf(scenario.admin, 'default'))
    await retryUntilDone('a release', () => scenario.admin.releaseShard({ shardId: shardId(shard), wait: false }));
  const fourth = idOf(await scenario.cluster.addStore());
  const countReplicas = (shards: readonly ShardInfo[]): number[] =>
    scenario.cluster.stores.map((store) => shards.filter((shard) => storesOf(shard).includes(idOf(store))).length);
  const shards = await untilShards(scenario, 'the replica counts are about equal', '', (shards) => {
    const counts = countReplicas(shards);
    const spread = Math.max(...counts) - Math.min(...counts);
    return shards.every((shard) => storesOf(shard).length === 3) && spread <= (shards.length * 3) / 16;
  });
  const held = shards.filter((shard) => storesOf(shard).includes(fourth)).length;
  t.ok(held >= shards.length * 0.6, `the fourth store has a replica of ${held} of ${shards.length} shards`);
}

/** The placement leader is killed while the drain's moves are running. Another member must complete them. */
export async function drainDuringFailover(t: Test, scenario: Scenario): Promise<void> {
  const { admin } = scenario;
  const first = storeOf(scenario, 1);
  await admin.drainStore(idOf(first));
  await eventually('the drain has begun', async () => {
    const [operators, left] = await Promise.all([admin.listOperators(), shardsOf(admin, '')]);
    return operators.length > 0 || left.every((shard) => !storesOf(shard).includes(idOf(first))) || null;
  });
  const member = await killPlacementLeader(t, scenario);
  await untilHealthy(scenario, [first]);
  t.pass('the drained store is empty');
  await Promise.all([first.stop(), member.start()]);
}

export async function changeReplicationFactor(t: Test, scenario: Scenario): Promise<void> {
  const { cluster, admin, registers } = scenario;
  const first = storeOf(scenario, 1);
  await first.start();
  await cluster.addStore();
  await admin.drainStore(idOf(first), { cancel: true });
  for (const voters of [5, 3]) {
    await admin.setKeyspacePolicy('default', parsePolicy(`voters: ${voters}`));
    const what = `every shard has ${voters} replicas`;
    await untilShards(scenario, what, 'default', (shards) => shards.every((shard) => isHealthy(shard, voters)));
    t.pass(what);
    await registers.advance();
  }
}

/** Placement must have been restarted with a short `store_down_ms`. */
export async function loseStore(t: Test, scenario: Scenario): Promise<void> {
  const victim = storeOf(scenario, 2);
  const held = (await shardsOf(scenario.admin, '')).filter((shard) => storesOf(shard).includes(idOf(victim)));
  t.ok(held.length > 0, `${victim.name} has ${held.length} replicas`);
  await victim.kill('SIGKILL');
  await untilHealthy(scenario, [victim]);
  t.pass('every shard has three replicas on the other stores');
}
