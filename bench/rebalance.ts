import type { AdminClient } from '../src/client/index.js';
import { BenchCluster, keyspace, pause } from './support/bench_cluster.js';
import { keepRate, measureLoad } from './support/drive.js';
import { placementIdleMs, rebalanceMsMax, writableMsMax } from './support/limits.js';
import { type OptionsOf, workload } from './support/workload.js';
import { keyPerShard } from './support/shard_keys.js';
import type { LocalCluster } from '../src/tools/local_cluster/local_cluster.js';
import { scrape } from './support/prometheus_text.js';
import { ReplicaRole, StoreState } from '../src/gen/skerry/v1/meta.js';

const specs = {
  shards: { kind: 'integer', about: 'shards', default: 3_000, min: 3, max: 16_384 },
  rate: { kind: 'integer', about: 'puts per second during each step', default: 100, min: 1, max: 100_000 },
  keys: { kind: 'integer', about: 'shards that receive the puts', default: 64, min: 1, max: 16_384 },
} as const;

/**
 * `npm run bench -- rebalance --shards 3000` adds a fourth store to a cluster under a light write load, waits
 * for rebalancing to finish, and then drains the first store. For each step it reports the duration, the
 * resulting balance of replicas and leaders, the number of replica moves compared with the minimum needed,
 * and the latency and errors of the writes.
 */
export const run = workload('rebalance', specs, async (options, report) => {
  await using cluster = await BenchCluster.start();
  const { local } = cluster;
  await cluster.createKeyspace({ shards: options.shards });
  await waitUntilPlacementIsIdle(local);
  await local.withAdmin(async (admin) => {
    report.add('adding a fourth store', await change(cluster, admin, options, () => local.addStore()));
    const first = local.stores[0]?.ready.storeId ?? 0;
    report.add('draining a store', await change(cluster, admin, options, () => admin.drainStore(first)));
  });
});

/** Changes the cluster, with puts running from before the change until rebalancing has finished. */
async function change(
  cluster: BenchCluster,
  admin: AdminClient,
  options: OptionsOf<typeof specs>,
  applyChange: () => Promise<unknown>,
): Promise<Record<string, number>> {
  const client = await cluster.connect({ timeoutMs: writableMsMax });
  const all = keyPerShard(options.shards);
  const stride = Math.max(1, Math.floor(all.length / options.keys));
  const keys = all.filter((_, i) => i % stride === 0);
  let next = 0;
  const put = (): Promise<unknown> => client.set(keys[next++ % keys.length] ?? '', 'x');
  const before = await ReplicaMap.read(admin);
  const startMs = performance.now();
  let finishedMs = NaN;
  const { figures } = await measureLoad(
    'put',
    () => cluster.counters(),
    async () => {
      const stopLoad = new AbortController();
      const load = keepRate(options.rate, Infinity, put, { outstandingMax: 4_096, signal: stopLoad.signal });
      await applyChange();
      finishedMs = await waitUntilPlacementIsIdle(cluster.local);
      stopLoad.abort();
      return load;
    },
  );
  const changes = (await ReplicaMap.read(admin)).changesSince(before);
  return { 'duration s': (finishedMs - startMs) / 1_000, ...changes, ...figures };
}

/**
 * Waits until no operator has run for longer than both a shard's cooldown after a transfer and the scheduler
 * interval. Returns the value of performance.now() when an operator was last seen running.
 * @throws Error if rebalancing does not finish in time
 */
async function waitUntilPlacementIsIdle(cluster: LocalCluster): Promise<number> {
  const startMs = performance.now();
  let busyMs = startMs;
  for (;;) {
    const nowMs = performance.now();
    // Only the placement leader runs operators.
    const pages = await Promise.all(cluster.placements.map((member) => scrape(member.ready.metrics ?? '')));
    const running = pages.reduce((sum, page) => sum + (page.get('skerry_placement_operators_running') ?? 0), 0);
    if (running > 0) busyMs = nowMs;
    if (nowMs - busyMs > placementIdleMs) return busyMs;
    if (nowMs - startMs > rebalanceMsMax) throw new Error(`rebalancing did not finish within ${rebalanceMsMax} ms`);
    await pause(100);
  }
}

interface ShardLocation {
  readonly stores: readonly number[];
  readonly leader: number;
  /** Increases by one with each configuration change of the shard. */
  readonly confVer: number;
}

/** A move takes three configuration changes: add a learner, enter the joint configuration, and leave it. */
const changesPerMove = 3;

/** A snapshot of the locations of the keyspace's replicas and leaders. */
class ReplicaMap {
  readonly #shards: ReadonlyMap<number, ShardLocation>;
  /** The stores that should hold a share of the replicas. */
  readonly #stores: readonly number[];

  private constructor(shards: ReadonlyMap<number, ShardLocation>, stores: readonly number[]) {
    this.#shards = shards;
    this.#stores = stores;
  }

  /** @throws Error if a shard is being moved, because the counts are valid only in a stable cluster */
  static async read(admin: AdminClient): Promise<ReplicaMap> {
    const shards = new Map<number, ShardLocation>();
    for await (const { route } of admin.listShards(keyspace)) {
      const { shardId = 0, replicas = [], epoch } = route?.shard ?? {};
      if (replicas.some((r) => r.role !== ReplicaRole.VOTER)) throw new Error(`shard ${shardId} is being moved`);
      const stores = replicas.map((r) => r.storeId);
      shards.set(shardId, { stores, leader: route?.leaderStoreId ?? 0, confVer: epoch?.confVer ?? 0 });
    }
    const up = (await admin.listStores()).filter((store) => store.state === StoreState.UP);
    return new ReplicaMap(
      shards,
      up.map((store) => store.storeId),
    );
  }

  /** Reports the moves since `before` and the balance of this snapshot. */
  changesSince(before: ReplicaMap): Record<string, number> {
    let moves = 0;
    let twice = 0;
    let leaderChanges = 0;
    for (const [shardId, now] of this.#shards) {
      const then = before.#shards.get(shardId);
      const moved = ((now.confVer - (then?.confVer ?? 0)) / changesPerMove) | 0;
      moves += moved;
      if (moved > 1) twice++;
      if (then?.leader !== now.leader) leaderChanges++;
    }
    const replicaCounts = this.#count((shard) => shard.stores);
    const countsBefore = before.#count((shard) => shard.stores);
    let least = 0;
    for (const [storeId, count] of replicaCounts) least += Math.max(0, count - (countsBefore.get(storeId) ?? 0));
    return {
      'replicas moved': moves,
      'minimum moves needed': least,
      'excess moves %': (moves / least - 1) * 100,
      'shards moved twice': twice,
      'shards with a new leader': leaderChanges,
      'max replica imbalance %': this.#maxImbalancePercent(replicaCounts),
      'max leader imbalance %': this.#maxImbalancePercent(this.#count((shard) => [shard.leader])),
    };
  }

  #count(storesOf: (shard: ShardLocation) => readonly number[]): Map<number, number> {
    const counts = new Map<number, number>();
    for (const shard of this.#shards.values())
      for (const storeId of storesOf(shard)) counts.set(storeId, (counts.get(storeId) ?? 0) + 1);
    return counts;
  }

  #maxImbalancePercent(counts: ReadonlyMap<number, number>): number {
    const total = [...counts.values()].reduce((a, b) => a + b, 0);
    const even = total / this.#stores.length;
    return Math.max(...this.#stores.map((id) => Math.abs((counts.get(id) ?? 0) - even) / even)) * 100;
  }
}
