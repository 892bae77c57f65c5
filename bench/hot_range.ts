import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { must } from '../src/base/assert.js';
import { SkerryClient } from '../src/client/index.js';
import { type LocalCluster, startLocalCluster } from '../src/tools/local_cluster/local_cluster.js';
import { keepOutstanding, repeat } from './support/drive.js';
import { writableMsMax } from './support/limits.js';
import { scrape } from './support/prometheus_text.js';
import { workload } from './support/workload.js';

const specs = {
  stores: { kind: 'integer', about: 'stores', default: 3, min: 3, max: 64 },
  share: { kind: 'number', about: 'cores that a store may use', default: 0.1, min: 0.05, max: 0.95 },
  callers: { kind: 'integer', about: 'concurrent callers', default: 2_048, min: 1, max: 100_000 },
  seconds: { kind: 'integer', about: 'duration of the load', default: 90, min: 10, max: 3_600 },
} as const;

const keyspace = 'bench';
const periodS = 10;
const cycleMs = 100;
const keys = Array.from({ length: 10_000 }, (_, at) => Buffer.from(`key-${at}`));

/** Imitates a container's CPU quota for the main threads, which needs no privileges. */
const limiterScript = `
  const { readFileSync } = require('node:fs');
  const { pids, quotaMs, cycleMs, state } = require('node:worker_threads').workerData;
  const readUsedMs = (pid) => parseInt(readFileSync('/proc/' + pid + '/schedstat', 'latin1')) / 1e6;
  const stores = pids.map((pid) => ({ pid, allowedMs: readUsedMs(pid) }));
  while (Atomics.load(state, 0) === 0) {
    for (const store of stores) store.allowedMs = Math.min(store.allowedMs, readUsedMs(store.pid)) + quotaMs;
    const stopped = new Set();
    for (const endMs = performance.now() + cycleMs; performance.now() < endMs; Atomics.wait(state, 0, 0, 2)) {
      for (const { pid } of stores.filter(({ pid, allowedMs }) => readUsedMs(pid) > allowedMs)) {
        stopped.add(pid);
        process.kill(pid, 'SIGSTOP');
      }
    }
    for (const pid of stopped) process.kill(pid, 'SIGCONT');
  }`;

/**
 * `npm run bench -- hot_range` saturates the only shard of a new keyspace with gets, and reports every ten
 * seconds how they are spread over the stores. The stores have default settings, and equal limits on their CPU time.
 */
export const run = workload('hot_range', specs, async ({ stores, share, callers, seconds }, report) => {
  const cluster = await startLocalCluster({ stores });
  try {
    await cluster.withAdmin(async (admin) => {
      await admin.createKeyspace(keyspace, { wait: true });
      await admin.setSettings({ 'pause.splits': true });
    });
    const client = await SkerryClient.connect({ ...cluster.connection, keyspace, timeoutMs: writableMsMax });
    try {
      await repeat(keys.length, 256, (at) => client.set(must(keys[at], 'a key'), 'value'));
      await cluster.withAdmin((admin) => admin.setSettings({ 'pause.splits': null }));
      await using limits = new AsyncDisposableStack();
      limits.use(limitCpu(cluster, share));
      const get = (): Promise<unknown> => client.get(must(keys[Math.floor(Math.random() * keys.length)], 'a key'));
      for (let elapsedS = periodS; elapsedS <= seconds; elapsedS += periodS) {
        const before = await countReads(cluster);
        const { done, errors } = await keepOutstanding(callers, periodS, get);
        const reads = (await countReads(cluster)).map((count, at) => count - (before[at] ?? 0));
        const mean = reads.reduce((sum, count) => sum + count, 0) / stores;
        report.add(`after ${elapsedS} s`, {
          'stores with half of an even share': reads.filter((count) => count >= mean / 2).length,
          'busiest store / mean': Math.max(...reads) / mean,
          'gets per s': done / periodS,
          errors: [...errors.values()].reduce((sum, count) => sum + count, 0),
        });
      }
    } finally {
      client.close();
    }
  } finally {
    await cluster.stop();
  }
});

function limitCpu({ stores }: LocalCluster, share: number): AsyncDisposable {
  const state = new Int32Array(new SharedArrayBuffer(4));
  const workerData = {
    pids: stores.map(({ pid }) => pid),
    quotaMs: share * cycleMs,
    cycleMs,
    state,
  };
  const exited = once(new Worker(limiterScript, { eval: true, workerData }), 'exit');
  return {
    [Symbol.asyncDispose]: async () => {
      Atomics.store(state, 0, 1);
      await exited;
    },
  };
}

async function countReads(cluster: LocalCluster): Promise<number[]> {
  const pages = await Promise.all(cluster.stores.map((store) => scrape(store.ready.metrics ?? '')));
  return pages.map((page) => must(page.get('skerry_reads_total'), 'the metric of reads'));
}
