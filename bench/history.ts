import { createHistogram } from 'node:perf_hooks';
import { connect, type Kv } from '../src/client/index.js';
import { BenchCluster, keyspace, pause } from './support/bench_cluster.js';
import { keepOutstanding, keepRate, loadFigures } from './support/drive.js';
import { type OptionsOf, workload } from './support/workload.js';

const specs = {
  shards: { kind: 'integer', about: 'shards', default: 16, min: 1, max: 16_384 },
  clients: { kind: 'integer', about: 'puts in flight', default: 256, min: 1, max: 4_096 },
  value: { kind: 'integer', about: 'bytes per value', default: 256, min: 1, max: 1_000_000 },
  pairs: { kind: 'integer', about: 'pairs of put runs, with history off and on', default: 6, min: 0, max: 1_000 },
  seconds: { kind: 'number', about: 'seconds per put run', default: 1, min: 0.1, max: 3_600 },
  rate: { kind: 'integer', about: 'changes per second for the feed', default: 5_000, min: 1, max: 1_000_000 },
  follow: { kind: 'number', about: 'seconds of following the feed', default: 4, min: 0.1, max: 3_600 },
} as const;
type Options = OptionsOf<typeof specs>;

const retainMs = 60 * 60 * 1000;

/**
 * `npm run bench -- history` measures the cost of the change log and the delay of its readers:
 *
 * - puts with history off and on, in alternating runs on two keyspaces of one cluster;
 * - the delay from the acknowledgement of a write to its delivery by a feed, at a steady rate.
 *
 * `npm run bench -- put --against REVISION` shows whether puts without history have become slower.
 */
export const run = workload('history', specs, async (options, report) => {
  await using cluster = await BenchCluster.start();
  await cluster.createKeyspace({ shards: options.shards });
  await cluster.local.withAdmin((admin) => admin.createKeyspace('plain', { shards: options.shards, wait: true }));
  const connectTo = (name: string): Promise<Kv> => connect({ ...cluster.local.connection, keyspace: name });
  await using logged = await connectTo(keyspace);
  await using reader = await connectTo(keyspace);
  await using plain = await connectTo('plain');
  await logged.raw.history.setRetention(retainMs);
  for (const transactions of [false, true]) {
    report.add(
      transactions ? 'feed of transactions' : 'feed',
      await measureDelay(logged, reader, transactions, options),
    );
  }
  // The first pair warms up.
  for (let pair = 0; pair <= options.pairs && options.pairs > 0; pair++) {
    const order = pair % 2 === 0 ? [plain, logged] : [logged, plain];
    const rates = new Map<Kv, number>();
    for (const kv of order) rates.set(kv, await measurePuts(kv, options));
    const [off = 0, on = 0] = [rates.get(plain), rates.get(logged)];
    if (pair > 0) report.add('puts', { 'history off, puts/s': off, 'history on, puts/s': on, 'on / off': on / off });
  }
});

async function measurePuts({ raw }: Kv, { clients, seconds, value }: Options): Promise<number> {
  const bytes = Buffer.alloc(value, 'v');
  const put = (): Promise<unknown> => raw.set(`put/${Math.floor(Math.random() * 100_000)}`, bytes);
  const driven = await keepOutstanding(clients, seconds, put);
  // Let the followers and the storage threads finish, so that the next run does not pay for this one.
  await pause(200);
  return driven.done / driven.seconds;
}

/** A change that arrives before its write's response counts as a delay of 1 microsecond. */
async function measureDelay(
  writer: Kv,
  reader: Kv,
  transactions: boolean,
  options: Options,
): Promise<Record<string, number>> {
  const feed = reader.changes({ prefix: 'live/' }, { transactions });
  await feed.next();
  const acknowledged = new Map<unknown, number>();
  const delivered = new Map<unknown, number>();
  const following = (async (): Promise<void> => {
    for await (const { changes } of feed) {
      for (const change of changes) if (change.type === 'set') delivered.set(change.entry.value, performance.now());
    }
  })();
  let number = 0;
  const write = async (): Promise<void> => {
    const value = `${number++}`.padEnd(options.value);
    await writer.set(`live/${number % 10_000}`, value);
    acknowledged.set(value, performance.now());
  };
  await keepRate(options.rate, 1, write);
  acknowledged.clear();
  const driven = await keepRate(options.rate, options.follow, write);
  for (let waitedMs = 0; [...acknowledged.keys()].some((value) => !delivered.has(value)); waitedMs += 100) {
    if (waitedMs > 30_000) throw new Error('the feed has not delivered every change');
    await pause(100);
  }
  await feed.return?.();
  await following;
  const delay = createHistogram();
  for (const [value, atMs] of acknowledged)
    delay.record(Math.max(1, Math.round(((delivered.get(value) ?? 0) - atMs) * 1000)));
  const ms = (percent: number): number => delay.percentile(percent) / 1000;
  return { 'delay p99 ms': ms(99), 'delay p50 ms': ms(50), ...loadFigures(driven, 'changes') };
}
