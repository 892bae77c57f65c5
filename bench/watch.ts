import { createHistogram, type Histogram } from 'node:perf_hooks';
import type { SkerryClient } from '../src/client/index.js';
import { BenchCluster, pause } from './support/bench_cluster.js';
import { loadFigures, growth, keepRate, microsecondsSince } from './support/drive.js';
import { type OptionsOf, workload } from './support/workload.js';
import { checkWrites, countWrites } from './support/write_check.js';
import { startEtcdTarget } from './support/peers/etcd_target.js';
import type { WatchedTarget } from './support/peers/target.js';

const specs = {
  rate: { kind: 'integer', about: 'changes per second under one prefix', default: 5_000, min: 1, max: 1_000_000 },
  keys: { kind: 'integer', about: 'keys under the prefix', default: 1_000, min: 1, max: 1_000_000 },
  warmup: { kind: 'number', about: 'seconds of warm-up', default: 3, min: 0, max: 600 },
  seconds: { kind: 'number', about: 'seconds per measurement', default: 10, min: 0.1, max: 3_600 },
  watchers: { kind: 'integer', about: 'watchers of one key', default: 1_000, min: 1, max: 60_000 },
  changes: { kind: 'integer', about: 'changes of that key', default: 100, min: 1, max: 100_000 },
  idle: { kind: 'integer', about: 'idle watches of single keys', default: 10_000, min: 1, max: 60_000 },
  runs: { kind: 'integer', about: 'runs', default: 3, min: 1, max: 1_000 },
  peer: { kind: 'text', about: 'also measure this system, with a Node.js client', default: '', among: ['', 'etcd'] },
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
  const own = createTarget(writer, reader);
  for (let run = 0; run < options.runs; run++) {
    for (const target of peer === null ? [own] : [own, peer]) {
      const suffix = target === own ? '' : `, ${target.name}`;
      report.add(`one prefix${suffix}`, await followPrefix(target, options));
      report.add(`many watchers${suffix}`, await measureFanOut(target, options));
    }
    report.add('idle watches', await measureIdleWatches(cluster, reader, options));
  }
});

type Watched = Pick<WatchedTarget, 'name' | 'put' | 'get' | 'watch'>;

function createTarget(writer: SkerryClient, reader: SkerryClient): Watched {
  return {
    name: 'skerry',
    put: (key, value) => writer.set(key, value),
    get: (key) => reader.get(key),
    watch: async (key, isPrefix, onChange) => {
      const changes = reader.watch(isPrefix ? { prefix: key } : key);
      // Skip the initial state, which is one list for a key, or all lists up to an empty one for a range.
      while (((await changes.next()).value ?? []).length > 0 && isPrefix);
      void (async () => {
        for await (const list of changes)
          for (const one of list) if (one.type === 'set') onChange(one.value.toString());
      })();
      return () => void changes.return?.();
    },
  };
}

function delays(histogram: Histogram): Record<string, number> {
  const ms = (percent: number): number => histogram.percentile(percent) / 1000;
  return {
    'delay p99 ms': ms(99),
    'delay p50 ms': ms(50),
    'delay max ms': ms(100),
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
  const delivered = new Map<string, number>();
  const stop = await target.watch('p/', true, (value) => void delivered.set(value, performance.now()));
  const acknowledged = new Map<string, number>();
  const write = async (number: number): Promise<void> => {
    const value = `${number}/${performance.now()}`;
    await target.put(`p/${number % keys}`, Buffer.from(value));
    acknowledged.set(value, performance.now());
  };
  await keepRate(rate, warmup, write);
  await pause(500);
  delivered.clear();
  const driven = await checkWrites(
    { name: target.name, keys, order: 'sequential', read: (number) => target.get(`p/${number}`) },
    async () => countWrites(await keepRate(rate, seconds, write)),
  );
  await pause(500);
  stop();
  const delay = createHistogram();
  for (const [value, deliveredMs] of delivered) {
    delay.record(Math.max(1, Math.round((deliveredMs - (acknowledged.get(value) ?? deliveredMs)) * 1000)));
  }
  return {
    ...delays(delay),
    'coalesced %': 100 * (1 - delivered.size / driven.done),
    ...loadFigures(driven, 'changes'),
  };
}

/** Measures the time from each write's response until the last watcher has received the event. */
async function measureFanOut(target: Watched, { watchers, changes }: Options): Promise<Record<string, number>> {
  await target.put('one', Buffer.from('0'));
  let notified = 0;
  let onAllNotified = (): void => undefined;
  const onEvent = (): void => {
    if (++notified === watchers) onAllNotified();
  };
  const stops = await Promise.all(Array.from({ length: watchers }, () => target.watch('one', false, onEvent)));
  const delay = createHistogram();
  for (let number = 1; number <= changes; number++) {
    notified = 0;
    await target.put('one', Buffer.from(`${number}`));
    const startMs = performance.now();
    await new Promise<void>((resolve) => {
      onAllNotified = resolve;
      if (notified === watchers) resolve();
    });
    delay.record(microsecondsSince(startMs));
  }
  for (const stop of stops) stop();
  return delays(delay);
}

/** Measures the CPU use of the busiest store with and without idle watches. */
async function measureIdleWatches(
  cluster: BenchCluster,
  reader: SkerryClient,
  { idle, seconds }: Options,
): Promise<Record<string, number>> {
  const coresWithout = await measureBusiestStore(cluster, seconds);
  const watch = reader.watch(Array.from({ length: idle }, (_, at) => `idle/${at}`));
  for (let present = 0; present < idle;) present += ((await watch.next()).value ?? []).length;
  await pause(1_000);
  const cores = await measureBusiestStore(cluster, seconds);
  await watch.return?.();
  return { '% of a core': 100 * cores, '% of a core without watches': 100 * coresWithout };
}

async function measureBusiestStore(cluster: BenchCluster, seconds: number): Promise<number> {
  const before = await cluster.counters();
  await pause(seconds * 1_000);
  const grown = growth(before, await cluster.counters());
  return Math.max(...[1, 2, 3].map((n) => grown(`CPU store ${n}`) / seconds));
}
