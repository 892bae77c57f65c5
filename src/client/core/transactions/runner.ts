import { backoffMs } from '../../../base/backoff.js';
import { decodeKey } from '../../../model/encoded_key.js';
import {
  coarsenFootprint,
  coversReads,
  type Footprint,
  footprintSize,
  mergeFootprints,
} from '../../../model/footprint.js';
import { reservedKeysMax } from '../../../base/limits.js';
import { sleep } from '../../../base/runtime.js';
import type { Claim } from '../../../model/wait_queue.js';
import type { Check, MutationResult, WriteResult } from '../../../net/wire/kv_codec.js';
import type { ClientCore } from '../client_core.js';
import { SkerryError } from '../../errors.js';
import * as limits from '../../limits.js';
import type { BatchContext } from '../router/batch.js';
import { type CallerWrite, commitAtomically, type CommitRequest, isLargeCommit } from './commit.js';
import { ContentionPolicy } from './contention_policy.js';
import { contentionError, LocalQueue } from './local_queue.js';
import type { CountedRange } from './range_reads.js';
import { type RawTransaction, TransactionAttempt } from './raw_transaction.js';
import { Reservation } from './reservation.js';
import { type CheckedWrite, runCheckedWrite, toCheckedFootprint } from './checked_write.js';
import { type CallbackHistory, RunningCallbacks } from './running_callbacks.js';
import type { BufferedMutation } from './write_buffer.js';

/** The result of a committed transaction. */
export interface Committed<T> {
  /** What the callback returned. */
  readonly value: T;
  /** The revision of the writes, or 0 if there were none. */
  readonly revision: number;
  /** With `report`, the result for each written key, in the order of their first mutations. */
  readonly findings: readonly MutationResult[];
}

export interface TransactionRequest<T> extends Pick<CommitRequest, 'report' | 'after'> {
  readonly body: (transaction: RawTransaction) => T | Promise<T>;
  /** Keys that the transaction is known to read and write. */
  readonly keys: readonly Buffer[];
  readonly context: BatchContext;
  /** If set, each read and each commit of ordinary size fails after this time, before the deadline. */
  readonly requestTimeoutMs?: number | undefined;
  /**
   * True if the callback is a frontend's and never waits for another transaction. Its first claim need not
   * expire, and it is not checked for the mistakes of applications.
   */
  readonly isIndependent?: boolean | undefined;
  /** Called after each attempt that has certainly not committed, before the next one waits for its keys. */
  readonly onConflict?: (() => void) | undefined;
  /** Set if the callback verifies the checks of a frontend's caller, who retries if they fail. */
  readonly checked?: CheckedWrite<T> | undefined;
}

export interface RunnerOptions {
  /** Tests turn the policy off, to check the runner without its shortcuts. Default: true. */
  readonly usesContentionPolicy?: boolean;
}

/** The state that a transaction keeps from one attempt to the next. */
interface Progress extends CallbackHistory {
  /** What the earlier attempts read and wrote, or null if nothing is known yet. */
  footprint: Footprint | null;
  claim: Claim | null;
  /** The writer whose retry hold the commit may use, or 0. */
  readonly writerId: number;
  /** The attempts that are left to run under that hold, without a claim or a reservation of their own. */
  heldAttempts: number;
  /** The number of attempts that failed although they had a local claim from their start. */
  remoteConflicts: number;
  /** The lane of its requests while it has no reservation. */
  lane: 'queued' | 'continued';
  /** The counts of the first attempt, until the second has used them. */
  counts: readonly CountedRange[];
}

/**
 * Runs transactions with optimistic concurrency control, and retries them on conflict. A retry does not race
 * again. It first waits for the keys that the failed attempt used:
 *
 * 1. After any conflict, it queues behind the other transactions of this client (local_queue.ts).
 * 2. After a conflict with another client, it also reserves the keys at their leaders (reservation.ts).
 *
 * Both queues are first-come, first-served, so a transaction normally needs at most three attempts.
 * contention_policy.ts saves some of them.
 */
export class TransactionRunner {
  readonly core: ClientCore;
  readonly #local: LocalQueue;
  readonly #callbacks: RunningCallbacks;
  readonly #policy: ContentionPolicy | null;

  constructor(core: ClientCore, { usesContentionPolicy = true }: RunnerOptions) {
    this.core = core;
    this.#local = new LocalQueue(core.runtime, core.shedsLoad);
    this.#callbacks = new RunningCallbacks(core);
    this.#policy = usesContentionPolicy ? new ContentionPolicy(core.runtime, this.#local) : null;
  }

  run<T>(request: TransactionRequest<T>): Promise<Committed<T>> {
    const { checked, context } = request;
    if (checked === undefined) return this.#run(request, 0);
    const listFailed = ({ value }: Committed<T>): readonly number[] => checked.listFailed(value);
    return runCheckedWrite(context, this.#policy, { ...checked, listFailed }, (id) => this.#run(request, id));
  }

  /** Commits an atomic write whose caller retries it if a check fails. */
  commitChecked(context: BatchContext, request: CallerWrite, commit = commitAtomically): Promise<WriteResult> {
    const write = { ...request, listFailed: ({ failedChecks }: WriteResult) => failedChecks };
    return runCheckedWrite(context, this.#policy, write, (writerId) => commit(context, { ...request, writerId }));
  }

  /** A write that may have a retry hold must skip this client's queues, whose writes wait for that hold. */
  mayHaveHold(checks: readonly Check[]): boolean {
    return this.#isContended(toCheckedFootprint(this.core, checks));
  }

  async #run<T>(request: TransactionRequest<T>, writerId: number): Promise<Committed<T>> {
    const { runtime } = this.core;
    const names = new Set(request.keys.map((key) => this.core.encodedKey(key).toString('latin1')));
    const footprint = names.size === 0 ? null : { reads: names, ranges: [], writes: names };
    const progress: Progress = {
      footprint,
      claim: null,
      reservation: null,
      writerId,
      heldAttempts: request.checked && this.mayHaveHold(request.checked.checks) ? limits.conflictsWithoutBackoffMax : 0,
      remoteConflicts: 0,
      lane: 'queued',
      counts: [],
      longestCallbackMs: 0,
    };
    try {
      for (;;) {
        const isHeld = progress.heldAttempts > 0;
        if (!isHeld) await this.#waitForKeys(progress, request);
        const hadClaim = progress.claim !== null;
        // The writes that wait for this transaction's keys may fill the client's queues, so it skips those.
        const lane = isHeld || progress.reservation !== null ? 'direct' : progress.lane;
        const context: BatchContext = { ...request.context, lane };
        const transaction = new TransactionAttempt(withRequestTimeout(context, request.requestTimeoutMs));
        const beganMs = runtime.nowMs();
        const counts = this.#policy?.mayReuseCounts(beganMs) === true ? progress.counts : [];
        progress.counts = [];
        transaction.reads.assumeCounts(counts);
        if (request.keys.length > 0) transaction.reads.provisionalAfter = 0;
        // A frontend's read commands declare several responses consistent, and so avoid the validation.
        else if (request.isIndependent !== true) transaction.reads.provisionalAfter = 1;
        const committed = await this.#attempt(transaction, progress, request, context);
        if (committed !== null) return committed;
        request.onConflict?.();
        if (runtime.nowMs() >= context.deadlineMs) throw contentionError();
        if (isHeld) progress.heldAttempts--;
        if (transaction.reads.lane === 'continued') progress.lane = 'continued';
        if (counts.some(({ hasChanged }) => hasChanged)) {
          // The count changed before this transaction had its claim, so it keeps the claim and counts again.
          this.#policy?.pauseCountReuse();
          continue;
        }
        if (progress.footprint === null) progress.counts = this.#policy?.findReusableCounts(transaction) ?? [];
        this.#learnFromConflict(transaction, progress, hadClaim, runtime.nowMs() - beganMs);
        const pauses = progress.remoteConflicts - limits.conflictsWithoutBackoffMax;
        if (pauses > 0) await sleep(runtime, backoffMs(pauses - 1, limits.lockDelays, runtime.random()));
      }
    } finally {
      this.#release(progress);
    }
  }

  close(message?: string): void {
    this.#local.close(message);
    this.#callbacks.close(message);
  }

  async #waitForKeys<T>(progress: Progress, { context, isIndependent = false }: TransactionRequest<T>): Promise<void> {
    const { footprint } = progress;
    if (footprint === null) return;
    const { deadlineMs, signal, onSilentShard } = context;
    progress.claim ??= await this.#local.enter(coarsenFootprint(footprint, reservedKeysMax), context);
    if (progress.reservation !== null || (progress.remoteConflicts === 0 && !this.#isContended(footprint))) return;
    // Before its first conflict a transaction keeps others waiting only briefly, because its callback may be
    // waiting for one of them.
    const isRenewed = isIndependent || progress.remoteConflicts > 0;
    if (isRenewed) this.#local.extend(progress.claim, deadlineMs);
    // Written keys count as read, because the write locks of others would block the commit.
    const exclusive = { ...footprint, reads: new Set([...footprint.reads, ...footprint.writes]) };
    progress.reservation = await Reservation.acquire(this.core, exclusive, {
      deadlineMs,
      signal,
      onSilentShard,
      isRenewed,
      returnRow: footprint.reads.size === 1,
    });
  }

  /** Returns null after a conflict. */
  async #attempt<T>(
    transaction: TransactionAttempt,
    progress: Progress,
    request: TransactionRequest<T>,
    context: BatchContext,
  ): Promise<Committed<T> | null> {
    const { body, report, after, requestTimeoutMs, checked } = request;
    const { reads, requirements } = transaction;
    const { writerId } = progress;
    const reservation = progress.reservation?.number ?? 0;
    const conditions = { ranges: reads.ranges, reservation, writerId, isUnordered: true };
    const commit = (write: CommitRequest): Promise<WriteResult> => {
      context.lane = reads.lane;
      return commitAtomically(isLargeCommit(write) ? context : withRequestTimeout(context, requestTimeoutMs), write);
    };
    const validate = async (): Promise<boolean> =>
      (await reads.isConsistent()) ?? (await commit({ mutations: [], checks: reads.checks(), ...conditions })).applied;

    await this.#prefetch(transaction, progress);
    let value: T;
    let mutations: BufferedMutation[];
    try {
      value = await (request.isIndependent === true
        ? body(transaction)
        : this.#callbacks.run(body, transaction, progress, context));
      transaction.end();
      mutations = await transaction.mutations();
    } catch (error) {
      transaction.end();
      // The exception may be the result of reads that are not a consistent snapshot.
      if (isFatal(error) || (await validate())) throw error;
      return null;
    }
    if (checked !== undefined) reads.forgetFailedChecks(checked.checks, checked.listFailed(value));
    if (mutations.length + requirements.length === 0) {
      return (await validate()) ? { value, revision: 0, findings: [] } : null;
    }
    const hasWaited = progress.footprint !== null || progress.heldAttempts > 0;
    if (!hasWaited && !this.#mayCommitFirstAttempt(transaction, progress)) return null;
    const checks = [...requirements, ...reads.checks()];
    const write = { mutations, checks, report, after, ticket: transaction.ticket, ...conditions };
    const { applied, revision, findings, failedChecks } = await this.core.sharedReads.track(
      [...reads.keys.keys()],
      () => commit(write),
    );
    const unmet = failedChecks.map((at) => requirements[at]).find((one) => one !== undefined);
    if (unmet !== undefined) throw unmet.error();
    if (!applied) return null;
    // The leader has already ended the reservation of a write to one key in this client's session.
    if (
      transaction.ticket === undefined &&
      checks.length === 1 &&
      mutations.length === 1 &&
      isSameKey(checks[0], mutations[0]) &&
      reads.ranges.length === 0 &&
      progress.reservation?.isForOneKey === true
    ) {
      progress.reservation.forget();
    }
    const isReported = report === true && mutations.length === 1 && checks.length === 1 && reads.ranges.length === 0;
    const written = isReported && isSameKey(checks[0], mutations[0]) ? withKnownExpiry(mutations, findings) : mutations;
    const isHandedOver = reservation === 0 && this.#policy?.handOver(transaction, written, revision) === true;
    if (isHandedOver && checks.length > 1 && !reads.isOneShard([...checks, ...mutations])) {
      // The requests that resolve this commit's locks are sent on the next tick. The successor needs no read,
      // so its commit would otherwise overtake them and hit the locks.
      await new Promise<void>((resolve) => this.core.runtime.nextTurn(resolve));
    }
    return { value, revision: mutations.length === 0 ? 0 : revision, findings };
  }

  /** Fetches the keys of the last attempt together, which shortens the time for which others must wait. */
  async #prefetch({ reads }: TransactionAttempt, { footprint, reservation, heldAttempts }: Progress): Promise<void> {
    if (footprint === null || footprint.reads.size > limits.prefetchedKeysMax) return;
    for (const name of footprint.reads) {
      const known = this.#policy?.takeRow(name);
      if (known !== undefined && reservation === null && heldAttempts === 0) reads.assume(known.key, known.row);
    }
    const { partitioning } = this.core.keyspace;
    const granted = reservation?.takeRow();
    if (granted !== undefined) reads.assume(decodeKey(partitioning, granted.encodedKey), granted.row);
    if (footprint.reads.size === 1) return;
    await reads.prefetch(Array.from(footprint.reads, (name) => decodeKey(partitioning, Buffer.from(name, 'latin1'))));
  }

  /** A commit is not even sent if others are known to compete for its keys, because it would likely fail. */
  #mayCommitFirstAttempt(transaction: TransactionAttempt, progress: Progress): boolean {
    const footprint = transaction.footprint(false);
    const isBlind = footprint.reads.size + footprint.ranges.length === 0;
    if (isBlind || footprintSize(footprint) > reservedKeysMax) return true;
    progress.claim = this.#isContended(footprint) ? null : this.#local.tryEnter(footprint);
    return progress.claim !== null;
  }

  #learnFromConflict(transaction: TransactionAttempt, progress: Progress, hadClaim: boolean, attemptMs: number): void {
    // If the end of a scan keeps moving, the rest of its range is reserved too.
    const used = transaction.footprint(progress.remoteConflicts >= limits.conflictsWithoutBackoffMax);
    if (hadClaim) {
      progress.remoteConflicts++;
      this.#policy?.markContended(used, attemptMs);
    }
    const known = progress.footprint;
    if (known === null) progress.footprint = used;
    else if (!coversReads(known, used)) {
      // Waiting for more keys while holding some could deadlock.
      this.#release(progress);
      progress.footprint = mergeFootprints(known, used);
    } else if (progress.remoteConflicts !== limits.conflictsWithoutBackoffMax) {
      // The reservation may have expired, or was lost in a leader change or a split. The exception is the
      // attempt after it was granted, which can still conflict with a write that was already in the log.
      progress.reservation?.release();
      progress.reservation = null;
    }
  }

  #release(progress: Progress): void {
    const { reservation, claim } = progress;
    progress.reservation = null;
    progress.claim = null;
    reservation?.release();
    if (claim === null) return;
    this.#local.leave(claim);
    this.#policy?.dropUnwantedRows(claim.footprint);
  }

  #isContended(footprint: Footprint): boolean {
    return this.#policy?.isContended(footprint) ?? false;
  }
}

/** Returns a context whose deadline is `timeoutMs` after the start of each request, at the latest. */
function withRequestTimeout(context: BatchContext, timeoutMs: number | undefined): BatchContext {
  if (timeoutMs === undefined) return context;
  const { core, consistency, signal, onSilentShard, lane, call } = context;
  return {
    core,
    consistency,
    signal,
    onSilentShard,
    lane,
    call,
    get deadlineMs() {
      return Math.min(context.deadlineMs, core.runtime.nowMs() + timeoutMs);
    },
  };
}

/** A write in one shard reports the expiry that it has kept. Without one, it equals a plain set. */
function withKnownExpiry(mutations: BufferedMutation[], findings: readonly MutationResult[]): BufferedMutation[] {
  return mutations.map((one, at) =>
    one.kind === 'set' && findings[at]?.expiresAtMs === undefined ? { ...one, keepExpiry: false } : one,
  );
}

function isSameKey(one?: { readonly key: Buffer }, other?: { readonly key: Buffer }): boolean {
  return one !== undefined && other?.key.equals(one.key) === true;
}

/**
 * Whether an error of the client makes validation pointless, because it or a retry would fail in the same
 * way.
 */
function isFatal(error: unknown): boolean {
  if (!(error instanceof SkerryError)) return false;
  const { reason } = error.details;
  if (reason === 'MISSING_AWAIT' || reason === 'NESTED_WRITE') return true;
  return ['DEADLINE_EXCEEDED', 'ABORTED', 'CLIENT_CLOSED'].includes(error.code);
}
