import { randomBytes } from 'node:crypto';
import { Prng } from '../src/base/prng.js';
import { BenchCluster } from './support/bench_cluster.js';
import { keepOutstanding, measureLoad } from './support/drive.js';
import { keyPerShard } from './support/shard_keys.js';
import { workload } from './support/workload.js';

const specs = {
  clients: { kind: 'integer', about: 'operations in flight', default: 256, min: 1, max: 65_536 },
  shards: { kind: 'integer', about: 'shards', default: 64, min: 2, max: 16_384 },
  keys: { kind: 'integer', about: 'keys in each shard', default: 1_000, min: 1, max: 1_000_000 },
  value: { kind: 'integer', about: 'bytes per value', default: 256, min: 0, max: 1_048_576 },
  seconds: { kind: 'number', about: 'seconds per run', default: 2, min: 0.1, max: 3_600 },
  runs: { kind: 'integer', about: 'runs of each case', default: 5, min: 1, max: 1_000 },
} as const;

const puts = 'single puts';
const oneShard = 'two keys in one shard';
const twoShards = 'two keys in two shards';

/**
 * `npm run bench -- atomic` compares atomic writes of two keys in one shard, atomic writes across two shards,
 * and single puts. The three loads alternate, so that variations in machine speed cancel out of the ratios.
 */
export const run = workload('atomic', specs, async (options, report) => {
  await using cluster = await BenchCluster.start();
  await cluster.createKeyspace({ shards: options.shards });
  const client = await cluster.connect({ inFlightOps: Math.max(4_096, options.clients) });
  const tags = keyPerShard(options.shards);
  const prng = new Prng(1);
  const value = randomBytes(options.value);
  const keyIn = (shard: number): string => `{${tags[shard % tags.length] ?? ''}}${prng.int(0, options.keys - 1)}`;
  const write = (...keys: string[]): Promise<unknown> =>
    client.write({ mutations: keys.map((key) => ({ type: 'set', key, value })) });
  const loads: readonly (readonly [name: string, (shard: number) => Promise<unknown>])[] = [
    [puts, (shard) => client.set(keyIn(shard), value)],
    [oneShard, (shard) => write(keyIn(shard), keyIn(shard))],
    [twoShards, (shard) => write(keyIn(shard), keyIn(shard + prng.int(1, tags.length - 1)))],
  ];
  await keepOutstanding(options.clients, 2, () => write(keyIn(0), keyIn(1), keyIn(2)));
  for (let i = 0; i < options.runs; i++) {
    for (const [name, load] of loads) {
      const operation = (): Promise<unknown> => load(prng.int(0, tags.length - 1));
      const drive = () => keepOutstanding(options.clients, options.seconds, operation);
      report.add(name, (await measureLoad('write', () => cluster.counters(), drive)).figures);
    }
  }
  report.add('two shards, ratios', {
    'writes/s relative to one shard': report.ratio(twoShards, oneShard, 'writes/s').median,
    'p50 relative to a put': report.ratio(twoShards, puts, 'p50 ms').median,
  });
});
