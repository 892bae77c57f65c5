import type { SkerryClient } from '../src/client/index.js';
import { BenchCluster, pause } from './support/bench_cluster.js';
import { growth, keepRate, measureLoad, repeat } from './support/drive.js';
import { type OptionsOf, workload } from './support/workload.js';

const specs = {
  entries: { kind: 'integer', about: 'entries that expire', default: 1_000_000, min: 1, max: 100_000_000 },
  over: { kind: 'number', about: 'seconds over which they expire', default: 60, min: 1, max: 3_600 },
  load: { kind: 'integer', about: 'expected write rate while loading', default: 15_000, min: 1, max: 1_000_000 },
  rate: { kind: 'integer', about: 'concurrent puts per second', default: 1_000, min: 1, max: 1_000_000 },
  seconds: { kind: 'number', about: 'seconds measured after the expiry', default: 10, min: 0.1, max: 3_600 },
  runs: { kind: 'integer', about: 'runs, each with new entries', default: 3, min: 1, max: 1_000 },
  shards: { kind: 'integer', about: 'shards', default: 16, min: 1, max: 16_384 },
} as const;

const expiredTotal = 'skerry_expired_entries_total';
/** The number of entries in each batch write. */
const batchEntries = 500;

/**
 * `npm run bench -- expiry` measures puts at a steady rate during and after the steady expiry of many
 * entries.
 */
export const run = workload('expiry', specs, async (options, report) => {
  await using cluster = await BenchCluster.start();
  await cluster.createKeyspace({ shards: options.shards });
  const client = await cluster.connect();
  const value = Buffer.alloc(100);
  let number = 0;
  const put = (): Promise<unknown> => client.set(`put/${number++ % 10_000}`, value);
  const puts = async (seconds: number): Promise<Record<string, number>> => {
    const load = () => keepRate(options.rate, seconds, put);
    const { figures, before, after, driven } = await measureLoad('put', () => cluster.counters(expiredTotal), load);
    return { ...figures, 'removed/s': growth(before, after)(expiredTotal) / driven.seconds };
  };
  for (let run = 1; run <= options.runs; run++) {
    const startMs = Date.now() + (options.entries / options.load + 3) * 1_000;
    await fill(client, startMs, options);
    if (Date.now() > startMs) throw new Error('the entries began to expire before all were written; lower --load');
    await pause(startMs - Date.now());
    report.add('during the expiry', await puts(options.over));
    while (((await cluster.counters(expiredTotal)).get(expiredTotal) ?? 0) < run * options.entries) await pause(100);
    const lateSeconds = (Date.now() - startMs) / 1_000 - options.over;
    report.add('removal lag', { 'seconds after the last expiry': lateSeconds });
    report.add('after the expiry', await puts(options.seconds));
  }
});

function fill(client: SkerryClient, startMs: number, { entries, over }: OptionsOf<typeof specs>): Promise<void> {
  return repeat(Math.ceil(entries / batchEntries), 8, (batch) => {
    const from = batch * batchEntries;
    const mutations = Array.from({ length: Math.min(batchEntries, entries - from) }, (_, at) => {
      const dueMs = startMs + ((from + at) * over * 1_000) / entries;
      const expireInMs = Math.max(1, Math.round(dueMs - Date.now()));
      return { type: 'set', key: `expiring/${from + at}`, value: Buffer.alloc(100), expireInMs } as const;
    });
    return client.batchWrite(mutations);
  });
}
