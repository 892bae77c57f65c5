import type { Steps } from '../paced_work.js';
import { IdMap } from '../state/id_map.js';

/** The leader of a shard, as its store or the placement leader reported it. */
export interface ShardLeader {
  readonly leaderReplicaId: number;
  readonly leaderStoreId: number;
  readonly term: number;
}

/** Shard leaders, indexed by shard and by store. A report with an older term is ignored. */
export class LeaderTable {
  readonly #byShard = new IdMap<ShardLeader>();
  readonly #byStore = new Map<number, Set<number>>();

  get(shardId: number): ShardLeader | undefined {
    return this.#byShard.get(shardId);
  }

  /** Shards that the store leads. */
  ledBy(storeId: number): ReadonlySet<number> {
    return this.#byStore.get(storeId) ?? noShards;
  }

  countOn(storeId: number): number {
    return this.#byStore.get(storeId)?.size ?? 0;
  }

  /** Returns true if the entry changed. A leaderReplicaId of 0 means that no leader is known. */
  set(shardId: number, leadership: ShardLeader): boolean {
    const before = this.#byShard.get(shardId);
    if (before !== undefined && leadership.term < before.term) return false;
    if (
      before?.term === leadership.term &&
      before.leaderReplicaId === leadership.leaderReplicaId &&
      before.leaderStoreId === leadership.leaderStoreId
    ) {
      return false;
    }
    this.#unlink(shardId, before);
    this.#byShard.set(shardId, leadership);
    if (leadership.leaderStoreId !== 0) this.#link(shardId, leadership.leaderStoreId);
    return true;
  }

  /** Records that the store no longer leads the shard. Returns true if it was the known leader. */
  resign(shardId: number, storeId: number): boolean {
    const before = this.#byShard.get(shardId);
    if (before?.leaderStoreId !== storeId) return false;
    this.#unlink(shardId, before);
    this.#byShard.set(shardId, { leaderReplicaId: 0, leaderStoreId: 0, term: before.term });
    return true;
  }

  forget(shardId: number): void {
    this.#unlink(shardId, this.#byShard.get(shardId));
    this.#byShard.delete(shardId);
  }

  get size(): number {
    return this.#byShard.size;
  }

  /** A follower learns new leaders from the placement leader's routes, which do not report deleted shards. */
  *forgetDeleted(isDeleted: (shardId: number) => boolean): Steps {
    for (const shardId of this.#byShard.keys()) {
      if (isDeleted(shardId)) this.forget(shardId);
      yield 1;
    }
  }

  #link(shardId: number, storeId: number): void {
    let led = this.#byStore.get(storeId);
    if (led === undefined) this.#byStore.set(storeId, (led = new Set()));
    led.add(shardId);
  }

  #unlink(shardId: number, leadership: ShardLeader | undefined): void {
    if (leadership !== undefined) this.#byStore.get(leadership.leaderStoreId)?.delete(shardId);
  }
}

const noShards: ReadonlySet<number> = new Set();
