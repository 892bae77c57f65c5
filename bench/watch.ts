import { createHistogram, type Histogram } from 'node:perf_hooks';
import type { SkerryClient } from '../src/client/index.js';
import { BenchCluster, pause } from './support/bench_cluster.js';
import { figuresOf, growth, keepRate, microsecondsSince } from './support/drive.js';
import { type OptionsOf, workload } from './support/workload.js';
import { startEtcdTarget } from './support/peers/etcd_target.js';
import type { WatchedTarget } from './support/peers/target.js';

const specs = {
  rate: { kind: 'integer', about: 'changes a second under one prefix', default: 5_000, min: 1, max: 1_000_000 },
  keys: { kind: 'integer', about: 'keys under the prefix', default: 1_000, min: 1, max: 1_000_000 },
  warmup: { kind: 'number', about: 'seconds before, which do not count', default: 3, min: 0, max: 600 },
  seconds: { kind: 'number', about: 'length of each measurement', default: 10, min: 0.1, max: 3_600 },
  watchers: { kind: 'integer', about: 'watchers of one key', default: 1_000, min: 1, max: 60_000 },
  changes: { kind: 'integer', about: 'changes of that key', default: 100, min: 1, max: 100_000 },
  idle: { kind: 'integer', about: 'idle watches of single keys', default: 10_000, min: 1, max: 60_000 },
  runs: { kind: 'integer', about: 'runs', default: 3, min: 1, max: 1_000 },
  peer: { kind: 'text', about: 'also measure this service beside it', default: '', among: ['', 'etcd'] },
} as const;
type Options = OptionsOf<typeof specs>;

/**
 * `npm run bench -- watch --rate 5000 --watchers 1000 --idle 10000` measures the delay from the
 * acknowledgement of a write to the delivery of its event, both for one watcher of a prefix and for the last
 * of many watchers of one key. It also measures the CPU cost of idle single-key watches on the store that
 * serves them. All processes share the machine, and this process runs the writer and all watchers. `--peer
 * etcd` alternates with etcd under the same load. etcd sustains fewer puts per second, so lower the rate.
 */
export const run = workload('watch', specs, async (options, report) => {
  await using peer = options.peer === 'etcd' ? await startEtcdTarget() : null;
  await using cluster = await BenchCluster.start();
  // All idle watches are on the first of two shards, so one leader serves them.
  await cluster.createKeyspace({ splitKeys: ['m'] });
  const [writer, reader] = [await cluster.connect(), await cluster.connect()];
  const own = targetOf(writer, reader);
  for (let run = 0; run < options.runs; run++) {
    for (const target of peer === null ? [own] : [own, peer]) {
      const suffix = target === own ? '' : `, ${target.name}`;
      report.add(`one prefix${suffix}`, await followPrefix(target, options));
      report.add(`many watchers${suffix}`, await tellMany(target, options));
    }
    report.add('idle watches', await rest(cluster, reader, options));
  }
});

type Watched = Pick<WatchedTarget, 'name' | 'put' | 'watch'>;

function targetOf(writer: SkerryClient, reader: SkerryClient): Watched {
  return {
    name: 'skerry',
    put: (key, value) => writer.set(key, value),
    watch: async (key, isPrefix, told) => {
      const changes = reader.watch(isPrefix ? { prefix: key } : key);
      // Skip the initial state, which is one list for a key, or all lists up to an empty one for a range.
      while (((await changes.next()).value ?? []).length > 0 && isPrefix);
      void (async () => {
        for await (const list of changes) for (const one of list) if (one.type === 'set') told(one.value.toString());
      })();
      return () => void changes.return?.();
    },
  };
}

function delays(histogram: Histogram): Record<string, number> {
  const ms = (percent: number): number => histogram.percentile(percent) / 1000;
  return {
    'behind the answer p99 ms': ms(99),
    'behind the answer p50 ms': ms(50),
    'behind the answer max ms': ms(100),
  };
}

/**
 * Writes at a steady rate. An event that arrives before its write's response counts as a delay of 1
 * microsecond.
 */
async function followPrefix(
  target: Watched,
  { rate, keys, seconds, warmup }: Options,
): Promise<Record<string, number>> {
  const told = new Map<string, number>();
  const stop = await target.watch('p/', true, (value) => void told.set(value, performance.now()));
  const answered = new Map<string, number>();
  const write = async (number: number): Promise<void> => {
    const value = `${number}/${performance.now()}`;
    await target.put(`p/${number % keys}`, Buffer.from(value));
    answered.set(value, performance.now());
  };
  await keepRate(rate, warmup, write);
  await pause(500);
  told.clear();
  const driven = await keepRate(rate, seconds, write);
  await pause(500);
  stop();
  const behind = createHistogram();
  for (const [value, toldMs] of told) {
    behind.record(Math.max(1, Math.round((toldMs - (answered.get(value) ?? toldMs)) * 1000)));
  }
  return { ...delays(behind), 'merged %': 100 * (1 - told.size / driven.done), ...figuresOf(driven, 'changes') };
}

/** Measures the time from each write's response until the last watcher has received the event. */
async function tellMany(target: Watched, { watchers, changes }: Options): Promise<Record<string, number>> {
  await target.put('one', Buffer.from('0'));
  let knowing = 0;
  let everybodyKnows = (): void => undefined;
  const learn = (): void => {
    if (++knowing === watchers) everybodyKnows();
  };
  const stops = await Promise.all(Array.from({ length: watchers }, () => target.watch('one', false, learn)));
  const behind = createHistogram();
  for (let number = 1; number <= changes; number++) {
    knowing = 0;
    await target.put('one', Buffer.from(`${number}`));
    const startMs = performance.now();
    await new Promise<void>((resolve) => {
      everybodyKnows = resolve;
      if (knowing === watchers) resolve();
    });
    behind.record(microsecondsSince(startMs));
  }
  for (const stop of stops) stop();
  return delays(behind);
}

/** Measures the CPU use of the busiest store with and without idle watches. */
async function rest(
  cluster: BenchCluster,
  reader: SkerryClient,
  { idle, seconds }: Options,
): Promise<Record<string, number>> {
  const coresWithout = await coresOf(cluster, seconds);
  const watch = reader.watch(Array.from({ length: idle }, (_, at) => `idle/${at}`));
  for (let present = 0; present < idle;) present += ((await watch.next()).value ?? []).length;
  await pause(1_000);
  const cores = await coresOf(cluster, seconds);
  await watch.return?.();
  return { '% of a core': 100 * cores, '% of a core without them': 100 * coresWithout };
}

async function coresOf(cluster: BenchCluster, seconds: number): Promise<number> {
  const before = await cluster.counters();
  await pause(seconds * 1_000);
  const grown = growth(before, await cluster.counters());
  return Math.max(...[1, 2, 3].map((n) => grown(`CPU store ${n}`) / seconds));
}
