import { assert, must } from '../../../base/assert.js';
import { backoffMs } from '../../../base/backoff.js';
import { lastKeyBelow } from '../../../model/encoded_key.js';
import { commandOpsMax, transactionMsMax } from '../../../base/limits.js';
import { sleep, within } from '../../../base/runtime.js';
import type { CommitStep, GroupWriters, PreparedFindings, TransactionId } from '../../../gen/skerry/v1/kv.js';
import { fenceRevision, type MutationResult, type WriteResult } from '../../../net/wire/kv_codec.js';
import { commitFromResult, statusFromResult, type TransactionStatus } from '../../../net/wire/transaction_status.js';
import { forEachBounded } from '../bounded.js';
import { SkerryError } from '../../errors.js';
import { largePreparesMax, retryDelays, resolveTimeoutMs, shardCheckMs, shardSilenceMs } from '../../limits.js';
import { type OnSilentShard, WriteOperation } from '../router/operation.js';
import { isCounterError, mayHaveApplied } from '../router/operation_errors.js';
import {
  type CommitPart,
  type CommitPlan,
  coveringSpan,
  estimateLifetimeMs,
  joinSpans,
  planRangeLocks,
  type PrefixedSpan,
  type RangeLocks,
  type WriteContent,
} from './commit_plan.js';
import type { LockReleaser } from './lock_releaser.js';
import { encodeStep, type ProtocolStep, sendStep, stepInit, type TransactionPort } from './steps.js';

/** Some of the keys and ranges of a commit. A group finds by them which of its members are concerned. */
export interface CommitItems {
  readonly keys: readonly Buffer[];
  readonly ranges: readonly RangeLocks[];
}

export type AttemptOutcome =
  | { readonly kind: 'completed'; readonly result: WriteResult; readonly changedRanges?: readonly RangeLocks[] }
  | { readonly kind: 'failed'; readonly error: SkerryError }
  /**
   * The attempt had no effect. If the primary rejected the commit as late, `clock` is its revision.
   * `silent` has the items whose shards did not respond within `patienceMs`.
   */
  | { readonly kind: 'retry'; readonly clock: number; readonly silent?: CommitItems };

/** The group of one or more writes that an attempt commits (commit_group.ts). */
export interface CommitCallers {
  readonly deadlineMs: number;
  readonly onSilentShard: OnSilentShard;
  /** True once no caller waits for the outcome. */
  readonly done: boolean;
  /** True if a write has failed, and must therefore not be committed. */
  readonly hasLostMember: boolean;
  /** With `shrink`, how long the callers can wait for a shard that is slow, but not known to be silent. */
  readonly patienceMs: number;
  /** The attempt then asks this until it has all its locks. */
  keepsWaiting(pending: CommitItems, waitedMs: number): boolean;
  beginCommit(): void;
  responseLost(): void;
  commitRefused(): void;
}

type AttemptPort = TransactionPort & { readonly locks: LockReleaser };

interface PartResult {
  readonly part: CommitPart;
  readonly result: WriteResult;
}

const retry: AttemptOutcome = Object.freeze({ kind: 'retry', clock: 0 });

/**
 * One attempt of two-phase commit, which makes a write atomic across shards and commands (INV-49).
 *
 *     lock and validate the ranges ─▶ prepare the secondaries ─▶ commit the primary ─▶ reply ─▶ resolve locks
 *                  │ changed range, failed check or lock conflict        │
 *                  └───────────────────── roll back ◀────────────────────┘
 *
 * The commit of the primary part is the commit point. An attempt never waits for a lock while it holds
 * locks, so deadlocks are impossible. The exception is a commit whose response was lost, which waits until
 * the deadline at most. A transaction without a primary part only reads: it takes its locks, confirms that it
 * still has them, and rolls back.
 */
export class CommitAttempt {
  readonly #port: AttemptPort;
  readonly #callers: CommitCallers;
  readonly #content: WriteContent;
  readonly #plan: CommitPlan;
  /** The fields that all steps share. A lifetime is sent only if it differs from the default. */
  readonly #head: { readonly id: TransactionId; readonly primaryKey: Buffer; readonly lifetimeMs?: number };
  readonly #clock: number;
  /** The parts and ranges that may be locked, because a step was sent for them. */
  readonly #sentParts: CommitPart[] = [];
  readonly #sentRanges = new Map<RangeLocks, PrefixedSpan[]>();
  /** In a large write, the span of the written keys of each of those parts. */
  readonly #sentSpans: PrefixedSpan[] = [];
  readonly #results: PartResult[] = [];
  /** The prepare steps that have no result yet. */
  readonly #preparing = new Map<CommitPart, Promise<WriteResult>>();
  /** The ranges that are being locked or validated. */
  readonly #validating = new Map<RangeLocks, Promise<boolean>>();
  /** The lowest and the highest revision of the locks. */
  #earliest = Infinity;
  #latest = 0;
  /** The last step that was sent. */
  #lastStep: WriteOperation | null = null;

  constructor(port: AttemptPort, callers: CommitCallers, content: WriteContent, plan: CommitPlan, clock: number) {
    this.#port = port;
    this.#callers = callers;
    this.#content = content;
    this.#plan = plan;
    this.#clock = clock;
    const lifetimeMs = estimateLifetimeMs(content);
    const head = { id: port.newTransactionId(), primaryKey: this.#plan.primaryKey };
    this.#head = lifetimeMs > transactionMsMax ? { ...head, lifetimeMs } : head;
  }

  async run(): Promise<AttemptOutcome> {
    const { rangeLocks } = this.#content;
    const { primary } = this.#plan;
    try {
      const changedRanges = rangeLocks === undefined ? [] : await this.#awaitLocks(this.#findChanged(rangeLocks));
      if (changedRanges === null) return this.#leaveSilentShards();
      if (changedRanges.length > 0) return await this.#rollBack({ ...conflict([]), changedRanges });
      const prepared = this.#callers.onSilentShard === 'fail' ? this.#prepareAndCheckPrimary() : this.#prepare();
      const rejected = await this.#awaitLocks(prepared);
      if (rejected === null) return this.#leaveSilentShards();
      if (rejected.length > 0) return await this.#rollBack(conflict(rejected));
      if (this.#callers.done || this.#callers.hasLostMember) return await this.#rollBack(retry);
      if (primary === null) {
        // No lock resolver can have removed a lock of a transaction that may still commit.
        const { kind } = await this.#status(this.#callers.deadlineMs);
        return await this.#rollBack(kind === 'pending' ? applied(this.#earliest, []) : retry);
      }
    } catch (error) {
      if (primary !== null && error instanceof SkerryError && isCounterError(error))
        return this.#confirmCounterError(primary, error);
      return this.#rollBack(classifyError(error));
    }
    return this.#commit(primary);
  }

  /**
   * As within one shard, a failed check and an earlier commit with the ticket take precedence over a counter
   * error. The primary has not been asked yet, so it gets its checks together with one that always fails.
   */
  async #confirmCounterError(primary: CommitPart, error: SkerryError): Promise<AttemptOutcome> {
    const failed = { kind: 'failed', error } as const;
    // A group reports no error to its members.
    if (this.#callers.onSilentShard === 'shrink') return this.#rollBack(failed);
    if (primary.checks.length === 0 && this.#content.ticket === undefined) return this.#rollBack(failed);
    // The checks may wait for a lock.
    await this.#rollBack(retry);
    const checks = [...primary.checks, { key: this.#plan.primaryKey, revision: fenceRevision }];
    try {
      const result = await this.#sendPart({ ...primary, mutations: [], checks }, null);
      if (result.applied) return applied(result.revision, result.findings);
      return result.failedChecks.length > 1 ? conflict([{ part: primary, result }]) : failed;
    } catch (failure) {
      return classifyError(failure);
    }
  }

  /** Locks the ranges of each write separately, so that a silent shard or a change concerns only that write. */
  async #findChanged(all: readonly RangeLocks[]): Promise<RangeLocks[]> {
    const changed: RangeLocks[] = [];
    await this.#forEach(all, async (locks) => {
      const validated = this.#lockRanges(locks).finally(() => this.#validating.delete(locks));
      this.#validating.set(locks, validated);
      if (!(await validated)) changed.push(locks);
    });
    return changed;
  }

  /** Returns whether the ranges are unchanged. They stay so until their locks are released. */
  async #lockRanges(locks: RangeLocks): Promise<boolean> {
    const { deadlineMs, onSilentShard } = this.#callers;
    const sent: PrefixedSpan[] = [];
    this.#sentRanges.set(locks, sent);
    await this.#forEach(await planRangeLocks(this.#port, locks.spans, deadlineMs), async (ranges) => {
      const keys = ranges.flatMap(({ startKey, endKey }) => [startKey, lastKeyBelow(endKey)]);
      sent.push(...ranges);
      const value = { ...this.#head, clock: this.#clock, ranges };
      this.#locked(await this.#send(keys, null, { $case: 'lockRanges', value }));
    });
    // A group may commit a write whose caller has left.
    return locks.validate(onSilentShard === 'shrink' ? { deadlineMs, signal: undefined } : undefined);
  }

  /**
   * If the primary accepts the commit without a quorum, the other keys stay locked until it recovers. It must
   * therefore first replicate a step that changes nothing. A read would not do, because a lease serves it.
   */
  async #prepareAndCheckPrimary(): Promise<PartResult[]> {
    const port = this.#port;
    const key = this.#plan.primaryKey;
    const value = { settlements: [{ id: port.newTransactionId(), key, revision: 0 }] };
    const { deadlineMs, onSilentShard } = this.#callers;
    const checked = sendStep(port, port.encodedKey(key), { $case: 'settle', value }, deadlineMs, { onSilentShard });
    const prepared = this.#prepare();
    // A rollback must not overtake a prepare step.
    await Promise.allSettled([checked, prepared]);
    return (await Promise.all([prepared, checked]))[0];
  }

  /** Returns the parts whose conditions failed. They take precedence over errors. */
  async #prepare(): Promise<PartResult[]> {
    const rejected: PartResult[] = [];
    const value = { ...this.#head, clock: this.#clock };
    try {
      await this.#forEach(this.#plan.secondaries, async (part) => {
        if (rejected.length > 0 || this.#callers.done) return;
        this.#sentParts.push(part);
        if (this.#content.isLarge === true && part.writtenKeys.length > 0) {
          this.#sentSpans.push(coveringSpan(part.writtenKeys.map((key) => this.#port.encodedKey(key))));
        }
        const sent = this.#sendPart(part, { $case: 'prepare', value: { ...value, writers: this.#listWriters(part) } });
        this.#preparing.set(part, sent);
        const result = await sent;
        this.#preparing.delete(part);
        (result.applied ? this.#results : rejected).push({ part, result });
        if (result.applied) this.#locked(result);
      });
    } catch (error) {
      if (rejected.length === 0) throw error;
    }
    return rejected;
  }

  /** Returns null if the callers have stopped waiting. */
  async #awaitLocks<T>(locked: Promise<T[]>): Promise<T[] | null> {
    const { onSilentShard, patienceMs } = this.#callers;
    if (onSilentShard !== 'shrink') return locked;
    const intervalMs = Math.ceil(patienceMs / Math.ceil(patienceMs / shardCheckMs));
    for (let waitedMs = intervalMs; ; waitedMs += intervalMs) {
      const failed = await within(this.#port.runtime, intervalMs, locked);
      if (failed !== null || !this.#callers.keepsWaiting(this.#listSilent(), waitedMs)) return failed;
    }
  }

  #listSilent(): CommitItems {
    return { keys: [...this.#preparing.keys()].flatMap(listKeys), ranges: [...this.#validating.keys()] };
  }

  /** Rolls each part and range back in the background, as soon as the rollback cannot overtake its lock. */
  #leaveSilentShards(): AttemptOutcome {
    for (const part of this.#sentParts) {
      const release = (): Promise<boolean> => this.#port.locks.resolveLocks(this.#head.id, [listKeys(part)], 0);
      void (this.#preparing.get(part)?.then(release, release) ?? release());
    }
    for (const [locks, sent] of this.#sentRanges) {
      const release = (): Promise<boolean> => this.#port.locks.releaseRanges(this.#head.id, sent, 0, 0);
      void (this.#validating.get(locks)?.then(release, release) ?? release());
    }
    return { kind: 'retry', clock: 0, silent: this.#listSilent() };
  }

  /**
   * Runs all steps concurrently, or a few at a time for a large write. It throws the first error after the
   * started steps have finished.
   */
  async #forEach<T>(items: readonly T[], send: (item: T) => Promise<void>): Promise<void> {
    if (this.#content.isLarge === true) return forEachBounded(items, largePreparesMax, send);
    const failed = (await Promise.allSettled(items.map(send))).find((one) => one.status === 'rejected');
    if (failed !== undefined) throw failed.reason;
  }

  #locked({ revision }: WriteResult): void {
    this.#earliest = Math.min(this.#earliest, revision);
    this.#latest = Math.max(this.#latest, revision);
  }

  async #commit(primary: CommitPart): Promise<AttemptOutcome> {
    assert(this.#latest > 0, 'a two-phase commit has taken a lock');
    const { ticket, report, members } = this.#content;
    const group = members && { members };
    const prepared = (ticket ?? group) !== undefined && report ? this.#listPrepared() : undefined;
    const value = {
      ...this.#head,
      earliest: this.#earliest,
      latest: this.#latest,
      prepared,
      group,
      writers: this.#listWriters(primary),
      ...this.#recordedKeys(),
    };
    this.#callers.beginCommit();
    let result: WriteResult;
    try {
      result = await this.#sendPart(primary, { $case: 'commit', value });
    } catch (error) {
      if (mayHaveApplied(error)) return this.#findOutcome(primary, error);
      this.#callers.commitRefused();
      return this.#rollBack(classifyError(error));
    }
    const commit = commitFromResult(result);
    if (commit.kind === 'committed' && (ticket ?? group) !== undefined) {
      const outcome = applied(commit.revision, result.findings);
      // Another attempt with the ticket may have committed. It wrote the same keys, so a write lock of this
      // one was either rolled back before that commit, or taken after it and has a higher revision.
      if (commit.revision <= this.#latest) return this.#rollBack(outcome);
      this.#committed(commit.revision);
      return outcome;
    }
    if (commit.kind === 'committed') {
      this.#results.push({ part: primary, result });
      return this.#committed(commit.revision);
    }
    this.#callers.commitRefused();
    return this.#rollBack(
      commit.kind === 'late' ? { kind: 'retry', clock: commit.clock } : conflict([{ part: primary, result }]),
    );
  }

  #listWriters({ mutationIndexes }: CommitPart): GroupWriters | undefined {
    const { writers } = this.#content;
    return writers && { keys: mutationIndexes.map((at) => must(writers[at], 'the writers of a mutation')) };
  }

  /** Returns the results that the shards have reported so far, each at the index of its mutation. */
  #collectFindings(): MutationResult[] {
    const findings: MutationResult[] = [];
    for (const { part, result } of this.#results) {
      for (const [at, one] of result.findings.entries()) findings[part.mutationIndexes[at] ?? 0] = one;
    }
    return findings;
  }

  #listPrepared(): PreparedFindings {
    const sparse = this.#collectFindings();
    return { findings: sparse.flat(), indexes: sparse.flatMap((_, index) => index) };
  }

  /** The commit record says where the write locks are. Read locks do not depend on the outcome. */
  #recordedKeys(): Pick<CommitStep, 'keys' | 'span'> {
    if (this.#sentSpans.length > 0) return { keys: [], span: joinSpans(this.#sentSpans) };
    const keys = this.#sentParts.flatMap(({ writtenKeys }) => writtenKeys);
    assert(keys.length <= commandOpsMax, 'the keys of a small write fit into its commit record');
    return { keys };
  }

  /** The locks are resolved in the background. A request that hits one waits briefly at the store. */
  #committed(revision: number): AttemptOutcome {
    assert(revision > this.#latest, 'a transaction commits above the revisions of its locks');
    const { id, primaryKey } = this.#head;
    const written = this.#keyGroups('writtenKeys');
    if (written.length > 0) void this.#port.locks.track(this.#port.locks.finish(id, primaryKey, written, revision));
    void this.#releaseReadLocks(revision, revision);
    return applied(revision, this.#collectFindings());
  }

  /**
   * Determines the outcome after the response to the commit was lost. The primary shard knows it, or decides
   * it after a timeout. This method polls the primary until the write is abandoned. Meanwhile the write stays
   * in its per-key queues, so that it cannot be applied after a later write to its keys.
   *
   * After that, the stores preserve the order: the primary rejects a commit that arrives after the next
   * write, and the other keys stay locked until their stores learn the outcome.
   */
  async #findOutcome(primary: CommitPart, error: SkerryError): Promise<AttemptOutcome> {
    const unknown = { kind: 'failed', error } as const;
    const { runtime } = this.#port;
    this.#callers.responseLost();
    for (let pauses = 0; !this.#isAbandoned(); pauses++) {
      try {
        const latestMs = runtime.nowMs() + resolveTimeoutMs;
        const status = await this.#status(this.#callers.done ? latestMs : Math.min(latestMs, this.#callers.deadlineMs));
        if (status.kind === 'committed') {
          const outcome = this.#committed(status.revision);
          // The results of the primary's mutations were lost with the response.
          return this.#content.report && primary.mutations.length > 0 ? unknown : outcome;
        }
        // There is no record, but there may have been one that a store has resolved. The read locks are
        // therefore released at the commit deadline, which is the highest revision that a commit can have.
        const deadline = this.#earliest + (this.#head.lifetimeMs ?? transactionMsMax) * 1000;
        if (status.kind === 'expired') return await this.#rollBack(unknown, deadline);
      } catch (failure) {
        if (failure instanceof SkerryError && failure.code === 'CLIENT_CLOSED') return unknown;
      }
      await sleep(runtime, backoffMs(pauses, retryDelays, runtime.random()));
    }
    return unknown;
  }

  async #status(deadlineMs: number): Promise<TransactionStatus> {
    const value = { ...this.#head, revision: this.#earliest, clock: 0 };
    const key = this.#port.encodedKey(value.primaryKey);
    return statusFromResult(await sendStep(this.#port, key, { $case: 'ask', value }, deadlineMs));
  }

  /**
   * Whether the caller has received an error and the shard's low watermark has passed the commit (see
   * Session).
   */
  #isAbandoned(): boolean {
    return this.#callers.done && this.#lastStep?.sessionEntry.node === null;
  }

  #sendPart(part: CommitPart, step: ProtocolStep | null): Promise<WriteResult> {
    const keys = listKeys(part).map((key) => this.#port.encodedKey(key));
    return this.#send(keys, part, step);
  }

  /**
   * Sends a step to the shard of these encoded keys. Like every write, it is deduplicated by the session.
   * Without a step, the part is an ordinary write. Rejects with a SkerryError.
   */
  #send(keys: readonly Buffer[], part: CommitPart | null, step: ProtocolStep | null): Promise<WriteResult> {
    const { report, reservation, writer, mirror } = this.#content;
    const ticket = step === null || step.$case === 'commit' ? this.#content.ticket : undefined;
    const [key, ...moreKeys] = keys;
    return new Promise((resolve, reject) => {
      const conditions = {
        checks: part?.checks ?? [],
        report,
        reservation,
        writer,
        mirror,
        ticket,
        ...(step === null ? {} : { transaction: encodeStep(step) }),
      };
      const init = stepInit(must(key, 'the key of a step'), this.#callers.deadlineMs, reject);
      this.#lastStep = new WriteOperation(init, moreKeys, part?.mutations ?? [], resolve, conditions);
      const { onSilentShard } = this.#callers;
      this.#port.submit(this.#lastStep, { onSilentShard, lane: step?.$case === 'commit' ? 'commit' : 'noWait' });
    });
  }

  /** Only a retry waits for the rollback, because it would conflict with the locks. */
  async #rollBack(outcome: AttemptOutcome, clock = 0): Promise<AttemptOutcome> {
    const written = this.#port.locks.resolveLocks(this.#head.id, this.#keyGroups('writtenKeys'), 0);
    const read = this.#releaseReadLocks(0, clock);
    if (outcome.kind !== 'retry') return outcome;
    const released = Promise.all([written, read]);
    const { onSilentShard, patienceMs } = this.#callers;
    if (onSilentShard === 'wait') await released;
    else await within(this.#port.runtime, onSilentShard === 'fail' ? shardSilenceMs : patienceMs, released);
    return outcome;
  }

  /**
   * The shards advance their revisions past `clock`, so a later write of a key gets a higher revision than
   * the transaction that read it. Releasing a range also resolves the write locks in it, with `revision`.
   */
  async #releaseReadLocks(revision: number, clock: number): Promise<void> {
    const { id } = this.#head;
    await Promise.all([
      this.#port.locks.resolveLocks(id, this.#keyGroups('checkedKeys'), clock),
      this.#port.locks.releaseRanges(id, [...this.#sentRanges.values()].flat(), revision, clock),
    ]);
  }

  /** Returns the locked keys in groups that one step can resolve. */
  #keyGroups(kind: 'writtenKeys' | 'checkedKeys'): (readonly Buffer[])[] {
    const groups = this.#sentParts.map((part) => part[kind]).filter((keys) => keys.length > 0);
    return this.#content.isLarge === true || groups.length === 0 ? groups : [groups.flat()];
  }
}

function listKeys({ writtenKeys, checkedKeys }: CommitPart): Buffer[] {
  return [...writtenKeys, ...checkedKeys];
}

function applied(revision: number, received: readonly MutationResult[]): AttemptOutcome {
  const findings = received.map((one) => ({ ...one, counter: Buffer.from(one.counter) }));
  return { kind: 'completed', result: { applied: true, current: null, revision, failedChecks: [], findings } };
}

/** Builds the outcome for failed checks, a failed compare-and-swap or a changed range. */
function conflict(rejected: readonly PartResult[]): Extract<AttemptOutcome, { kind: 'completed' }> {
  const failedChecks = rejected
    .flatMap(({ part, result }) => result.failedChecks.flatMap((at) => part.checkIndexes[at] ?? []))
    .sort((a, b) => a - b);
  const current = rejected.find(({ result }) => result.current !== null)?.result.current ?? null;
  return { kind: 'completed', result: { applied: false, current, revision: 0, failedChecks, findings: [] } };
}

/** Decides whether to retry after an error that left nothing applied. */
function classifyError(error: unknown): AttemptOutcome {
  if (!(error instanceof SkerryError)) throw error;
  const { code, details } = error;
  const isTransient =
    code === 'KEY_LOCKED' ||
    // A split or merge happened during the transaction.
    details['reason'] === 'KEYS_IN_SEVERAL_SHARDS' ||
    // A prepare step got no response, so nothing was committed.
    code === 'UNDETERMINED';
  return isTransient ? retry : { kind: 'failed', error };
}
