import { randomBytes } from 'node:crypto';
import { tmpdir } from 'node:os';
import { BenchCluster, pause } from './support/bench_cluster.js';
import { growth, keepOutstanding, measureLoad } from './support/drive.js';
import { type OptionsOf, workload } from './support/workload.js';
import type { Report } from './support/report.js';
import { keyPerShard } from './support/shard_keys.js';

const specs = {
  active: { kind: 'integers', about: 'numbers of shards under load', default: '16,256,4096', max: 16_384 },
  idle: { kind: 'integers', about: 'numbers of idle shards', default: '16,10000', max: 16_384 },
  clients: { kind: 'integer', about: 'puts in flight', default: 256, min: 1, max: 65_536 },
  value: { kind: 'integer', about: 'bytes per value', default: 256, min: 0, max: 1_048_576 },
  seconds: { kind: 'number', about: 'seconds per run', default: 10, min: 0.1, max: 3_600 },
  warmup: { kind: 'number', about: 'seconds of load before the first run', default: 5, min: 0, max: 3_600 },
  runs: { kind: 'integer', about: 'runs of each case', default: 3, min: 1, max: 1_000 },
} as const;

type Options = OptionsOf<typeof specs>;

/** The number of keys that an active load writes, regardless of the number of shards. */
const keys = 16_384;

const heapFigure = 'heap of store 1 MiB';
const frames = 'skerry_transport_frames_sent_total';
const bytes = 'skerry_transport_sent_bytes_total';

/**
 * `npm run bench -- groups --active 16,256,4096 --idle 16,10000` measures the overhead of shards, with a new
 * three-store cluster for each shard count. The active load sends puts round-robin to all shards at a fixed
 * concurrency. The idle case waits until all replicas hibernate, then measures CPU per store, frames per peer
 * and heap per hibernating replica.
 */
export const run = workload('groups', specs, async (options, report) => {
  for (const shards of options.active) await active(shards, options, report);
  for (const shards of options.idle) await idle(shards, options, report);
  addRatios(report, options);
});

async function active(shards: number, options: Options, report: Report): Promise<void> {
  await using cluster = await BenchCluster.start();
  await cluster.createKeyspace({ shards });
  const client = await cluster.connect({ inFlightOps: Math.max(4_096, options.clients) });
  const tags = keyPerShard(shards);
  const value = randomBytes(options.value);
  let next = 0;
  // Use many keys, because queued writes to the same key are coalesced and would count as one.
  const put = (): Promise<unknown> => {
    const tag = tags[next % tags.length] ?? '';
    return client.set(`{${tag}}${Math.floor(next++ / tags.length) % Math.ceil(keys / tags.length)}`, value);
  };
  // Wake every shard and fill the route cache.
  await keepOutstanding(options.clients, options.warmup, put);
  for (let run = 0; run < options.runs; run++) {
    const load = () => keepOutstanding(options.clients, options.seconds, put);
    const { figures, driven, before, after } = await measureLoad('put', () => cluster.counters(frames), load);
    const sent = growth(before, after)(frames);
    report.add(`${shards} active shards`, { ...figures, 'frames/s per peer': sent / driven.seconds / 6 });
  }
}

async function idle(shards: number, options: Options, report: Report): Promise<void> {
  // A heap snapshot is a way to force a garbage collection in a store.
  const nodeOptions = `--heapsnapshot-signal=SIGUSR2 --diagnostic-dir=${tmpdir()}`;
  await using cluster = await BenchCluster.start({ nodeOptions });
  await cluster.createKeyspace({ shards });
  const settledMs = await cluster.waitUntilIdle();
  console.log(`${shards} shards: all replicas hibernated after ${(settledMs / 1000).toFixed(1)} s`);
  // Wait for the compactions and the reports to placement that follow the creation of the shards.
  await pause(options.warmup * 1000);
  for (let run = 0; run < options.runs; run++) {
    const before = await cluster.counters(frames, bytes);
    const startMs = performance.now();
    await pause(options.seconds * 1000);
    const seconds = (performance.now() - startMs) / 1000;
    const grown = growth(before, await cluster.counters(frames, bytes));
    const stores = cluster.local.stores.map((_, i) => grown(`CPU store ${i + 1}`) / seconds);
    report.add(`${shards} idle shards`, {
      'CPU per store % of a core': (stores.reduce((a, b) => a + b, 0) / stores.length) * 100,
      'CPU placement % of a core': (grown('CPU placement 1') / seconds) * 100,
      'frames/s per peer': grown(frames) / seconds / 6,
      'bytes/s per peer': grown(bytes) / seconds / 6,
    });
  }
  report.add(`${shards} idle shards, memory`, await memory(cluster, shards));
}

/**
 * Measures the heap after the garbage collection that precedes a heap snapshot. Only one store is measured,
 * because writing the snapshot blocks it for seconds.
 */
async function memory(cluster: BenchCluster, shards: number): Promise<Record<string, number>> {
  const resident = cluster.memory();
  const [store] = cluster.local.stores;
  if (store === undefined) throw new Error('the cluster must have three stores');
  process.kill(store.pid, 'SIGUSR2');
  // The metrics endpoint responds only after the snapshot has been written.
  await pause(1_000);
  const heap = (await cluster.storeMetrics())[0]?.get('nodejs_heap_size_used_bytes') ?? NaN;
  return {
    [heapFigure]: heap / 2 ** 20,
    'heap of store 1 per shard KiB': heap / 1024 / shards,
    'resident store 1 MiB': (resident['store 1'] ?? NaN) / 2 ** 20,
  };
}

/** Reports the cost of additional shards relative to the baseline shard count. */
function addRatios(report: Report, options: Options): void {
  const [fewest, most] = [Math.min(...options.idle), Math.max(...options.idle)];
  if (most > fewest) {
    const heap = (shards: number): number => report.median(`${shards} idle shards, memory`, heapFigure) * 1024;
    const cpu = (shards: number): number => report.median(`${shards} idle shards`, 'CPU per store % of a core');
    report.add(`${most} idle shards relative to ${fewest}`, {
      'heap per hibernating replica KiB': (heap(most) - heap(fewest)) / (most - fewest),
      'additional CPU per store % of a core': cpu(most) - cpu(fewest),
    });
  }
  const first = options.active[0] ?? 0;
  for (const shards of options.active.slice(1)) {
    const ratio = (figure: string): number =>
      report.ratio(`${shards} active shards`, `${first} active shards`, figure).median;
    report.add(`${shards} active shards relative to ${first}`, {
      'puts/s, ratio': ratio('puts/s'),
      'CPU per put, ratio': ratio('CPU all us/put'),
    });
  }
}
