import type { Runtime, TimerHandle } from '../../base/runtime.js';
import { toMapKey } from '../../model/encoded_key.js';
import { Signals } from './abort_signals.js';
import type { WriteCaller } from './write_caller.js';
import { type Duration, readDurationMs } from './time_values.js';

/** The losses to other callers of the client after which a round begins. A single race causes none. */
const lossesBeforeRound = 3;
/** Contention must last this long before the callers are counted. A burst ends sooner, and starves no caller. */
const contentionMsMin = 500;
/** How long a round waits for a retry. */
const retryWaitMs = 100;
/** The longest round, and thus the longest delay of a result. */
const roundMsMax = 1_000;
/** How long a count of the callers is used. At most two rounds wait in vain during this time. */
const countLifetimeMs = 2_000;
/** A key is forgotten this long after its last loss. */
const keyLifetimeMs = roundMsMax + countLifetimeMs;
/** The share of an entry's TTL that counts as the time of its write. A lease is first renewed after that share. */
const ttlShare = 0.25;
/** The keys that a client tracks. Further ones get no rounds meanwhile. */
const trackedKeysMax = 4_096;

export interface RoundWrite {
  /** A swap has no revision, unless it requires the absence of its key. */
  readonly checks: readonly { readonly key: Buffer; readonly revision?: number | undefined }[];
  readonly mutations: readonly RoundMutation[];
  readonly caller: WriteCaller;
}

interface RoundMutation {
  readonly key: Buffer;
  readonly expireInMs?: Duration | null | undefined;
  readonly expiresAtMs?: number | undefined;
}

/** The revision of an applied write, or the indexes of the checks that have failed. */
export type RoundOutcome = { readonly revision: number } | { readonly failed: readonly number[] };

/** A result is withheld for at most half of the time that its call has left. */
interface CallLimits {
  readonly deadlineMs: number;
  readonly signal: AbortSignal | undefined;
}

interface WithheldResult {
  detach: (() => void) | null;
  readonly release: () => void;
}

/**
 * Keeps the callers of one client from starving each other's checked writes (docs/internals/waiting.md).
 * Go and Python follow the same rules.
 *
 * A caller has no identity, so the retry of a loser cannot be told from the next write of a winner. But a
 * winner cannot write again before it has its result. During a round, the results of successful writes are
 * therefore withheld until the losers have won too. Failures are never delayed.
 */
export class WriteRounds {
  readonly #runtime: Runtime;
  readonly #clusterTimeMs: () => number;
  /** The keys on which a check has recently failed, in the order of their last losses. */
  readonly #keys = new Map<string, KeyRounds>();
  readonly #signals = new Signals<WithheldResult>(({ release }) => release());

  constructor(runtime: Runtime, clusterTimeMs: () => number) {
    this.#runtime = runtime;
    this.#clusterTimeMs = clusterTimeMs;
  }

  /** A write without checks must call run() only if one of its keys is tracked. */
  tracksAny(mutations: RoundWrite['mutations']): boolean {
    return this.#keys.size > 0 && this.#find(mutations).size > 0;
  }

  /** Calls `attempt` once and synchronously. */
  async run<Result>(
    { checks, mutations, caller }: RoundWrite,
    { deadlineMs, signal }: CallLimits,
    attempt: () => Promise<Result>,
    toOutcome: (result: Result) => RoundOutcome,
  ): Promise<Result> {
    if (this.#keys.size > 0) for (const rounds of this.#find(mutations)) rounds.recordAttempt();
    const sentMs = this.#runtime.nowMs();
    const result = await attempt();
    const outcome = toOutcome(result);
    if ('failed' in outcome) {
      const lost = outcome.failed.flatMap((at) => checks[at] ?? []);
      this.#recordLosses(lost, caller);
    } else if (this.#keys.size > 0) {
      // The caller must be able to use or renew the entries that it has written before they expire.
      const limits = { deadlineMs: Math.min(deadlineMs, sentMs + ttlShare * this.#findTtlMs(mutations)), signal };
      await Promise.all(Array.from(this.#find(mutations), (rounds) => rounds.recordWin(outcome.revision, limits)));
    }
    return result;
  }

  /** Returns the shortest TTL of these mutations, or Infinity. */
  #findTtlMs(mutations: RoundWrite['mutations']): number {
    let shortestMs = Infinity;
    for (const { expireInMs, expiresAtMs = 0 } of mutations) {
      const ttlMs = readDurationMs(expireInMs);
      if (expiresAtMs > 0) shortestMs = Math.min(shortestMs, expiresAtMs - this.#clusterTimeMs());
      else if (ttlMs > 0) shortestMs = Math.min(shortestMs, ttlMs);
    }
    return shortestMs;
  }

  #find(mutations: RoundWrite['mutations']): Set<KeyRounds> {
    const nowMs = this.#runtime.nowMs();
    for (const [name, { lastLossMs }] of this.#keys) {
      if (nowMs - lastLossMs < keyLifetimeMs) break;
      this.#keys.delete(name);
    }
    return new Set(mutations.flatMap(({ key }) => this.#keys.get(toMapKey(key)) ?? []));
  }

  #recordLosses(lost: RoundWrite['checks'], caller: WriteCaller): void {
    // Reading again does not help a write that requires the absence of a key.
    if (lost.some(({ revision }) => revision === 0)) return;
    for (const { key, revision = 0 } of lost) {
      if (!caller.mayHold(key)) continue;
      const name = toMapKey(key);
      const rounds = this.#keys.get(name) ?? new KeyRounds(this.#runtime, this.#signals);
      this.#keys.delete(name);
      if (this.#keys.size < trackedKeysMax) this.#keys.set(name, rounds);
      rounds.recordLoss(revision);
    }
  }
}

interface Round {
  readonly beganMs: number;
  /** The number of wins that completes the round. It is Infinity if the round counts the callers. */
  readonly callers: number;
  wins: number;
  /** The failures that may still be followed by a retry. */
  retries: number;
  timer: TimerHandle | null;
  /** The functions that return the withheld results. */
  readonly withheld: Set<() => void>;
}

/**
 * The rounds of one key. Each caller wins once in a round, so one that lasts until no retry comes has counted
 * them. The next rounds end as soon as that many have won.
 *
 *     no round ──enough losses──▶ round ──all have won, or were counted──▶ no round
 *                                   └──a caller is missing, new ones arrive, or too long──▶ paused ──▶ no round
 */
class KeyRounds {
  lastLossMs = -Infinity;
  readonly #runtime: Runtime;
  readonly #signals: Signals<WithheldResult>;
  #losses = 0;
  #contendedSinceMs = 0;
  /** The revision of this client's last write to the key since the last counted loss, or 0. */
  #wonRevision = 0;
  #count = { callers: Infinity, untilMs: -Infinity };
  #pausedUntilMs = -Infinity;
  #round: Round | null = null;

  constructor(runtime: Runtime, signals: Signals<WithheldResult>) {
    this.#runtime = runtime;
    this.#signals = signals;
  }

  /** Once the callers from before a round are back, a write that is no retry comes from a new caller. */
  recordAttempt(): void {
    const round = this.#round;
    if (round === null || this.#runtime.nowMs() - round.beganMs <= retryWaitMs) return;
    if (--round.retries < 0) this.#end(round, 'abandoned');
  }

  recordLoss(checkedRevision: number): void {
    const nowMs = this.#runtime.nowMs();
    if (nowMs - this.lastLossMs > 2 * retryWaitMs) {
      this.#losses = 0;
      this.#contendedSinceMs = nowMs;
    }
    this.lastLossMs = nowMs;
    // A loss to another client is for the leader's retry holds.
    if (checkedRevision < this.#wonRevision) {
      this.#wonRevision = 0;
      const callers = nowMs < this.#count.untilMs ? this.#count.callers : Infinity;
      const isLasting = callers !== Infinity || nowMs - this.#contendedSinceMs >= contentionMsMin;
      if (++this.#losses >= lossesBeforeRound && isLasting && nowMs >= this.#pausedUntilMs) {
        this.#round ??= { beganMs: nowMs, callers, wins: 0, retries: 0, timer: null, withheld: new Set() };
      }
      if (this.#round !== null) this.#prolong(this.#round);
    }
    if (this.#round !== null) this.#round.retries++;
  }

  /**
   * Resolves when the caller may have its result. As an async function, it would take longer for a withheld
   * result than for the one that ends the round, and so return them out of order.
   */
  recordWin(revision: number, { deadlineMs, signal }: CallLimits): Promise<void> {
    this.#wonRevision = Math.max(this.#wonRevision, revision);
    const round = this.#round;
    if (round === null) return Promise.resolve();
    if (++round.wins >= round.callers) this.#end(round, 'complete');
    if (this.#round === null || signal?.aborted === true) return Promise.resolve();
    this.#prolong(round);
    return new Promise((resolve) => {
      const release = (): void => {
        round.withheld.delete(release);
        timer.cancel();
        result.detach?.();
        resolve();
      };
      const timer = this.#runtime.after(Math.max(0, deadlineMs - this.#runtime.nowMs()) / 2, release);
      const result: WithheldResult = { detach: null, release };
      if (signal !== undefined) this.#signals.register(result, signal);
      round.withheld.add(release);
    });
  }

  /** Only a win and the first loss to it prolong a round, so a caller that can never win does not. */
  #prolong(round: Round): void {
    const leftMs = Math.max(0, round.beganMs + roundMsMax - this.#runtime.nowMs());
    const outcome = leftMs > retryWaitMs && round.callers === Infinity ? 'counted' : 'abandoned';
    round.timer?.cancel();
    round.timer = this.#runtime.after(Math.min(retryWaitMs, leftMs), () => this.#end(round, outcome));
  }

  #end(round: Round, outcome: 'complete' | 'counted' | 'abandoned'): void {
    const untilMs = this.#runtime.nowMs() + countLifetimeMs;
    if (outcome === 'counted') this.#count = { callers: round.wins, untilMs };
    if (outcome === 'abandoned') this.#pausedUntilMs = round.callers === Infinity ? untilMs : this.#count.untilMs;
    round.timer?.cancel();
    this.#round = null;
    this.#losses = 0;
    for (const release of round.withheld) release();
  }
}
