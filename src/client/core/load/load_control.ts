import { DelayWindow } from '../../../model/delay_window.js';
import { isOverloadLimit } from '../../../model/overload_limits.js';
import type { SkerryError } from '../../errors.js';
import {
  excessDemandTimeoutShare,
  inFlightGrowthOps,
  inFlightOpsInitial,
  inFlightOpsMin,
  sendTimeMsMin,
  serviceIntervalMs,
  serviceTargetMs,
  sheddingQueueLengthMin,
  waitingMarginMs,
  waitingShareMin,
} from '../../limits.js';
import { type Operation, WriteOperation } from '../router/operation.js';
import { overloadedError, tooLateError } from '../router/operation_errors.js';
import type { ClientAdmission } from './client_admission.js';
import { ExcessDemand } from './excess_demand.js';
import { OverloadBudgets, type OverloadRejection } from './overload_budget.js';
import { ServiceTime } from './service_time.js';
import { WaitingTime } from './waiting_time.js';

type Backlog = Pick<ClientAdmission<Operation>, 'waiting' | 'inFlight'>;

/**
 * Client-side load shedding. Under overload, it rejects operations early if they would miss their deadline:
 *
 *     submit ─▶ is the overload sustained,                 excess_demand
 *               and would it be queued for too long?       waiting_time
 *            ─▶ wait for a slot in the adaptive window     src/model/delay_window
 *            ─▶ does it have enough time left?             service_time
 *            ─▶ send
 *     a store rejects it ─▶ is there retry budget left?    overload_budget
 */
export class LoadControl {
  /** Limits the operations in flight. */
  readonly window: DelayWindow;
  /** Must be notified when operations start and stop queueing. */
  readonly waiting = new WaitingTime();
  readonly #demand = new ExcessDemand();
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

  /**
   * Returns an error if the operation would be queued for too long, or else null. The recent response rate
   * alone cannot tell, because a dip of one second says little about the next ten. The demand must also have
   * exceeded that rate for a part of the operation's timeout.
   */
  checkQueueDelay(operation: Operation, { waiting, inFlight }: Backlog, nowMs: number): SkerryError | null {
    const hasQueue = waiting >= sheddingQueueLengthMin;
    // While the window is still large, the queue forms at the stores.
    if (hasQueue || !this.window.isUncongested) this.#demand.recordArrival(waiting + inFlight, nowMs);
    if (!hasQueue) return null;
    const leftMs = operation.deadlineMs - nowMs;
    if (this.#demand.durationMs <= leftMs * excessDemandTimeoutShare) return null;
    // After the window has shrunk, the excess operations must finish before others are admitted.
    const beyond = Math.max(0, this.window.ops - this.window.opsMax);
    // If no response has ever arrived in time, the rate is unknown.
    const queuedMs = this.waiting.expectedMs(waiting + beyond, nowMs) || (this.#demand.isStarved ? leftMs : 0);
    const waitMs = queuedMs + this.#serviceTimeFor(operation).fastestMs(nowMs);
    if (waitMs <= Math.max(leftMs - waitingMarginMs, leftMs * waitingShareMin)) return null;
    this.#demand.recordDropped(nowMs);
    return overloadedError('waitingMarginMs', waitMs);
  }

  /** Returns an error if the operation has less time left than a response takes, or else null. */
  checkRemainingTime(operation: Operation, nowMs: number): SkerryError | null {
    const leftMs = operation.deadlineMs - nowMs;
    const neededMs = Math.max(sendTimeMsMin, this.#serviceTimeFor(operation).fastestMs(nowMs));
    if (leftMs >= neededMs) return null;
    this.#demand.recordDropped(nowMs);
    return tooLateError(operation, leftMs, neededMs);
  }

  /** Records an operation that was rejected because the queue is full. */
  recordQueueFull(nowMs: number): void {
    this.#demand.recordDropped(nowMs);
  }

  /** Records a successful response. */
  recordServed(operation: Operation, nowMs: number): void {
    if (operation.isBackground) return;
    this.waiting.recordResponse(nowMs);
    this.#demand.recordResponse(nowMs);
    this.window.observe(operation.writtenMs, nowMs);
    this.#serviceTimeFor(operation).observe(nowMs - operation.writtenMs, nowMs);
    this.#budgets.find(operation.storeId, operation instanceof WriteOperation, nowMs)?.recordServed();
  }

  /** Records a timeout, which counts as a latency sample of that length. */
  recordTimeout(operation: Operation, nowMs: number): void {
    if (operation.isBackground) return;
    this.#demand.recordDropped(nowMs);
    if (operation.written && nowMs - operation.writtenMs > serviceTargetMs) {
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
