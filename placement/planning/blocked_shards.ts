import type { Blocked } from './checkers/check_result.js';
import { getOrInsert } from '../../src/base/maps.js';

/** The shards whose repair is currently blocked, by id. */
export class BlockedShards extends Map<number, Blocked> {
  /** Those that wait for more than a concurrency limit, and so may never be repaired. */
  readonly stuck = new Set<number>();
  /** The stuck shards, grouped by the shortage that they share. Any other one is a group of its own. */
  readonly causes = new Map<string | number, Set<number>>();

  override set(shardId: number, blocked: Blocked): this {
    const isStuck = blocked.blocker.kind !== 'limit' && blocked.blocker.kind !== 'splitLimit';
    const cause = nameCause(shardId, blocked);
    // A shard keeps its position, so that health names the same shards each time.
    if (!isStuck || cause !== nameCause(shardId, this.get(shardId))) this.#release(shardId);
    if (isStuck) {
      this.stuck.add(shardId);
      getOrInsert(this.causes, cause, () => new Set()).add(shardId);
    }
    return super.set(shardId, blocked);
  }

  override delete(shardId: number): boolean {
    this.#release(shardId);
    return super.delete(shardId);
  }

  #release(shardId: number): void {
    if (!this.stuck.delete(shardId)) return;
    const cause = nameCause(shardId, this.get(shardId));
    const group = this.causes.get(cause);
    if (group?.delete(shardId) === true && group.size === 0) this.causes.delete(cause);
  }
}

function nameCause(shardId: number, blocked: Blocked | undefined): string | number {
  return blocked?.shortage === undefined ? shardId : `${blocked.shortage.keyspaceId} ${blocked.shortage.text}`;
}
