import { must } from '../../../base/assert.js';
import type { Runtime } from '../../../base/runtime.js';
import type { TimingWheel } from '../../../base/timing_wheel.js';
import type { SkerryError } from '../../errors.js';
import { waitingOpsMin } from '../../limits.js';
import type { ClientAdmission } from '../load/client_admission.js';
import type { LoadControl } from '../load/load_control.js';
import type { LoadShedder } from '../load/load_shedder.js';
import { overloadedError } from '../load/overloaded_error.js';
import { type KeyQueueEntry, KeyQueues, waitsBehind } from './key_queues.js';
import { type Operation, type OperationQueue, WriteOperation } from './operation.js';
import { isUncertain } from './operation_errors.js';
import { RangeWrite } from './range_write.js';
import type { CachedShard, ShardCache } from './shard_cache.js';
import { isReplicaRead } from './store_choice.js';
import { SuspendableWrite } from './suspendable_write.js';

/** The router's callbacks for admission control. */
interface RouterCallbacks {
  /** Routes an operation that waits for no earlier write, and calls acquire(). */
  start(operation: Operation): void;
  fail(operation: Operation, error: SkerryError): void;
  /** Fails an operation that had no effect and that the caller may retry immediately. */
  reject(operation: Operation, error: SkerryError): void;
  /** Fails an operation that the overloaded queue has dropped. */
  shed(operation: Operation, shedder: LoadShedder): void;
}

/**
 * Client-side admission control. It limits the operations in flight, and sends writes to the same key one at
 * a time.
 *
 *     enter() ─▶ key queues ─▶ acquire(): the shard's queue ─▶ slot ... leave() ─▶ admitQueued()
 *
 * An operation keeps its slot between attempts, so retries go before new operations. It has none while it
 * waits for a key.
 */
export class AdmissionControl {
  readonly #router: RouterCallbacks;
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  readonly #load: LoadControl;
  readonly #cache: ShardCache;
  /** Times out each operation at its deadline. */
  readonly #wheel: TimingWheel<Operation>;
  readonly #admission: ClientAdmission;
  readonly #keyQueues = new KeyQueues<KeyQueueEntry<WriteOperation>>();
  /** True while admitQueued() runs. Slots that are freed meanwhile are filled by the same loop. */
  #isAdmitting = false;

  constructor(
    router: RouterCallbacks,
    runtime: Pick<Runtime, 'nowMs'>,
    load: LoadControl,
    wheel: TimingWheel<Operation>,
    cache: ShardCache,
  ) {
    this.#router = router;
    this.#runtime = runtime;
    this.#load = load;
    this.#cache = cache;
    this.#wheel = wheel;
    this.#admission = load.admission;
  }

  /** Starts, queues or rejects a new operation. `isRefusable` marks the start of a call that may be shed. */
  enter(operation: Operation, isRefusable: boolean): void {
    this.add(operation);
    if (operation instanceof WriteOperation && this.#queueWrite(operation)) this.awaitKey(operation);
    else this.#router.start(operation);
    const { queue } = operation;
    if (queue === null || operation.hasSlot) return;
    const mayRefuse = isRefusable && operation.lane === 'queued' && !mayHaveSiblings(operation);
    const shedder = this.#load.findRefusing(operation, queue, mayRefuse && this.#joinsBacklog(operation, queue));
    if (shedder !== null) this.#router.shed(operation, shedder);
    else this.#boundMemory(operation, queue);
  }

  /** The keys of a shard share a shedder, but the backlog of one key does not delay the writes of another. */
  #joinsBacklog(operation: Operation, queue: OperationQueue): boolean {
    if (queue.keyShedder === null || !(operation instanceof WriteOperation)) return true;
    const shard = this.#cache.byId(queue.shardId);
    if (shard === null || this.#load.queues.find(shard, false).waiting > 0) return true;
    return this.#waitsForRange(operation) || waitsBehind(operation.queueEntry, waitingOpsMin);
  }

  #waitsForRange(operation: Operation): boolean {
    return operation instanceof WriteOperation && this.#keyQueues.waitsForRange(operation.queueEntry);
  }

  #boundMemory(newest: Operation, queue: OperationQueue): void {
    while (!newest.done && !newest.hasSlot) {
      const limit = this.#admission.findExceededLimit(!this.#waitsForRange(newest));
      if (limit === null) return;
      const other = this.#admission.findVictim(queue);
      const mayEvict = other !== null && other.state !== 'suspended' && !other.skipsQueues && !isUncertain(other);
      const victim = mayEvict ? other : newest;
      this.#load.recordDropped(victim);
      this.#router.reject(victim, overloadedError(limit));
    }
  }

  /**
   * Returns true if the operation has or gets a slot for its next attempt. Otherwise it is started again when
   * its turn comes. `shard` is null if its route is unknown.
   */
  acquire(operation: Operation, shard: CachedShard | null): boolean {
    if (operation.isBackground || (shard === null && operation.hasSlot)) return true;
    const queue = shard === null ? this.#load.queues.unrouted : this.#chooseQueue(operation, shard);
    // A write that a busy store has rejected may need a new sequence number (write_policy.ts).
    const wasBusy = operation.lastFailure?.kind === 'serverIsBusy';
    if (wasBusy && this.#admission.lacksSequence(operation, queue.shardId)) this.#admission.leave(operation);
    if (operation.hasSlot && operation.queue === queue) return true;
    const hasBegun = operation.attempts > 0 || operation.state === 'suspended';
    const isRetry = operation.maybeApplied || (operation.hasSlot && hasBegun);
    this.#admission.leave(operation);
    if (isRetry || operation.skipsQueues || (queue.waiting === 0 && this.#admission.hasCapacity(queue, operation))) {
      this.#admission.occupy(operation, queue);
      return true;
    }
    operation.awaitSlot();
    this.#admission.wait(operation, queue);
    return false;
  }

  /**
   * An operation on several shards waits for the busiest one that is full, because its parts or steps will
   * not wait. Once it has had its turn, it waits again only for a much busier one.
   */
  #chooseQueue(operation: Operation, first: CachedShard): OperationQueue {
    const { queues } = this.#load;
    const usesReplica = isReplicaRead(operation);
    const own = queues.find(first, usesReplica);
    if (operation.moreKeys.length === 0 || operation.skipsQueues) return own;
    const all = new Set([own]);
    for (const key of operation.moreKeys) all.add(queues.find(this.#cache.find(key) ?? first, usesReplica));
    const held = operation.hasSlot && operation.queue !== null && all.has(operation.queue) ? operation.queue : null;
    let chosen = held ?? own;
    let inFlightMin = held === null ? 0 : 2 * held.inFlight;
    for (const queue of all) {
      if (queue.inFlight < inFlightMin || (queue.waiting === 0 && this.#admission.hasCapacity(queue, operation)))
        continue;
      chosen = queue;
      inFlightMin = queue.inFlight + 1;
    }
    return chosen;
  }

  /** Counts an operation as waiting for an earlier write or a lock, which holds up no other key. */
  awaitKey(operation: Operation): void {
    this.#admission.wait(operation, this.#load.queues.findForKeys(operation.locate(this.#cache)?.shardId ?? 0));
  }

  /** Takes a two-phase commit out of its window. A range deletion stays, because its requests begin later. */
  suspend(write: SuspendableWrite): void {
    if (write instanceof RangeWrite) return;
    if (write.lane === 'queued') write.queue?.store.shedder?.recordServed();
    this.#admission.occupy(write, this.#load.queues.suspended);
  }

  /** Fails the operation and returns true if it has too little time left. */
  wouldMissDeadline(operation: Operation, nowMs: number): boolean {
    const error = this.#load.checkRemainingTime(operation, nowMs);
    if (error !== null) this.#router.fail(operation, error);
    return error !== null;
  }

  /** Begins to enforce the deadline of an operation. */
  add(operation: Operation): void {
    operation.queuedMs = this.#runtime.nowMs();
    this.#wheel.add(operation, operation.deadlineMs);
  }

  /** Replaces a write by its parts in the queues of its keys. */
  divide(original: WriteOperation, groups: readonly (readonly number[])[], parts: readonly WriteOperation[]): void {
    if (original.queueEntry.isQueued)
      this.#keyQueues.divide(
        original.queueEntry,
        groups,
        parts.map((part) => part.queueEntry),
      );
  }

  /** Yields the writes that wait only for this one and for each other, in order. */
  *successors(write: WriteOperation): Generator<WriteOperation, void> {
    for (const entry of this.#keyQueues.successors(write.queueEntry)) yield entry.write;
  }

  /** Whether a write has been in the key queues for this long, and may be holding up a caller. */
  hasWriteOlderThan(ageMs: number): boolean {
    const beforeMs = this.#runtime.nowMs() - ageMs;
    for (const { write } of this.#keyQueues.firstWrites()) if (write.queuedMs <= beforeMs) return true;
    return false;
  }

  narrowRange(write: WriteOperation): void {
    this.#keyQueues.narrowRange(write.queueEntry);
    this.admitQueued();
  }

  /** Removes a write from the queues of its keys, so that later writes can start. */
  leaveKeyQueues(write: WriteOperation): void {
    this.#keyQueues.leave(write.queueEntry);
  }

  /**
   * Frees a finished write's slot, and its queue positions unless it is suspended. The caller must then call
   * admitQueued().
   */
  leaveWrite(write: WriteOperation): void {
    if (!(write instanceof SuspendableWrite && write.isSuspended)) this.leaveKeyQueues(write);
    this.leave(write);
  }

  /** Frees a finished operation's slot. The caller must then call admitQueued(). */
  leave(operation: Operation): void {
    this.#admission.leave(operation);
  }

  /** Starts the queued operations that can run now. Those with too little time left fail instead. */
  admitQueued(): void {
    if (this.#isAdmitting) return;
    this.#isAdmitting = true;
    let nowMs: number | undefined;
    for (;;) {
      const next = this.#keyQueues.next()?.write ?? this.#admission.next();
      if (next === null) break;
      nowMs ??= this.#runtime.nowMs();
      if (next.done || this.wouldMissDeadline(next, nowMs)) continue;
      this.#endWait(next, must(next.queue, 'the queue of a waiting operation'), nowMs);
    }
    this.#isAdmitting = false;
  }

  #endWait(operation: Operation, queue: OperationQueue, nowMs: number): void {
    // A write that has waited for its keys may have been sent with another one, or be a part of a batch.
    const mayShed = queue.keyShedder === null || (operation.divide === null && !isUncertain(operation));
    const shedder = mayShed ? this.#load.findDropping(operation, queue, nowMs) : null;
    if (shedder !== null) {
      this.#router.shed(operation, shedder);
      return;
    }
    if (queue.keyShedder === null) this.#admission.occupy(operation, queue);
    else this.#load.recordKeyTurn(queue, nowMs);
    this.#router.start(operation);
  }

  /** Stops starting queued operations. */
  close(): void {
    this.#isAdmitting = true;
  }

  /** Returns true if the write must wait for an earlier one. */
  #queueWrite(operation: WriteOperation): boolean {
    if (operation.usesKeyQueues) return !this.#keyQueues.enter(operation.queueEntry);
    return operation instanceof RangeWrite && !this.#keyQueues.enterRange(operation.queueEntry, operation.contains);
  }
}

/** Whether its call may have other writes, so that refusing this one could leave the call half applied. */
function mayHaveSiblings(operation: Operation): boolean {
  return operation instanceof WriteOperation && (operation.divide !== null || !operation.usesKeyQueues);
}
