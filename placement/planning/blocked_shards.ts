import type { Blocked } from './checkers/check_result.js';

/** The shards whose repair is currently blocked, by id. */
export class BlockedShards extends Map<number, Blocked> {
  /** Those that wait for more than a concurrency limit, and so may never be repaired. */
  readonly stuck = new Set<number>();

  override set(shardId: number, blocked: Blocked): this {
    if (blocked.blocker.kind === 'limit' || blocked.blocker.kind === 'splitLimit') this.stuck.delete(shardId);
    else this.stuck.add(shardId);
    return super.set(shardId, blocked);
  }

  override delete(shardId: number): boolean {
    this.stuck.delete(shardId);
    return super.delete(shardId);
  }
}
