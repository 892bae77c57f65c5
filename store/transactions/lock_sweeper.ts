import pLimit from 'p-limit';
import { transactionMsMax } from '../../src/base/limits.js';
import { appendTo } from '../../src/base/maps.js';
import type { Runtime, TimerHandle } from '../../src/base/runtime.js';
import { lockResolutionsMax, lockSweepMs } from '../limits.js';
import type { Replicas } from '../replicas/replicas.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { StoreParts } from '../store_parts.js';
import { type LockResolver, transactionName } from './lock_resolver.js';
import type { LockConflict } from './lock_table.js';

/** A shard's latest revision, and the monotonic time at which it was observed. */
interface Checkpoint {
  readonly revision: number;
  readonly atMs: number;
}

/**
 * Resolves orphaned locks in the background, even if no request conflicts with them. This ensures that
 * watches and stale reads eventually see all writes of a transaction whose coordinator crashed (INV-49).
 *
 * The sweeper tracks only shards that have locks, and its timer runs only while such a shard exists.
 * Followers track their shards too, so a new leader can continue without delay. For each shard it
 * periodically records the revision in a checkpoint. Once the checkpoint is older than the commit timeout,
 * all locks at or below its revision are orphaned. This decision does not depend on any wall clock.
 *
 * The locks of a client whose connection has broken are resolved immediately (connection_locks.ts). A request
 * that finds an orphaned lock starts a sweep of its shard early.
 */
export class LockSweeper {
  readonly #runtime: Runtime;
  readonly #replicas: Pick<Replicas, 'machine' | 'group'>;
  readonly #resolver: Pick<LockResolver, 'conflict' | 'resolve'>;
  /** The checkpoint of each shard by id. It is null until the next sweep takes the first one. */
  readonly #tracked = new Map<number, Checkpoint | null>();
  /** Shards whose orphaned locks are being resolved. */
  readonly #resolving = new Set<number>();
  /** The sessions whose locks wait to be resolved, for each shard in which that is in progress. */
  readonly #abandoned = new Map<number, Set<number>>();
  readonly #limit = pLimit(lockResolutionsMax);
  #timer: TimerHandle | null = null;
  #stopped = false;

  constructor(
    { runtime }: Pick<StoreParts, 'runtime'>,
    replicas: Pick<Replicas, 'machine' | 'group'>,
    resolver: Pick<LockResolver, 'conflict' | 'resolve'>,
  ) {
    this.#runtime = runtime;
    this.#replicas = replicas;
    this.#resolver = resolver;
  }

  /** Must be called whenever a shard may have gained locks: after a write, startup, snapshot, split or merge. */
  track(shardId: number): void {
    if (this.#stopped || this.#tracked.has(shardId) || this.#replicas.machine(shardId)?.locks.isEmpty !== false) return;
    this.#tracked.set(shardId, null);
    this.#timer ??= this.#runtime.every(lockSweepMs, () => this.#sweep());
  }

  /**
   * Called when a request hits a lock. A crashed client usually leaves many, and the request would need a wait
   * and a retry for each. One orphan therefore starts the resolution of all locks that are old enough.
   */
  conflict(machine: ShardStateMachine, conflict: LockConflict): void {
    this.#resolver.conflict(machine, conflict, () => {
      if (this.#stopped || !this.#canResolve(machine)) return;
      const overdueRevision = (this.#runtime.wallMs() - transactionMsMax) * 1000;
      void this.#resolve(machine, Math.max(conflict.lock.revision, overdueRevision), new Set());
    });
  }

  /**
   * Resolves a session's locks in a shard now, and rolls back its transactions that have not committed. It is
   * safe if the client is alive, because the primary then rejects the commit. If it fails, a sweep follows.
   */
  abandon(shardId: number, sessionId: number): void {
    if (this.#stopped) return;
    const isInProgress = this.#abandoned.has(shardId);
    const sessionIds = this.#abandoned.get(shardId) ?? new Set();
    this.#abandoned.set(shardId, sessionIds.add(sessionId));
    if (!isInProgress) void this.#resolveAbandoned(shardId, sessionIds);
  }

  async #resolveAbandoned(shardId: number, waiting: Set<number>): Promise<void> {
    // Steps that were in flight when the connection broke may add locks, and thus their session, meanwhile.
    while (waiting.size > 0) {
      const sessionIds = new Set(waiting);
      waiting.clear();
      const machine = this.#replicas.machine(shardId);
      if (machine?.phase !== 'normal') break;
      await this.#resolveMatching(machine, ({ id }) => sessionIds.has(id?.sessionId ?? 0), new Set(), true);
    }
    this.#abandoned.delete(shardId);
  }

  get trackedShards(): number {
    return this.#tracked.size;
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  #sweep(): void {
    const nowMs = this.#runtime.nowMs();
    const unavailable = new Set<number>();
    for (const [shardId, checkpoint] of this.#tracked) {
      const machine = this.#replicas.machine(shardId);
      if (machine === undefined || machine.locks.isEmpty) this.#tracked.delete(shardId);
      else if (checkpoint === null) this.#tracked.set(shardId, { revision: machine.revision, atMs: nowMs });
      else if (nowMs - checkpoint.atMs >= transactionMsMax && this.#canResolve(machine)) {
        this.#tracked.set(shardId, { revision: machine.revision, atMs: nowMs });
        void this.#resolve(machine, checkpoint.revision, unavailable);
      }
    }
    if (this.#tracked.size > 0) return;
    this.#timer?.cancel();
    this.#timer = null;
  }

  #canResolve({ shardId, phase }: ShardStateMachine): boolean {
    return phase === 'normal' && !this.#resolving.has(shardId) && this.#replicas.group(shardId)?.isLeader() === true;
  }

  /**
   * Resolves the locks at or below `upToRevision`. A lock that cannot be resolved now is also covered by the
   * next checkpoint, so a later sweep retries it.
   */
  async #resolve(machine: ShardStateMachine, upToRevision: number, unavailable: Set<number>): Promise<void> {
    this.#resolving.add(machine.shardId);
    await this.#resolveMatching(machine, ({ revision }) => revision <= upToRevision, unavailable, false);
    this.#resolving.delete(machine.shardId);
  }

  async #resolveMatching(
    machine: ShardStateMachine,
    matches: (lock: LockConflict['lock']) => boolean,
    unavailable: Set<number>,
    rollBack: boolean,
  ): Promise<void> {
    const transactions = new Map<string, LockConflict[]>();
    for (const conflict of machine.locks.all()) {
      const { id } = conflict.lock;
      if (id === undefined || !matches(conflict.lock)) continue;
      const name = transactionName(id);
      appendTo(transactions, name, conflict);
    }
    await this.#limit.map(transactions.values(), async (locks) => {
      if (!this.#stopped) await this.#resolver.resolve(machine, locks, unavailable, rollBack);
    });
  }
}
