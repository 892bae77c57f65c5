import { join } from 'node:path';
import { createHistogram } from 'node:perf_hooks';
import { must } from '../src/base/assert.js';
import type { AdminClient, SkerryClient } from '../src/client/index.js';
import type { CompactionStats } from '../src/storage/engine.js';
import { BenchCluster, keyspace, pause } from './support/bench_cluster.js';
import { keepOutstanding, keepRate, type LoadOutcome } from './support/drive.js';
import { GrowingData } from './support/growing_data.js';
import { compactionMsMax, rebalanceMsMax, writableMsMax } from './support/limits.js';
import { whileEvicting } from './support/page_cache.js';
import { cpuSeconds, directoryBytes, diskReadBytes, peakRssBytes } from './support/process_meters.js';
import type { Figures } from './support/report.js';
import { parseSelection, workload } from './support/workload.js';

const specs = {
  gb: { kind: 'number', about: 'data per store, in GB', default: 10, min: 0.01, max: 1_000 },
  order: { kind: 'text', about: 'the order of the keys', default: 'random', among: ['random', 'ascending'] },
  stores: { kind: 'integer', about: 'stores, each with a replica of every shard', default: 3, min: 1, max: 3 },
  value: { kind: 'integer', about: 'bytes per value', default: 1_024, min: 16, max: 65_536 },
  seconds: { kind: 'integer', about: 'duration of the gets and of the moves', default: 30, min: 1, max: 3_600 },
  phases: {
    kind: 'text',
    about: 'what follows the load and the restart: some of compacted,evicted,moves',
    default: 'moves',
  },
} as const;

const callers = 256;
/** The rate of the puts whose latency is measured while replicas move. */
const putsPerSecondDuringMoves = 200;
const mebibyte = 2 ** 20;

interface Setup {
  readonly cluster: BenchCluster;
  readonly admin: AdminClient;
  readonly client: SkerryClient;
  readonly data: GrowingData;
  readonly seconds: number;
}

/**
 * `npm run bench -- growth --gb 10 --order ascending` fills an ordered keyspace that starts as one shard,
 * with default settings and incompressible values. At a tenth of the size and at the full size, it reports
 * the load so far, the restart of a killed store, uniform gets, and puts while replicas move to a new store.
 *
 * `--phases compacted,evicted` repeats the gets once compaction has caught up, and again while the table
 * files are evicted from the page cache (Linux only).
 */
export const run = workload('growth', specs, async ({ gb, order, stores, value, seconds, phases }, report) => {
  const laterPhases = { compacted: getCompacted, evicted: getEvicted, moves: move };
  const selected = parseSelection('phases', phases, Object.keys(laterPhases));
  const later = Object.entries(laterPhases).flatMap(([name, phase]) => (selected.includes(name) ? [phase] : []));
  await using cluster = await BenchCluster.start({ stores });
  await cluster.local.createKeyspace(keyspace, { splitKeys: [], replicas: stores });
  const client = await cluster.connect({ timeoutMs: writableMsMax });
  const data = new GrowingData(Math.round((gb * 1e9) / value), value, order === 'ascending');
  await cluster.local.withAdmin(async (admin) => {
    const setup = { cluster, admin, client, data, seconds };
    for (const [name, rows] of Object.entries({ tenth: Math.round(data.rows / 10), full: data.rows })) {
      const figures: Record<string, number> = {};
      for (const measure of [() => load(setup, rows), restart, ...later]) {
        const measured = await measure(setup);
        console.log(name, measured);
        Object.assign(figures, measured);
      }
      report.add(name, figures);
    }
  });
});

/** Loads keys until there are `rows`, in slices of a second. Compactions run throughout. */
async function load({ cluster, admin, client, data }: Setup, rows: number): Promise<Figures> {
  const [startMs, rowsBefore] = [performance.now(), data.loaded];
  const slices: { readonly outcome: LoadOutcome; readonly hasSplit: boolean }[] = [];
  let startKeys = await listStartKeys(admin);
  let largestBytes = 0;
  while (data.loaded < rows) {
    const put = (): Promise<unknown> => (data.loaded < rows ? client.set(data.nextKey(), data.value()) : pause(1_000));
    const outcome = requireSuccess(await keepOutstanding(callers, 1, put));
    const shardsBefore = startKeys.length;
    startKeys = await listStartKeys(admin);
    // The callers of the last slice ran out of keys and waited, so its latencies mean nothing.
    if (data.loaded < rows) slices.push({ outcome, hasSplit: startKeys.length > shardsBefore });
    largestBytes = Math.max(largestBytes, data.largestShardBytes(startKeys));
  }
  const putsPerSecond = (data.loaded - rowsBefore) / ((performance.now() - startMs) / 1_000);
  const stores = cluster.local.stores.filter((store) => store.running);
  return {
    'puts/s': putsPerSecond,
    'put p99 ms': p99Ms(slices.map(({ outcome }) => outcome)),
    'put p99 during splits ms': p99Ms(slices.filter(({ hasSplit }) => hasSplit).map(({ outcome }) => outcome)),
    'slowest put ms': Math.max(...slices.map(({ outcome }) => outcome.latency.max)) / 1_000,
    shards: startKeys.length,
    'largest shard MiB': largestBytes / mebibyte,
    'peak resident MiB': Math.max(...stores.map(({ pid }) => peakRssBytes(pid))) / mebibyte,
    'disk GB': Math.max(...stores.map(({ name }) => directoryBytes(join(cluster.local.dataDir, name)))) / 1e9,
  };
}

/** Kills and restarts a store, and compares the gets directly afterwards with the gets that follow. */
async function restart(setup: Setup): Promise<Figures> {
  const store = must(setup.cluster.local.stores[0], 'a store');
  await store.kill();
  const startMs = performance.now();
  await store.start();
  await Promise.all(Array.from({ length: callers }, () => getRandom(setup)));
  return {
    'restart s': (performance.now() - startMs) / 1_000,
    ...(await measureGets(setup, ' after the restart')),
    ...(await measureGets(setup, '')),
  };
}

async function getCompacted(setup: Setup): Promise<Figures> {
  const startMs = performance.now();
  while ((await readCompaction(setup)).debtBytes > 0) {
    if (performance.now() > startMs + compactionMsMax) throw new Error(`compaction took over ${compactionMsMax} ms`);
    await pause(500);
  }
  return {
    'wait for compaction s': (performance.now() - startMs) / 1_000,
    ...(await measureGets(setup, ' compacted')),
  };
}

function getEvicted(setup: Setup): Promise<Figures> {
  return whileEvicting(setup.cluster.local.dataDir, () => measureGets(setup, ' evicted'));
}

async function getRandom({ client, data }: Setup): Promise<unknown> {
  return must(await client.get(data.randomLoadedKey()), 'a loaded value');
}

/** Measures uniform gets. The stores' CPU time and disk reads include those of compactions. */
async function measureGets(setup: Setup, label: string): Promise<Figures> {
  const stores = setup.cluster.local.stores.filter((store) => store.running);
  const total = (meter: (pid: number) => number): number => stores.reduce((sum, { pid }) => sum + meter(pid), 0);
  const { debtBytes, level0Files } = await readCompaction(setup);
  const [readBefore, cpuBefore] = [total(diskReadBytes), total(cpuSeconds)];
  const outcome = requireSuccess(await keepOutstanding(callers, setup.seconds, () => getRandom(setup)));
  return {
    [`gets${label}/s`]: outcome.done / outcome.seconds,
    [`get p99${label} ms`]: p99Ms([outcome]),
    [`disk KiB per get${label}`]: (total(diskReadBytes) - readBefore) / 1_024 / outcome.done,
    [`store µs per get${label}`]: ((total(cpuSeconds) - cpuBefore) * 1e6) / outcome.done,
    [`compaction debt${label} MiB`]: debtBytes / mebibyte,
    [`level 0 files${label}`]: level0Files,
  };
}

/** Returns the largest values among the stores, which update them every few seconds. */
async function readCompaction({ cluster }: Setup): Promise<CompactionStats> {
  const stores = await cluster.storeMetrics();
  const largest = (name: string): number => Math.max(...stores.map((metrics) => must(metrics.get(name), name)));
  return {
    debtBytes: largest('skerry_engine_compaction_debt_bytes'),
    level0Files: largest('skerry_engine_level0_files'),
  };
}

/** Adds a store for `seconds` and then drains it, while loaded keys are overwritten at a fixed rate. */
async function move({ cluster, admin, client, data, seconds }: Setup): Promise<Figures> {
  const put = (): Promise<unknown> => client.set(data.randomLoadedKey(), data.value());
  const stop = new AbortController();
  const spare = await cluster.local.addStore();
  const storeId = must(spare.ready.storeId, 'a store id');
  const puts = keepRate(putsPerSecondDuringMoves, Infinity, put, { signal: stop.signal });
  await pause(seconds * 1_000);
  const moved = await countReplicas(admin, storeId);
  await admin.drainStore(storeId);
  const deadlineMs = performance.now() + rebalanceMsMax;
  while ((await countReplicas(admin, storeId)) > 0) {
    if (performance.now() > deadlineMs) throw new Error(`the store was not drained within ${rebalanceMsMax} ms`);
    await pause(250);
  }
  stop.abort();
  const outcome = requireSuccess(await puts);
  await spare.stop();
  return { 'put p99 during moves ms': p99Ms([outcome]), 'replicas moved': moved };
}

async function listStartKeys(admin: AdminClient): Promise<Uint8Array[]> {
  const startKeys: Uint8Array[] = [];
  for await (const { route } of admin.listShards(keyspace)) startKeys.push(must(route?.shard, 'a shard').startKey);
  return startKeys;
}

async function countReplicas(admin: AdminClient, storeId: number): Promise<number> {
  let count = 0;
  for await (const { route } of admin.listShards(keyspace)) {
    if (route?.shard?.replicas.some((replica) => replica.storeId === storeId) === true) count++;
  }
  return count;
}

function requireSuccess(outcome: LoadOutcome): LoadOutcome {
  if (outcome.firstError !== null) throw new Error(`an operation failed: ${outcome.firstError}`);
  return outcome;
}

/** Returns the 99th percentile of the latencies of several loads together, or NaN if there are none. */
function p99Ms(outcomes: readonly LoadOutcome[]): number {
  const all = createHistogram();
  for (const { latency } of outcomes) all.add(latency);
  return outcomes.length === 0 ? NaN : all.percentile(99) / 1_000;
}
