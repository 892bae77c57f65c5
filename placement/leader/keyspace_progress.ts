import { appendTo } from '../../src/base/maps.js';
import type { StoreCommand } from '../../src/gen/skerry/v1/placement.js';
import type { ClusterView } from '../view/cluster_view.js';
import { balanceResumeMs, shardsCreatingMax, shardsPerCreateMax, commandResendMs } from '../limits.js';
import type { KeyspaceRecord, ShardRecord } from '../state/state_records.js';

interface Creation {
  /** Shards for which no create command has been sent yet. */
  readonly unannounced: Set<number>;
  /** Shards for which create commands were sent, but no leader has reported yet. */
  readonly waiting: Set<number>;
  /** When create commands were last sent, or a leader last reported. */
  progressAtMs: number;
  /** When the creation began, or a leader last reported. */
  movedAtMs: number;
}

export interface KeyspaceProgressOptions {
  readonly view: ClusterView;
  readonly send: (storeId: number, command: NonNullable<StoreCommand['command']>) => void;
  /** Called once every shard has had a leader, and repeatedly until the keyspace is ready. */
  readonly complete: (keyspaceId: number) => void;
}

/**
 * Drives keyspaces in the phase `creating`. It does three things:
 *
 * - It sends create commands to the stores for a limited number of shards at a time, so that the elections do
 *   not overload the stores.
 * - It resends the commands when a store reconnects or when there is no progress.
 * - It detects when every shard has a leader.
 *
 *   not started ──create commands sent──▶ waiting ──a leader reports──▶ done
 */
export class KeyspaceProgress {
  readonly #creations = new Map<number, Creation>();
  readonly #options: KeyspaceProgressOptions;

  constructor(options: KeyspaceProgressOptions) {
    this.#options = options;
    for (const keyspace of options.view.state.keyspaces.all()) this.keyspaceChanged(keyspace);
  }

  keyspaceChanged(keyspace: KeyspaceRecord): void {
    if (keyspace.phase !== 'creating') {
      this.#creations.delete(keyspace.keyspaceId);
      return;
    }
    if (this.#creations.has(keyspace.keyspaceId)) return;
    const { view } = this.#options;
    const unannounced = new Set<number>();
    for (const shard of view.state.shards.in(keyspace.keyspaceId)) {
      if (view.findLeader(shard.shardId) === undefined) unannounced.add(shard.shardId);
    }
    const creation = { unannounced, waiting: new Set<number>(), progressAtMs: view.nowMs, movedAtMs: view.nowMs };
    this.#creations.set(keyspace.keyspaceId, creation);
    this.#announceMore(creation);
    this.#completeIfDone(keyspace.keyspaceId);
  }

  keyspaceRemoved(keyspaceId: number): void {
    this.#creations.delete(keyspaceId);
  }

  leaderReported(shardId: number): void {
    for (const [keyspaceId, creation] of this.#creations) {
      if (!creation.waiting.delete(shardId) && !creation.unannounced.delete(shardId)) continue;
      creation.progressAtMs = this.#options.view.nowMs;
      creation.movedAtMs = this.#options.view.nowMs;
      this.#announceMore(creation);
      this.#completeIfDone(keyspaceId);
    }
  }

  /** A store that reconnects may have missed commands. Resends them for the shards that it does not hold. */
  storeReturned(storeId: number, held: ReadonlySet<number>): void {
    const { state } = this.#options.view;
    for (const [keyspaceId, { unannounced }] of this.#creations) {
      const missing = (id: number): boolean => !held.has(id) && !unannounced.has(id);
      const shards = [...state.shards.idsOn(storeId)].filter(missing).flatMap((id) => state.shards.get(id) ?? []);
      this.#announce(
        shards.filter((shard) => shard.keyspaceId === keyspaceId),
        storeId,
      );
    }
  }

  /** True while new shard leaders are still reporting. Their distribution is not meaningful yet. */
  get isCreationInProgress(): boolean {
    const { nowMs } = this.#options.view;
    for (const creation of this.#creations.values()) if (nowMs - creation.movedAtMs < balanceResumeMs) return true;
    return false;
  }

  tick(): void {
    const { view } = this.#options;
    for (const [keyspaceId, creation] of this.#creations) {
      if (view.nowMs - creation.progressAtMs < commandResendMs) continue;
      creation.progressAtMs = view.nowMs;
      this.#announce(this.#findRecords(creation.waiting), null);
      this.#completeIfDone(keyspaceId);
    }
  }

  #completeIfDone(keyspaceId: number): void {
    const creation = this.#creations.get(keyspaceId);
    if (creation?.waiting.size === 0 && creation.unannounced.size === 0) this.#options.complete(keyspaceId);
  }

  /** Starts the next shards once there is capacity for a full command or for all remaining shards. */
  #announceMore({ unannounced, waiting }: Creation): void {
    const freeSlots = shardsCreatingMax - waiting.size;
    if (unannounced.size === 0 || freeSlots < Math.min(shardsPerCreateMax, unannounced.size)) return;
    const named: number[] = [];
    for (const shardId of unannounced) {
      if (named.length === freeSlots) break;
      unannounced.delete(shardId);
      waiting.add(shardId);
      named.push(shardId);
    }
    this.#announce(this.#findRecords(named), null);
  }

  #findRecords(shardIds: Iterable<number>): ShardRecord[] {
    return [...shardIds].flatMap((id) => this.#options.view.state.shards.get(id) ?? []);
  }

  #announce(shards: readonly ShardRecord[], onlyStoreId: number | null): void {
    const byStore = new Map<number, ShardRecord[]>();
    for (const shard of shards) {
      // A shard whose epoch has advanced already exists. Raft initializes its newer replicas.
      if (shard.epoch.confVer !== 1 || shard.epoch.version !== 1) continue;
      for (const { storeId } of shard.replicas) {
        if (onlyStoreId !== null && storeId !== onlyStoreId) continue;
        appendTo(byStore, storeId, shard);
      }
    }
    for (const [storeId, list] of byStore) {
      for (let at = 0; at < list.length; at += shardsPerCreateMax) {
        const run = list.slice(at, at + shardsPerCreateMax);
        const firstLeaders = run.map((shard) => shard.replicas[0]?.replicaId ?? 0);
        // There is no response. The report of the shard's leader confirms the creation.
        this.#options.send(storeId, { $case: 'createShards', value: { shards: run, firstLeaders } });
      }
    }
  }
}
