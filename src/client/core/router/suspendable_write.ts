import { assert } from '../../../base/assert.js';
import { appendTo } from '../../../base/maps.js';
import type { Sliced } from '../../../base/slices.js';
import type { SkerryError } from '../../errors.js';
import { prepareNodes } from './key_queues.js';
import { WriteOperation } from './operation.js';
import type { KeyGroups } from './operation_policy.js';
import type { CachedShard, ShardCache } from './shard_cache.js';

/** The ways in which the owner of a suspended write returns it, or a part of it, to the router. */
export interface SuspendingRouter {
  /** Starts the later writes to the keys that a RangeWrite no longer contains. */
  narrow(write: SuspendableWrite): void;
  /** Yields the writes that wait only for this one and for each other, in order. */
  successors(write: SuspendableWrite): Iterable<WriteOperation>;
  /** Routes the write again, which may suspend it again. Nothing of it may have been applied. */
  resume(write: SuspendableWrite): void;
  /** Finishes the write. `error` goes to the caller, unless it already has a result. */
  finishSuspended(write: SuspendableWrite, error?: SkerryError): void;
}

/**
 * A write that its owner carries out by other means if it does not fit into one shard. The router then
 * suspends it: it sends nothing, but still enforces the deadline and keeps the write at the head of the
 * queues of its keys.
 *
 * For example, a client writes {a, z} and then a. While the owner commits {a, z}, the second write waits. It
 * keeps waiting if the caller of the first one times out, because the commit may still be under way. It
 * starts when the owner calls finishSuspended().
 */
export abstract class SuspendableWrite extends WriteOperation {
  #isSuspended = false;
  #groups: ReadonlyMap<CachedShard, readonly number[]> | null = null;

  /**
   * Does the work for each key before a large write is submitted. The write must join all its key queues in one
   * step, which then only links the nodes. Until that step, it has no place in the order of the client's writes.
   */
  *prepare(cache: ShardCache): Sliced<void> {
    this.queueEntry.prepared = yield* prepareNodes(this.queueEntry);
    const groups = new Map<CachedShard, number[]>();
    for (const [at, key] of [this.key].concat(this.moreKeys).entries()) {
      const shard = cache.find(key);
      if (shard === null) return;
      appendTo(groups, shard, at);
      yield 1;
    }
    this.#groups = groups;
  }

  override groupKeys(cache: ShardCache): ReadonlyMap<CachedShard, readonly number[]> | null {
    return this.#findPreparedGroups(cache) ?? super.groupKeys(cache);
  }

  override findOtherShardIds(cache: ShardCache, ownId: number): number[] {
    const groups = this.#findPreparedGroups(cache);
    if (groups === null) return super.findOtherShardIds(cache, ownId);
    return [...groups.keys()].map(({ shardId }) => shardId).filter((shardId) => shardId !== ownId);
  }

  /** The cache replaces the object of a shard whose range changes. */
  #findPreparedGroups(cache: ShardCache): ReadonlyMap<CachedShard, readonly number[]> | null {
    if (this.#groups === null) return null;
    for (const shard of this.#groups.keys()) if (cache.byId(shard.shardId) !== shard) return null;
    return this.#groups;
  }

  /** True until the owner returns the write, even if its caller has already received an error. */
  get isSuspended(): boolean {
    return this.#isSuspended;
  }

  suspend(): void {
    assert(!this.#isSuspended && !this.maybeApplied, 'an owner takes over only an unapplied write');
    this.moveTo('suspended');
    this.#isSuspended = true;
  }

  endSuspension(): void {
    assert(this.#isSuspended, 'a suspended write is returned once');
    this.#isSuspended = false;
  }

  /** Ends the suspension of a write that was taken over while it waited for an earlier one. */
  returnToQueue(): void {
    assert(this.queueEntry.blockedQueues > 0, 'the key queues will start the write');
    this.endSuspension();
    this.moveTo('waiting');
  }

  /** The owner is about to send the command at the commit point. */
  beginCommit(): void {
    assert(this.#isSuspended, 'only the owner of a write commits it');
    this.markMaybeApplied();
  }

  /** That command was not applied, and cannot be applied later. */
  commitRefused(): void {
    assert(this.#isSuspended, 'only the owner of a write learns the outcome of its commit');
    this.markUnapplied();
  }

  /** Takes the write over. Each group belongs to one shard. */
  abstract onSuspended(groups: KeyGroups, router: SuspendingRouter): void;
}
