import { BoundedMap } from '../../src/base/bounded_map.js';
import type { Runtime } from '../../src/base/runtime.js';
import type { HeldReplica, ReplicaVerdicts } from '../../src/gen/skerry/v1/placement.js';
import type { Engine } from '../../src/storage/engine.js';
import { replicaKey, storeKey } from '../../src/storage/keys.js';
import { queriedReplicasMax, tombstoneRetentionMs } from '../limits.js';

const watermarkKey = storeKey('tombstone-watermark');

export interface Tombstone {
  readonly kind: 'tombstone';
  readonly replicaId: number;
  /** 0 if the replica never had a snapshot. */
  readonly keyspaceId: number;
  /** When it was written or loaded, or when placement was last asked about it. */
  readonly sinceMs: number;
  readonly isQueried: boolean;
}

/**
 * The tombstones of a store's destroyed replicas. A replica that a late message created again would have
 * forgotten its votes and its log, so a tombstone keeps its id from being used again (INV-43).
 *
 * A tombstone is deleted when it has been kept for tombstoneRetentionMs, and placement then confirms that the
 * replica was removed. No time limit holds for the messages of a paused process, so one durable number takes
 * the place of all deleted tombstones: the highest of their replica ids, the watermark. A replica at or below
 * it is created only after placement has confirmed that it is a member. Ids increase, so that is rare.
 *
 * A split needs no confirmation, because its new replica cannot have had entries before the store applied it.
 */
export class Tombstones {
  readonly #engine: Engine;
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  /** By shard, in the order of `sinceMs`. */
  readonly #byShard = new Map<number, Tombstone>();
  #watermark = 0;
  /** The shards of the replicas that wait for a confirmation, by replica id. */
  readonly #unconfirmed = new Map<number, number>();
  /** The confirmed members that have not been created yet, by shard and oldest first. */
  readonly #confirmed = new BoundedMap<number, Pick<Tombstone, 'replicaId' | 'sinceMs'>>(queriedReplicasMax);

  constructor(engine: Engine, runtime: Pick<Runtime, 'nowMs'>) {
    this.#engine = engine;
    this.#runtime = runtime;
  }

  get size(): number {
    return this.#byShard.size;
  }

  async load(): Promise<void> {
    const [row] = await this.#engine.getMany([watermarkKey]);
    this.#watermark = Number(row?.toString() ?? 0);
  }

  get(shardId: number): Tombstone | undefined {
    return this.#byShard.get(shardId);
  }

  /** Yields each tombstone with the id of its shard. */
  entries(): IterableIterator<[number, Tombstone]> {
    return this.#byShard.entries();
  }

  /** Registers a tombstone that is durable, and whose replica has no Raft log any more. */
  add(shardId: number, replicaId: number, keyspaceId: number): void {
    this.#putLast(shardId, { kind: 'tombstone', replicaId, keyspaceId, isQueried: false });
  }

  /** Called when a later replica of the shard is created, whose record overwrites the tombstone. */
  replace(shardId: number): void {
    this.#byShard.delete(shardId);
  }

  /** Whether a replica without a tombstone may be created now. If not, placement is asked about it. */
  admit(shardId: number, replicaId: number): boolean {
    if (replicaId > this.#watermark) return true;
    if (this.#confirmed.get(shardId)?.replicaId === replicaId) return this.#confirmed.delete(shardId);
    if (this.#unconfirmed.size < queriedReplicasMax) this.#unconfirmed.set(replicaId, shardId);
    return false;
  }

  /** Returns the replicas that wait for a confirmation, and those whose tombstones are due. */
  takeQueries(): HeldReplica[] {
    const waiting = [...this.#unconfirmed].map(([replicaId, shardId]) => toQuery(shardId, replicaId, 0));
    this.#unconfirmed.clear();
    const dueMs = this.#runtime.nowMs() - tombstoneRetentionMs;
    // The shard of an unused confirmation may be gone. If it is not, its next message causes another query.
    for (const [shardId, { sinceMs }] of this.#confirmed) if (sinceMs <= dueMs) this.#confirmed.delete(shardId);
    const due: [number, Tombstone][] = [];
    for (const entry of this.#byShard) if (entry[1].sinceMs > dueMs || due.push(entry) === queriedReplicasMax) break;
    for (const [shardId, tombstone] of due) this.#putLast(shardId, { ...tombstone, isQueried: true });
    return [...waiting, ...due.map(([shardId, { replicaId, keyspaceId }]) => toQuery(shardId, replicaId, keyspaceId))];
  }

  /** Rejects only if the engine has failed. */
  async applyVerdicts({ members, removed }: ReplicaVerdicts): Promise<void> {
    for (const { shardId, replicaId } of members)
      this.#confirmed.set(shardId, { replicaId, sinceMs: this.#runtime.nowMs() });
    const deleted: number[] = [];
    for (const { shardId, replicaId } of removed) {
      // A tombstone also rejects the earlier replicas of its shard.
      if ((this.#confirmed.get(shardId)?.replicaId ?? 0) <= replicaId) this.#confirmed.delete(shardId);
      const tombstone = this.#byShard.get(shardId);
      if (tombstone?.replicaId !== replicaId || !tombstone.isQueried) continue;
      this.#byShard.delete(shardId);
      this.#watermark = Math.max(this.#watermark, replicaId);
      deleted.push(shardId);
    }
    if (deleted.length === 0) return;
    // The batch is atomic, so it needs no sync: a crash leaves the tombstones or the watermark.
    const batch = this.#engine.newBatch();
    for (const shardId of deleted) batch.delete(replicaKey(shardId));
    batch.put(watermarkKey, Buffer.from(String(this.#watermark)));
    await this.#engine.write(batch);
  }

  #putLast(shardId: number, tombstone: Omit<Tombstone, 'sinceMs'>): void {
    this.#byShard.delete(shardId);
    this.#byShard.set(shardId, { ...tombstone, sinceMs: this.#runtime.nowMs() });
  }
}

function toQuery(shardId: number, replicaId: number, keyspaceId: number): HeldReplica {
  return { shardId, replicaId, keyspaceId, epoch: undefined };
}
