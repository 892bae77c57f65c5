import { reservationMs, reservedKeysMax } from '../../../base/limits.js';
import type { TimerHandle } from '../../../base/runtime.js';
import { coarsenFootprint, type Footprint } from '../../../model/footprint.js';
import type { Claim } from '../../../model/wait_queue.js';
import type { Check } from '../../../net/wire/kv_codec.js';
import { SkerryError } from '../../errors.js';
import * as limits from '../../limits.js';
import type { BatchContext } from '../router/batch.js';
import type { LocalQueue } from './local_queue.js';
import { Reservation } from './reservation.js';
import type { TransactionPort } from './steps.js';

/** A write that depends on revisions which its caller has read. The caller retries it, if anything does. */
export interface CheckedWrite<Result> {
  /** Tells apart the callers that share a client, such as the connections of a frontend. */
  readonly writer: string;
  /** Set if the writer's retry may reach another client. All clients must know the writer by this number. */
  readonly writerId?: number;
  readonly checks: readonly Check[];
  /** Returns the indexes of the checks that have failed. */
  readonly listFailed: (result: Result) => readonly number[];
  /** True if the write is not a transaction, and may wait behind this client's other writes to its keys. */
  readonly isQueued?: boolean;
}

/** The keys that are held for a writer's next attempt. */
export interface RetryTurn {
  readonly record: LossRecord;
  /** Null for a borrowed turn, whose lender has the claim. */
  readonly claim: Claim | null;
  readonly reservation: Reservation | null;
  readonly grantedMs: number;
  /** Null once the turn has ended. */
  timer: TimerHandle | null;
}

/** How one writer has fared on one key. */
interface LossRecord {
  readonly writer: string;
  /** The number of different revisions with which it has lost since it last won without a turn. */
  losses: number;
  /** The highest revisions that its failed and its applied writes have checked. */
  lostRevision: number;
  wonRevision: number;
  /** When its latest write returned, and when its latest failure was known. */
  seenMs: number;
  lostMs: number;
  /** How long its next turn may last. */
  holdMs: number;
  /** How much longer than usual it may leave the key idle before its turns are paused. */
  creditMs: number;
  pausedUntilMs: number;
  turn: RetryTurn | null;
}

/**
 * Keeps checked writes from starving. Their callers read outside the client's control, so they would always
 * lose against transactions, which reserve a key before they read it, and against faster callers.
 *
 * When a writer keeps losing, its failed write joins the same queues as a transaction, and returns only once
 * it holds the checked keys. The caller then reads a value that stays current, and its next write ends the
 * turn.
 *
 * The client cannot know whether a caller will retry. Three rules bound the cost of one that does not:
 *
 * - Only a writer that has come back with a newer revision gets a turn. A single failure, a check for
 *   absence, and a loss to the writer's own write return immediately.
 * - A turn expires after a short time.
 * - A writer that leaves its keys idle gets no turn for a multiple of that time.
 *
 * The Go client sends each write to a random store. A turn of the gateway is therefore left with the shard
 * leaders, from which the store that receives the retry borrows it.
 *
 * Turns affect only the order of writes. The commit verifies every check as usual.
 */
export class RetryTurns {
  readonly #port: TransactionPort;
  readonly #local: LocalQueue;
  /** By writer and key, from the least recently used. */
  readonly #records = new Map<string, LossRecord>();
  readonly #open = new Set<RetryTurn>();
  /** The timers that end the turns which were left with the leaders. */
  readonly #lent = new Set<TimerHandle>();

  constructor(port: TransactionPort, local: LocalQueue) {
    this.#port = port;
    this.#local = local;
  }

  hasTurn(writer: string): boolean {
    for (const { record } of this.#open) if (record.writer === writer) return true;
    return false;
  }

  /** Calls `attempt` once and returns its result. Without a `writerId`, the call is synchronous. */
  async run<Result>(
    write: CheckedWrite<Result>,
    context: BatchContext,
    attempt: (turn: RetryTurn | null) => Promise<Result>,
  ): Promise<Result> {
    const beganMs = this.#port.runtime.nowMs();
    const { writerId } = write;
    if (writerId === undefined) return this.#run(write, context, attempt, beganMs, this.#findTurn(write));
    const turn = await this.#borrowTurn(write, writerId, context);
    try {
      return await this.#run(write, context, attempt, beganMs, turn);
    } finally {
      // After a loss the turn stays with the leaders.
      turn?.timer?.cancel();
    }
  }

  async #run<Result>(
    write: CheckedWrite<Result>,
    context: BatchContext,
    attempt: (turn: RetryTurn | null) => Promise<Result>,
    beganMs: number,
    turn: RetryTurn | null,
  ): Promise<Result> {
    const result = await attempt(turn);
    const failed = write.listFailed(result);
    if (failed.length === 0) {
      if (this.#records.size > 0) this.#recordWin(write, beganMs, turn);
      return result;
    }
    const checks = failed.flatMap((at) => write.checks[at] ?? []);
    // Reading again does not help a write that requires the absence of a key.
    const [lost] = checks.some(({ revision }) => revision === 0) ? [] : checks;
    const record = lost === undefined ? null : this.#recordLoss(write.writer, lost, beganMs);
    // An open turn stays open: a write that was already in the log may have caused this loss.
    const isOpen = ((record?.turn ?? turn)?.timer ?? null) !== null;
    if (record !== null && !isOpen) await this.#waitForTurn(write, record, context);
    return result;
  }

  #end(turn: RetryTurn): void {
    this.#open.delete(turn);
    turn.timer?.cancel();
    turn.timer = null;
    if (turn.record.turn === turn) turn.record.turn = null;
    turn.reservation?.release();
    if (turn.claim !== null) this.#local.leave(turn.claim);
  }

  close(): void {
    for (const turn of this.#open) this.#end(turn);
    for (const timer of this.#lent) timer.cancel();
  }

  #findTurn({ writer, checks }: Pick<CheckedWrite<never>, 'writer' | 'checks'>): RetryTurn | null {
    if (this.#open.size === 0) return null;
    for (const { key } of checks) {
      const turn = this.#records.get(recordName(writer, key))?.turn ?? null;
      if (turn !== null) return turn;
    }
    return null;
  }

  /** Only a writer that has recently lost here pays for the request. A starving one loses everywhere. */
  async #borrowTurn(write: CheckedWrite<never>, writerId: number, context: BatchContext): Promise<RetryTurn | null> {
    const { runtime } = this.#port;
    const beganMs = runtime.nowMs();
    const record = write.checks
      .map(({ key }) => this.#records.get(recordName(write.writer, key)))
      .find((one) => one !== undefined && beganMs - one.lostMs < limits.borrowAfterLossMs);
    if (record === undefined) return null;
    try {
      const found = await Reservation.borrow(this.#port, this.#toFootprint(write.checks), writerId, context);
      if (found === null) return null;
      const timer = runtime.after(limits.turnHoldMsMax, () => (turn.timer = null));
      const grantedMs = Math.min(beganMs, runtime.nowMs() - found.ageMs);
      const turn: RetryTurn = { record, claim: null, reservation: found.reservation, grantedMs, timer };
      return turn;
    } catch (error) {
      // The write itself reports a failure that lasts.
      if (!(error instanceof SkerryError)) throw error;
      return null;
    }
  }

  #recordWin({ writer, checks }: CheckedWrite<never>, beganMs: number, used: RetryTurn | null): void {
    const nowMs = this.#port.runtime.nowMs();
    for (const { key, revision } of checks) {
      const record = this.#records.get(recordName(writer, key));
      if (record === undefined) continue;
      record.wonRevision = Math.max(record.wonRevision, revision);
      record.seenMs = nowMs;
      const turn = used?.record === record ? used : record.turn;
      if (turn === null) record.losses = 0;
      else if (turn.timer !== null && turn.grantedMs <= beganMs) {
        if (nowMs - turn.grantedMs < limits.turnHoldMs) record.holdMs = limits.turnHoldMs;
        this.#chargeIdleTime(record, beganMs - turn.grantedMs - Math.max(limits.turnIdleMs, nowMs - beganMs));
        this.#end(turn);
      }
    }
  }

  /** Returns the record if the writer should wait for a turn. */
  #recordLoss(writer: string, { key, revision }: Check, beganMs: number): LossRecord | null {
    const nowMs = this.#port.runtime.nowMs();
    const name = recordName(writer, key);
    const record = this.#records.get(name) ?? createRecord(writer);
    this.#records.delete(name);
    this.#records.set(name, record);
    for (const oldest of this.#records.keys()) {
      if (this.#records.size <= limits.contendedKeysMax) break;
      this.#records.delete(oldest);
    }
    if (beganMs - record.seenMs > limits.retryGapMsMax) record.losses = 0;
    record.seenMs = record.lostMs = nowMs;
    if (revision <= record.wonRevision) return null;
    if (revision > record.lostRevision) record.losses++;
    record.lostRevision = Math.max(record.lostRevision, revision);
    return record.losses >= limits.lossesBeforeTurn && nowMs >= record.pausedUntilMs ? record : null;
  }

  /** The outcome of the write is already known, so a failure to get a turn is not the caller's error. */
  async #waitForTurn(write: CheckedWrite<never>, record: LossRecord, context: BatchContext): Promise<void> {
    const { runtime } = this.#port;
    // The caller needs the rest of its time for the retry.
    const waitMs = Math.min((context.deadlineMs - runtime.nowMs()) / 2, limits.turnWaitMsMax);
    const wait = { deadlineMs: runtime.nowMs() + waitMs, signal: context.signal };
    const footprint = this.#toFootprint(write.checks);
    let claim: Claim | null = null;
    try {
      claim = await this.#local.enter(footprint, wait);
      if (runtime.nowMs() < record.pausedUntilMs) return;
      this.#local.extend(claim, wait.deadlineMs + reservationMs);
      const { writerId, isQueued = false } = write;
      const options = { ...wait, isRenewed: false, admitsSession: isQueued, writerId };
      const reservation = await Reservation.acquire(this.#port, footprint, options);
      if (writerId === undefined) {
        this.#begin(record, claim, reservation);
        claim = null;
      } else if (reservation !== null) this.#lend(record, reservation);
    } catch (error) {
      if (!(error instanceof SkerryError)) throw error;
    } finally {
      record.seenMs = runtime.nowMs();
      if (claim !== null) this.#local.leave(claim);
    }
  }

  #begin(record: LossRecord, claim: Claim, reservation: Reservation | null): void {
    const { runtime } = this.#port;
    const { holdMs } = record;
    const expire = (): void => {
      this.#recordMiss(record, holdMs);
      this.#end(turn);
    };
    const turn: RetryTurn = {
      record,
      claim,
      reservation,
      grantedMs: runtime.nowMs(),
      timer: runtime.after(holdMs, expire),
    };
    record.turn = turn;
    this.#open.add(turn);
  }

  #lend(record: LossRecord, reservation: Reservation): void {
    const { holdMs } = record;
    const timer = this.#port.runtime.after(holdMs, () => {
      this.#lent.delete(timer);
      void reservation.reclaim().then((wasUnused) => wasUnused && this.#recordMiss(record, holdMs));
    });
    this.#lent.add(timer);
  }

  #recordMiss(record: LossRecord, heldMs: number): void {
    record.losses = 0;
    // The caller may only be slow.
    record.holdMs = Math.min(2 * heldMs, limits.turnHoldMsMax);
    this.#chargeIdleTime(record, heldMs);
  }

  /** A negative time restores credit. */
  #chargeIdleTime(record: LossRecord, idleMs: number): void {
    const creditMs = Math.min(record.creditMs - idleMs, limits.turnCreditMsMax);
    record.creditMs = Math.max(0, creditMs);
    if (creditMs < 0) record.pausedUntilMs = this.#port.runtime.nowMs() - creditMs * limits.turnPauseFactor;
  }

  #toFootprint(checks: readonly Check[]): Footprint {
    const existing = checks.filter(({ revision }) => revision !== 0);
    const names = new Set(existing.map(({ key }) => this.#port.encodedKey(key).toString('latin1')));
    return coarsenFootprint({ reads: names, ranges: [], writes: names }, reservedKeysMax);
  }
}

function recordName(writer: string, key: Buffer): string {
  return `${writer}\n${key.toString('latin1')}`;
}

function createRecord(writer: string): LossRecord {
  return {
    writer,
    losses: 0,
    lostRevision: 0,
    wonRevision: 0,
    seenMs: -Infinity,
    lostMs: -Infinity,
    holdMs: limits.turnHoldMs,
    creditMs: limits.turnHoldMs,
    pausedUntilMs: -Infinity,
    turn: null,
  };
}
