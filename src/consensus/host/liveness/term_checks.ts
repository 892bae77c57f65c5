import { markReached } from '../../../base/coverage_marks.js';
import { inMicrotask } from '../../../base/microtask.js';
import type { TermCheck } from '../../../net/wire/term_check_codec.js';
import { majoritySize } from '../../../raft/quorum/majority.js';
import type { ReadDone, ReadFailure } from '../host.js';
import { isRunning, type HostContext } from '../host_context.js';

/** A replica, as the one that asks or the one that is asked. */
export interface TermHolder {
  readonly groupId: number;
  readonly replicaId: number;
  readonly stopped: boolean;
  readonly confState: { readonly voters: readonly number[]; readonly votersOutgoing: readonly number[] };
  usedTick: number;
  term(): number;
  isLeader(): boolean;
  leaderId(): number;
  findHost(replicaId: number): number;
  /** Confirms a read of `term` with a Raft round, because the check has found no majority. */
  confirmByRaft(term: number, done: ReadDone): void;
}

/** One read that waits for the other voters of a majority. */
interface Check {
  readonly leader: TermHolder;
  readonly term: number;
  readonly voters: readonly number[];
  readonly done: ReadDone;
  /** True if the caller has another way to read, and prefers a failure to a long wait. */
  readonly givesUp: boolean;
  /** The confirmations that it still needs. It is 0 once the check has ended. */
  missing: number;
  /** The questions that have no answer yet. */
  unanswered: number;
  /** Has a bit for each position in `voters` that was asked, so that no voter counts twice. */
  asked: number;
}

interface Round extends TermCheck {
  readonly numbers: number[];
  readonly checks: Check[];
  sentMs: number;
  sentTick: number;
}

/** The rounds to one connected host. */
interface Link {
  readonly hostId: number;
  /** Follows a faster response at once, and slower ones gradually. It is infinite before the first. */
  roundTripMs: number;
  /** True from an overdue response or a loss until a timely response. */
  isLate: boolean;
  open: Round | null;
  /** Oldest first. */
  readonly inFlight: Round[];
}

/** The bits of Check.asked. */
const votersMax = 31;
/** A response is overdue after this time plus four round trips. Its reads then ask the other voters too. */
const overdueMs = 40;
/**
 * Beyond the rounds in flight, reads gather in the next one, which saves frames. On a long link that wait would
 * matter, so it has one round in flight for each 2 ms of its round trip.
 */
const roundsInFlightMin = 2;
const roundsInFlightMax = 128;
/** The interval of the empty rounds that measure the round trip of an unused link. */
const probeTicks = 50;

/**
 * Confirms leadership for linearizable reads without a clock, in rounds that all groups share.
 *
 *     leader   read arrives ─ takes its read index in term T ─ asks ─────────────┬─ responds
 *     voter                                                     └ "my term is T" ┘
 *
 * The leader of a later term needs the votes of a majority, and a voter enters that term before it votes. If a
 * majority was in term T after the read had arrived, no such leader existed at its arrival (INV-10). A voter
 * only compares two numbers, so it steps no core and wakes no group. Times merely choose whom to ask.
 */
export class TermChecks {
  readonly #host: HostContext;
  readonly #replicas: ReadonlyMap<number, TermHolder>;
  readonly #nextRound: () => number;
  readonly #links = new Map<number, Link>();
  #pending = 0;
  #isFlushPlanned = false;

  /** `nextRound` must not repeat the numbers of an earlier process. */
  constructor(host: HostContext, replicas: ReadonlyMap<number, TermHolder>, nextRound: () => number) {
    this.#host = host;
    this.#replicas = replicas;
    this.#nextRound = nextRound;
  }

  /** Calls `done` later, with null if a majority is still in the leader's present term. */
  confirm(leader: TermHolder, done: ReadDone, givesUp: boolean): void {
    const { voters, votersOutgoing } = leader.confState;
    const missing = majoritySize(voters.length) - 1;
    const check = { leader, term: leader.term(), voters, done, givesUp, missing, unanswered: 0, asked: 0 };
    this.#pending++;
    const isPlain = votersOutgoing.length === 0 && voters.length <= votersMax && voters.includes(leader.replicaId);
    if (isPlain && this.#pending <= this.#host.options.limits.hostTermChecks) this.#ask(check, missing);
    if (check.unanswered === 0 || check.unanswered < missing) this.#fallBack(check);
  }

  /** Asks up to `count` further voters, the nearest first. */
  #ask(check: Check, count: number): void {
    const { leader, voters } = check;
    for (let left = count; left > 0; left--) {
      let nearest: Link | null = null;
      let position = 0;
      for (let at = 0; at < voters.length; at++) {
        const voter = voters[at] ?? 0;
        if (voter === leader.replicaId || (check.asked & (1 << at)) !== 0) continue;
        const link = this.#links.get(leader.findHost(voter));
        if (link === undefined || link.roundTripMs === Infinity || !isNearer(link, nearest)) continue;
        nearest = link;
        position = at;
      }
      if (nearest === null) return;
      check.asked |= 1 << position;
      check.unanswered++;
      // A question joins only a round that has not been sent (INV-10).
      const round = nearest.open ?? this.#openRound(nearest);
      round.numbers.push(leader.groupId, voters[position] ?? 0, check.term);
      round.checks.push(check);
    }
  }

  /** Sends the open rounds after the present task, which has brought a client's whole frame. */
  #planFlush(): void {
    if (this.#isFlushPlanned) return;
    this.#isFlushPlanned = true;
    inMicrotask(() => {
      this.#isFlushPlanned = false;
      try {
        if (isRunning(this.#host)) this.#flush();
      } catch (error) {
        this.#host.fail(error);
      }
    });
  }

  #openRound(link: Link): Round {
    this.#planFlush();
    return (link.open = { round: this.#nextRound(), numbers: [], checks: [], sentMs: 0, sentTick: 0 });
  }

  #answer(check: Check, isInTerm: boolean): void {
    if (check.missing === 0) return;
    check.unanswered--;
    if (!isInTerm) {
      this.#ask(check, check.missing - check.unanswered);
      if (check.unanswered < check.missing) this.#fallBack(check);
    } else if (--check.missing === 0) {
      this.#end(check);
      this.#host.counters.reads++;
      this.#host.counters.readsByRound++;
      check.done(null);
    }
  }

  #fallBack(check: Check): void {
    if (check.givesUp) {
      this.#fail(check, 'timeout');
      return;
    }
    this.#end(check);
    check.leader.confirmByRaft(check.term, check.done);
  }

  #fail(check: Check, reason: ReadFailure['reason']): void {
    this.#end(check);
    this.#host.runtime.nextTurn(() => check.done({ reason, leaderId: check.leader.leaderId() }));
  }

  #end(check: Check): void {
    check.missing = 0;
    this.#pending--;
  }

  #flush(): void {
    const { transport, counters, runtime, tick } = this.#host;
    for (const link of this.#links.values()) {
      const round = link.open;
      if (round === null) continue;
      const isFull = link.inFlight.length >= countRoundsInFlightMax(link);
      // One round per tick exceeds the limit, because only a later reply shows that the others were dropped.
      if (isFull && link.inFlight.at(-1)?.sentTick === tick) continue;
      link.open = null;
      round.sentMs = runtime.nowMs();
      round.sentTick = tick;
      link.inFlight.push(round);
      if (round.checks.length > 0) counters.readRounds++;
      transport.sendTermCheck(link.hostId, round);
    }
    transport.flush();
  }

  onRequest(fromHost: number, { round, numbers }: TermCheck): void {
    const mismatches: number[] = [];
    for (let at = 0; at < numbers.length; at += 3) {
      const replica = this.#replicas.get(numbers[at] ?? 0);
      const isAsked = replica !== undefined && !replica.stopped && replica.replicaId === numbers[at + 1];
      // After a failure, the groups that were used last are woken first.
      if (isAsked && replica.term() === numbers[at + 2]) replica.usedTick = this.#host.tick;
      else mismatches.push(at / 3);
    }
    this.#host.transport.sendTermCheckReply(fromHost, { round, numbers: mismatches });
    this.#host.transport.flush();
  }

  onReply(fromHost: number, reply: TermCheck): void {
    const link = this.#links.get(fromHost);
    if (link === undefined) return;
    const position = link.inFlight.findIndex(({ round }) => round === reply.round);
    const round = link.inFlight[position];
    if (round === undefined) return;
    // Replies keep their order, so the earlier rounds were dropped.
    const dropped = link.inFlight.splice(0, position + 1).slice(0, -1);
    const tookMs = this.#host.leaseClock.stampMs - round.sentMs;
    link.isLate = isOverdue(link, tookMs);
    link.roundTripMs = tookMs < link.roundTripMs ? tookMs : link.roundTripMs + (tookMs - link.roundTripMs) / 16;
    if (link.open !== null) this.#planFlush();
    const mismatches = reply.numbers.length === 0 ? null : new Set(reply.numbers);
    if (mismatches !== null) markReached('term-check-mismatch');
    round.checks.forEach((check, at) => this.#answer(check, mismatches?.has(at) !== true));
    this.#abandon(dropped);
  }

  /** Returns Infinity for a host that has not responded, which a host of release 0.7.0 never does. */
  findRoundTripMs(hostId: number): number {
    return this.#links.get(hostId)?.roundTripMs ?? Infinity;
  }

  /** Keeps the successors of a lost host's leaders from asking that host first. */
  avoid(hostId: number): void {
    const link = this.#links.get(hostId);
    if (link !== undefined) link.isLate = true;
  }

  peerUp(hostId: number): void {
    this.peerDown(hostId);
    const link = { hostId, roundTripMs: Infinity, isLate: false, open: null, inFlight: [] };
    this.#links.set(hostId, link);
    this.#openRound(link);
  }

  peerDown(hostId: number): void {
    const link = this.#links.get(hostId);
    this.#links.delete(hostId);
    if (link !== undefined) this.#abandon(takeRounds(link));
  }

  tick(): void {
    const { tick, options, leaseClock } = this.#host;
    for (const link of this.#links.values()) {
      while (tick - (link.inFlight[0]?.sentTick ?? tick) >= options.readTimeoutTicks) {
        for (const check of link.inFlight.shift()?.checks ?? []) if (check.missing > 0) this.#fail(check, 'timeout');
      }
      const oldest = link.inFlight[0];
      const isLate = oldest !== undefined && isOverdue(link, leaseClock.stampMs - oldest.sentMs);
      if (isLate) this.#askOthers(link);
      const isProbeDue = link.isLate || link.roundTripMs === Infinity || tick % probeTicks === 0;
      if (link.open !== null) this.#planFlush();
      else if (isProbeDue) this.#openRound(link);
    }
  }

  #askOthers(link: Link): void {
    link.isLate = true;
    for (const { checks } of listRounds(link)) {
      for (const check of checks) {
        if (check.missing === 0) continue;
        if (!check.leader.isLeader() || check.leader.term() !== check.term) this.#fail(check, 'notLeader');
        else if (check.givesUp) this.#fail(check, 'timeout');
        else this.#ask(check, check.voters.length);
      }
    }
  }

  /** Ends all checks. Their replicas must have been stopped. */
  stop(): void {
    const rounds = [...this.#links.values()].flatMap(takeRounds);
    this.#links.clear();
    this.#abandon(rounds);
  }

  #abandon(rounds: readonly Round[]): void {
    for (const { checks } of rounds) for (const check of checks) this.#answer(check, false);
  }
}

function countRoundsInFlightMax({ roundTripMs }: Link): number {
  return Math.min(roundsInFlightMax, Math.max(roundsInFlightMin, Math.ceil(roundTripMs / 2)));
}

function isNearer(link: Link, other: Link | null): boolean {
  if (other === null) return true;
  return link.isLate === other.isLate ? link.roundTripMs < other.roundTripMs : other.isLate;
}

function isOverdue({ roundTripMs }: Link, waitedMs: number): boolean {
  return waitedMs > overdueMs + 4 * roundTripMs;
}

function listRounds({ inFlight, open }: Link): Round[] {
  return open === null ? [...inFlight] : [...inFlight, open];
}

function takeRounds(link: Link): Round[] {
  const rounds = listRounds(link);
  link.inFlight.length = 0;
  link.open = null;
  return rounds;
}
