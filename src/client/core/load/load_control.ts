import type { Runtime } from '../../../base/runtime.js';
import { DelayWindow } from '../../../model/delay_window.js';
import { isOverloadLimit } from '../../../model/overload_limits.js';
import { OpKind } from '../../../net/wire/kv_codec.js';
import type { SkerryError } from '../../errors.js';
import {
  inFlightGrowthOps,
  inFlightOpsInitial,
  inFlightOpsMin,
  overloadGapMs,
  sendTimeMsMin,
  serviceIntervalMs,
  serviceSamplesMin,
  serviceTargetMs,
  waitingOpsMin,
} from '../../limits.js';
import { type Operation, WriteOperation } from '../router/operation.js';
import { tooLateError } from '../router/operation_errors.js';
import type { ClientAdmission } from './client_admission.js';
import { LoadShedder } from './load_shedder.js';
import { OverloadBudgets, type OverloadRejection } from './overload_budget.js';
import { ServiceTime } from './service_time.js';

type Completed = Pick<Operation, 'lane' | 'isBackground' | 'queuedMs'>;
type Backlog = Pick<ClientAdmission<Operation>, 'waiting' | 'inFlight' | 'continued'>;

/**
 * Keeps an overloaded client doing useful work:
 *
 *     call   ─▶ is the queue overloaded and full?          load_shedder
 *            ─▶ wait for a slot in the adaptive window     src/model/delay_window
 *            ─▶ does it have enough time left?             service_time
 *            ─▶ send
 *     a store rejects it ─▶ is there retry budget left?    overload_budget
 */
export class LoadControl {
  /** Limits the operations in flight. */
  readonly window: DelayWindow;
  readonly shedder: LoadShedder;
  readonly #reads = new ServiceTime();
  readonly #writes = new ServiceTime();
  readonly #budgets = new OverloadBudgets();
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  /** The average latency of recent calls, including their wait in this client, and when it was last high. */
  #callMs = 0;
  #slowAtMs: number | null = null;
  /** Whether a call was refused since the last one finished. */
  #hasRefused = false;

  constructor(inFlightOps: number, runtime: Pick<Runtime, 'nowMs' | 'nextTurn'>) {
    this.#runtime = runtime;
    this.shedder = new LoadShedder(runtime, waitingOpsMin);
    this.window = new DelayWindow({
      targetMs: serviceTargetMs,
      intervalMs: serviceIntervalMs,
      opsMin: Math.min(inFlightOpsMin, inFlightOps),
      opsFirst: Math.min(inFlightOpsInitial, inFlightOps),
      opsMax: inFlightOps,
      growthOps: inFlightGrowthOps,
    });
  }

  /** Whether a new call may join the queue of operations. */
  admits(timeoutMs: number, backlog: Backlog): boolean {
    const excess = this.#countExcess(backlog);
    const waiting = backlog.waiting + excess;
    // While the window is still large, the queue forms at the stores.
    const isCongested = waiting >= waitingOpsMin || !this.window.isUncongested;
    if (!isCongested || this.shedder.admits(timeoutMs, waiting, backlog.inFlight - excess)) return true;
    this.#hasRefused = true;
    return false;
  }

  /** Whether an operation that has not been sent must be dropped. */
  hasWaitedTooLong({ lane, queuedMs, deadlineMs }: Operation, backlog: Backlog, nowMs: number): boolean {
    const waiting = backlog.waiting + this.#countExcess(backlog);
    return lane === 'queued' && this.shedder.hasWaitedTooLong(deadlineMs - queuedMs, nowMs - queuedMs, waiting);
  }

  /**
   * Returns the operations in flight that count as waiting. The window bounds the latency of one request, but
   * a transaction makes several, and a write may first wait for its keys. Operations also pile up for an
   * unavailable shard, but then the calls that finish are fast.
   */
  #countExcess({ inFlight, continued }: Backlog): number {
    if (this.#slowAtMs !== null && this.#runtime.nowMs() - this.#slowAtMs > overloadGapMs) this.#slowAtMs = null;
    if (this.#slowAtMs === null && continued <= inFlightOpsMin) return 0;
    const runningMax = Math.max(2 * inFlightOpsMin, (this.shedder.servedPerMs * serviceTargetMs) / 2);
    return Math.max(0, (this.#slowAtMs === null ? this.window.ops : inFlight) - runningMax);
  }

  /** Returns an error if the operation has less time left than a response takes, or else null. */
  checkRemainingTime(operation: Operation, nowMs: number): SkerryError | null {
    const leftMs = operation.deadlineMs - nowMs;
    const neededMs = Math.max(sendTimeMsMin, this.#serviceTimeFor(operation).fastestMs(nowMs));
    if (leftMs >= neededMs) return null;
    this.shedder.recordDropped();
    return tooLateError(operation, leftMs, neededMs);
  }

  /** Records an operation that has its result. The later requests of a call that has begun do not count. */
  recordCompleted({ lane, isBackground, queuedMs }: Completed, nowMs = this.#runtime.nowMs()): void {
    if (lane !== 'queued' || isBackground) return;
    this.shedder.recordServed();
    this.#callMs += (nowMs - queuedMs - this.#callMs) / serviceSamplesMin;
    // Shedding keeps the latency just below the target, which must not end it.
    const isShedding = this.#hasRefused && this.#slowAtMs !== null;
    if (this.#callMs > (isShedding ? serviceTargetMs / 4 : serviceTargetMs)) this.#slowAtMs = nowMs;
    this.#hasRefused = false;
  }

  /** Records a successful response. */
  recordServed(operation: Operation, { continued }: Backlog, nowMs: number): void {
    if (operation.isBackground) return;
    this.recordCompleted(operation, nowMs);
    const hasTransactions = continued > inFlightOpsMin;
    // The quick reads with which transactions begin would hide the queue of their commits at the stores.
    const hidesCommits = hasTransactions && operation.lane === 'queued' && operation.kind !== OpKind.write;
    if (!hidesCommits) this.window.observe(operation.writtenMs, nowMs, hasTransactions);
    this.#serviceTimeFor(operation).observe(nowMs - operation.writtenMs, nowMs);
    this.#budgets.find(operation.storeId, operation instanceof WriteOperation, nowMs)?.recordServed();
  }

  /** Records a timeout, which counts as a latency sample of that length. */
  recordTimeout(operation: Operation, nowMs: number): void {
    if (operation.isBackground) return;
    this.shedder.recordDropped();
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
