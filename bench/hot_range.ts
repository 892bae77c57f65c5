import { must } from '../src/base/assert.js';
import { SkerryClient } from '../src/client/index.js';
import { type LocalCluster, startLocalCluster } from '../src/tools/local_cluster/local_cluster.js';
import { keepRate, repeat } from './support/drive.js';
import { writableMsMax } from './support/limits.js';
import { scrape } from './support/prometheus_text.js';
import { workload } from './support/workload.js';

const specs = {
  stores: { kind: 'integer', about: 'stores', default: 6, min: 3, max: 64 },
  rate: { kind: 'integer', about: 'gets per second', default: 10_000, min: 5_000, max: 1_000_000 },
  seconds: { kind: 'integer', about: 'duration of the load', default: 120, min: 10, max: 3_600 },
} as const;

const keyspace = 'bench';
const periodS = 10;
/** The load is this many times `shards.split_work`, like 200,000 reads per second with the default. */
const splitWorkFactor = 10;
const keys = Array.from({ length: 10_000 }, (_, at) => Buffer.from(`key-${at}`));

/**
 * `npm run bench -- hot_range` sends all gets to the only shard of an ordered keyspace, and reports every ten
 * seconds how they are spread over the stores. Early splits are off, so that only the load causes splits.
 */
export const run = workload('hot_range', specs, async ({ stores, rate, seconds }, report) => {
  const placementFlags = ['--shards-split-work', `${Math.round(rate / splitWorkFactor)}`, '--shards-per-store', '0'];
  const cluster = await startLocalCluster({ stores, placementFlags });
  try {
    await cluster.withAdmin(async (admin) => {
      await admin.createKeyspace(keyspace, { wait: true });
      await admin.setSettings({ 'pause.splits': true });
    });
    const client = await SkerryClient.connect({ ...cluster.connection, keyspace, timeoutMs: writableMsMax });
    try {
      await repeat(keys.length, 256, (at) => client.set(must(keys[at], 'a key'), 'value'));
      await cluster.withAdmin((admin) => admin.setSettings({ 'pause.splits': null }));
      const get = (): Promise<unknown> => client.get(must(keys[Math.floor(Math.random() * keys.length)], 'a key'));
      for (let elapsedS = periodS; elapsedS <= seconds; elapsedS += periodS) {
        const before = await countReads(cluster);
        const { done, errors } = await keepRate(rate, periodS, get, { outstandingMax: rate });
        const reads = (await countReads(cluster)).map((count, at) => count - (before[at] ?? 0));
        const mean = reads.reduce((sum, count) => sum + count, 0) / stores;
        report.add(`after ${elapsedS} s`, {
          'stores with half of an even share': reads.filter((count) => count >= mean / 2).length,
          'busiest store / mean': Math.max(...reads) / mean,
          'gets per s': done / periodS,
          errors: [...errors.values()].reduce((sum, count) => sum + count, 0),
        });
      }
    } finally {
      client.close();
    }
  } finally {
    await cluster.stop();
  }
});

async function countReads(cluster: LocalCluster): Promise<number[]> {
  const pages = await Promise.all(cluster.stores.map((store) => scrape(store.ready.metrics ?? '')));
  return pages.map((page) => must(page.get('skerry_reads_total'), 'the metric of reads'));
}
