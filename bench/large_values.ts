import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { must } from '../src/base/assert.js';
import { packageRoot } from '../src/base/package_root.js';
import type { SkerryClient } from '../src/client/index.js';
import { type BenchCluster, pause } from './support/bench_cluster.js';
import { GrowingData } from './support/growing_data.js';
import { compactionMsMax, writableMsMax } from './support/limits.js';
import { prepareCheckout } from './support/peers/revision_target.js';
import { evictDataFiles } from './support/page_cache.js';
import { cpuSeconds, directoryBytes, peakRssBytes, writtenBytes } from './support/process_meters.js';
import type { Figures } from './support/report.js';
import { parseSelection, workload } from './support/workload.js';

const variants: Readonly<Record<string, Record<string, string>>> = {
  default: {},
  'no-blobs': { SKERRY_STORE_ENGINE_BLOB_BYTES_MIN: '0' },
  'no-accelerator': { SKERRY_STORE_ENGINE_ACCELERATOR: 'false' },
  harper: { SKERRY_STORE_ENGINE_BINDING: 'harper' },
  baseline: {},
};

const specs = {
  variants: { kind: 'text', about: `some of ${Object.keys(variants).join()}`, default: 'default,baseline' },
  against: { kind: 'text', about: 'the baseline: a git revision or a built checkout', default: '92f21a8c' },
  gb: { kind: 'number', about: 'data per store, in GB', default: 1.5, min: 0.01, max: 1_000 },
  steps: {
    kind: 'integer',
    about: 'equal parts of the load, of which the first warms up',
    default: 3,
    min: 2,
    max: 100,
  },
  value: { kind: 'integer', about: 'bytes per value', default: 4_096, min: 16, max: 1_048_576 },
  shards: { kind: 'integer', about: 'shards', default: 16, min: 1, max: 1_024 },
  phases: { kind: 'text', about: 'what follows the load: some of scan,cold-scan,overwrite', default: 'scan' },
} as const;

const callers = 256;
const roundsPerStep = 2;
/** A store that writes less than this in `settleMs` has finished its compactions. */
const settledBytes = 256 * 1024;
const settleMs = 500;
/** The share of the rows that a scan reads. */
const scannedShare = 0.1;
const mebibyte = 2 ** 20;

interface Subject {
  readonly name: string;
  readonly cluster: BenchCluster;
  readonly client: SkerryClient;
  readonly data: GrowingData;
  readonly pid: number;
  readonly directory: string;
}

/**
 * `npm run bench -- large-values` fills single stores in turns, with incompressible values under scattered
 * keys. CPU time and written bytes include the compactions that a round has caused. It needs Linux.
 */
export const run = workload('large-values', specs, async (options, report) => {
  const { steps, value } = options;
  const rows = Math.round((options.gb * 1e9) / value);
  const phases = parseSelection('phases', options.phases, ['scan', 'cold-scan', 'overwrite']);
  const clusters: BenchCluster[] = [];
  const subjects: Subject[] = [];
  const measure = async (
    label: string,
    count: number,
    load: (subject: Subject, count: number) => Promise<void>,
  ): Promise<void> => {
    const figures = await measureInTurns(subjects, Math.floor(count / roundsPerStep), value, load);
    for (const [{ name }, measured] of figures) report.add(`${label}, ${name}`, measured);
  };
  try {
    for (const name of parseSelection('variants', options.variants, Object.keys(variants))) {
      const root = name === 'baseline' ? prepareCheckout(options.against) : packageRoot;
      const url = pathToFileURL(join(root, 'dist/bench/support/bench_cluster.js'));
      const built = (await import(url.href)) as { BenchCluster: typeof BenchCluster };
      const cluster = await built.BenchCluster.start({ stores: 1, storeEnvironment: variants[name] ?? {} });
      clusters.push(cluster);
      await cluster.createKeyspace({ shards: options.shards, replicas: 1 });
      const client = await cluster.connect({ timeoutMs: writableMsMax });
      const store = must(cluster.local.stores[0], 'a store');
      const directory = join(cluster.local.dataDir, store.name);
      subjects.push({ name, cluster, client, data: new GrowingData(rows, value, false), pid: store.pid, directory });
    }
    for (let step = 1; step <= steps; step++)
      await measure(
        `load ${step}`,
        rows / steps,
        putAt((data) => data.nextKey()),
      );
    if (phases.includes('scan')) await measure('scan', 2 * scannedShare * rows, scan);
    if (phases.includes('cold-scan')) {
      const scanCold = (subject: Subject, count: number): Promise<void> =>
        evictDataFiles(subject.directory).then(() => scan(subject, count));
      await measure('cold scan', 2 * scannedShare * rows, scanCold);
    }
    if (phases.includes('overwrite'))
      await measure(
        'overwrite',
        rows,
        putAt((data) => data.randomLoadedKey()),
      );
  } finally {
    await Promise.all(clusters.map((cluster) => cluster.stop()));
  }
});

function putAt(chooseKey: (data: GrowingData) => string): (subject: Subject, count: number) => Promise<void> {
  return async ({ client, data }, count) => {
    let left = count;
    const call = async (): Promise<void> => {
      while (left-- > 0) await client.set(chooseKey(data), data.value());
    };
    await Promise.all(Array.from({ length: callers }, call));
  };
}

async function scan({ client }: Subject, count: number): Promise<void> {
  let left = count;
  for await (const { value } of client.scan({ prefix: 'row/' })) {
    if (value.length > 0 && --left <= 0) return;
  }
  throw new Error(`the scan ended ${left} rows early`);
}

/** A round is too short for one compaction cycle, so the figures are totals and not medians. */
async function measureInTurns(
  subjects: readonly Subject[],
  count: number,
  valueBytes: number,
  load: (subject: Subject, count: number) => Promise<void>,
): Promise<Map<Subject, Figures>> {
  const readLogBytes = async ({ cluster }: Subject): Promise<number> =>
    (await cluster.storeMetrics())[0]?.get('skerry_raftlog_written_bytes_total') ?? NaN;
  const runs = [];
  for (const subject of subjects) {
    const before = { bytes: writtenBytes(subject.pid), logBytes: await readLogBytes(subject) };
    runs.push({ subject, before, seconds: 0, cpuSeconds: 0, logPeakBytes: 0 });
  }
  for (let round = 0; round < roundsPerStep; round++) {
    for (const run of round % 2 === 0 ? runs : runs.toReversed()) {
      const { pid, directory } = run.subject;
      const [startMs, cpuBefore] = [performance.now(), cpuSeconds(pid)];
      await load(run.subject, count);
      run.seconds += (performance.now() - startMs) / 1_000;
      run.logPeakBytes = Math.max(run.logPeakBytes, directoryBytes(join(directory, 'raftlog')));
      await settle(pid);
      run.cpuSeconds += cpuSeconds(pid) - cpuBefore;
    }
  }
  const figures = new Map<Subject, Figures>();
  const rows = count * roundsPerStep;
  for (const { subject, before, ...run } of runs) {
    figures.set(subject, {
      'rows/s': rows / run.seconds,
      'CPU µs per row': (1e6 * run.cpuSeconds) / rows,
      'bytes written per byte': (writtenBytes(subject.pid) - before.bytes) / (rows * valueBytes),
      'log bytes per byte': ((await readLogBytes(subject)) - before.logBytes) / (rows * valueBytes),
      'log MiB': run.logPeakBytes / mebibyte,
      'engine size per live byte':
        directoryBytes(join(subject.directory, 'engine')) / (subject.data.loaded * valueBytes),
      'peak resident MiB': peakRssBytes(subject.pid) / mebibyte,
    });
  }
  return figures;
}

async function settle(pid: number): Promise<void> {
  for (let waitedMs = 0; waitedMs < compactionMsMax; waitedMs += settleMs) {
    const before = writtenBytes(pid);
    await pause(settleMs);
    if (writtenBytes(pid) - before < settledBytes) return;
  }
  throw new Error(`compaction took over ${compactionMsMax} ms`);
}
