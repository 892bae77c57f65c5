import type { WireResult } from '../../../net/wire/kv_codec.js';
import type { SkerryError } from '../../errors.js';
import type { FlowControl } from '../load/flow_control.js';
import { findNextInQueue } from './key_queues.js';
import type { AttemptRun, Operation, WriteOperation } from './operation.js';
import {
  deadlineError,
  finalError,
  blockedError,
  keysInSeveralShardsError,
  noSessionError,
  overtakenError,
} from './operation_errors.js';
import type { KeyGroups, OperationPolicy, Verdict } from './operation_policy.js';
import { RangeWrite } from './range_write.js';
import { classifyFailure, type FailureKind, retryTable } from './retry_table.js';
import type { SessionWrites } from './session_writes.js';
import type { CachedShard } from './shard_cache.js';
import { SuspendableWrite, type SuspendingRouter } from './suspendable_write.js';
import { ticketExpiredError } from './ticket.js';
import type { WriteOrder } from './write_order.js';
import { type ChainTest, WriteRun } from './write_run.js';

/** The parts of the router that the write policy uses. */
interface WritePolicyContext {
  readonly router: SuspendingRouter;
  readonly writes: SessionWrites;
  readonly order: WriteOrder;
  readonly flow: FlowControl<Operation>;
  /** The limit on abandoned writes, above which new writes to their shards are rejected. */
  readonly abandonedMax: number;
  /** Finishes a write that already has its result. */
  finish(write: WriteOperation): void;
  /** Whether a write can join a run to this shard that has other keys. */
  mayChain(write: WriteOperation, shard: CachedShard): boolean;
}

/**
 * The policy for writes, which adds the following to routing and retries:
 *
 * - Deduplication. A write gets a sequence number of the session, and keeps it while an attempt may have been
 *   applied (session.ts).
 * - Ordering. A write keeps its place in the queues of its keys until it can no longer be applied
 *   (key_queues.ts).
 * - Batching. The writes that are queued behind it are sent with it (write_run.ts).
 */
export class WritePolicy implements OperationPolicy<WriteOperation> {
  readonly #context: WritePolicyContext;
  readonly #writes: SessionWrites;
  readonly #order: WriteOrder;
  readonly #flow: FlowControl<Operation>;

  constructor(context: WritePolicyContext) {
    this.#context = context;
    this.#writes = context.writes;
    this.#order = context.order;
    this.#flow = context.flow;
  }

  /** The writes ahead of it in the queue could otherwise wait for its sequence, which would deadlock. */
  onQueued(write: WriteOperation): void {
    this.#writes.renumber(write);
  }

  hold(write: WriteOperation): boolean {
    return this.#writes.waitForSession(write);
  }

  timeoutError(write: WriteOperation): SkerryError {
    const lacksSession = write.state === 'waiting' && this.#writes.session.id === 0;
    return lacksSession ? noSessionError(write) : deadlineError(write);
  }

  onRouteLost(write: WriteOperation): void {
    if (write.sessionEntry.sequence > 0) this.#writes.assign(write);
  }

  onIndivisible(write: WriteOperation, groups: KeyGroups): Verdict<'suspended' | 'resend'> {
    if (write instanceof SuspendableWrite && !write.maybeApplied) {
      // The owner's own operations take sequence numbers and count towards the window instead of the write.
      this.#writes.renumber(write);
      write.suspend();
      // A range deletion stays in its window, because its requests begin later.
      if (!(write instanceof RangeWrite)) this.#flow.admit(write, 'steps', 0);
      write.onSuspended(groups, this.#context.router);
      return 'suspended';
    }
    if (!write.mayBeginFence) return keysInSeveralShardsError(write);
    write.beginFence();
    return 'resend';
  }

  onDivided(original: WriteOperation, groups: KeyGroups, parts: readonly WriteOperation[]): void {
    this.#order.divide(original, groups, parts);
    if (!original.maybeApplied) return;
    // Both halves of a split inherit the deduplication state of the original write, so each can check its
    // part.
    const { partOf, sequence } = original.sessionEntry;
    for (const part of parts) {
      part.sessionEntry.partOf = [...partOf, sequence];
      part.markMaybeApplied();
      this.#writes.session.number(part.sessionEntry);
    }
  }

  onRouted(write: WriteOperation, shardId: number): SkerryError | null {
    const isNew = write.attempts === 0 && !write.maybeApplied;
    if (isNew && this.#writes.session.isBlocked(shardId, this.#context.abandonedMax)) return blockedError();
    this.#writes.assignToShard(write, shardId);
    return null;
  }

  beginAttempt(write: WriteOperation, nowMs: number): void {
    const run = findNextInQueue(write.queueEntry) === null ? null : this.#beginRun(write, nowMs);
    if (run !== null) write.leadRun(run);
  }

  #beginRun(first: WriteOperation, nowMs: number): WriteRun | null {
    const { shard } = first;
    const mayChain: ChainTest = (write) => shard !== null && this.#context.mayChain(write, shard);
    const queued = this.#writes.limitRun(this.#order.successors(first), first.shardId);
    return WriteRun.begin(first, queued, mayChain, this.#writes, nowMs);
  }

  unpackRun(write: WriteOperation, body: Buffer): WireResult | null {
    return write.run?.unpack(body) ?? null;
  }

  attemptSucceeded(write: WriteOperation): Verdict<'finish' | 'resend'> {
    const run = write.takeRun(false);
    if (run !== null) {
      this.#completeBatchedWrites(run);
      if (run.outcomes.length === 0) run.separate();
      run.end(false);
    }
    if (!write.isFenceRefused) return 'finish';
    if (!write.restartAfterFence()) return overtakenError();
    this.#writes.renumber(write);
    return 'resend';
  }

  attemptFailed(write: WriteOperation, kind: FailureKind): Verdict<'useRetryTable' | 'resend'> {
    const { action, certain } = retryTable[kind];
    const isExpiredUnapplied = kind === 'sessionExpired' && !write.maybeApplied;
    if (isExpiredUnapplied && write.conditions.ticket !== undefined) return ticketExpiredError();
    const run = write.takeRun(!certain);
    if (run !== null) {
      this.#completeBatchedWrites(run);
      run.end(!certain);
      if (action === 'fail' && !isExpiredUnapplied && run.outcomes.length === 0) run.separate();
    }
    // A shard also responds so if an earlier attempt has failed a condition that would now hold.
    if (kind === 'sessionExpired' && write.isConditional && write.mayBeginFence) {
      write.beginFence();
      return 'resend';
    }
    // No attempt can have been applied, but the shard has evicted the sequence number because too many later
    // writes were applied meanwhile. The retry needs a new one.
    if (isExpiredUnapplied) this.#writes.renumber(write);
    // These rejections can recur for long while other writes succeed, which its sequence would soon hold up.
    const mayRecur = kind === 'keyLocked' || kind === 'serverIsBusy' || kind === 'diskFull';
    // A coordinator takes a step without a sequence for one that has ended.
    const isStep = write.lane === 'noWait' || write.lane === 'commit';
    if (mayRecur && !write.maybeApplied && !isStep) this.#writes.renumberIfLagging(write);
    return isExpiredUnapplied ? 'resend' : 'useRetryTable';
  }

  /** Completes the batched writes for which the store has returned an outcome. */
  #completeBatchedWrites({ batchedWrites, outcomes }: AttemptRun): void {
    for (const [at, outcome] of outcomes.entries()) {
      const batched = batchedWrites[at];
      if (batched === undefined || batched.done) continue;
      batched.leaveRun(false);
      if ('applied' in outcome) batched.resolve(outcome);
      else batched.reject(finalError(batched, retryTable[classifyFailure(outcome)].code, outcome, outcome.message));
      this.#flow.finish(batched, 'completed');
      this.#context.finish(batched);
    }
  }

  /** An abandoned write keeps its positions in the key queues until it can no longer be applied. */
  release(write: WriteOperation, isAbandoned: boolean): void {
    write.takeRun(true)?.end(true);
    this.#writes.forget(write);
    if (isAbandoned) {
      this.#flow.finish(write, 'ended');
      write.owner?.partAbandoned();
      this.#writes.session.abandon(write.sessionEntry);
    } else {
      this.#writes.session.remove(write.sessionEntry);
      this.#order.leave(write);
      this.#flow.finish(write, 'ended');
    }
  }
}
