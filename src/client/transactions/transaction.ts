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
 * Carries out writes whose keys are in several shards, as a whole and at one moment (INV-49).
 *
 *   prepare on all shards but one ─▶ commit on that one ─▶ the caller has its answer ─▶ settle
 *            │ a check fails, or a lock is in the way   │
 *            └──────────── undo what is prepared ◀──────┘ then answer, or pause and begin anew
 *
 * The shard with the most mutations is the primary one: its commit is the decision. A transaction never waits
 * while it has locks, so no two wait for each other.
 *
 * One that only reads prepares on all shards, reads, and undoes everything.
 */

/** What a write consists of, key by key as in [key, ...moreKeys] of its operation: mutations, then checks. */
interface WriteContent {
  readonly mutations: readonly Mutation[];
  readonly checks: readonly Check[];
  readonly report: boolean;
  /** Of a transaction that only reads: runs while its keys are locked. */
  readonly whileLocked?: (() => Promise<void>) | undefined;
}

/** What one shard gets of it, with the places in the whole. */
interface Part extends WriteContent {
  readonly keys: readonly Buffer[];
  /** Those of them that it changes, and those that it only checks. */
  readonly writtenKeys: readonly Buffer[];
  readonly checkedKeys: readonly Buffer[];
  readonly mutationPlaces: readonly number[];
  readonly checkPlaces: readonly number[];
}

type Outcome =
  | { readonly kind: 'answered'; readonly result: WriteResult }
  | { readonly kind: 'failed'; readonly error: SkerryError }
  /** It had no effect, and may be tried again. `clock`: the primary shard's, if it refused the commit. */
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

  /** Lets transactions carry a write out, as often as it takes. Its revision is greater than `after`. */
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

/** One transaction, from its locks to its end. */
class Attempt {
  readonly #port: TransactionPort;
  readonly #locks: LockReleaser;
  readonly #write: WriteOperation;
  readonly #id: TransactionId;
  readonly #clock: number;
  readonly #primary: Part;
  readonly #primaryKey: Buffer;
  readonly #others: readonly Part[];
  /** Of the others. Nobody needs to know how it ended for keys that are only checked. */
  readonly #writtenKeys: readonly Buffer[];
  readonly #whileLocked: WriteContent['whileLocked'];
  /** The last step that was sent to shards with a part: the commit, once there is one. */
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

  /** Until others may end the transaction, its locks are all there. */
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

  /** Nobody waits for the locks to go: who meets one waits a moment at the store. */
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
   * The answer to the commit was lost. The primary shard knows, and it decides after a while at the latest.
   * It is asked until the caller was told of an end. Meanwhile the write keeps its turn, so that it cannot
   * overtake a later one to its keys. From then on the stores keep the order: the primary shard refuses the
   * commit if it comes later than the next write, and the other keys are locked until their stores know.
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
          // What the primary shard found is lost.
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

  /** The caller was told of an end, and the shard's floor has passed the commit (Session). */
  #isAbandoned(): boolean {
    return this.#write.done && this.#lastStep?.place === null;
  }

  /** Sends a shard its part. Rejects with a SkerryError. */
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

  /** Gives the locks back. The next attempt must not meet them; a caller need not wait for that. */
  async #undone(outcome: Outcome, checkedRevision = 0): Promise<Outcome> {
    const settled = this.#settleOthers(checkedRevision);
    if (outcome.kind === 'again') await settled;
    return outcome;
  }

  async #settleOthers(checkedRevision: number): Promise<void> {
    await Promise.all([this.#locks.settle(this.#id, this.#writtenKeys, 0), this.#settleChecked(checkedRevision)]);
  }

  /**
   * Releases the read locks. Their shards pass `revision`, so a later write of a checked key gets a higher
   * revision than the transaction that read it.
   */
  #settleChecked(revision: number): Promise<boolean> {
    const keys = this.#others.flatMap(({ checkedKeys }) => checkedKeys);
    return this.#locks.settle(this.#id, keys, revision);
  }
}

/** Checks failed, or a swap found another value. */
function refusal(refused: readonly { readonly part: Part; readonly result: WriteResult }[]): Outcome {
  const failedChecks = refused
    .flatMap(({ part, result }) => result.failedChecks.flatMap((at) => part.checkPlaces[at] ?? []))
    .sort((a, b) => a - b);
  const current = refused.find(({ result }) => result.current !== null)?.result.current ?? null;
  return { kind: 'answered', result: { applied: false, current, revision: 0, failedChecks, findings: [] } };
}

/** What follows an error after which nothing took effect. */
function outcomeOf(error: unknown): Outcome {
  if (!(error instanceof SkerryError)) throw error;
  const { code, details } = error;
  const comesAgain =
    code === 'KEY_LOCKED' ||
    // A split or a merge came in between.
    details['reason'] === 'KEYS_IN_SEVERAL_SHARDS' ||
    // A prepare step without an answer: nothing was committed.
    code === 'UNDETERMINED';
  return comesAgain ? again : { kind: 'failed', error };
}

function mayHaveEffect(error: unknown): boolean {
  return error instanceof SkerryError && (error.code === 'UNDETERMINED' || error.details['maybeApplied'] === true);
}
