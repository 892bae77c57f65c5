import { randomBytes } from 'node:crypto';
import { Prng } from '../src/base/prng.js';
import type { SkerryClient } from '../src/client/index.js';
import { BenchCluster } from './support/bench_cluster.js';
import { type LoadOutcome, growth, keepOutstanding, keepRate, measureLoad } from './support/drive.js';
import { openLoopOutstandingMax } from './support/limits.js';
import { workload } from './support/workload.js';

const specs = {
  factor: { kind: 'number', about: 'multiple of the sustained rate', default: 3, min: 0.1, max: 100 },
  clients: {
    kind: 'integer',
    about: 'operations in flight at the sustained rate',
    default: 4_096,
    min: 1,
    max: 65_536,
  },
  drivers: { kind: 'integer', about: 'clients that generate the overload', default: 4, min: 1, max: 64 },
  timeout: { kind: 'integer', about: 'operation timeout in milliseconds', default: 2_000, min: 1, max: 60_000 },
  shards: { kind: 'integer', about: 'shards', default: 64, min: 1, max: 16_384 },
  value: { kind: 'integer', about: 'bytes per value', default: 256, min: 0, max: 1_048_576 },
  seconds: { kind: 'number', about: 'seconds per run', default: 10, min: 0.1, max: 3_600 },
  runs: { kind: 'integer', about: 'runs of each case', default: 3, min: 1, max: 1_000 },
} as const;

const busy = 'skerry_busy_rejections_total';
const expired = 'skerry_deadlines_expired_total';
const keyCount = 100_000;

/**
 * `npm run bench -- overload` first measures the sustainable put rate in a closed loop. Several clients then
 * offer --factor times the sustained rate in an open loop, like independent callers. Throughput must not
 * collapse, the latency of successful requests must stay bounded, and the excess must be rejected instead of
 * queued. Latency is measured from each operation's scheduled start.
 */
export const run = workload('overload', specs, async (options, report) => {
  await using cluster = await BenchCluster.start();
  await cluster.createKeyspace({ shards: options.shards });
  const clients: SkerryClient[] = [];
  for (let i = 0; i < options.drivers; i++) clients.push(await cluster.connect({ timeoutMs: options.timeout }));
  const prng = new Prng(1);
  const value = randomBytes(options.value);
  const put = (worker: number): Promise<unknown> => {
    const client = clients[worker % clients.length];
    if (client === undefined) throw new Error('at least one client is needed');
    return client.set(`user${prng.int(0, keyCount - 1)}`, value);
  };
  const measure = async (group: string, load: () => Promise<LoadOutcome>): Promise<void> => {
    const { driven, before, after, figures } = await measureLoad('put', () => cluster.counters(busy, expired), load);
    const grown = growth(before, after);
    report.add(group, {
      ...figures,
      'max ms': driven.latency.max / 1000,
      'SERVER_BUSY rejections': grown(busy),
      'deadlines expired at stores': grown(expired),
      'skipped by the load generator': driven.skipped,
      ...Object.fromEntries([...driven.errors].map(([code, count]) => [`failed ${code}`, count])),
      'largest store resident MiB': Math.max(...Object.values(cluster.memory())) / 2 ** 20,
    });
  };
  const { clients: outstanding, seconds, runs } = options;
  await keepOutstanding(outstanding, 3, put);
  for (let i = 0; i < runs; i++) await measure('sustained', () => keepOutstanding(outstanding, seconds, put));
  const sustained = report.median('sustained', 'puts/s');
  const rate = sustained * options.factor;
  const group = `${options.factor} times the sustained rate`;
  const outstandingMax = openLoopOutstandingMax * clients.length;
  for (let i = 0; i < runs; i++) {
    await measure(group, () => keepRate(rate, seconds, put, { outstandingMax }));
  }
  await measure('sustained, afterwards', () => keepOutstanding(outstanding, seconds, put));
  const ratio = (name: string): string => (report.median(name, 'puts/s') / sustained).toFixed(2);
  report.note(`offered ${Math.round(rate)} puts/s; throughput relative to the sustained rate: ${ratio(group)}`);
  report.note(`throughput afterwards relative to the sustained rate: ${ratio('sustained, afterwards')}`);
});
