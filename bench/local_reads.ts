import { must } from '../src/base/assert.js';
import { type ConnectOptions, type ReadOptions, SkerryClient } from '../src/client/index.js';
import { PlacementPolicy } from '../src/gen/skerry/v1/admin.js';
import { freePorts } from '../src/tools/local_cluster/free_ports.js';
import { type LocalCluster, startLocalCluster } from '../src/tools/local_cluster/local_cluster.js';
import { pause } from './support/bench_cluster.js';
import { startDelayProxy } from './support/faults/delay_proxy.js';
import { type Figures, type Report, showSpread } from './support/report.js';
import { workload } from './support/workload.js';

/**
 * `npm run bench -- local-reads` measures reads with a staleness bound while the leader is far away, and
 * compares them with linearizable reads from a local leader.
 *
 * The client is beside store 1. Stores 2 and 3 are behind proxies that add the round trip. That also delays
 * all traffic between the stores, because the store with the lower id dials. One caller alternates between
 * the kinds of reads, so that they see the same machine.
 */
const options = {
  distance: { kind: 'integer', about: 'round trip to the other zones in ms', default: 60, min: 2, max: 400 },
  bound: { kind: 'integer', about: 'maxStaleness in ms', default: 5_000, min: 1, max: 60_000 },
  writers: { kind: 'integer', about: 'concurrent writers of the keys that are read', default: 32, min: 1, max: 1_024 },
  seconds: { kind: 'number', about: 'duration of each run', default: 6, min: 1, max: 600 },
  runs: { kind: 'integer', about: 'runs of each load', default: 3, min: 1, max: 100 },
} as const;

const baseline = 'linearizable, local leader';
const loads = ['no writes', 'writes', 'cross-shard writes'] as const;
const value = Buffer.alloc(100, 1);
/** The reads that wait for the remote leader are only a reference, so they take few samples. */
const remoteSamples = 15;
const leaderWaitMs = 30_000;

interface Reader {
  readonly name: string;
  readonly client: SkerryClient;
  readonly options: ReadOptions;
}

export const run = workload('local-reads', options, async ({ distance, bound, writers, seconds, runs }, report) => {
  const [second = 0, third = 0] = await freePorts(2);
  await using toSecond = await startDelayProxy(second, distance);
  await using toThird = await startDelayProxy(third, distance);
  const behind = (port: number, address: string): string[] => [
    '--address',
    `127.0.0.1:${port}`,
    '--advertise-address',
    address,
  ];
  const flags = [[], behind(second, toSecond.address), behind(third, toThird.address)];
  const cluster = await startLocalCluster({ storeFlags: (number) => flags[number - 1] ?? [] });
  const clients: SkerryClient[] = [];
  const open = async (keyspace: string, locality?: ConnectOptions['locality']): Promise<SkerryClient> => {
    const client = await SkerryClient.connect({ ...cluster.connection, keyspace, locality });
    clients.push(client);
    return client;
  };
  try {
    await createKeyspace(cluster, 'local', 1);
    await createKeyspace(cluster, 'remote', 2);
    const [local, writer] = [await open('local'), await open('remote')];
    const keys = Array.from({ length: writers }, (_, at) => `a${at}`);
    await Promise.all([local, writer].flatMap((client) => keys.map((key) => client.set(key, value))));
    const labelled = await open('remote', { host: 'h1' });
    const readers: Reader[] = [
      { name: baseline, client: local, options: {} },
      { name: 'bounded, with locality', client: labelled, options: { maxStaleness: bound } },
      { name: 'bounded, by round trips', client: await open('remote'), options: { maxStaleness: bound } },
    ];
    await measure(readers, keys, 2_000);
    for (const consistency of ['linearizable', 'follower'] as const) {
      const reader = { name: `${consistency}, remote leader`, client: labelled, options: { consistency } };
      const [figures = {}] = await measure([reader], keys, remoteSamples * distance);
      report.add(reader.name, figures);
    }
    for (const load of loads) {
      for (let round = 0; round < runs; round++) {
        const stopWrites = startWrites(writer, load === 'no writes' ? [] : keys, load === 'cross-shard writes');
        const results = await measure(readers, keys, seconds * 1_000);
        const rate = { 'writes /s': (await stopWrites()) / seconds };
        readers.forEach(({ name }, at) => report.add(`${load}: ${name}`, { ...results[at], ...rate }));
      }
      noteRatios(report, load, readers);
    }
  } finally {
    for (const client of clients) client.close();
    await cluster.stop();
  }
});

/** Creates two shards, and waits until the given store leads both. */
function createKeyspace(cluster: LocalCluster, name: string, storeId: number): Promise<void> {
  return cluster.withAdmin(async (admin) => {
    const policy = PlacementPolicy.create({ voters: 3, leaderOn: [{ key: 'host', values: [`h${storeId}`] }] });
    await admin.createKeyspace(name, { splitKeys: ['m'], policy, wait: true });
    for (const untilMs = performance.now() + leaderWaitMs; performance.now() < untilMs;) {
      let isSettled = true;
      for await (const { route } of admin.listShards(name)) isSettled &&= route?.leaderStoreId === storeId;
      if (isSettled) return;
      await pause(100);
    }
    throw new Error(`store ${storeId} does not lead the keyspace ${name} after ${leaderWaitMs} ms`);
  });
}

/** Keeps writing each key. Returns a function that stops the writes and counts them. */
function startWrites(client: SkerryClient, keys: readonly string[], spansShards: boolean): () => Promise<number> {
  let isStopped = false;
  let count = 0;
  const write = async (key: string): Promise<void> => {
    const written = spansShards ? [key, `z${key}`] : [key];
    for (; !isStopped; count++) {
      // The order alternates, so that the keys that are read get locks whichever shard is the primary.
      await client.write({ mutations: written.reverse().map((one) => ({ type: 'set', key: one, value })) });
    }
  };
  const done = Promise.all(keys.map(write));
  return async () => {
    isStopped = true;
    await done;
    return count;
  };
}

async function measure(readers: readonly Reader[], keys: readonly string[], durationMs: number): Promise<Figures[]> {
  const samples = readers.map((): number[] => []);
  for (let turn = 0, untilMs = performance.now() + durationMs; performance.now() < untilMs; turn++) {
    // The first read after a pause is slower, so each reader takes that place in turn.
    for (let step = 0; step < readers.length; step++) {
      const at = (turn + step) % readers.length;
      const { client, options } = must(readers[at], 'a reader');
      // The readers take different keys, so that none of them fills the cache for another.
      const key = must(keys[(turn * readers.length + at) % keys.length], 'a key');
      const startMs = performance.now();
      if ((await client.get(key, options)) === null) throw new Error(`${key} is missing`);
      samples[at]?.push(performance.now() - startMs);
    }
    await pause(2);
  }
  return samples.map((tookMs) => {
    tookMs.sort((a, b) => a - b);
    const percentile = (share: number): number => tookMs[Math.floor(share * tookMs.length)] ?? NaN;
    return { 'p50 ms': percentile(0.5), 'p99 ms': percentile(0.99), reads: tookMs.length };
  });
}

function noteRatios(report: Report, load: string, readers: readonly Reader[]): void {
  for (const { name } of readers.filter((reader) => reader.name !== baseline)) {
    const ratio = report.ratio(`${load}: ${name}`, `${load}: ${baseline}`, 'p50 ms');
    report.note(`${load}: ${name}: ${showSpread(ratio, 2)} times the median of a local leader (goal: at most 2)`);
  }
}
