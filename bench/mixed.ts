import { randomBytes } from 'node:crypto';
import { createHistogram, type Histogram, type RecordableHistogram } from 'node:perf_hooks';
import type { SkerryClient } from '../src/client/index.js';
import { BenchCluster } from './support/bench_cluster.js';
import { keepOutstanding, measureLoad, microsecondsSince, repeat } from './support/drive.js';
import { UsageError, workload } from './support/workload.js';
import { Chooser, type Kind, kinds, mixes, recordKey, recordSplitKeys } from './support/ycsb.js';

const specs = {
  workloads: { kind: 'text', about: 'letters from A to F, in the order to run', default: 'ABCDFE' },
  clients: { kind: 'integer', about: 'operations in flight', default: 64, min: 1, max: 65_536 },
  records: { kind: 'integer', about: 'preloaded records', default: 100_000, min: 1, max: 100_000_000 },
  value: { kind: 'integer', about: 'bytes per record', default: 1_000, min: 1, max: 1_048_576 },
  shards: { kind: 'integer', about: 'shards', default: 64, min: 1, max: 16_384 },
  seconds: { kind: 'number', about: 'seconds per run', default: 10, min: 0.1, max: 86_400 },
  runs: { kind: 'integer', about: 'runs of each workload', default: 3, min: 1, max: 1_000 },
} as const;

/**
 * `npm run bench -- mixed --workloads ABCDEF` runs the YCSB core workloads. A record is one value of --value
 * bytes; the default corresponds to YCSB's ten fields of 100 bytes. The keyspace is ordered, because scans
 * require it. Reads and scans are linearizable.
 */
export const run = workload('mixed', specs, async (options, report) => {
  const { clients, seconds, runs, value: valueBytes } = options;
  const chosen = Array.from(options.workloads.toUpperCase(), (name) => {
    const mix = mixes[name];
    if (mix === undefined) throw new UsageError(`--workloads takes letters from A to F, not ${JSON.stringify(name)}`);
    return { name, mix };
  });
  await using cluster = await BenchCluster.start();
  await cluster.createKeyspace({ splitKeys: recordSplitKeys(options.shards) });
  const client = await cluster.connect({ inFlightOps: Math.max(4_096, clients) });
  const value = randomBytes(valueBytes);
  await repeat(options.records, 256, (record) => client.set(recordKey(record), value));
  let { records } = options;
  for (const { name, mix } of chosen) {
    const chooser = new Chooser(mix, records, name.charCodeAt(0));
    for (let run = 0; run < runs; run++) {
      const latency = new Map<Kind, RecordableHistogram>();
      const operation = async (): Promise<void> => {
        const kind = chooser.kind();
        const startMs = performance.now();
        await operate(client, chooser, kind, valueBytes);
        let histogram = latency.get(kind);
        if (histogram === undefined) latency.set(kind, (histogram = createHistogram()));
        histogram.record(microsecondsSince(startMs));
      };
      const load = () => keepOutstanding(clients, seconds, operation);
      const { figures } = await measureLoad('operation', () => cluster.counters(), load);
      report.add(`${name} (${mix.about})`, { ...figures, ...byKind(latency) });
    }
    records = chooser.insert();
  }
});

function byKind(latency: ReadonlyMap<Kind, Histogram>): Record<string, number> {
  const figures: Record<string, number> = {};
  for (const kind of kinds) {
    const histogram = latency.get(kind);
    if (histogram === undefined) continue;
    figures[`${kind} p50 ms`] = histogram.percentile(50) / 1000;
    figures[`${kind} p99 ms`] = histogram.percentile(99) / 1000;
  }
  return figures;
}

async function operate(client: SkerryClient, chooser: Chooser, kind: Kind, valueBytes: number): Promise<unknown> {
  switch (kind) {
    case 'read':
      return client.get(recordKey(chooser.record()));
    case 'update':
      return client.set(recordKey(chooser.record()), randomBytes(valueBytes));
    case 'insert':
      return client.set(recordKey(chooser.insert()), randomBytes(valueBytes));
    case 'scan': {
      const limit = chooser.scanRows();
      const rows = client.scan({ start: recordKey(chooser.record()), limit, pageSize: limit });
      while ((await rows.next()).done !== true);
      return undefined;
    }
    case 'readModifyWrite': {
      const key = recordKey(chooser.record());
      const value = (await client.get(key)) ?? Buffer.alloc(valueBytes);
      value[0] = ((value[0] ?? 0) + 1) & 0xff;
      return client.set(key, value);
    }
  }
}
