import { assert, must } from '../../../base/assert.js';
import { runSliced } from '../../../base/slices.js';
import { backoffMs } from '../../../base/backoff.js';
import { markReached } from '../../../base/coverage_marks.js';
import { sleep } from '../../../base/runtime.js';
import { toMapKey } from '../../../model/encoded_key.js';
import type { Footprint } from '../../../model/footprint.js';
import { divideResult } from '../../../net/wire/commit_members.js';
import type { WriteResult } from '../../../net/wire/kv_codec.js';
import { SkerryError } from '../../errors.js';
import { conflictsBeforeReserving, lockDelays, shardSilenceMs } from '../../limits.js';
import type { OnSilentShard, WriteOperation } from '../router/operation.js';
import { isUncertain } from '../router/operation_errors.js';
import type { KeyGroups } from '../router/operation_policy.js';
import type { Responsiveness } from '../router/shard_health.js';
import type { SuspendableWrite, SuspendingRouter } from '../router/suspendable_write.js';
import { CombinedWrite, mayBeCombined } from './combined_write.js';
import { type AttemptOutcome, CommitAttempt, type CommitCallers, type CommitItems } from './commit_attempt.js';
import { type CommitPlan, groupByShard, planCommit, toFootprintRange, type WriteContent } from './commit_plan.js';
import type { LockReleaser } from './lock_releaser.js';
import { Reservation } from './reservation.js';
import type { TransactionPort } from './steps.js';

/** A group waits this long for a shard that is not silent. It exceeds a Raft round between continents. */
const patienceMsMax = 2 * shardSilenceMs;
/** A member that is about to time out must not make healthy shards look silent. */
const patienceMsMin = 20;

export interface CommitPort extends TransactionPort {
  readonly locks: LockReleaser;
  judgeShard(userKey: Buffer): Responsiveness;
}

/** A write, with what it remembers from one group to the next. */
export interface Member {
  readonly write: SuspendableWrite;
  readonly content: WriteContent;
  /** The size of the largest group that it may begin. At 1, it does not join a group either. */
  groupSizeMax: number;
  /** Whether its last group was rolled back because a member had left. */
  bindsGroup: boolean;
}

type Retry = Extract<AttemptOutcome, { kind: 'retry' }>;

/**
 * The two-phase commit of a group of one or more writes, attempt by attempt (commit_attempt.ts). The first
 * member is the suspended write. Each attempt adds the writes that wait behind it for a counter, which would
 * otherwise commit one after the other (docs/internals/protocol.md, "Group commits").
 *
 *     locking ── has all locks ─▶ committing ── response lost ─▶ unknown
 *      │ ▲ ▲                        │    │                          │
 *      ▼ │ └─────── refused ────────┘    ▼                          │
 *     bound ─▶ committing              done ◀───────────────────────┘
 *
 * The followers keep their queue positions, deadlines and signals, and are suspended only outside `locking`.
 * After a definite failure, a group of one reports it and is done. A larger group divides, until the member
 * that caused the failure runs alone.
 *
 * A member that times out or is aborted in `locking` has had no effect, so its group rolls back. In a backlog
 * that would happen to every group. The next group therefore takes its locks in `bound`: its outcome is
 * unknown from the start, as in a write run, and it commits even if some of its callers leave.
 *
 * An attempt that hits a lock rolls back. Among many small writes, a large one would always hit a lock, so
 * after a few attempts the first member reserves its keys. Other transactions then wait until it has committed.
 */
export class Commit implements CommitCallers {
  readonly #port: CommitPort;
  readonly #router: SuspendingRouter;
  readonly #first: Member;
  readonly #findMember: (write: WriteOperation) => Member | null;
  #members: readonly Member[];
  #stage: 'locking' | 'bound' | 'committing' | 'unknown' | 'done' = 'locking';
  /** The commit revision will be greater than this one. */
  #clock = 0;
  #attempts = 0;
  #reservation: Reservation | null = null;
  deadlineMs = 0;
  patienceMs = 0;

  constructor(
    port: CommitPort,
    router: SuspendingRouter,
    first: Member,
    findMember: (write: WriteOperation) => Member | null,
  ) {
    this.#port = port;
    this.#router = router;
    this.#first = first;
    this.#findMember = findMember;
    this.#members = [first];
  }

  get onSilentShard(): OnSilentShard {
    return this.#members.length > 1 ? 'shrink' : this.#first.write.onSilentShard;
  }

  get done(): boolean {
    return this.#members.every(({ write }) => write.done);
  }

  get hasLostMember(): boolean {
    return this.#stage === 'locking' && this.#members.some(({ write }) => write.done);
  }

  /** Makes one attempt, and then returns the members to the router. `groups` are the shards of the first. */
  async attempt(groups: KeyGroups): Promise<void> {
    const stage = this.#stage;
    assert(stage === 'locking', 'only a commit that has had no effect makes another attempt');
    const { locks, runtime } = this.#port;
    const { write, content: own } = this.#first;
    // The rest of a burst arrives meanwhile, and the locks of the previous commit are resolved first.
    if (mayBeCombined(own)) await locks.track(new Promise<void>((resolve) => runtime.nextTurn(resolve)));
    const combined = this.#gatherMembers();
    const content = combined?.toContent() ?? own;
    const shards = combined === null ? groups : groupByShard(this.#port, content);
    // The shards of a group may just have merged.
    if (combined === null || shards.length > 1 || content.rangeLocks !== undefined) {
      const outcome = await this.#run(content, shards);
      if (outcome.kind === 'retry') await this.#prepareRetry(outcome);
      else if (this.#stage === 'locking' && combined !== null) this.#divide(content, outcome);
      else if (outcome.kind === 'failed') this.#finish(outcome.error);
      else this.#resolve(content, outcome.result);
    }
    if (this.#isDone()) return;
    this.#router.resume(write);
    // After a merge the write may be sent as one command, and must not wait for itself.
    if (!write.isSuspended) this.#releaseReservation();
  }

  #isDone(): boolean {
    return this.#stage === 'done';
  }

  /** Chooses the members of the next attempt. Returns null if no write can follow the first. */
  #gatherMembers(): CombinedWrite | null {
    const first = this.#first;
    const nowMs = this.#port.runtime.nowMs();
    const combined = new CombinedWrite(this.#port);
    const members: Member[] = [];
    const tryAdd = (write: WriteOperation): boolean => {
      const member = this.#findMember(write);
      if (member === null || members.length === first.groupSizeMax) return false;
      if (write.done || write.onSilentShard === 'fail' || isUncertain(write) || member.groupSizeMax === 1) return false;
      return combined.tryAdd(member.content) && members.push(member) > 0;
    };
    if (mayBeCombined(first.content) && tryAdd(first.write)) {
      for (const write of this.#router.successors(first.write)) if (!tryAdd(write)) break;
    }
    this.#members = members.length > 1 ? members : [first];
    const deadlines = this.#members.map(({ write }) => write.deadlineMs);
    this.deadlineMs = Math.max(...deadlines);
    // Every member keeps enough time for the two rounds of an attempt without the slow shard.
    this.patienceMs = Math.min(patienceMsMax, Math.max(patienceMsMin, (Math.min(...deadlines) - nowMs) / 3));
    return members.length > 1 ? combined : null;
  }

  async #run(given: WriteContent, groups: KeyGroups): Promise<AttemptOutcome> {
    const bindable = this.#members.length > 1 ? this.#members : [];
    if (bindable.some(({ bindsGroup }) => bindsGroup)) this.#leaveLocking('bound');
    const content = { ...given, reservation: this.#reservation?.number ?? given.reservation };
    const clock = Math.max(this.#clock, content.after);
    const outcome = await this.#port.locks.track(this.#planAndRun(content, groups, clock));
    // The next group does not bind its members while a shard is silent, because it would not commit anyway.
    const binds = this.hasLostMember && outcome.kind === 'retry' && outcome.silent === undefined;
    for (const member of bindable) member.bindsGroup = binds;
    if (this.#stage === 'bound') this.commitRefused();
    return outcome;
  }

  /** The write has its place in the key queues by now, so planning it may take several turns. */
  #planAndRun(content: WriteContent, groups: KeyGroups, clock: number): Promise<AttemptOutcome> {
    const run = (plan: CommitPlan): Promise<AttemptOutcome> =>
      new CommitAttempt(this.#port, this, content, plan, clock).run();
    const fail = (error: unknown): AttemptOutcome => {
      if (!(error instanceof SkerryError)) throw error;
      return { kind: 'failed', error };
    };
    try {
      const plan = runSliced(this.#port.runtime, planCommit(content, groups));
      return plan instanceof Promise ? plan.then(run, fail) : run(plan);
    } catch (error) {
      return Promise.resolve(fail(error));
    }
  }

  beginCommit(): void {
    this.#leaveLocking('committing');
  }

  #leaveLocking(stage: 'bound' | 'committing'): void {
    if (this.#stage === 'locking') {
      for (const { write } of this.#members.slice(1)) write.suspend();
      for (const { write } of this.#members) write.beginCommit();
    }
    this.#stage = stage;
  }

  responseLost(): void {
    this.#stage = 'unknown';
  }

  commitRefused(): void {
    assert(this.#stage === 'bound' || this.#stage === 'committing', 'only a response proves that a commit failed');
    this.#stage = 'locking';
    for (const { write } of this.#members) write.commitRefused();
    for (const { write } of this.#members.slice(1)) {
      if (write.done) this.#router.finishSuspended(write);
      else write.returnToQueue();
    }
  }

  /** A smaller group is no use while the earliest member that has a caller needs a silent shard too. */
  keepsWaiting(pending: CommitItems, waitedMs: number): boolean {
    if (waitedMs < this.patienceMs && pending.keys.every((key) => this.#port.judgeShard(key) !== 'silent')) return true;
    const first = this.#members.find(({ write }) => !write.done);
    return waitedMs < patienceMsMax && first !== undefined && createUserTest(pending)(first);
  }

  #resolve({ members }: WriteContent, whole: WriteResult): void {
    if (members !== undefined) markReached('group-committed');
    const results = members === undefined ? [whole] : must(divideResult(members, whole), 'results that were accepted');
    for (const [at, { write }] of this.#members.entries()) if (!write.done) write.resolve({ ...whole, ...results[at] });
    this.#finish();
  }

  /** Returns the suspended members to the router. */
  #finish(error?: SkerryError): void {
    const followers = this.#stage === 'locking' ? [] : this.#members.slice(1);
    this.#stage = 'done';
    this.#releaseReservation();
    // While the first member heads its queue, the router starts none of the others.
    for (const { write } of [...followers, this.#first]) this.#router.finishSuspended(write, error);
  }

  /** Makes the members with a failed check or a changed range run alone. If there is none, it halves the group. */
  #divide({ checks }: WriteContent, outcome: Exclude<AttemptOutcome, Retry>): void {
    markReached('group-divided');
    const isCompleted = outcome.kind === 'completed';
    const keys = isCompleted ? outcome.result.failedChecks.map((at) => must(checks[at], 'a check').key) : [];
    const ranges = (isCompleted ? outcome.changedRanges : undefined) ?? [];
    if (keys.length + ranges.length === 0) this.#halve();
    for (const member of this.#members.filter(createUserTest({ keys, ranges }))) limitGroup(member, 1);
  }

  #halve(): void {
    for (const member of this.#members) limitGroup(member, Math.ceil(this.#members.length / 2));
  }

  /** Ends the next groups before the first member that uses one of these keys or ranges. */
  #avoid(silent: CommitItems): void {
    const end = this.#members.findIndex(createUserTest(silent));
    for (const [at, member] of this.#members.slice(0, end + 1).entries()) limitGroup(member, end - at);
    // The size of the group may be what made it slow.
    if (end <= 0) this.#halve();
  }

  async #prepareRetry({ clock, silent }: Retry): Promise<void> {
    this.#clock = Math.max(this.#clock, clock);
    if (silent !== undefined) this.#avoid(silent);
    // Reserving the counters has not helped, so the lock may be on the key of a single member.
    else if (this.#members.length > 1 && this.#attempts >= 2 * conflictsBeforeReserving) this.#halve();
    else await this.#backOff();
  }

  async #backOff(): Promise<void> {
    const { runtime } = this.#port;
    const { write, content } = this.#first;
    const attempts = ++this.#attempts;
    // Reserving again without need would let a later client lock one of the keys in between.
    const needsReservation = content.reservation === 0 && this.#reservation?.isIntact !== true;
    if (attempts % conflictsBeforeReserving === 0 && needsReservation && !write.done) {
      this.#releaseReservation();
      try {
        const options = { deadlineMs: write.deadlineMs, onSilentShard: this.onSilentShard, isRenewed: true };
        this.#reservation = await Reservation.acquire(this.#port, toFootprint(this.#port, content), options);
      } catch (error) {
        if (!(error instanceof SkerryError)) throw error;
        this.#finish(error);
        return;
      }
    }
    // Under a reservation, only locks that existed before it can block the write, and they are released soon.
    const pauses = this.#reservation === null ? attempts - 1 : Math.max(0, attempts - 2 * conflictsBeforeReserving);
    await sleep(runtime, backoffMs(pauses, lockDelays, runtime.random()));
  }

  #releaseReservation(): void {
    this.#reservation?.release();
    this.#reservation = null;
  }
}

function limitGroup(member: Member, size: number): void {
  member.groupSizeMax = Math.min(member.groupSizeMax, Math.max(1, size));
}

/** Returns a function that tells whether a member uses one of these keys or ranges. */
function createUserTest({ keys, ranges }: CommitItems): (member: Member) => boolean {
  const names = new Set(keys.map(toMapKey));
  return ({ content: { mutations, checks, rangeLocks = [] } }) =>
    [...mutations, ...checks].some(({ key }) => names.has(toMapKey(key))) ||
    rangeLocks.some((own) => ranges.includes(own));
}

/** Written keys count as read, because another transaction's write lock would block this one. */
function toFootprint(port: TransactionPort, { mutations, checks, rangeLocks }: WriteContent): Footprint {
  const toName = ({ key }: { readonly key: Buffer }): string => toMapKey(port.encodedKey(key));
  const writes = new Set(mutations.map(toName));
  const ranges = rangeLocks?.flatMap(({ spans }) => spans.map(toFootprintRange)) ?? [];
  return { reads: new Set([...writes, ...checks.map(toName)]), ranges, writes };
}
