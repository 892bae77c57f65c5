import { balanceTolerance } from '../../placement/planning/schedulers/scheduler.js';
import type { AdminClient } from '../../src/client/index.js';
import { keyspace } from './bench_cluster.js';

interface ShardLocation {
  readonly stores: readonly number[];
  readonly leader: number;
  readonly isMoving: boolean;
  /** Increases by one with each configuration change of the shard. */
  readonly confVer: number;
}

/** A move takes three configuration changes: add a learner, enter the joint configuration, and leave it. */
const changesPerMove = 3;

/** A snapshot of the locations of the keyspace's replicas and leaders. */
export class ReplicaMap {
  readonly #shards: ReadonlyMap<number, ShardLocation>;
  /** The stores that should hold a share of the replicas. */
  readonly #stores: readonly number[];
  readonly hasSlowStore: boolean;

  private constructor(shards: ReadonlyMap<number, ShardLocation>, stores: readonly number[], hasSlowStore: boolean) {
    this.hasSlowStore = hasSlowStore;
    this.#shards = shards;
    this.#stores = stores;
  }

  static async read(admin: AdminClient): Promise<ReplicaMap> {
    const shards = new Map<number, ShardLocation>();
    for await (const { route } of admin.listShards(keyspace)) {
      const { shardId = 0, replicas = [], epoch } = route?.shard ?? {};
      const isMoving = replicas.some((r) => r.role !== 'voter');
      const stores = replicas.map((r) => r.storeId);
      shards.set(shardId, { stores, isMoving, leader: route?.leaderStoreId ?? 0, confVer: epoch?.confVer ?? 0 });
    }
    const up = (await admin.listStores()).filter((store) => store.state === 'up');
    return new ReplicaMap(
      shards,
      up.map((store) => store.storeId),
      up.some((store) => store.slowCause !== undefined),
    );
  }

  /** Whether the stores' numbers of leaders differ by at most one more than the balancer tolerates. */
  get areLeadersBalanced(): boolean {
    const counts = this.#count((shard) => [shard.leader]);
    const leaders = this.#stores.map((storeId) => counts.get(storeId) ?? 0);
    return Math.max(...leaders) - Math.min(...leaders) <= 1 + balanceTolerance(this.#shards.size / leaders.length);
  }

  /** Whether a move is in progress, or has ended since `before`. */
  hasMovedSince(before: ReplicaMap): boolean {
    return [...this.#shards].some(
      ([id, { isMoving, confVer }]) => isMoving || before.#shards.get(id)?.confVer !== confVer,
    );
  }

  hasNewLeaderSince(before: ReplicaMap): boolean {
    return [...this.#shards].some(([shardId, { leader }]) => before.#shards.get(shardId)?.leader !== leader);
  }

  /** Reports the moves since `before` and the balance of this snapshot. No move may be in progress. */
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
