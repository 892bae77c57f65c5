import type { Runtime } from '../../../base/runtime.js';
import type { TimingWheel } from '../../../base/timing_wheel.js';
import type { SkerryError } from '../../errors.js';
import { ClientAdmission } from '../load/client_admission.js';
import type { LoadControl } from '../load/load_control.js';
import { type KeyQueueEntry, KeyQueues } from './key_queues.js';
import { type Operation, WriteOperation } from './operation.js';
import { isUncertain, overloadedError } from './operation_errors.js';
import { RangeWrite } from './range_write.js';
import type { RouterLimits } from './router_port.js';
import { SuspendableWrite } from './suspendable_write.js';

/** The router's callbacks for admission control. */
interface RouterCallbacks {
  /** Starts an operation that has an in-flight slot and, if it is a write, heads the queues of its keys. */
  start(operation: Operation): void;
  fail(operation: Operation, error: SkerryError): void;
  /** Fails an operation that had no effect and that the caller may retry immediately. */
  reject(operation: Operation, error: SkerryError): void;
  /** Fails an operation that the overloaded queue has dropped. */
  shed(operation: Operation): void;
}

/**
 * Client-side admission control. It limits the operations in flight, and sends writes to the same key one at
 * a time.
 *
 *     enter() ─▶ in-flight slot ─▶ per-key queue ─▶ start ... leaveWrite() ─▶ admitQueued()
 */
export class AdmissionControl {
  readonly #router: RouterCallbacks;
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  readonly #load: LoadControl;
  readonly #shedsLoad: boolean;
  /** Times out each operation at its deadline. */
  readonly #wheel: TimingWheel<Operation>;
  /** Tracks the in-flight slots. The router reports when an operation waits for anything but a response. */
  readonly admission: ClientAdmission<Operation>;
  readonly #keyQueues = new KeyQueues<KeyQueueEntry<WriteOperation>>();
  /** True while admitQueued() runs. Slots that are freed meanwhile are filled by the same loop. */
  #isAdmitting = false;

  constructor(
    router: RouterCallbacks,
    runtime: Pick<Runtime, 'nowMs'>,
    load: LoadControl,
    wheel: TimingWheel<Operation>,
    { inFlightBytes, waitingBytes, waitingOps = Infinity, shedLoad = true }: RouterLimits,
  ) {
    this.#router = router;
    this.#runtime = runtime;
    this.#load = load;
    this.#shedsLoad = shedLoad;
    this.#wheel = wheel;
    this.admission = new ClientAdmission(load.window, inFlightBytes, waitingBytes, waitingOps);
  }

  /** Whether a new call may begin. It is asked once for all operations of the call. */
  admits(timeoutMs: number): boolean {
    return !this.#shedsLoad || this.#load.admits(timeoutMs, this.admission);
  }

  /** Admits or queues an operation. Returns an error if neither is possible. */
  enter(operation: Operation): SkerryError | null {
    const entry = this.admission.enter(operation);
    if (entry === 'refused') {
      this.#load.shedder.recordDropped();
      return this.#queueFullError();
    }
    this.#wheel.add(operation, operation.deadlineMs);
    operation.queuedMs = this.#runtime.nowMs();
    if (entry === 'admitted') this.#begin(operation);
    return null;
  }

  /** Fails the operation and returns true if it has too little time left. */
  wouldMissDeadline(operation: Operation, nowMs: number): boolean {
    const error = this.#load.checkRemainingTime(operation, nowMs);
    if (error !== null) this.#router.fail(operation, error);
    return error !== null;
  }

  /** Admits a part of an already admitted operation, without waiting for a slot. */
  add(part: Operation): void {
    part.queuedMs = this.#runtime.nowMs();
    if (!part.isBackground) this.admission.add(part);
    this.#wheel.add(part, part.deadlineMs);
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
    if (!operation.isBackground) this.admission.leave(operation);
  }

  /** Starts the queued operations that can run now. Those with too little time left fail instead. */
  admitQueued(): void {
    if (this.#isAdmitting) return;
    this.#isAdmitting = true;
    const nowMs = this.#runtime.nowMs();
    for (;;) {
      const write = this.#nextUnblocked();
      const next = write ?? this.admission.next();
      if (next === null) break;
      if (next.done || this.wouldMissDeadline(next, nowMs)) continue;
      // A write that has waited for its keys may have been sent with another one, or be a part of a batch.
      const mayShed = write === null || (write.divide === null && !isUncertain(write));
      if (mayShed && this.#load.hasWaitedTooLong(next, this.admission, nowMs)) this.#router.shed(next);
      else if (write !== null) this.#router.start(write);
      else this.#begin(next);
    }
    this.#isAdmitting = false;
  }

  /** Returns a write that has a slot and no longer waits for another write, or null. */
  #nextUnblocked(): Operation | null {
    for (let entry = this.#keyQueues.next(); entry !== null; entry = this.#keyQueues.next()) {
      if (!entry.write.deferred) return entry.write;
      this.admission.resume(entry.write);
    }
    return this.admission.nextResumed();
  }

  /** Stops starting queued operations. */
  close(): void {
    this.#isAdmitting = true;
  }

  #begin(operation: Operation): void {
    if (!(operation instanceof WriteOperation && this.#queueWrite(operation))) this.#router.start(operation);
    else if (!this.#keyQueues.waitsForRange(operation.queueEntry)) this.admission.park(operation);
    // One unavailable shard holds up the writes to a whole range, which would soon occupy every slot.
    else if (!this.admission.defer(operation)) this.#router.reject(operation, this.#queueFullError());
  }

  #queueFullError(): SkerryError {
    return overloadedError(this.admission.isQueueFull ? 'waitingOpsMax' : 'waitingBytesMax');
  }

  /** Returns true if the write must wait for an earlier one. */
  #queueWrite(operation: WriteOperation): boolean {
    if (operation.usesKeyQueues) return !this.#keyQueues.enter(operation.queueEntry);
    return operation instanceof RangeWrite && !this.#keyQueues.enterRange(operation.queueEntry, operation.contains);
  }
}
