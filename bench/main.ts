import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { UsageError, type Workload } from './support/workload.js';

/**
 * The entry point of the benchmarks: `npm run bench -- WORKLOAD [options]`. A workload prints a description
 * of the machine, the median and range of each figure, and ratios to a baseline measured in the same run.
 * Performance is measured here and never asserted in tests. Set TMPDIR to choose the disk.
 */
const workloads: Readonly<Record<string, string>> = {
  survey: 'the CPU time per item of every feature, at two sizes and compared with another revision',
  compare: 'puts, gets, checked writes and transactions compared with etcd and dragonboat',
  gateway: 'the CPU time of unary calls, compared with another revision',
  application: 'contention, transactions and YCSB through connect()',
  fairness: 'the shares of services in TypeScript, Go and Python that update one key',
  put: 'durable puts through the byte-level client',
  get: 'linearizable gets through the byte-level client',
  'local-reads': 'reads with a staleness bound while the leader is far away',
  lease: 'puts with a TTL',
  transaction: 'conditional writes of two keys',
  atomic: 'atomic writes within one shard and across two',
  collections: 'the writes of a collection compared with handwritten indexes, and the build of an index',
  redis: 'Redis commands compared with a Valkey server that syncs every write',
  groups: 'the cost of active and idle shards',
  quorum: 'the CPU time of a confirmed get, and the longest call after a kill or a freeze, compared with etcd',
  failover: 'the time from kill -9 of a store until all shards accept writes',
  'slow-store': 'one store with a slow disk, network or CPU, compared with etcd',
  'slow-disk': 'reads and conditional writes of a store with 1 ms per disk read',
  rebalance: 'adding, draining or replacing a store, under a steady load',
  pauses: 'the longest put during a split, a merge and a move',
  growth: 'throughput, latency, memory and restart time as a store fills',
  'large-values': 'CPU time, written bytes and disk space by engine settings, compared with another revision',
  memory: "a store's peak memory under all loads that take much of it",
  overload: 'three times the load that the cluster can sustain',
  watch: 'the delay of watch events and the cost of idle watches',
  history: 'puts with the change log, and the delay of feeds',
  mirror: 'the lag of a standby cluster, and what its mirror costs the source',
  backup: 'backup throughput and its effect on puts',
  soak: 'memory, latency and disk usage over time',
  embedded: 'open() compared with the smallest cluster, classic-level and better-sqlite3',
  placement_scale: 'the stalls of placement with 500 modelled stores and 1,000,000 shards',
  scheduling: 'the data that the planner copies when stores and zones come and go, and how it spreads load',
  planning: "the planner's CPU time with 100,000 shards",
  hot_range: 'the time until the load of one shard has spread over stores with equal CPU limits',
  snapshot: 'the transfer of a shard between two processes',
  report: 'runs some of the above and generates docs/benchmarks.md',
};

const [name = '', ...args] = process.argv.slice(2);
if (!Object.hasOwn(workloads, name)) {
  console.error(`usage: npm run bench -- WORKLOAD [options]\n`);
  for (const [key, about] of Object.entries(workloads)) console.error(`  ${key.padEnd(14)} ${about}`);
  process.exit(2);
}

// Every server and load generator registers an exit handler that kills it.
process.setMaxListeners(64);

/** All temporary files go into one directory, so that an interrupted run can remove them all. */
const temporary = mkdtempSync(join(tmpdir(), 'skerry-bench-'));
process.env['TMPDIR'] = temporary;
const remove = (): void => rmSync(temporary, { recursive: true, force: true, maxRetries: 20, retryDelay: 50 });
for (const signal of ['SIGINT', 'SIGTERM'] as const) {
  process.once(signal, () => {
    // Registered last, so that it runs after the exit handlers that kill the servers.
    process.once('exit', remove);
    process.exit(signal === 'SIGINT' ? 130 : 143);
  });
}

try {
  // Each workload is in the file of the same name.
  const { run } = (await import(`./${name.replaceAll('-', '_')}.js`)) as { readonly run: Workload };
  await run(args);
} catch (error) {
  if (!(error instanceof UsageError)) throw error;
  console.error(error.message);
  process.exitCode = 2;
} finally {
  remove();
}
