import { must } from '../../../src/base/assert.js';
import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import { inRange } from '../../../src/model/encoded_key.js';
import { supersedes } from '../../../src/model/shard_lifecycle.js';
import { shardNotFound } from '../../../src/model/wire_errors.js';
import { TypedFailure } from '../../typed_failure.js';
import { RecordTable } from './record_table.js';
import { ShardIndex, ShardRanges } from '../shard_ranges.js';
import type { ShardRecord } from '../state_records.js';

/**
 * The known shards, indexed by id, by key, by the stores of their replicas, and by the ids of shards that
 * were merged into them. All indexes are derived from the records, so loading the rows rebuilds them.
 */
export class ShardTable extends RecordTable<ShardRecord> {
  /** Maps a merged shard to the shard that absorbed it. A descriptor remembers a limited number of merges. */
  readonly #holders = new Map<number, number>();
  readonly #ranges = new Map<number, ShardRanges>();
  readonly #sortedIds = new ShardIndex<number>((a, b) => a - b);
  readonly #learnerCounts = new Map<number, number>();
  readonly #idsByStore = new Map<number, Set<number>>();
  /** The number of replicas, by keyspace and store. */
  readonly #replicaCounts = new Map<number, Map<number, number>>();

  /** @throws TypedFailure ShardNotFound */
  find(shardId: number): ShardRecord {
    const shard = this.byId.get(shardId);
    if (shard !== undefined) return shard;
    const target = this.findMergeTarget(shardId);
    const message =
      target === undefined
        ? `there is no shard ${shardId}: see \`skerry shard list\``
        : `shard ${shardId} was merged into shard ${target.shardId}`;
    throw new TypedFailure({ ...shardNotFound(shardId), message });
  }

  /** The shard into which another one was merged, if that is remembered. Progress never depends on it. */
  findMergeTarget(mergedShardId: number): ShardRecord | undefined {
    return this.byId.get(this.#holders.get(mergedShardId) ?? 0);
  }

  /** Shards with a replica on the store. */
  idsOn(storeId: number): ReadonlySet<number> {
    return this.#idsByStore.get(storeId) ?? emptySet;
  }

  /** Number of replicas that the keyspace has on the store. */
  countReplicas(keyspaceId: number, storeId: number): number {
    return this.#replicaCounts.get(keyspaceId)?.get(storeId) ?? 0;
  }

  countLearners(storeId: number): number {
    return this.#learnerCounts.get(storeId) ?? 0;
  }

  /** The ids above this one, in ascending order. The iteration may be paused while the table changes. */
  idsAfter(shardId: number): IterableIterator<number> {
    return this.#sortedIds.atOrAfter(shardId + 1);
  }

  /** Number of shards of the keyspace. */
  countShards(keyspaceId: number): number {
    return this.#ranges.get(keyspaceId)?.size ?? 0;
  }

  /** The shard that holds an encoded key, or undefined if only one half of a split has been reported so far. */
  at(keyspaceId: number, encodedKey: Uint8Array): ShardRecord | undefined {
    const shard = this.#found(this.#ranges.get(keyspaceId)?.floor(encodedKey));
    return shard !== undefined && inRange(encodedKey, shard.startKey, shard.endKey) ? shard : undefined;
  }

  /** The shard with exactly this start key. */
  startingAt(keyspaceId: number, startKey: Uint8Array): ShardRecord | undefined {
    return this.#found(this.#ranges.get(keyspaceId)?.get(startKey));
  }

  /** The shard that comes before a start key in its keyspace. */
  before(keyspaceId: number, startKey: Uint8Array): ShardRecord | undefined {
    return this.#found(this.#ranges.get(keyspaceId)?.before(startKey));
  }

  /**
   * The shards that overlap [start, end), in order. An empty or omitted bound is unbounded. The iteration may
   * be paused while the table changes.
   */
  *in(keyspaceId: number, start: Uint8Array = open, end: Uint8Array = open): IterableIterator<ShardRecord> {
    for (const id of this.#ranges.get(keyspaceId)?.from(start) ?? []) {
      const shard = must(this.byId.get(id), 'a shard of the range index');
      if (end.length > 0 && Buffer.compare(shard.startKey, end) >= 0) return;
      if (start.length > 0 && shard.endKey.length > 0 && Buffer.compare(shard.endKey, start) <= 0) continue;
      yield shard;
    }
  }

  /** The older records whose start keys a descriptor has taken. */
  findSuperseded(shard: ShardRecord): ShardRecord[] {
    return [...this.in(shard.keyspaceId, shard.startKey, shard.endKey)].filter((other) => supersedes(shard, other));
  }

  /** Adds a new shard, or a newer descriptor of one. Its start key must be free. */
  put(shard: ShardRecord): void {
    const before = this.byId.get(shard.shardId);
    let index = this.#ranges.get(shard.keyspaceId);
    if (index === undefined) this.#ranges.set(shard.keyspaceId, (index = new ShardRanges()));
    if (before === undefined || Buffer.compare(before.startKey, shard.startKey) !== 0) {
      if (before !== undefined) index.remove(before.startKey, shard.shardId);
      index.insert(shard.startKey, shard.shardId);
    }
    if (before === undefined) this.#sortedIds.insert(shard.shardId, shard.shardId);
    else this.#unlinkReplicas(before);
    for (const { storeId, role } of shard.replicas) {
      let on = this.#idsByStore.get(storeId);
      if (on === undefined) this.#idsByStore.set(storeId, (on = new Set()));
      on.add(shard.shardId);
      this.#countReplica(shard.keyspaceId, storeId, role, 1);
    }
    this.byId.set(shard.shardId, shard);
    if (before !== undefined) this.#forgetMerged(before);
    for (const merged of shard.merge?.merged ?? []) this.#holders.set(merged.shardId, shard.shardId);
  }

  drop(shard: ShardRecord): void {
    this.#ranges.get(shard.keyspaceId)?.remove(shard.startKey, shard.shardId);
    this.#unlinkReplicas(shard);
    this.#sortedIds.remove(shard.shardId, shard.shardId);
    this.byId.delete(shard.shardId);
    this.#forgetMerged(shard);
  }

  /** Removes the indexes of a dropped keyspace after its shards have been dropped. */
  forgetKeyspace(keyspaceId: number): void {
    this.#ranges.delete(keyspaceId);
    this.#replicaCounts.delete(keyspaceId);
  }

  #forgetMerged({ shardId, merge }: ShardRecord): void {
    for (const merged of merge?.merged ?? []) {
      if (this.#holders.get(merged.shardId) === shardId) this.#holders.delete(merged.shardId);
    }
  }

  #found(shardId: number | undefined): ShardRecord | undefined {
    return shardId === undefined ? undefined : this.byId.get(shardId);
  }

  #unlinkReplicas({ shardId, keyspaceId, replicas }: ShardRecord): void {
    for (const { storeId, role } of replicas) {
      this.#idsByStore.get(storeId)?.delete(shardId);
      this.#countReplica(keyspaceId, storeId, role, -1);
    }
  }

  #countReplica(keyspaceId: number, storeId: number, role: ReplicaRole, by: 1 | -1): void {
    if (role === ReplicaRole.LEARNER) this.#learnerCounts.set(storeId, this.countLearners(storeId) + by);
    let counts = this.#replicaCounts.get(keyspaceId);
    if (counts === undefined) this.#replicaCounts.set(keyspaceId, (counts = new Map<number, number>()));
    counts.set(storeId, (counts.get(storeId) ?? 0) + by);
  }
}

const open = Buffer.alloc(0);
const emptySet: ReadonlySet<number> = new Set();
