import { randomBytes } from 'node:crypto';
import { readdirSync, statSync } from 'node:fs';
import { cpus } from 'node:os';
import { join } from 'node:path';
import { Prng } from '../src/base/prng.js';
import type { ServerProcess } from '../src/tools/local_cluster/server_process.js';
import { BenchCluster, pause } from './support/bench_cluster.js';
import { changeRepeatedly } from './support/changes.js';
import { loadFigures, keepOutstanding, keepRate } from './support/drive.js';
import { ExpiringLoad } from './support/expiring_load.js';
import { rssBytes } from './support/process_meters.js';
import { scrape } from './support/prometheus_text.js';
import type { Report } from './support/report.js';
import { Trend } from './support/trend.js';
import { UsageError, workload } from './support/workload.js';

const specs = {
  minutes: { kind: 'number', about: 'duration in minutes', default: 15, min: 0.1, max: 10_000 },
  share: { kind: 'number', about: 'fraction of the peak rate', default: 0.7, min: 0.01, max: 1 },
  rate: { kind: 'number', about: 'operations per second; 0 uses --share', default: 0, min: 0, max: 1_000_000 },
  window: { kind: 'number', about: 'seconds per window', default: 60, min: 1, max: 3_600 },
  sample: { kind: 'number', about: 'seconds between memory and disk samples', default: 2, min: 0.1, max: 600 },
  changes: { kind: 'number', about: 'seconds between cluster changes; 0 disables them', default: 0, min: 0, max: 600 },
  clients: { kind: 'integer', about: 'operations in flight at the peak rate', default: 256, min: 1, max: 65_536 },
  stores: { kind: 'integer', about: 'stores', default: 3, min: 1, max: 16 },
  shards: { kind: 'integer', about: 'shards', default: 64, min: 1, max: 16_384 },
  keys: { kind: 'integer', about: 'distinct keys', default: 20_000, min: 1, max: 100_000_000 },
  value: { kind: 'integer', about: 'bytes per value', default: 256, min: 0, max: 1_048_576 },
  ttl: { kind: 'number', about: 'seconds until new entries expire; 0 uses --keys', default: 0, min: 0, max: 3_600 },
  batch: { kind: 'integer', about: 'entries per operation with --ttl', default: 100, min: 1, max: 1_000 },
} as const;

const mib = 2 ** 20;

/**
 * `npm run bench -- soak --minutes 15` runs half puts and half gets at a fraction of the sustainable rate. It
 * reports latency and memory per window, and the growth per minute of resident memory, heap and disk usage.
 * Growth excludes the first third of the run, during which caches and logs fill. `--changes 20` also splits,
 * moves and merges shards and kills stores during the run. Every failed operation is reported with its error.
 *
 * With `--ttl 10`, each operation instead writes a batch of new entries that expire after 10 seconds. The
 * report then includes the backlog of entries that have expired but are not removed yet.
 */
export const run = workload('soak', specs, async (options, report) => {
  // The stores count the removed entries only since their start.
  if (options.ttl > 0 && options.changes > 0) throw new UsageError('--ttl cannot be combined with --changes');
  await using cluster = await BenchCluster.start({ stores: options.stores });
  // Add a store that replicas can move to.
  if (options.changes > 0) await cluster.local.addStore();
  await cluster.createKeyspace({ shards: options.shards, replicas: Math.min(3, options.stores) });
  const client = await cluster.connect();
  const prng = new Prng(1);
  const value = randomBytes(options.value);
  const expiring = options.ttl > 0 ? new ExpiringLoad(client, options.ttl * 1_000, options.batch, value) : null;
  const operate = (): Promise<unknown> => {
    if (expiring !== null) return expiring.write();
    const key = `user${prng.int(0, options.keys - 1)}`;
    return prng.chance(0.5) ? client.set(key, value) : client.get(key);
  };
  let { rate } = options;
  if (rate > 0) {
    await keepOutstanding(1, 3, operate);
  } else {
    // The warm-up outlasts the TTL, so that the peak includes the cost of removing entries.
    await keepOutstanding(options.clients, 3 + 1.5 * options.ttl, operate);
    const peak = await keepOutstanding(options.clients, 10 + options.ttl, operate);
    rate = (peak.done / peak.seconds) * options.share;
    console.log(`${Math.round(peak.done / peak.seconds)} operations/s sustained; continuing at ${Math.round(rate)}`);
  }
  const windows = Math.max(3, Math.round((options.minutes * 60) / options.window));
  const growth = new Growth(cluster, expiring);
  const end = new AbortController();
  const watch = growth.watch(options.sample * 1_000, end.signal);
  const changes = options.changes > 0 ? changeRepeatedly(cluster, options.changes * 1_000, end.signal) : null;
  for (let i = 0; i < windows; i++) {
    const before = machineCpuMs();
    const driven = await keepRate(rate, options.window, operate);
    const after = machineCpuMs();
    const idlePercent = (100 * (after.idle - before.idle)) / (after.total - before.total);
    const figures = loadFigures(driven, 'operations');
    report.add(`windows of ${options.window} s`, { ...figures, ...growth.latest });
    const shown = ['p50 ms', 'p99 ms', 'p99.9 ms'].map((name) => `${name} ${figures[name]?.toFixed(1)}`);
    report.note(`window ${i + 1}: ${shown.join(', ')}, failed operations ${figures['failed operations']}`);
    if (driven.failures.size === 0 && driven.skipped === 0) continue;
    // The rate is fixed, so a machine that other programs keep busy makes the client shed load.
    report.note(
      `window ${i + 1}: the CPUs were ${idlePercent.toFixed(0)}% idle; ${driven.skipped} operations were not started`,
    );
    for (const [failure, count] of driven.failures) report.note(`window ${i + 1}: ${count} times ${failure}`);
  }
  end.abort();
  await watch;
  growth.addToReport(report);
  if (changes !== null) report.note(`cluster changes: ${JSON.stringify(await changes)}`);
});

/** The time that all CPUs of the machine have spent so far, and how much of it they were idle. */
function machineCpuMs(): { readonly idle: number; readonly total: number } {
  const times = cpus().map((cpu) => cpu.times);
  const total = times.reduce((sum, { user, nice, sys, idle, irq }) => sum + user + nice + sys + idle + irq, 0);
  return { idle: times.reduce((sum, { idle }) => sum + idle, 0), total };
}

/** The metrics sampled from each server, with their names in the report. */
const watched: readonly (readonly [metric: string, what: string])[] = [
  ['nodejs_heap_size_used_bytes', 'heap'],
  ['nodejs_external_memory_bytes', 'outside heap'],
  ['skerry_raftlog_cache_bytes', 'Raft log cache'],
  ['skerry_value_cache_bytes', 'value cache'],
];

/** Tracks the memory of each process and the total disk usage of the servers during a load. */
class Growth {
  /** The most recent sample, by name. */
  latest: Record<string, number> = {};
  readonly #cluster: BenchCluster;
  readonly #expiring: ExpiringLoad | null;
  readonly #startMs = performance.now();
  readonly #trends = new Map<string, Trend>();

  constructor(cluster: BenchCluster, expiring: ExpiringLoad | null) {
    this.#cluster = cluster;
    this.#expiring = expiring;
  }

  /** Takes a sample every `everyMs` until the signal is aborted. */
  async watch(everyMs: number, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const figures = await this.#sample();
      for (const [name, value] of Object.entries(figures)) this.#trend(name).add(this.#minute, value);
      // A store that is down reports nothing, so keep its previous figures.
      this.latest = { ...this.latest, ...figures };
      await pause(everyMs);
    }
  }

  /** Adds one line per figure to the report. */
  addToReport(report: Report): void {
    const fromMinute = this.#minute / 3;
    for (const [name, trend] of this.#trends) {
      const slope = trend.slopePerMinute(fromMinute);
      const mean = trend.mean(fromMinute);
      const quarters = [0, 1, 2, 3].map((i) => trend.mean((i * this.#minute) / 4, ((i + 1) * this.#minute) / 4));
      report.note(
        `${name}: mean ${mean.toFixed(1)}, max ${trend.max.toFixed(1)}, ` +
          `grows by ${slope.toFixed(3)} per minute (${((slope / mean) * 100).toFixed(2)}%) after minute ${fromMinute.toFixed(1)}; ` +
          `means of the quarters: ${quarters.map((one) => one.toFixed(1)).join(', ')}`,
      );
    }
  }

  get #minute(): number {
    return (performance.now() - this.#startMs) / 60_000;
  }

  async #sample(): Promise<Record<string, number>> {
    const own = process.memoryUsage();
    const figures: Record<string, number> = {
      'resident client MiB': own.rss / mib,
      'heap client MiB': own.heapUsed / mib,
    };
    for (const [name, server] of this.#cluster.servers()) {
      try {
        if (server.running) Object.assign(figures, await sampleServer(name, server));
      } catch (error) {
        console.log(`${name} could not be sampled: ${String(error)}`);
      }
    }
    if (this.#expiring !== null) {
      const removed = 'skerry_expired_entries_total';
      figures['backlog entries'] =
        this.#expiring.countExpired() - ((await this.#cluster.counters(removed)).get(removed) ?? 0);
    }
    figures['disk of all servers MiB'] = treeBytes(this.#cluster.local.dataDir) / mib;
    return figures;
  }

  #trend(name: string): Trend {
    let trend = this.#trends.get(name);
    if (trend === undefined) {
      trend = new Trend();
      this.#trends.set(name, trend);
    }
    return trend;
  }
}

async function sampleServer(name: string, { ready, pid }: ServerProcess): Promise<Record<string, number>> {
  const metrics = await scrape(ready.metrics ?? '');
  const figures = { [`resident ${name} MiB`]: rssBytes(pid) / mib };
  for (const [metric, what] of watched) {
    const bytes = metrics.get(metric);
    if (bytes !== undefined) figures[`${what} ${name} MiB`] = bytes / mib;
  }
  return figures;
}

/** Returns the total size of all files under a directory, in bytes. */
function treeBytes(directory: string): number {
  let bytes = 0;
  for (const entry of readdirSync(directory, { withFileTypes: true })) {
    const path = join(directory, entry.name);
    // The file may have been deleted since the directory was listed.
    bytes += entry.isDirectory() ? treeBytes(path) : (statSync(path, { throwIfNoEntry: false })?.size ?? 0);
  }
  return bytes;
}
