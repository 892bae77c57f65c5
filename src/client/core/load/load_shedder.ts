import type { Runtime } from '../../../base/runtime.js';
import type { SkerryError } from '../../errors.js';
import * as limits from '../../limits.js';
import { approximatePowerOfTwo } from '../power_of_two.js';
import { overloadedError } from './overloaded_error.js';

type Reject = (error: SkerryError) => void;
/** Growth by this many calls within one interval is a flood, whose callers may keep the interval from ending. */
const floodGrowthCalls = 2_048;

/**
 * The rule for every queue of waiting work: the operations of a client, the transactions for one key, and the
 * calls of a gateway. Go and Python differ only in how they detect a flood (clients/vectors.json).
 *
 * A queue normally accepts every call, so that it absorbs bursts and stalls. For a call with a given timeout,
 * it is **overloaded** if both of these hold:
 *
 * - The number of unserved calls has been reaching new highs for a fifth of that timeout. A call is unserved
 *   if it is pending, was refused or has timed out. A burst reaches its high at once, and callers that await
 *   their calls never exceed their own number.
 * - Serving all those calls would take longer than the whole timeout. Until a call has failed, the estimate
 *   uses the highest rate since the growth began, so that a dip does not get a spike refused.
 *
 * A flood is shed sooner, because accepting its calls would saturate the process. An overloaded queue is kept
 * short, because a longer one adds latency and no throughput. It refuses a call that would wait for longer than
 * waitingMsMax, and drops one that has waited several times as long.
 *
 * Time is divided into intervals, which end when a call is served. A stall such as an election is therefore
 * a single interval, unless many calls fail during it.
 */
export class LoadShedder {
  readonly #runtime: Pick<Runtime, 'nowMs' | 'nextTurn'>;
  /** This many calls may always wait, so that the server is never idle. */
  readonly #waitingMin: number;
  /** The calls that were refused or have timed out since the last period of growth ended. */
  #dropped = 0;
  /** The number of unserved calls at the last arrival, and its high now and at the start of the interval. */
  #unserved = 0;
  #high = 0;
  #earlierHigh = 0;
  /** When a call last arrived, plus the time that refusals have taken since. */
  #lastActiveMs = -Infinity;
  #intervalStartMs = -Infinity;
  #hasArrivalInInterval = false;
  #servedInInterval = 0;
  #droppedInInterval = 0;
  #servedPerMs = 0;
  /** The highest service rate in the period of growth. */
  #peakPerMs = 0;
  /** The length of the period of growth, or null without one, and the time since its last growth. */
  #growthMs: number | null = null;
  #calmMs = 0;
  #growthIntervals = 0;
  /** The refusals of this iteration of the event loop, and the longest timeout among those of new calls. */
  #refused: Reject[] = [];
  #refusedTimeoutMs = -Infinity;
  /** While refusals are being delivered, the number of them that no call has followed yet. */
  #retriesExpected = 0;

  constructor(runtime: Pick<Runtime, 'nowMs' | 'nextTurn'>, waitingMin: number) {
    this.#runtime = runtime;
    this.#waitingMin = waitingMin;
  }

  /**
   * Returns false if refuse() must be called for a new call. `waiting` calls are queued, and `running` ones
   * have left the queue. It may be asked twice for a call, and need not be asked while nothing is congested.
   * With an infinite timeout, it only records the arrival.
   */
  admits(timeoutMs: number, waiting: number, running = 0): boolean {
    if (this.#retriesExpected > 0 && this.#dropped > 0) {
      // Otherwise a fixed number of callers that retry at once would keep the overload going.
      this.#retriesExpected--;
      this.#dropped--;
    }
    this.#unserved = waiting + running + this.#dropped;
    if (this.#unserved > this.#high) this.#high = this.#unserved;
    // The queue hardly changes in an iteration, and even reading the clock would double the cost of a
    // refusal.
    if (timeoutMs <= this.#refusedTimeoutMs) return false;
    const nowMs = this.#runtime.nowMs();
    if (nowMs - this.#lastActiveMs > limits.overloadGapMs) {
      // The high of an earlier load would hide the growth of this one.
      this.#endIntervalIfDue(nowMs);
      this.#dropped = this.#earlierHigh = this.#servedInInterval = this.#droppedInInterval = 0;
      this.#high = this.#unserved = waiting + running;
      this.#growthMs = null;
      this.#intervalStartMs = nowMs;
    }
    this.#lastActiveMs = nowMs;
    this.#hasArrivalInInterval = true;
    const isFull = this.isFull(timeoutMs, waiting);
    if (isFull) this.#refusedTimeoutMs = timeoutMs;
    return !isFull;
  }

  /** Whether the queue is overloaded, and a call would wait for too long behind this many. */
  isFull(timeoutMs: number, waiting: number): boolean {
    return this.#isOverloaded(timeoutMs, waiting) && waiting > this.#servedPerMs * allowedWaitMs(timeoutMs);
  }

  /** Whether a call must be dropped from the queue. `timeoutMs` is the time that it had when it joined. */
  hasWaitedTooLong(timeoutMs: number, waitedMs: number, waiting: number): boolean {
    return this.#isOverloaded(timeoutMs, waiting) && waitedMs > limits.waitingDropFactor * allowedWaitMs(timeoutMs);
  }

  /** Fails a call on the next tick, so that a caller that retries immediately cannot block the event loop. */
  refuse(reject: Reject): void {
    this.#dropped++;
    if (this.#refused.push(reject) > 1) return;
    const idleMs = this.#runtime.nowMs() - this.#lastActiveMs;
    this.#runtime.nextTurn(() => this.#deliverRefusals(idleMs));
    // The promise callbacks of the refused callers run between the two.
    this.#runtime.nextTurn(() => this.#resume(idleMs, 0));
  }

  /** No call can arrive while the process is busy with refusals, so that time does not count as idle. */
  #resume(idleMs: number, retriesExpected: number): void {
    this.#retriesExpected = retriesExpected;
    this.#lastActiveMs = Math.max(this.#lastActiveMs, this.#runtime.nowMs() - idleMs);
  }

  recordServed(nowMs = this.#runtime.nowMs()): void {
    this.#servedInInterval++;
    this.#endIntervalIfDue(nowMs);
  }

  /** Records a call that has timed out or was rejected for another limit. */
  recordDropped(): void {
    this.#dropped++;
    this.#countDrops(1);
  }

  #countDrops(count: number): void {
    this.#droppedInInterval += count;
    if (this.#droppedInInterval >= limits.overloadDropsMin) this.#endIntervalIfDue(this.#runtime.nowMs());
  }

  #isOverloaded(timeoutMs: number, waiting: number): boolean {
    if (this.#growthMs === null || waiting < this.#waitingMin) return false;
    const sustainedMs = timeoutMs * limits.overloadTimeoutShare;
    if (this.#unserved <= this.#servedPerMs * sustainedMs) return false;
    const floodCalls = limits.flood.calls * Math.max(1, timeoutMs / limits.timeoutMsDefault);
    const currentMs = this.#high - this.#earlierHigh >= floodGrowthCalls ? this.#countedMs(this.#lastActiveMs) : 0;
    const intervals = this.#growthIntervals + (currentMs >= limits.overloadIntervalMs ? 1 : 0);
    if (intervals >= limits.flood.intervals && this.#unserved > floodCalls) return true;
    // The earlier intervals may have had only a single response, so the current one counts too.
    const currentPerMs = this.#servedInInterval / Math.max(currentMs, limits.overloadIntervalMs);
    const perMs = this.#dropped > 0 ? this.#servedPerMs : Math.max(this.#peakPerMs, currentPerMs);
    return this.#unserved > perMs * timeoutMs && this.#growthMs + currentMs > sustainedMs;
  }

  /** A long interval may be a stall, but also a process whose callers leave it no time to read responses. */
  #countedMs(nowMs: number): number {
    return Math.min(nowMs - this.#intervalStartMs, limits.overloadGapMs);
  }

  #deliverRefusals(idleMs: number): void {
    const refused = this.#refused;
    this.#refused = [];
    this.#refusedTimeoutMs = -Infinity;
    this.#countDrops(refused.length);
    this.#resume(idleMs, refused.length);
    let error: SkerryError | undefined;
    for (const [at, reject] of refused.entries()) {
      if (error === undefined || at < limits.refusalErrorsMax) error = overloadedError('waitingMarginMs');
      reject(error);
    }
  }

  #endIntervalIfDue(nowMs: number): void {
    const elapsedMs = nowMs - this.#intervalStartMs;
    if (elapsedMs < limits.overloadIntervalMs) return;
    const kept = approximatePowerOfTwo(-elapsedMs / limits.serviceRateHalfLifeMs);
    this.#servedPerMs = kept * this.#servedPerMs + ((1 - kept) * this.#servedInInterval) / elapsedMs;
    if (this.#growthMs === null) this.#peakPerMs = 0;
    this.#peakPerMs = Math.max(this.#peakPerMs, this.#servedPerMs, this.#servedInInterval / elapsedMs);
    // No call can arrive while the process drops a large backlog, which must not end the overload.
    const calmMs = this.#hasArrivalInInterval || this.#dropped === 0 ? elapsedMs : limits.overloadIntervalMs;
    if (this.#high - this.#earlierHigh > this.#servedInInterval * limits.overloadGrowthShareMin) {
      this.#growthIntervals = this.#growthMs === null ? 1 : this.#growthIntervals + 1;
      this.#growthMs = this.#growthMs === null ? 0 : this.#growthMs + this.#calmMs + this.#countedMs(nowMs);
      this.#calmMs = 0;
    } else if (this.#growthMs !== null && (this.#calmMs += calmMs) > limits.overloadGapMs) {
      this.#growthMs = null;
      this.#high = Math.max(0, this.#high - this.#dropped);
      this.#dropped = 0;
    }
    this.#earlierHigh = this.#high;
    this.#intervalStartMs = nowMs;
    this.#hasArrivalInInterval = false;
    this.#servedInInterval = this.#droppedInInterval = 0;
  }
}

function allowedWaitMs(timeoutMs: number): number {
  return Math.min(limits.waitingMsMax, timeoutMs * limits.waitingShareMax);
}
