import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import type { AdminClient } from '../src/client/index.js';
import { BenchCluster, pause } from './support/bench_cluster.js';
import { CallLog, type Period } from './support/call_log.js';
import { keepRate, repeat } from './support/drive.js';
import { GrowingData } from './support/growing_data.js';
import { placementIdleMs, placementPollMs, rebalanceMsMax, writableMsMax } from './support/limits.js';
import { evictDataFiles } from './support/page_cache.js';
import { cpuSeconds, deviceWrittenBytes, machineCpuSeconds } from './support/process_meters.js';
import { ReplicaMap } from './support/replica_map.js';
import type { Figures } from './support/report.js';
import { type OptionsOf, UsageError, workload } from './support/workload.js';
import type { LocalCluster } from '../src/tools/local_cluster/local_cluster.js';

const yesOrNo = ['yes', 'no'];
const specs = {
  gb: { kind: 'number', about: 'gigabytes of values, before replication', default: 2, min: 0.0001, max: 1_000 },
  value: { kind: 'integer', about: 'bytes per value', default: 4_096, min: 1, max: 65_536 },
  shards: { kind: 'integer', about: 'hash shards', default: 64, min: 3, max: 16_384 },
  rate: { kind: 'integer', about: 'puts per second, and as many gets', default: 250, min: 1, max: 10_000 },
  seconds: { kind: 'number', about: 'measured seconds before the change', default: 15, min: 0.1, max: 3_600 },
  drain: { kind: 'text', about: 'also drain the first store', default: 'yes', among: yesOrNo },
  repair: { kind: 'text', about: 'replace a lost store instead of adding one', default: 'no', among: yesOrNo },
  cold: { kind: 'text', about: 'drop the data from the page cache first', default: 'no', among: yesOrNo },
  servers: { kind: 'text', about: 'another built checkout, whose servers to run', default: '' },
  data: { kind: 'text', about: 'fill this directory once, and start each run from a copy', default: '' },
} as const;
type Options = OptionsOf<typeof specs>;

const fillCallers = 256;
/** The CPU time and the writes of a change include this long after its last move, because of the cleanup. */
const cleanupMs = 15_000;
/** With `--repair yes`, placement waits only this long for the lost store. */
const lostStoreFlags = ['--store-disconnect-ms', '10000', '--store-down-ms', '10000'];

/**
 * `npm run bench -- rebalance` fills three stores, adds a fourth under a steady load, waits for rebalancing
 * to finish, and then drains the first store. For each step it reports the time until the replicas and the
 * leaders are balanced, the cost of the copies, the number of moves compared with the minimum, and the latency
 * and errors of the calls. `--repair yes` kills the first store instead, and measures how the fourth replaces it.
 * `--shards 3000 --gb 0.0002` measures the moves of many idle shards.
 */
export const run = workload('rebalance', specs, async (options, report) => {
  if (options.servers !== '' && !existsSync(join(options.servers, 'dist'))) {
    throw new UsageError(`--servers takes a built checkout, but ${options.servers} has no dist directory`);
  }
  const data = new GrowingData(Math.ceil((options.gb * 1e9) / options.value), options.value, false);
  using directory = new DataDirectory();
  if (options.data !== '') await copyFilled(options, data, directory.path);
  await using cluster = await startCluster(options, directory.path);
  if (options.data === '') await fill(cluster, options, data);
  const { local } = cluster;

  const client = await cluster.connect();
  const put = (): Promise<unknown> => client.set(data.randomLoadedKey(), data.value());
  const get = async (): Promise<void> => {
    const key = data.randomLoadedKey();
    if ((await client.get(key)) === null) throw new Error(`${key} is missing`);
  };
  const stop = new AbortController();
  const loads = Promise.all([logCalls(put, options.rate, stop.signal), logCalls(get, options.rate, stop.signal)]);
  const steps = await local.withAdmin((admin) => runSteps(local, admin, options)).finally(() => stop.abort());
  const [puts, gets] = await loads;
  for (const [name, step] of steps) report.add(name, summarizeStep(step, puts, gets));
});

class DataDirectory implements Disposable {
  readonly path = mkdtempSync(join(tmpdir(), 'skerry-'));

  [Symbol.dispose](): void {
    rmSync(this.path, { recursive: true, force: true });
  }
}

function startCluster({ servers, repair }: Options, dataDir: string): Promise<BenchCluster> {
  const root = servers === '' ? undefined : (): string => resolve(servers);
  return BenchCluster.start({ dataDir, root, placementFlags: repair === 'yes' ? lostStoreFlags : [] });
}

async function fill(cluster: BenchCluster, { shards }: Options, data: GrowingData): Promise<void> {
  await cluster.createKeyspace({ shards });
  const loader = await cluster.connect({ timeoutMs: writableMsMax });
  const startMs = performance.now();
  await repeat(data.rows, fillCallers, () => loader.set(data.nextKey(), data.value()));
  console.log(`${data.rows} rows: loaded in ${((performance.now() - startMs) / 1_000).toFixed(1)} s`);
}

/** Copies the directory of `--data`, which must have been filled with the same sizes if it exists. */
async function copyFilled(options: Options, data: GrowingData, directory: string): Promise<void> {
  const kept = resolve(options.data);
  if (!existsSync(kept)) {
    const filling = `${kept}.filling`;
    rmSync(filling, { recursive: true, force: true });
    const cluster = await startCluster(options, filling);
    await fill(cluster, options, data).finally(() => cluster.stop());
    renameSync(filling, kept);
  }
  data.loaded = data.rows;
  cpSync(kept, directory, { recursive: true });
  // The writeback of the copy must not fall into the measurement.
  execFileSync('sync');
}

interface Step extends Period {
  readonly figures: Figures;
}

async function runSteps(cluster: LocalCluster, admin: AdminClient, options: Options): Promise<Map<string, Step>> {
  const [first] = cluster.stores;
  if (first === undefined) throw new Error('the cluster has no store');
  // This wait is also the warm-up of the load.
  await watchPlacement(cluster, admin);
  if (options.cold === 'yes') await evictDataFiles(cluster.dataDir);
  const usage = readUsage(cluster);
  await pause(options.seconds * 1_000);
  const calm = { from: usage, to: readUsage(cluster) };
  const steps = new Map<string, Step>([
    ['before', { startMs: usage.atMs, endMs: calm.to.atMs, figures: countCores(calm) }],
  ]);
  if (options.repair === 'yes') {
    // Balancing would otherwise begin to fill the new store before the lost one counts as down.
    await admin.setSettings({ 'pause.balancing': 'true' });
    const replace = async (): Promise<void> => {
      await first.kill();
      await cluster.addStore();
    };
    const step = await change(cluster, admin, calm, replace);
    // The wait for the lost store is a setting, and the first calls wait for elections.
    return steps.set('repairing', { ...step, startMs: step.firstMoveMs });
  }
  steps.set('adding', await change(cluster, admin, calm, () => cluster.addStore()));
  if (options.drain === 'no') return steps;
  return steps.set('draining', await change(cluster, admin, calm, () => admin.drainStore(first.ready.storeId ?? 0)));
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

/** The cumulative use of the machine at one time. */
interface Usage {
  readonly atMs: number;
  /** The CPU seconds of each running store, by process id. */
  readonly stores: ReadonlyMap<number, number>;
  /** The CPU seconds of everything but the servers and this process. */
  readonly otherSeconds: number;
  readonly writtenBytes: number;
}

interface UsageSpan {
  readonly from: Usage;
  readonly to: Usage;
}

function readUsage(cluster: LocalCluster): Usage {
  const stores = new Map(cluster.stores.filter(({ running }) => running).map(({ pid }) => [pid, cpuSeconds(pid)]));
  const ownSeconds = sum([process, ...cluster.placements].map(({ pid }) => cpuSeconds(pid)));
  const writtenBytes = deviceWrittenBytes(cluster.dataDir);
  return { atMs: performance.now(), stores, otherSeconds: machineCpuSeconds() - ownSeconds, writtenBytes };
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((a, b) => a + b, 0);
}

function storeSeconds({ from, to }: UsageSpan): number {
  return sum([...to.stores].map(([pid, seconds]) => seconds - (from.stores.get(pid) ?? 0)));
}

/** Other programs make a run on few cores worthless, so the report shows them. They include the kernel's threads. */
function countCores(span: UsageSpan): Figures {
  const seconds = (span.to.atMs - span.from.atMs) / 1_000;
  const otherSeconds = span.to.otherSeconds - span.from.otherSeconds - storeSeconds(span);
  return { 'cores of the stores': storeSeconds(span) / seconds, 'cores of other programs': otherSeconds / seconds };
}

/**
 * Changes the cluster. The step ends with the last move, so that the calm wait for further operators does not
 * lower its percentiles. The cost of the copies is the total minus what the load alone cost during `calm`. That
 * subtracts too much while the cores are full, so measure CPU time with a low `--rate`.
 */
async function change(
  cluster: LocalCluster,
  admin: AdminClient,
  calm: UsageSpan,
  applyChange: () => Promise<unknown>,
): Promise<Step & Pick<Settling, 'firstMoveMs'>> {
  const before = await ReplicaMap.read(admin);
  const earlier = new Set((await admin.listOperators({ history: true })).map(({ operatorId }) => operatorId));
  const from = readUsage(cluster);
  await applyChange();
  const { firstMoveMs, lastMoveMs, leadersMs, lastOperatorMs, usage } = await watchPlacement(cluster, admin, before);
  const figures = (await ReplicaMap.read(admin)).changesSince(before);
  const moves = figures['replicas moved'] ?? 0;
  if (moves === 0) throw new Error(`placement moved no replica within ${placementIdleMs} ms`);
  const operators = (await admin.listOperators({ history: true })).filter(({ operatorId }) => !earlier.has(operatorId));
  const copies = operators.flatMap(({ progress }) => progress?.copiedBytes ?? []);
  // Placement keeps a limited history, so the sum is unknown after very many moves.
  const copiedBytes = copies.length < moves ? NaN : sum(copies);
  const span = { from, to: usage };
  const scale = (usage.atMs - from.atMs) / (calm.to.atMs - calm.from.atMs);
  const perByte = (measure: (of: UsageSpan) => number): number => (measure(span) - scale * measure(calm)) / copiedBytes;
  for (const { text } of (await admin.listEvents({ kind: 'store' })).events) console.log(text);
  const costs = {
    'first move s': (firstMoveMs - from.atMs) / 1_000,
    'further s until leaders are balanced': Math.max(0, leadersMs - lastMoveMs) / 1_000,
    'last operator s': (lastOperatorMs - from.atMs) / 1_000,
    'copied GB': copiedBytes / 1e9,
    'bytes written per byte': perByte(({ from: a, to: b }) => b.writtenBytes - a.writtenBytes),
    'store CPU s per GB': 1e9 * perByte(storeSeconds),
  };
  return { startMs: from.atMs, endMs: lastMoveMs, firstMoveMs, figures: { ...costs, ...countCores(span), ...figures } };
}

/** Values of performance.now(), and the use of the machine `cleanupMs` after the last move. */
interface Settling {
  readonly firstMoveMs: number;
  readonly lastMoveMs: number;
  /** Since when the leaders have been balanced, or NaN if they are not. */
  readonly leadersMs: number;
  readonly lastOperatorMs: number;
  readonly usage: Usage;
}

/**
 * Waits until no operator has run, and no store has been marked as slow, for longer than both a shard's cooldown
 * after a transfer and the scheduler interval.
 * @throws Error if rebalancing does not finish in time
 */
async function watchPlacement(cluster: LocalCluster, admin: AdminClient, before?: ReplicaMap): Promise<Settling> {
  const startMs = performance.now();
  let previous = before ?? (await ReplicaMap.read(admin));
  let [firstMoveMs, leadersMs] = [NaN, NaN];
  let [lastMoveMs, lastOperatorMs, busyMs] = [startMs, startMs, startMs];
  let usage: Usage | null = null;
  for (;;) {
    const map = await ReplicaMap.read(admin);
    const nowMs = performance.now();
    const hasMoved = map.hasMovedSince(previous);
    if (hasMoved) [lastMoveMs, usage] = [nowMs, null];
    if (hasMoved && Number.isNaN(firstMoveMs)) firstMoveMs = nowMs;
    if (!map.areLeadersBalanced) leadersMs = NaN;
    else if (Number.isNaN(leadersMs)) leadersMs = nowMs;
    if (hasMoved || map.hasNewLeaderSince(previous)) busyMs = lastOperatorMs = nowMs;
    if (map.hasSlowStore) busyMs = nowMs;
    previous = map;
    if (nowMs - lastMoveMs >= cleanupMs) usage ??= readUsage(cluster);
    if (usage !== null && nowMs - busyMs > placementIdleMs) {
      return { firstMoveMs, lastMoveMs, leadersMs, lastOperatorMs, usage };
    }
    if (nowMs - startMs > rebalanceMsMax) throw new Error(`rebalancing did not finish within ${rebalanceMsMax} ms`);
    await pause(placementPollMs);
  }
}
