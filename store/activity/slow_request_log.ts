import type { Logger } from '../../src/base/logger.js';
import { findLongestPhase, phasesInMs, type RequestPhase, sumPhasesUs } from '../../src/model/request_phases.js';
import type { Runtime } from '../../src/base/runtime.js';
import { type RequestPhases, SlowRequest } from '../../src/gen/skerry/v1/activity.js';
import { slowRequestLogMs, slowRequestsKeptMax, slowRequestsPerPhaseMax } from './limits.js';

export type SlowRequestDetails = Pick<
  SlowRequest,
  'keyspaceId' | 'shardId' | 'operation' | 'key' | 'bytes' | 'outcome'
>;

interface Candidate {
  readonly totalUs: number;
  readonly phases: RequestPhases;
  readonly request: SlowRequest;
}

/**
 * Records the slowest requests of each interval. During a stall every request is slow, so the log keeps a few
 * examples and counts the rest. The server log gets the slowest one every few seconds. It gets no keys,
 * because log readers may have no access to the data.
 */
export class SlowRequestLog {
  /** The number of requests above the threshold since the store started. */
  count = 0;
  /** Infinity if the log is disabled. */
  readonly thresholdUs: number;
  readonly #runtime: Pick<Runtime, 'nowMs' | 'wallMs'>;
  readonly #logger: Logger;
  /** The slowest requests of this interval by their longest phase, slowest first. */
  readonly #candidates = new Map<RequestPhase, Candidate[]>();
  /** Oldest first. */
  #kept: SlowRequest[] = [];
  #sequence = 0;
  #reportedSequence = 0;
  #slowestUnlogged: Candidate | null = null;
  #loggedCount = 0;
  #nextLogMs = 0;

  /** A threshold of 0 disables the log. */
  constructor(runtime: Pick<Runtime, 'nowMs' | 'wallMs'>, logger: Logger, thresholdMs: number) {
    this.#runtime = runtime;
    this.#logger = logger;
    this.thresholdUs = thresholdMs === 0 ? Infinity : thresholdMs * 1_000;
  }

  /** Adds a request that exceeded the threshold. `describe` is called only if the request is recorded. */
  add(timer: RequestPhases, describe: () => SlowRequestDetails): void {
    this.count++;
    const totalUs = sumPhasesUs(timer);
    const phase = findLongestPhase(timer);
    const slowest = this.#candidates.get(phase) ?? [];
    if (totalUs <= (slowest[slowRequestsPerPhaseMax - 1]?.totalUs ?? 0)) return;
    const { queueUs, lockWaitUs, commitUs, syncUs, applyUs, engineUs } = timer;
    const phases = { queueUs, lockWaitUs, commitUs, syncUs, applyUs, engineUs };
    const request = SlowRequest.create({ ...describe(), phases, timeMs: Math.floor(this.#runtime.wallMs()) });
    const candidate = { totalUs, phases, request };
    const ranked = [...slowest, candidate].sort((a, b) => b.totalUs - a.totalUs);
    this.#candidates.set(phase, ranked.slice(0, slowRequestsPerPhaseMax));
    if (totalUs > (this.#slowestUnlogged?.totalUs ?? 0)) this.#slowestUnlogged = candidate;
  }

  /** Ends the interval, and returns the records that placement has not been sent. */
  take(): SlowRequest[] {
    const recorded = [...this.#candidates.values()].flat().sort((a, b) => a.request.timeMs - b.request.timeMs);
    this.#candidates.clear();
    for (const { request } of recorded) this.#kept.push({ ...request, sequence: ++this.#sequence });
    this.#kept = this.#kept.slice(-slowRequestsKeptMax);
    this.#logSlowest();
    const unreported = this.#kept.filter(({ sequence }) => sequence > this.#reportedSequence);
    this.#reportedSequence = this.#sequence;
    return unreported;
  }

  /** Makes take() return all records again, because the placement leader may have changed. */
  resend(): void {
    this.#reportedSequence = 0;
  }

  #logSlowest(): void {
    const slowest = this.#slowestUnlogged;
    if (slowest === null || this.#runtime.nowMs() < this.#nextLogMs) return;
    const { keyspaceId, shardId, operation, bytes, outcome } = slowest.request;
    const others = this.count - this.#loggedCount - 1;
    const fields = { operation, keyspaceId, shardId, bytes, outcome, ...phasesInMs(slowest.phases), others };
    this.#logger.warn(fields, 'slow request');
    this.#slowestUnlogged = null;
    this.#loggedCount = this.count;
    this.#nextLogMs = this.#runtime.nowMs() + slowRequestLogMs;
  }
}
