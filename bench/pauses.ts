import { must } from '../src/base/assert.js';
import type { AdminClient, SkerryClient, RouteInfo } from '../src/client/index.js';
import { BenchCluster, keyspace, pause } from './support/bench_cluster.js';
import { CallLog } from './support/call_log.js';
import { repeat } from './support/drive.js';
import { GrowingData } from './support/growing_data.js';
import type { Figures } from './support/report.js';
import { workload } from './support/workload.js';

const specs = {
  mb: { kind: 'integer', about: 'megabytes in the shard', default: 16, min: 1, max: 10_000 },
  rounds: { kind: 'integer', about: 'repetitions of each change', default: 7, min: 1, max: 1_000 },
  warmup: { kind: 'number', about: 'seconds of puts before the first round', default: 10, min: 0, max: 3_600 },
} as const;

const valueBytes = 256;
/** The prefixes of the keys in the two halves of the shard. The second is the split key. */
const halves = ['left', 'right'] as const;
/** The writers continue this long after a change, because a client learns of it only from a later call. */
const aftermathMs = 1_000;

type Change = (admin: AdminClient, routes: readonly RouteInfo[]) => Promise<unknown>;

/** The changes of a round, which starts and ends with one shard. */
const changes: Readonly<Record<string, Change>> = {
  'no change': () => Promise.resolve(),
  split: (admin, [whole]) => admin.splitShard({ shardId: getShardId(whole), splitKey: halves[1], wait: true }),
  merge: (admin, [left, right]) =>
    admin.mergeShards({ shardId: getShardId(right), targetShardId: getShardId(left), wait: true }),
  'follower move': (admin, [whole]) => move(admin, must(whole, 'a route'), 'follower'),
  'leader move': (admin, [whole]) => move(admin, must(whole, 'a route'), 'leader'),
};

/**
 * `npm run bench -- pauses` splits a shard, merges it again and moves its replicas among four stores. Each
 * half of the shard has a writer that awaits one put after the other, so its longest put is its pause. The
 * writers have separate clients, so that neither learns a route from the other.
 */
export const run = workload('pauses', specs, async ({ mb, rounds, warmup }, report) => {
  await using cluster = await BenchCluster.start({ stores: 4 });
  await cluster.local.withAdmin(async (admin) => {
    await admin.setSettings({ 'pause.balancing': true, 'pause.splits': true, 'pause.merges': true });
    await cluster.createKeyspace({});
    const rows = Math.ceil((mb * 1e6) / valueBytes / halves.length);
    const writers = await Promise.all(halves.map(async (half) => fillHalf(await cluster.connect(), half, rows)));
    await measureChange(writers, () => pause(warmup * 1_000));
    for (let round = 0; round < rounds; round++) {
      for (const [name, change] of Object.entries(changes)) {
        const routes = await listRoutes(admin);
        report.add(name, await measureChange(writers, () => change(admin, routes)));
      }
    }
  });
  const failed = Object.keys(changes).flatMap((name) => report.values(name, 'failed puts'));
  report.add('all rounds', { 'failed puts': failed.reduce((a, b) => a + b) });
});

interface Writer {
  readonly half: string;
  readonly put: () => Promise<unknown>;
}

async function fillHalf(client: SkerryClient, half: string, rows: number): Promise<Writer> {
  const data = new GrowingData(rows, valueBytes, true);
  await repeat(rows, 64, () => client.set(`${half}/${data.nextKey()}`, data.value()));
  return { half, put: () => client.set(`${half}/${data.randomLoadedKey()}`, data.value()) };
}

async function measureChange(writers: readonly Writer[], change: () => Promise<unknown>): Promise<Figures> {
  const stop = new AbortController();
  const startMs = performance.now();
  const writing = writers.map(async ({ half, put }) => {
    const log = new CallLog();
    while (!stop.signal.aborted) await log.record(put);
    return { half, ...log.summarize({ startMs, endMs: Infinity }) };
  });
  const figures: Record<string, number> = {};
  try {
    await change();
    figures['duration ms'] = performance.now() - startMs;
    await pause(aftermathMs);
  } finally {
    stop.abort();
  }
  const summaries = await Promise.all(writing);
  for (const { half, longestMs } of summaries) figures[`longest ${half} put ms`] = longestMs;
  return { ...figures, 'failed puts': summaries.reduce((sum, { failed }) => sum + failed, 0) };
}

/** Moves a replica to the store that has none. */
async function move(admin: AdminClient, route: RouteInfo, role: 'leader' | 'follower'): Promise<void> {
  const { shardId, replicas } = must(route.shard, 'a shard');
  const from = replicas.find(({ storeId }) => (storeId === route.leaderStoreId) === (role === 'leader'));
  const to = (await admin.listStores()).find((store) => replicas.every(({ storeId }) => storeId !== store.storeId));
  await admin.moveReplica({
    shardId,
    fromStoreId: must(from, `a ${role}`).storeId,
    toStoreId: must(to, 'a store without a replica').storeId,
    wait: true,
  });
}

/** Returns the routes of the keyspace in key order. */
async function listRoutes(admin: AdminClient): Promise<RouteInfo[]> {
  const routes: RouteInfo[] = [];
  for await (const { route } of admin.listShards(keyspace)) routes.push(must(route, 'a route'));
  return routes.sort((a, b) => Buffer.compare(must(a.shard, 'a shard').startKey, must(b.shard, 'a shard').startKey));
}

function getShardId(route: RouteInfo | undefined): number {
  return must(route?.shard, 'a shard').shardId;
}
