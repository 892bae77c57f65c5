import type { AdminClient } from '../src/client/index.js';
import { must } from '../src/base/assert.js';
import { BenchCluster, keyspace, pause } from './support/bench_cluster.js';
import { keepRate, type LoadOutcome } from './support/drive.js';
import { heavyLoadNames, MemoryLoads, copiedKeyspace } from './support/memory_loads.js';
import { peakRssBytes, rssBytes } from './support/process_meters.js';
import { readMetricsPage, scrape } from './support/prometheus_text.js';
import { formatTable } from './support/report.js';
import { parseSelection, workload } from './support/workload.js';

const MiB = 2 ** 20;
const sampleMs = 500;

const specs = {
  mib: { kind: 'integer', about: 'memory_bytes of each store, in MiB', default: 1_024, min: 256, max: 1_048_576 },
  seconds: { kind: 'number', about: 'seconds of the loads', default: 48, min: 1, max: 86_400 },
  replicas: { kind: 'integer', about: 'replicas of each shard', default: 3, min: 1, max: 3 },
  only: { kind: 'text', about: 'the heavy loads to run', default: heavyLoadNames.join(',') },
} as const;

/**
 * `npm run bench -- memory` runs all loads that take much memory together, against the first store, which
 * leads the shards and receives one snapshot after another. It reports the peak resident memory of the
 * stores, the peak of each account, and how light clients fare meanwhile.
 */
export const run = workload('memory', specs, async ({ mib, seconds, replicas, only }, report) => {
  const names = parseSelection('only', only, heavyLoadNames);
  await using cluster = await BenchCluster.start({
    stores: replicas,
    redis: true,
    storeFlags: ['--memory-bytes', `${mib}MiB`],
  });
  const { pid, ready } = must(cluster.local.stores[0], 'the first store');
  await cluster.createKeyspace({
    replicas,
    splitKeys: ['large/4', 'light/', 'scan/', 'transaction/'].map((key) => Buffer.from(key)),
  });
  await cluster.local.withAdmin(async (admin) => {
    await admin.createKeyspace(copiedKeyspace, { shards: 1, replicas: 1, wait: true });
    await admin.setSettings({ 'pause.balancing': '24h' });
    if (replicas === 1) await cluster.local.addStore();
    await gatherLeaders(admin, must(ready.storeId, 'a store id'));
    using loads = await MemoryLoads.prepare(cluster, admin);
    const beforeBytes = rssBytes(pid);
    const all = [...loads.light, ...names.flatMap((name) => loads.heavy[name])];
    const [accounts, ...outcomes] = await Promise.all([
      sampleAccounts(ready.metrics ?? '', seconds).finally(() => {
        console.log(`the loads are finishing; store 1 has peaked at ${(peakRssBytes(pid) / MiB).toFixed(0)} MiB`);
      }),
      ...all.map(
        async ({ name, callers, perSecond, call }) =>
          [name, await keepRate(perSecond, seconds, call, { outstandingMax: callers })] as const,
      ),
    ]);
    const peaks = cluster.local.stores.map((store) => peakRssBytes(store.pid) / MiB);
    report.add('resident memory', {
      'budget MiB': mib,
      'snapshots received': (await scrape(ready.metrics ?? '')).get('skerry_snapshots_received_total') ?? 0,
      'before the loads MiB': beforeBytes / MiB,
      ...Object.fromEntries(peaks.map((peak, at) => [`peak of store ${at + 1} MiB`, peak])),
    });
    report.add('peaks of the accounts of store 1, MiB', accounts);
    report.note(formatOutcomes(outcomes));
    for (const [name, { failures }] of outcomes) {
      for (const [failure, count] of failures) report.note(`${name}: ${count} x ${failure}`);
    }
  });
});

async function gatherLeaders(admin: AdminClient, storeId: number): Promise<void> {
  for await (const { route } of admin.listShards(keyspace)) {
    const { shardId, replicas } = must(route?.shard, 'a shard');
    const isVoter = replicas.some((one) => one.storeId === storeId && one.role === 'voter');
    if (!isVoter) throw new Error(`shard ${shardId} has no voter on store ${storeId}`);
    if (route?.leaderStoreId !== storeId) await admin.transferLeader({ shardId, storeId, wait: true });
  }
}

/** Returns the largest size that each account had in any sample, in MiB. */
async function sampleAccounts(address: string, seconds: number): Promise<Record<string, number>> {
  const peaks: Record<string, number> = {};
  for (const endMs = performance.now() + seconds * 1_000; performance.now() < endMs;) {
    await pause(sampleMs);
    const page = await readMetricsPage(address);
    for (const [, name = '', bytes] of page.matchAll(/^skerry_memory_account_bytes\{.*account="(\w+)".*\} (\S+)$/gm)) {
      peaks[name] = Math.max(peaks[name] ?? 0, Number(bytes) / MiB);
    }
  }
  return peaks;
}

function formatOutcomes(outcomes: readonly (readonly [string, LoadOutcome])[]): string {
  const rows = outcomes.map(([name, { done, errors, latency }]) => {
    const failed = [...errors.values()].reduce((sum, count) => sum + count, 0);
    const latencies = [50, 99].map((percent) => (latency.percentile(percent) / 1_000).toFixed(0));
    return [name, String(done), String(failed), ...latencies];
  });
  return formatTable([['load', 'succeeded', 'failed', 'p50 ms', 'p99 ms'], ...rows]);
}
