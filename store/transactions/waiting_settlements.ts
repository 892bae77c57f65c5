import { getOrInsert } from '../../src/base/maps.js';
import { type DeadlineEntry, type DeadlineWheel, notInWheel } from '../kv/deadline_wheel.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { ShardWrite } from '../shard/shard_write.js';

/** It is well below the age at which the lock sweeper takes a lock or a record for an orphan. */
const settleWaitMsMax = 500;

interface Waiting {
  readonly proposals: (() => void)[];
  readonly timer: DeadlineEntry;
}

/**
 * Holds the steps that clean up after a commit until their shard has another entry, because an entry costs far more
 * than a command in it. A call that meets a lock ends the wait, and a watched shard has none. The steps are admitted
 * calls, so the limits of admission bound them.
 */
export class WaitingSettlements {
  readonly #deadlines: DeadlineWheel;
  readonly #isWatched: (shardId: number) => boolean;
  readonly #byShard = new Map<number, Waiting>();

  constructor(deadlines: DeadlineWheel, isWatched: (shardId: number) => boolean) {
    this.#deadlines = deadlines;
    this.#isWatched = isWatched;
  }

  /** Returns how long the write may wait, which is 0 for all but some settle steps. */
  findWaitMs({ shardId, locks }: ShardStateMachine, { step }: ShardWrite): number {
    const waitMs = step?.content.$case === 'settle' ? (step.content.value.waitMs ?? 0) : 0;
    return waitMs === 0 || locks.waiting > 0 || this.#isWatched(shardId) ? 0 : Math.min(waitMs, settleWaitMsMax);
  }

  hold(shardId: number, waitMs: number, propose: () => void): void {
    const { proposals, timer } = getOrInsert(this.#byShard, shardId, () => ({
      proposals: [],
      timer: { ...notInWheel, expire: () => this.release(shardId) },
    }));
    if (proposals.push(propose) > 1 && this.#deadlines.leftMs(timer) <= waitMs) return;
    this.#deadlines.remove(timer);
    this.#deadlines.add(timer, waitMs);
  }

  /** Proposes the steps of a shard, in the order of their arrival. */
  release(shardId: number): void {
    const waiting = this.#byShard.get(shardId);
    if (waiting === undefined) return;
    this.#byShard.delete(shardId);
    this.#deadlines.remove(waiting.timer);
    for (const propose of waiting.proposals) propose();
  }
}
