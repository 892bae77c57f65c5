import { type SkerryClient, SkerryError, type RouteInfo } from '../src/client/index.js';
import { BenchCluster, keyspace, pause } from './support/bench_cluster.js';
import { retryMs, signalMs, writableMsMax } from './support/limits.js';
import type { ServerProcess } from '../src/tools/local_cluster/server_process.js';
import { growth } from './support/drive.js';
import { type OptionsOf, UsageError, workload } from './support/workload.js';
import { scrape } from './support/prometheus_text.js';
import { keyPerShard } from './support/shard_keys.js';

const specs = {
  shards: { kind: 'integer', about: 'shards', default: 10_000, min: 3, max: 16_384 },
  runs: { kind: 'integer', about: 'faults, each on the next store', default: 3, min: 1, max: 1_000 },
  stall: { kind: 'number', about: 'seconds of SIGSTOP instead of a kill', default: 0, min: 0, max: 600 },
  'held-disk': { kind: 'number', about: 'seconds of a disk stall instead of a kill', default: 0, min: 0, max: 600 },
} as const;

/** A fault that is injected into a store and later removed. */
interface Fault {
  /** The Node.js options that the stores need for this fault. */
  readonly nodeOptions: string;
  begin(store: ServerProcess): Promise<void>;
  /** `startMs` is the value of performance.now() when the fault began. */
  end(store: ServerProcess, startMs: number): Promise<void>;
}

const killed: Fault = { nodeOptions: '', begin: (store) => store.kill(), end: (store) => store.start() };

/** Returns a fault that starts with one signal and ends with another after `seconds`. */
function temporaryFault(seconds: number, begin: NodeJS.Signals, end: NodeJS.Signals, nodeOptions = ''): Fault {
  return {
    nodeOptions,
    begin: async (store) => {
      process.kill(store.pid, begin);
      await pause(signalMs);
    },
    end: async (store, startMs) => {
      await pause(Math.max(0, startMs + seconds * 1_000 - performance.now()));
      process.kill(store.pid, end);
    },
  };
}

function chooseFault(options: OptionsOf<typeof specs>): Fault {
  const { stall, 'held-disk': heldDisk } = options;
  if (stall > 0 && heldDisk > 0) throw new UsageError('--stall and --held-disk cannot be used together');
  if (stall > 0) return temporaryFault(stall, 'SIGSTOP', 'SIGCONT');
  if (heldDisk === 0) return killed;
  const module = new URL('./support/stalled_disk.js', import.meta.url).href;
  return temporaryFault(heldDisk, 'SIGUSR2', 'SIGUSR2', `--import=${module}`);
}

/**
 * `npm run bench -- failover --shards 10000` kills (SIGKILL) a store that leads a third of the shards, all of
 * them idle, and then writes to every shard concurrently. It reports the time from the kill until 99% and
 * 100% of the writes have succeeded. Instead of killing the store, `--stall 10` pauses it (SIGSTOP) for 10
 * seconds, and `--held-disk 10` stalls its disk writes and syncs for 10 seconds.
 */
export const run = workload('failover', specs, async (options, report) => {
  const { shards, runs } = options;
  const fault = chooseFault(options);
  await using cluster = await BenchCluster.start({ nodeOptions: fault.nodeOptions });
  await cluster.createKeyspace({ shards });
  const client = await cluster.connect({ timeoutMs: writableMsMax, inFlightOps: 65_536 });
  const keys = keyPerShard(shards);
  for (let run = 0; run < runs; run++) {
    report.add(`${shards} shards`, await measureFailover(cluster, client, keys, run % 3, fault));
  }
});

async function measureFailover(
  cluster: BenchCluster,
  client: SkerryClient,
  keys: readonly string[],
  victim: number,
  fault: Fault,
): Promise<Record<string, number>> {
  // Fill the route cache and use every shard once, then wait until all shards hibernate.
  await writeAll(client, keys, performance.now());
  await cluster.waitUntilIdle();
  const leaders = await leaderStores(cluster);
  const store = cluster.local.stores[victim];
  if (store === undefined) throw new Error('the cluster must have three stores');
  const others = cluster.local.stores.filter((other) => other !== store);
  const baselineMs = Math.max(...(await writeAll(client, keys, performance.now())));
  await cluster.waitUntilIdle();
  const [before, electionsBefore] = [await cluster.counters(), await countElections(others)];
  const startMs = performance.now();
  await fault.begin(store);
  const times = await writeAll(client, keys, startMs);
  const [after, electionsAfter] = [await cluster.counters(), await countElections(others)];
  await fault.end(store, startMs);
  await pause(1_000);
  const wasLed = (at: number): boolean => leaders[at] === store.ready.storeId;
  const led = times.filter((_, at) => wasLed(at));
  const notLed = times.filter((_, at) => !wasLed(at));
  const grown = growth(before, after);
  const cpu = [1, 2, 3].filter((n) => n !== victim + 1).map((n) => grown(`CPU store ${n}`));
  return {
    '99% of shards writable s': secondsAt(times, 0.99),
    'all shards writable s': secondsAt(times, 1),
    'half of the shards writable s': secondsAt(times, 0.5),
    'shards that the store led': led.length,
    'half of its shards writable s': secondsAt(led, 0.5),
    '99% of its shards writable s': secondsAt(led, 0.99),
    '99% of other shards writable s': secondsAt(notLed, 0.99),
    'all writes without a fault s': baselineMs / 1_000,
    'elections started': electionsAfter - electionsBefore,
    'CPU of the other stores s': cpu.reduce((sum, seconds) => sum + seconds, 0),
    'CPU client s': grown('CPU client'),
  };
}

/** Returns the `share` quantile of `times`, converted from milliseconds to seconds. */
function secondsAt(times: readonly number[], share: number): number {
  const sorted = [...times].sort((a, b) => a - b);
  return (sorted[Math.ceil(sorted.length * share) - 1] ?? NaN) / 1_000;
}

/**
 * Writes all keys concurrently. Returns when each write was acknowledged, in milliseconds since `sinceMs`.
 */
function writeAll(client: SkerryClient, keys: readonly string[], sinceMs: number): Promise<number[]> {
  return Promise.all(
    keys.map(async (key) => {
      await setWithRetries(client, key);
      return performance.now() - sinceMs;
    }),
  );
}

/** Writes a key and retries on retryable errors. The backoff counts towards the measured time. */
async function setWithRetries(client: SkerryClient, key: string): Promise<void> {
  for (;;) {
    try {
      await client.set(key, 'x');
      return;
    } catch (error) {
      if (!(error instanceof SkerryError) || !error.retryable) throw error;
      const hintMs = error.details['retryAfterMs'];
      await pause(typeof hintMs === 'number' ? hintMs : retryMs);
    }
  }
}

/** Returns the store id of each shard's leader, in key order. */
function leaderStores(cluster: BenchCluster): Promise<number[]> {
  return cluster.local.withAdmin(async (admin) => {
    const routes: RouteInfo[] = [];
    for await (const { route } of admin.listShards(keyspace)) if (route !== undefined) routes.push(route);
    const startOf = ({ shard }: RouteInfo): Uint8Array => shard?.startKey ?? Buffer.alloc(0);
    routes.sort((a, b) => Buffer.compare(startOf(a), startOf(b)));
    return routes.map(({ leaderStoreId }) => leaderStoreId);
  });
}

async function countElections(stores: readonly ServerProcess[]): Promise<number> {
  const pages = await Promise.all(stores.map((store) => scrape(store.ready.metrics ?? '')));
  return pages.reduce((sum, page) => sum + (page.get('skerry_elections_started_total') ?? 0), 0);
}
