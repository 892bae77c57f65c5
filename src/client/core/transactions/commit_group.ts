import { must } from '../../../base/assert.js';
import { markReached } from '../../../base/coverage_marks.js';
import { within } from '../../../base/runtime.js';
import { toMapKey } from '../../../model/encoded_key.js';
import { divideResult } from '../../../net/wire/commit_members.js';
import type { WriteResult } from '../../../net/wire/kv_codec.js';
import type { SkerryError } from '../../errors.js';
import { preparedKeysMax, shardSilenceMs } from '../../limits.js';
import type { WriteOperation } from '../router/operation.js';
import { isUncertain } from '../router/operation_errors.js';
import { SuspendableWrite, type SuspendingRouter } from '../router/suspendable_write.js';
import { CombinedWrite } from './combined_write.js';
import type { AttemptOutcome, CommitCallers } from './commit_attempt.js';
import type { WriteContent } from './commit_plan.js';
import { passRevision, type TransactionPort } from './steps.js';

/** A group waits this long for its locks. It exceeds a Raft round between continents. */
const patienceMsMax = 2 * shardSilenceMs;
/** A member that is about to time out must not make healthy shards look silent. */
const patienceMsMin = 20;
/** This is enough time for a write to wait for a group, and then to commit by itself. */
const separateCommitMsMin = 4 * patienceMsMax;

/** A write that a group commit can include. */
export abstract class GroupableWrite extends SuspendableWrite {
  #groupSizeMax = preparedKeysMax;
  #bindsGroup = false;

  abstract get content(): WriteContent;

  /** The size of the largest group that it may begin. At 1, it does not join a group either. */
  get groupSizeMax(): number {
    return this.#groupSizeMax;
  }

  /** Whether its last group was rolled back because a member had left. */
  get bindsGroup(): boolean {
    return this.#bindsGroup;
  }

  recordAttempt(hasLostMember: boolean): void {
    this.#bindsGroup = hasLostMember;
  }

  limitGroup(size: number): void {
    this.#groupSizeMax = Math.min(this.#groupSizeMax, Math.max(1, size));
  }
}

/**
 * One attempt to commit a write together with those that wait behind it for a counter. Otherwise each would
 * need a two-phase commit of its own, one after the other (docs/internals/protocol.md, "Group commits").
 *
 * The followers keep their queue positions, deadlines and signals, and are suspended only for the commit
 * step. A group that was not applied gives no member a result. It limits their next groups instead, until the
 * member that caused the failure runs alone and gets its own error.
 *
 * A member that times out or is aborted before the commit step has had no effect, so its group rolls back. In
 * a backlog that would happen to every group. The next group therefore binds its members: their outcome is
 * unknown from the start, as in a write run, and it commits even if some of their callers leave.
 */
export class CommitGroup implements CommitCallers {
  readonly content: WriteContent;
  readonly deadlineMs: number;
  readonly patienceMs: number;
  readonly failsFast = false;
  readonly #router: SuspendingRouter;
  readonly #members: readonly GroupableWrite[];
  readonly #followers: readonly GroupableWrite[];
  /** The counters that several members change with the same revision. */
  readonly #sharedCounters: readonly Buffer[];
  #stage: 'unapplied' | 'bound' | 'committing' = 'unapplied';

  /** Returns null if no write can follow `first`, which must be suspended. */
  static form(first: GroupableWrite, router: SuspendingRouter, nowMs: number): CommitGroup | null {
    const combined = new CombinedWrite();
    const members: GroupableWrite[] = [];
    const tryAdd = (write: WriteOperation): boolean => {
      if (!(write instanceof GroupableWrite) || members.length === first.groupSizeMax) return false;
      if (write.done || write.failsFast || isUncertain(write) || write.groupSizeMax === 1) return false;
      return combined.tryAdd(write.content) && members.push(write) > 0;
    };
    let last: WriteOperation | null = first;
    for (const write of router.successors(first)) {
      last = tryAdd(last) ? write : null;
      if (last === null) break;
    }
    // The last write commits separately if it has the time, so that the counters end with its revision.
    if (last !== null && (first.content.report || last.deadlineMs - nowMs < separateCommitMsMin)) tryAdd(last);
    return members.length <= 1 ? null : new CommitGroup(router, members, combined, nowMs);
  }

  private constructor(router: SuspendingRouter, members: GroupableWrite[], combined: CombinedWrite, nowMs: number) {
    this.#router = router;
    this.#members = members;
    this.#followers = members.slice(1);
    this.content = combined.toContent();
    this.#sharedCounters = this.content.report ? [] : combined.listSharedCounters();
    const deadlines = members.map(({ deadlineMs }) => deadlineMs);
    this.deadlineMs = Math.max(...deadlines);
    // Every member keeps enough time for the two rounds of an attempt without the slow shard.
    this.patienceMs = Math.min(patienceMsMax, Math.max(patienceMsMin, (Math.min(...deadlines) - nowMs) / 3));
  }

  get done(): boolean {
    return this.#members.every(({ done }) => done);
  }

  get hasLostMember(): boolean {
    return this.#stage === 'unapplied' && this.#members.some(({ done }) => done);
  }

  beginAttempt(): void {
    if (!this.#members.some(({ bindsGroup }) => bindsGroup)) return;
    this.#takeOverMembers();
    this.#stage = 'bound';
  }

  /** The next group does not bind its members while a shard is silent, because it would not commit anyway. */
  endAttempt(outcome: AttemptOutcome): void {
    const binds = this.hasLostMember && outcome.kind === 'retry' && outcome.silentKeys === undefined;
    for (const member of this.#members) member.recordAttempt(binds);
    if (this.#stage === 'bound') this.commitRefused();
  }

  beginCommit(): void {
    if (this.#stage === 'unapplied') this.#takeOverMembers();
    this.#stage = 'committing';
  }

  #takeOverMembers(): void {
    for (const follower of this.#followers) follower.suspend();
    for (const member of this.#members) member.beginCommit();
  }

  commitRefused(): void {
    this.#stage = 'unapplied';
    for (const member of this.#members) member.commitRefused();
    for (const follower of this.#followers) {
      if (follower.done) this.#router.finishSuspended(follower);
      else follower.returnToQueue();
    }
  }

  /**
   * Gives each member its own result. The shared counters first get a later revision, because a check with
   * that of a member would not notice the later members. The next group does not wait for this.
   */
  async resolve(whole: WriteResult, port: TransactionPort): Promise<void> {
    markReached('group-committed');
    const { members = [] } = this.content;
    const results = must(divideResult(members, whole), 'the results that the primary shard has accepted');
    const waiting = [...this.#members.entries()].filter(([, member]) => !member.done);
    const passed = this.#sharedCounters.map((key) => passRevision(port, key, whole.revision, this.deadlineMs));
    this.finish();
    if (passed.length > 0) {
      const dueMs = Math.min(this.deadlineMs, ...waiting.map(([, member]) => member.deadlineMs));
      // The group has committed, so neither a failure nor a timeout may reach its callers.
      await within(port.runtime, Math.max(0, dueMs - port.runtime.nowMs()), Promise.allSettled(passed));
    }
    for (const [at, member] of waiting) member.resolve({ ...whole, ...results[at] });
  }

  /** Returns the members to the router. `error` says that the outcome is unknown. */
  finish(error?: SkerryError): void {
    // While the first member heads its queue, the router starts none of the others.
    for (const member of [...this.#followers, ...this.#members.slice(0, 1)])
      this.#router.finishSuspended(member, error);
  }

  /** Makes the members with a failed check run alone. If there is none, it halves the group. */
  divide(failedChecks: readonly number[] = []): void {
    markReached('group-divided');
    const failed = new Set(failedChecks.map((at) => toMapKey(must(this.content.checks[at], 'a check').key)));
    for (const member of this.#members) {
      if (failed.size === 0) member.limitGroup(Math.ceil(this.#members.length / 2));
      else if (member.content.checks.some(({ key }) => failed.has(toMapKey(key)))) member.limitGroup(1);
    }
  }

  /** Ends the next groups before the first member that uses one of these keys. */
  avoid(keys: readonly Buffer[]): void {
    const end = findFirstUser(this.#members, keys);
    for (const [at, member] of this.#members.slice(0, end + 1).entries()) member.limitGroup(end - at);
    // The size of the group may be what made it slow.
    if (end <= 0) this.divide();
  }

  /** A smaller group is no use while the earliest member that has a caller needs a silent shard too. */
  keepsWaiting(silentKeys: readonly Buffer[], waitedMs: number): boolean {
    const first = this.#members.find(({ done }) => !done);
    const hasTime = waitedMs + this.patienceMs <= patienceMsMax;
    return hasTime && first !== undefined && findFirstUser([first], silentKeys) === 0;
  }
}

function findFirstUser(writes: readonly GroupableWrite[], keys: readonly Buffer[]): number {
  const names = new Set(keys.map(toMapKey));
  return writes.findIndex(({ content }) =>
    [...content.mutations, ...content.checks].some(({ key }) => names.has(toMapKey(key))),
  );
}
