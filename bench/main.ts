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
  put: 'durable puts through a local cluster',
  get: 'linearizable gets from a local cluster',
  lease: 'entries that expire by themselves, beside etcd',
  transaction: 'transactions, beside etcd',
  atomic: 'atomic writes in one shard and in two',
  redis: 'Redis clients, beside one synced Redis',
  groups: 'what active and idle shards cost',
  failover: 'kill -9 of a store, until all shards take writes',
  rebalance: 'a store comes, another is drained',
  restart: 'start of a store with many shards',
  mixed: 'YCSB A to F on a local cluster',
  overload: 'three times what a local cluster sustains',
  watch: 'how soon changes are told, and idle watches',
  expiry: 'puts while very much expires',
  backup: 'saving a cluster, and what puts notice of it',
  soak: 'memory, latency and disk over time',
  raftlog: 'the Raft log alone',
  'raft-core': 'the Raft core alone, without I/O',
  multiraft: 'many groups on three hosts, without I/O',
  engine: 'the KV engine alone',
  bindings: 'the two production bindings of RocksDB, side by side',
  placement: 'placement decisions, without I/O',
  'peer-frames': 'what a frame between two hosts costs',
  handshake: 'how long TLS handshakes hold up a store',
  snapshot: 'a shard from one process to another',
  install: 'size of the packages, start of a cluster in a test',
  report: 'some of the above; makes docs/benchmarks.md',
};

const [name = '', ...args] = process.argv.slice(2);
if (!Object.hasOwn(workloads, name)) {
  console.error(`usage: npm run bench -- WORKLOAD [options]\n`);
  for (const [key, about] of Object.entries(workloads)) console.error(`  ${key.padEnd(12)} ${about}`);
  process.exit(2);
}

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
  const { run } = (await import(`./${name.replace('-', '_')}.js`)) as { readonly run: Workload };
  await run(args);
} catch (error) {
  if (!(error instanceof UsageError)) throw error;
  console.error(error.message);
  process.exitCode = 2;
} finally {
  remove();
}
