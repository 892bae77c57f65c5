import type { AdminClient } from '../src/client/index.js';
import { BenchCluster, keyspace, pause } from './support/bench_cluster.js';
import { CallLog, type Period } from './support/call_log.js';
import { keepRate, repeat } from './support/drive.js';
import { GrowingData } from './support/growing_data.js';
import { placementIdleMs, rebalanceMsMax, writableMsMax } from './support/limits.js';
import type { Figures } from './support/report.js';
import { workload } from './support/workload.js';
import type { LocalCluster } from '../src/tools/local_cluster/local_cluster.js';
import { scrape } from './support/prometheus_text.js';
import { ReplicaRole, StoreState } from '../src/gen/skerry/v1/meta.js';

const specs = {
  gb: { kind: 'number', about: 'gigabytes of values, before replication', default: 2, min: 0.0001, max: 1_000 },
  value: { kind: 'integer', about: 'bytes per value', default: 4_096, min: 1, max: 65_536 },
  shards: { kind: 'integer', about: 'hash shards', default: 64, min: 3, max: 16_384 },
  rate: { kind: 'integer', about: 'puts per second, and as many gets', default: 250, min: 1, max: 10_000 },
  seconds: { kind: 'number', about: 'measured seconds before the change', default: 15, min: 0.1, max: 3_600 },
  drain: { kind: 'text', about: 'also drain the first store', default: 'yes', among: ['yes', 'no'] },
} as const;

const fillCallers = 256;

/**
 * `npm run bench -- rebalance` fills three stores, adds a fourth under a steady load, waits for rebalancing
 * to finish, and then drains the first store. For each step it reports the duration, the copied bytes, the
 * resulting balance, the number of moves compared with the minimum, and the latency and errors of the calls.
 * `--shards 3000 --gb 0.0002` measures the moves of many idle shards instead.
 */
export const run = workload('rebalance', specs, async (options, report) => {
  await using cluster = await BenchCluster.start();
  const { local } = cluster;
  await cluster.createKeyspace({ shards: options.shards });
  const data = new GrowingData(Math.ceil((options.gb * 1e9) / options.value), options.value, false);
  const loader = await cluster.connect({ timeoutMs: writableMsMax });
  const fillStartMs = performance.now();
  await repeat(data.rows, fillCallers, () => loader.set(data.nextKey(), data.value()));
  console.log(`${data.rows} rows: loaded in ${((performance.now() - fillStartMs) / 1_000).toFixed(1)} s`);

  const client = await cluster.connect();
  const put = (): Promise<unknown> => client.set(data.randomLoadedKey(), data.value());
  const get = async (): Promise<void> => {
    const key = data.randomLoadedKey();
    if ((await client.get(key)) === null) throw new Error(`${key} is missing`);
  };
  const stop = new AbortController();
  const loads = Promise.all([logCalls(put, options.rate, stop.signal), logCalls(get, options.rate, stop.signal)]);
  const steps = new Map<string, Step>();
  try {
    // This wait is also the warm-up of the load.
    await waitUntilPlacementIsIdle(local);
    const startMs = performance.now();
    await pause(options.seconds * 1_000);
    steps.set('before', { startMs, endMs: performance.now(), figures: {} });
    await local.withAdmin(async (admin) => {
      steps.set('adding', await change(local, admin, () => local.addStore()));
      const first = local.stores[0]?.ready.storeId ?? 0;
      if (options.drain === 'yes') steps.set('draining', await change(local, admin, () => admin.drainStore(first)));
    });
  } finally {
    stop.abort();
  }
  const [puts, gets] = await loads;
  for (const [name, step] of steps) report.add(name, summarizeStep(step, puts, gets));
});

interface Step extends Period {
  readonly figures: Figures;
}

/** Starts calls at a fixed rate until the signal is aborted. None is skipped: the client limits them. */
async function logCalls(call: () => Promise<unknown>, perSecond: number, signal: AbortSignal): Promise<CallLog> {
  const log = new CallLog();
  const startMs = performance.now();
  const record = (index: number): Promise<void> => log.record(call, startMs + (index * 1_000) / perSecond);
  await keepRate(perSecond, Infinity, record, { outstandingMax: Infinity, signal });
  return log;
}

function summarizeStep(step: Step, putLog: CallLog, getLog: CallLog): Figures {
  const [puts, gets] = [putLog.summarize(step), getLog.summarize(step)];
  return {
    'duration s': (step.endMs - step.startMs) / 1_000,
    ...step.figures,
    'put p50 ms': puts.p50Ms,
    'put p99 ms': puts.p99Ms,
    'get p50 ms': gets.p50Ms,
    'get p99 ms': gets.p99Ms,
    'longest call ms': Math.max(puts.longestMs, gets.longestMs),
    calls: puts.calls + gets.calls,
    'failed calls': puts.failed + gets.failed,
  };
}

/**
 * Changes the cluster. The step ends with the last operator, so that the calm wait for further operators does
 * not lower its percentiles.
 */
async function change(cluster: LocalCluster, admin: AdminClient, applyChange: () => Promise<unknown>): Promise<Step> {
  const before = await ReplicaMap.read(admin);
  const earlier = new Set((await admin.listOperators(true)).map(({ operatorId }) => operatorId));
  const startMs = performance.now();
  await applyChange();
  const endMs = await waitUntilPlacementIsIdle(cluster);
  const settledMs = (await waitForSlowStores(cluster, admin)) ?? endMs;
  const figures = (await ReplicaMap.read(admin)).changesSince(before);
  const moves = figures['replicas moved'] ?? 0;
  if (moves === 0) throw new Error(`placement moved no replica within ${placementIdleMs} ms`);
  const operators = (await admin.listOperators(true)).filter(({ operatorId }) => !earlier.has(operatorId));
  const copies = operators.flatMap(({ progress }) => progress?.copiedBytes ?? []);
  // Placement keeps a limited history, so the sum is unknown after very many moves.
  const copiedBytes = copies.length < moves ? NaN : copies.reduce((a, b) => a + b);
  const settled = { 'last operator s': (settledMs - startMs) / 1_000, 'copied GB': copiedBytes / 1e9 };
  return { startMs, endMs, figures: { ...settled, ...figures } };
}

/**
 * Copies can make a store slow, and it then gets its leaders only after a stable period. Returns the time of the last
 * operator after that period, or null if no store is marked.
 */
async function waitForSlowStores(cluster: LocalCluster, admin: AdminClient): Promise<number | null> {
  const startMs = performance.now();
  let wasMarked = false;
  while ((await admin.listStores()).some(({ slowCause }) => slowCause !== undefined)) {
    wasMarked = true;
    if (performance.now() - startMs > rebalanceMsMax) throw new Error(`a store was slow for ${rebalanceMsMax} ms`);
    await pause(500);
  }
  for (const { text } of (await admin.listEvents({ kind: 'store' })).events) console.log(text);
  return wasMarked ? waitUntilPlacementIsIdle(cluster) : null;
}

/**
 * Waits until no operator has run for longer than both a shard's cooldown after a transfer and the scheduler
 * interval. Returns the value of performance.now() when an operator was last seen running.
 * @throws Error if rebalancing does not finish in time
 */
async function waitUntilPlacementIsIdle(cluster: LocalCluster): Promise<number> {
  const startMs = performance.now();
  let busyMs = startMs;
  for (;;) {
    const nowMs = performance.now();
    // Only the placement leader runs operators.
    const pages = await Promise.all(cluster.placements.map((member) => scrape(member.ready.metrics ?? '')));
    const running = pages.reduce((sum, page) => sum + (page.get('skerry_placement_operators_running') ?? 0), 0);
    if (running > 0) busyMs = nowMs;
    if (nowMs - busyMs > placementIdleMs) return busyMs;
    if (nowMs - startMs > rebalanceMsMax) throw new Error(`rebalancing did not finish within ${rebalanceMsMax} ms`);
    await pause(100);
  }
}

interface ShardLocation {
  readonly stores: readonly number[];
  readonly leader: number;
  /** Increases by one with each configuration change of the shard. */
  readonly confVer: number;
}

/** A move takes three configuration changes: add a learner, enter the joint configuration, and leave it. */
const changesPerMove = 3;

/** A snapshot of the locations of the keyspace's replicas and leaders. */
class ReplicaMap {
  readonly #shards: ReadonlyMap<number, ShardLocation>;
  /** The stores that should hold a share of the replicas. */
  readonly #stores: readonly number[];

  private constructor(shards: ReadonlyMap<number, ShardLocation>, stores: readonly number[]) {
    this.#shards = shards;
    this.#stores = stores;
  }

  /** @throws Error if a shard is being moved, because the counts are valid only in a stable cluster */
  static async read(admin: AdminClient): Promise<ReplicaMap> {
    const shards = new Map<number, ShardLocation>();
    for await (const { route } of admin.listShards(keyspace)) {
      const { shardId = 0, replicas = [], epoch } = route?.shard ?? {};
      if (replicas.some((r) => r.role !== ReplicaRole.VOTER)) throw new Error(`shard ${shardId} is being moved`);
      const stores = replicas.map((r) => r.storeId);
      shards.set(shardId, { stores, leader: route?.leaderStoreId ?? 0, confVer: epoch?.confVer ?? 0 });
    }
    const up = (await admin.listStores()).filter((store) => store.state === StoreState.UP);
    return new ReplicaMap(
      shards,
      up.map((store) => store.storeId),
    );
  }

  /** Reports the moves since `before` and the balance of this snapshot. */
  changesSince(before: ReplicaMap): Record<string, number> {
    let moves = 0;
    let twice = 0;
    let leaderChanges = 0;
    for (const [shardId, now] of this.#shards) {
      const then = before.#shards.get(shardId);
      const moved = ((now.confVer - (then?.confVer ?? 0)) / changesPerMove) | 0;
      moves += moved;
      if (moved > 1) twice++;
      if (then?.leader !== now.leader) leaderChanges++;
    }
    const replicaCounts = this.#count((shard) => shard.stores);
    const countsBefore = before.#count((shard) => shard.stores);
    let least = 0;
    for (const [storeId, count] of replicaCounts) least += Math.max(0, count - (countsBefore.get(storeId) ?? 0));
    return {
      'replicas moved': moves,
      'minimum moves needed': least,
      'excess moves %': (moves / least - 1) * 100,
      'shards moved twice': twice,
      'shards with a new leader': leaderChanges,
      'max replica imbalance %': this.#maxImbalancePercent(replicaCounts),
      'max leader imbalance %': this.#maxImbalancePercent(this.#count((shard) => [shard.leader])),
    };
  }

  #count(storesOf: (shard: ShardLocation) => readonly number[]): Map<number, number> {
    const counts = new Map<number, number>();
    for (const shard of this.#shards.values())
      for (const storeId of storesOf(shard)) counts.set(storeId, (counts.get(storeId) ?? 0) + 1);
    return counts;
  }

  #maxImbalancePercent(counts: ReadonlyMap<number, number>): number {
    const total = [...counts.values()].reduce((a, b) => a + b, 0);
    const even = total / this.#stores.length;
    return Math.max(...this.#stores.map((id) => Math.abs((counts.get(id) ?? 0) - even) / even)) * 100;
  }
}
