import { backoffMs } from '../../base/backoff.js';
import { transactionMsMax } from '../../base/limits.js';
import { sleep } from '../../base/runtime.js';
import type { TransactionId } from '../../gen/skerry/v1/kv.js';
import type { Check, Finding, Mutation, WriteResult } from '../../wire/kv_codec.js';
import { SkerryError } from '../errors.js';
import { lockDelays, retryDelays, settleTimeoutMs } from '../limits.js';
import type { WriteOperation } from '../router/operation.js';
import type { LockReleaser } from './lock_releaser.js';
import {
  checkTransactionStatus,
  encodeStep,
  LockingStep,
  type ProtocolStep,
  stepInit,
  type TransactionPort,
} from './steps.js';

/**
 * The two-phase commit coordinator, which makes writes across shards atomic (INV-49).
 *
 *     prepare on the secondary shards ─▶ commit on the primary ─▶ reply to the caller ─▶ resolve the locks
 *              │ failed check or lock conflict     │
 *              └──────────── roll back ◀───────────┘ then reply, or back off and retry
 *
 * The shard with the most mutations is the primary, and its commit is the commit point. A transaction never
 * waits for a lock while it holds locks, so deadlocks are impossible.
 *
 * A read-only transaction prepares on all shards, reads, and then rolls back.
 */

/** The content of a write. The operation's [key, ...moreKeys] lists the mutations' keys, then the checks'. */
interface WriteContent {
  readonly mutations: readonly Mutation[];
  readonly checks: readonly Check[];
  readonly report: boolean;
  /** The read of a read-only transaction, which runs while its keys are locked. */
  readonly whileLocked?: (() => Promise<void>) | undefined;
}

/** One shard's part of a write, with the indexes of its mutations and checks in the whole write. */
interface Part extends WriteContent {
  readonly keys: readonly Buffer[];
  /** The keys that this part writes, and those that it only checks. */
  readonly writtenKeys: readonly Buffer[];
  readonly checkedKeys: readonly Buffer[];
  readonly mutationPlaces: readonly number[];
  readonly checkPlaces: readonly number[];
}

type Outcome =
  | { readonly kind: 'answered'; readonly result: WriteResult }
  | { readonly kind: 'failed'; readonly error: SkerryError }
  /**
   * The attempt had no effect and can be retried. If the primary rejected the commit, `clock` is its clock.
   */
  | { readonly kind: 'again'; readonly clock: number };

const again: Outcome = Object.freeze({ kind: 'again', clock: 0 });

function tookEffect(revision: number, findings: readonly Finding[]): Outcome {
  return { kind: 'answered', result: { applied: true, current: null, revision, failedChecks: [], findings } };
}

export class Transactions {
  readonly #port: TransactionPort;
  readonly #locks: LockReleaser;
  #lastNumber = 0;

  constructor(port: TransactionPort, locks: LockReleaser) {
    this.#port = port;
    this.#locks = locks;
  }

  /**
   * Makes `write` use two-phase commit if its keys span shards, retrying on lock conflicts until its
   * deadline. The commit revision is greater than `after`.
   */
  allow(write: WriteOperation, content: WriteContent, after = 0): void {
    let attempts = 0;
    let clock = after;
    write.coordinate = (groups) => {
      const id = { sessionId: this.#port.sessionId, number: ++this.#lastNumber };
      const parts = groups.map((group) => partOf(content, group));
      const attempt = new Attempt(this.#port, this.#locks, write, parts, id, clock, content.whileLocked);
      void this.#locks.track(attempt.run()).then(async (outcome) => {
        if (outcome.kind === 'answered') {
          if (!write.done) write.settle(outcome.result);
          this.#port.concluded(write);
        } else if (outcome.kind === 'failed') this.#port.concluded(write, outcome.error);
        else {
          clock = Math.max(clock, outcome.clock);
          const { runtime } = this.#port;
          await sleep(runtime, backoffMs(attempts++, lockDelays, runtime.random()));
          this.#port.goOn(write);
        }
      });
    };
  }
}

function partOf({ mutations, checks, report }: WriteContent, group: readonly number[]): Part {
  const mutationPlaces = group.filter((at) => at < mutations.length);
  const checkPlaces = group.filter((at) => at >= mutations.length).map((at) => at - mutations.length);
  const ownMutations = mutationPlaces.flatMap((at) => mutations[at] ?? []);
  const ownChecks = checkPlaces.flatMap((at) => checks[at] ?? []);
  const written = new Map(ownMutations.map(({ key }) => [key.toString('latin1'), key]));
  const checked = new Map(ownChecks.map(({ key }) => [key.toString('latin1'), key]));
  for (const name of written.keys()) checked.delete(name);
  const writtenKeys = [...written.values()];
  const checkedKeys = [...checked.values()];
  return {
    mutations: ownMutations,
    checks: ownChecks,
    report,
    keys: [...writtenKeys, ...checkedKeys],
    writtenKeys,
    checkedKeys,
    mutationPlaces,
    checkPlaces,
  };
}

/** One attempt of a transaction, from prepare to commit or rollback. */
class Attempt {
  readonly #port: TransactionPort;
  readonly #locks: LockReleaser;
  readonly #write: WriteOperation;
  readonly #id: TransactionId;
  readonly #clock: number;
  readonly #primary: Part;
  readonly #primaryKey: Buffer;
  readonly #others: readonly Part[];
  /** The keys written in the secondary shards. Keys that are only checked do not depend on the outcome. */
  readonly #writtenKeys: readonly Buffer[];
  readonly #whileLocked: WriteContent['whileLocked'];
  /** The last prepare or commit step that was sent. */
  #lastStep: LockingStep | null = null;

  constructor(
    port: TransactionPort,
    locks: LockReleaser,
    write: WriteOperation,
    parts: readonly Part[],
    id: TransactionId,
    clock: number,
    whileLocked: WriteContent['whileLocked'],
  ) {
    this.#port = port;
    this.#locks = locks;
    this.#write = write;
    this.#id = id;
    this.#clock = clock;
    this.#primary = parts.reduce((most, part) => (part.mutations.length > most.mutations.length ? part : most));
    this.#primaryKey = this.#primary.keys[0] ?? write.key;
    this.#others = whileLocked === undefined ? parts.filter((part) => part !== this.#primary) : parts;
    this.#writtenKeys = this.#others.flatMap(({ writtenKeys }) => writtenKeys);
    this.#whileLocked = whileLocked;
  }

  async run(): Promise<Outcome> {
    const value = { id: this.#id, primaryKey: this.#primaryKey, clock: this.#clock };
    const prepared = await Promise.allSettled(
      this.#others.map(async (part) => ({ part, result: await this.#send(part, { $case: 'prepare', value }) })),
    );
    const answers = prepared.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []));
    const refused = answers.filter(({ result }) => !result.applied);
    if (refused.length > 0) return this.#undone(refusal(refused));
    const failed = prepared.find((one) => one.status === 'rejected');
    if (failed !== undefined) return this.#undone(outcomeOf(failed.reason));
    if (this.#write.done) return this.#undone(again);
    const results = answers.map(({ result }) => result);
    return this.#whileLocked === undefined ? this.#commit(results) : this.#hold(this.#whileLocked, results);
  }

  /**
   * Runs the read of a read-only transaction. If the transaction is still open afterwards, no lock resolver
   * can have removed its locks, so the read is consistent.
   */
  async #hold(whileLocked: () => Promise<void>, prepared: readonly WriteResult[]): Promise<Outcome> {
    const revision = Math.min(...prepared.map((one) => one.revision));
    try {
      await whileLocked();
      const fate = await checkTransactionStatus(
        this.#port,
        this.#id,
        this.#primaryKey,
        revision,
        this.#write.deadlineMs,
      );
      return await this.#undone(fate.kind === 'open' ? tookEffect(revision, []) : again);
    } catch (error) {
      return this.#undone(outcomeOf(error));
    }
  }

  async #commit(prepared: readonly WriteResult[]): Promise<Outcome> {
    const revisions = prepared.map(({ revision }) => revision);
    const earliest = Math.min(...revisions);
    const latest = Math.max(...revisions);
    const value = { id: this.#id, primaryKey: this.#primaryKey, earliest, latest, keys: [...this.#writtenKeys] };
    this.#write.maybeApplied = true;
    let result: WriteResult;
    try {
      result = await this.#send(this.#primary, { $case: 'commit', value });
    } catch (error) {
      if (mayHaveEffect(error)) return this.#findOut(earliest, prepared, error);
      this.#write.maybeApplied = false;
      return this.#undone(outcomeOf(error));
    }
    if (result.applied) return this.#committed([...prepared, result], result.revision);
    this.#write.maybeApplied = false;
    if (result.revision > 0) return this.#undone({ kind: 'again', clock: result.revision });
    return this.#undone(refusal([{ part: this.#primary, result }]));
  }

  /** The locks are resolved in the background. A request that hits one waits briefly at the store. */
  #committed(results: readonly WriteResult[], revision: number): Outcome {
    const keys = this.#writtenKeys;
    if (keys.length > 0) void this.#locks.finish(this.#id, this.#primaryKey, keys, revision);
    void this.#settleChecked(revision);
    const findings: Finding[] = [];
    for (const [index, { mutationPlaces }] of [...this.#others, this.#primary].entries()) {
      for (const [at, place] of mutationPlaces.entries()) {
        const finding = results[index]?.findings[at];
        if (finding !== undefined) findings[place] = { ...finding, counter: Buffer.from(finding.counter) };
      }
    }
    return tookEffect(revision, findings);
  }

  /**
   * Determines the outcome after the response to the commit was lost. The primary shard knows it, or decides
   * it after a timeout. This method polls the primary until the write is abandoned. Meanwhile the write stays
   * in its per-key queues, so that it cannot be applied after a later write to its keys.
   *
   * After that, the stores preserve the order: the primary rejects a commit that arrives after the next
   * write, and the other keys stay locked until their stores learn the outcome.
   */
  async #findOut(earliest: number, prepared: readonly WriteResult[], error: unknown): Promise<Outcome> {
    const unknown = { kind: 'failed', error: error as SkerryError } as const;
    const { runtime } = this.#port;
    for (let pauses = 0; !this.#isAbandoned(); pauses++) {
      try {
        const latestMs = runtime.nowMs() + settleTimeoutMs;
        const deadlineMs = this.#write.done ? latestMs : Math.min(latestMs, this.#write.deadlineMs);
        const fate = await checkTransactionStatus(this.#port, this.#id, this.#primaryKey, earliest, deadlineMs);
        if (fate.kind === 'committed') {
          const outcome = this.#committed(prepared, fate.revision);
          // The results of the primary's mutations were lost with the response.
          return this.#primary.report && this.#primary.mutations.length > 0 ? unknown : outcome;
        }
        // There is no record, but there may have been one that a store has resolved. The read locks are
        // therefore released at the commit deadline, which is the highest revision that a commit can have.
        if (fate.kind === 'undone') return await this.#undone(unknown, earliest + transactionMsMax * 1000);
      } catch (failure) {
        if (failure instanceof SkerryError && failure.code === 'CLIENT_CLOSED') return unknown;
      }
      await sleep(runtime, backoffMs(pauses, retryDelays, runtime.random()));
    }
    return unknown;
  }

  /** Whether the caller has an error and the shard's low watermark has passed the commit (see Session). */
  #isAbandoned(): boolean {
    return this.#write.done && this.#lastStep?.place === null;
  }

  /** Sends one part to its shard. Rejects with a SkerryError. */
  #send({ keys, mutations, checks, report }: Part, step: ProtocolStep): Promise<WriteResult> {
    const { deadlineMs } = this.#write;
    const [key = this.#write.key, ...moreKeys] = keys.map((one) => this.#port.encodedKey(one));
    return new Promise((resolve, reject) => {
      const conditions = { checks, report, transaction: encodeStep(step) };
      const init = stepInit(key, deadlineMs, reject);
      this.#lastStep = new LockingStep(init, moreKeys, mutations, resolve, conditions);
      this.#port.submitStep(this.#lastStep);
    });
  }

  /** Rolls back the locks. Only a retry waits for that, because it would conflict with them. */
  async #undone(outcome: Outcome, checkedRevision = 0): Promise<Outcome> {
    const settled = this.#settleOthers(checkedRevision);
    if (outcome.kind === 'again') await settled;
    return outcome;
  }

  async #settleOthers(checkedRevision: number): Promise<void> {
    await Promise.all([this.#locks.settle(this.#id, this.#writtenKeys, 0), this.#settleChecked(checkedRevision)]);
  }

  /**
   * Releases the read locks. Their shards advance their clocks past `revision`, so a later write of a checked
   * key gets a higher revision than the transaction that read it.
   */
  #settleChecked(revision: number): Promise<boolean> {
    const keys = this.#others.flatMap(({ checkedKeys }) => checkedKeys);
    return this.#locks.settle(this.#id, keys, revision);
  }
}

/** Builds the outcome for failed checks or a failed compare-and-swap. */
function refusal(refused: readonly { readonly part: Part; readonly result: WriteResult }[]): Outcome {
  const failedChecks = refused
    .flatMap(({ part, result }) => result.failedChecks.flatMap((at) => part.checkPlaces[at] ?? []))
    .sort((a, b) => a - b);
  const current = refused.find(({ result }) => result.current !== null)?.result.current ?? null;
  return { kind: 'answered', result: { applied: false, current, revision: 0, failedChecks, findings: [] } };
}

/** Decides whether to retry after an error that left nothing applied. */
function outcomeOf(error: unknown): Outcome {
  if (!(error instanceof SkerryError)) throw error;
  const { code, details } = error;
  const comesAgain =
    code === 'KEY_LOCKED' ||
    // A split or merge happened during the transaction.
    details['reason'] === 'KEYS_IN_SEVERAL_SHARDS' ||
    // A prepare step got no response, so nothing was committed.
    code === 'UNDETERMINED';
  return comesAgain ? again : { kind: 'failed', error };
}

function mayHaveEffect(error: unknown): boolean {
  return error instanceof SkerryError && (error.code === 'UNDETERMINED' || error.details['maybeApplied'] === true);
}
