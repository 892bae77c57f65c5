import { DelayWindow } from '../../base/delay_window.js';
import { isOverloadLimit } from '../../base/overload_limits.js';
import type { SkerryError } from '../errors.js';
import {
  inFlightGrowthOps,
  inFlightOpsInitial,
  inFlightOpsMin,
  sendTimeMsMin,
  serviceIntervalMs,
  serviceTargetMs,
  sheddingQueueLengthMin,
  waitingMarginMs,
  waitingShareMin,
} from '../limits.js';
import { type Operation, WriteOperation } from '../router/operation.js';
import { overloadedError, tooLateError } from '../router/operation_errors.js';
import { OverloadBudgets, type OverloadRejection } from './overload_budget.js';
import { ServiceTime } from './service_time.js';
import { WaitingTime } from './waiting_time.js';

/**
 * Client-side load shedding. Under overload, it rejects operations early if they would miss their deadline:
 *
 *     submit ─▶ would it be queued for too long?           waiting_time
 *            ─▶ wait for a slot in the adaptive window     src/base/delay_window
 *            ─▶ does it have enough time left?             service_time
 *            ─▶ send
 *     a store rejects it ─▶ is there retry budget left?    overload_budget
 */
export class LoadControl {
  /** Limits the operations in flight. */
  readonly window: DelayWindow;
  /** Must be notified when operations start and stop queueing. */
  readonly waiting = new WaitingTime();
  readonly #reads = new ServiceTime();
  readonly #writes = new ServiceTime();
  readonly #budgets = new OverloadBudgets();

  constructor(inFlightOps: number) {
    this.window = new DelayWindow({
      targetMs: serviceTargetMs,
      intervalMs: serviceIntervalMs,
      opsMin: Math.min(inFlightOpsMin, inFlightOps),
      opsFirst: Math.min(inFlightOpsInitial, inFlightOps),
      opsMax: inFlightOps,
      growthOps: inFlightGrowthOps,
    });
  }

  /** Returns an error if the operation would be queued for too long behind `waiting` others, or else null. */
  checkQueueDelay(operation: Operation, waiting: number, nowMs: number): SkerryError | null {
    if (waiting < sheddingQueueLengthMin) return null;
    // After the window has shrunk, the excess operations must finish before others are admitted.
    const beyond = Math.max(0, this.window.ops - this.window.opsMax);
    const waitMs = this.waiting.expectedMs(waiting + beyond, nowMs) + this.#serviceTimeFor(operation).fastestMs(nowMs);
    const leftMs = operation.deadlineMs - nowMs;
    const allowedMs = Math.max(leftMs - waitingMarginMs, leftMs * waitingShareMin);
    return waitMs > allowedMs ? overloadedError('waitingMarginMs', waitMs) : null;
  }

  /** Returns an error if the operation has less time left than a response takes, or else null. */
  checkRemainingTime(operation: Operation, nowMs: number): SkerryError | null {
    const leftMs = operation.deadlineMs - nowMs;
    const neededMs = Math.max(sendTimeMsMin, this.#serviceTimeFor(operation).fastestMs(nowMs));
    return leftMs < neededMs ? tooLateError(operation, leftMs, neededMs) : null;
  }

  /** Records a successful response. */
  recordServed(operation: Operation, nowMs: number): void {
    if (operation.isBackground) return;
    this.waiting.recordResponse(nowMs);
    this.window.observe(operation.writtenMs, nowMs);
    this.#serviceTimeFor(operation).observe(nowMs - operation.writtenMs, nowMs);
    this.#budgets.find(operation.storeId, operation instanceof WriteOperation, nowMs)?.recordServed();
  }

  /** Records a timeout, which counts as a latency sample of that length. */
  recordTimeout(operation: Operation, nowMs: number): void {
    if (operation.written && !operation.isBackground && nowMs - operation.writtenMs > serviceTargetMs) {
      this.window.observe(operation.writtenMs, nowMs);
    }
  }

  /**
   * Must be called before each attempt. Returns the store's last rejection if its retry budget is exhausted,
   * or null if the attempt may be sent. A write that may have been applied is always sent, because only a
   * response can resolve its outcome.
   */
  checkOverload(storeId: number, operation: Operation, nowMs: number): OverloadRejection | null {
    const budget = this.#budgets.find(storeId, operation instanceof WriteOperation, nowMs);
    if (budget === undefined) return null;
    if (!operation.maybeApplied && !budget.mayTry(nowMs)) return budget.last;
    budget.recordAttempt();
    return null;
  }

  recordRejection(operation: Operation, rejection: OverloadRejection, nowMs: number): void {
    if (!isOverloadLimit(rejection.limit)) return;
    this.#budgets.recordRejection(operation.storeId, operation instanceof WriteOperation, rejection, nowMs);
  }

  #serviceTimeFor(operation: Operation): ServiceTime {
    return operation instanceof WriteOperation ? this.#writes : this.#reads;
  }
}
