import pLimit from 'p-limit';
import { transactionMsMax } from '../../src/base/limits.js';
import type { Runtime, TimerHandle } from '../../src/base/runtime.js';
import { lockResolutionsMax, lockSweepMs } from '../limits.js';
import type { Replicas } from '../replicas/replicas.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import { type LockResolver, transactionName } from './lock_resolver.js';
import type { LockConflict } from './lock_table.js';

/** The last revision of a shard at a point of the monotonic clock. */
interface Checkpoint {
  readonly revision: number;
  readonly atMs: number;
}

/**
 * Resolves orphaned locks that no request meets, so that watchers and stale reads see all of a commit whose
 * coordinator crashed (INV-49).
 *
 * Only shards that have locks are tracked, and the timer runs only while there is one. Followers track their
 * shards too, so a new leader continues without delay. A lock is orphaned when its revision is at or below a
 * checkpoint that is older than the commit deadline. No wall clock takes part in that decision.
 */
export class LockSweeper {
  private readonly runtime: Runtime;
  private readonly replicas: Pick<Replicas, 'machine' | 'group'>;
  private readonly resolver: Pick<LockResolver, 'resolve'>;
  /** The checkpoint of each shard by id. It is null until the next sweep takes the first one. */
  private readonly tracked = new Map<number, Checkpoint | null>();
  /** Shards whose orphaned locks are being resolved. */
  private readonly resolving = new Set<number>();
  private readonly limit = pLimit(lockResolutionsMax);
  private timer: TimerHandle | null = null;
  private stopped = false;

  constructor(runtime: Runtime, replicas: LockSweeper['replicas'], resolver: LockSweeper['resolver']) {
    this.runtime = runtime;
    this.replicas = replicas;
    this.resolver = resolver;
  }

  /** Called whenever a shard may have gained locks: by a write, a start, a snapshot, a split or a merge. */
  track(shardId: number): void {
    if (this.stopped || this.tracked.has(shardId) || this.replicas.machine(shardId)?.locks.isEmpty !== false) return;
    this.tracked.set(shardId, null);
    this.timer ??= this.runtime.every(lockSweepMs, () => this.sweep());
  }

  get trackedShards(): number {
    return this.tracked.size;
  }

  stop(): void {
    this.stopped = true;
    this.timer?.cancel();
  }

  private sweep(): void {
    const nowMs = this.runtime.nowMs();
    const unavailable = new Set<number>();
    for (const [shardId, checkpoint] of this.tracked) {
      const machine = this.replicas.machine(shardId);
      if (machine === undefined || machine.locks.isEmpty) this.tracked.delete(shardId);
      else if (checkpoint === null) this.tracked.set(shardId, { revision: machine.revision, atMs: nowMs });
      else if (nowMs - checkpoint.atMs >= transactionMsMax && this.canResolve(machine)) {
        this.tracked.set(shardId, { revision: machine.revision, atMs: nowMs });
        void this.resolve(machine, checkpoint.revision, unavailable);
      }
    }
    if (this.tracked.size > 0) return;
    this.timer?.cancel();
    this.timer = null;
  }

  private canResolve({ shardId, phase }: ShardStateMachine): boolean {
    return phase === 'normal' && !this.resolving.has(shardId) && this.replicas.group(shardId)?.isLeader() === true;
  }

  /** Locks that cannot be resolved now are below the next checkpoint too, so they are retried. */
  private async resolve(machine: ShardStateMachine, upToRevision: number, unavailable: Set<number>): Promise<void> {
    const transactions = new Map<string, LockConflict[]>();
    for (const met of machine.locks.all()) {
      const { id, revision } = met.lock;
      if (id === undefined || revision > upToRevision) continue;
      const name = transactionName(id);
      const locks = transactions.get(name);
      if (locks === undefined) transactions.set(name, [met]);
      else locks.push(met);
    }
    this.resolving.add(machine.shardId);
    await this.limit.map(transactions.values(), async (locks) => {
      if (!this.stopped) await this.resolver.resolve(machine, locks, unavailable);
    });
    this.resolving.delete(machine.shardId);
  }
}
