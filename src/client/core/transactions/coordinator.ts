import { backoffMs } from '../../../base/backoff.js';
import { groupCommitVersion } from '../../../model/cluster_version.js';
import type { Footprint } from '../../../model/footprint.js';
import { sleep } from '../../../base/runtime.js';
import { SkerryError } from '../../errors.js';
import { conflictsBeforeReserving, lockDelays } from '../../limits.js';
import type { KeyGroups } from '../router/operation_policy.js';
import type { SuspendingRouter } from '../router/suspendable_write.js';
import { failFastSignal } from '../router/unresponsive_shards.js';
import { mayBeCombined, needsMemberList } from './combined_write.js';
import { type AttemptOutcome, CommitAttempt, type CommitCallers } from './commit_attempt.js';
import { CommitGroup, type GroupableWrite } from './commit_group.js';
import { groupByShard, planCommit, toFootprintRange, type WriteContent } from './commit_plan.js';
import type { LockReleaser } from './lock_releaser.js';
import { Reservation } from './reservation.js';
import type { TransactionPort } from './steps.js';

export interface CoordinatorPort extends TransactionPort {
  readonly locks: LockReleaser;
  /** Whether the cluster is known to have this version. If not, the client finds out in the background. */
  hasClusterVersion(version: number): boolean;
}

/**
 * Drives the two-phase commit of one write, attempt by attempt, until its deadline (commit_attempt.ts).
 *
 * An attempt that hits a lock rolls back. Among many small writes, a large one would always hit a lock, so
 * after a few attempts the write reserves its keys. Other transactions then wait until it has committed.
 *
 * An attempt includes the writes that wait behind this one for a counter (commit_group.ts).
 */
export class Coordinator {
  readonly #port: CoordinatorPort;
  readonly #router: SuspendingRouter;
  readonly #write: GroupableWrite;
  readonly #content: WriteContent;
  /** The commit revision will be greater than this one. */
  #clock: number;
  #attempts = 0;
  #reservation: Reservation | null = null;

  constructor(port: CoordinatorPort, router: SuspendingRouter, write: GroupableWrite) {
    this.#port = port;
    this.#router = router;
    this.#write = write;
    this.#content = write.content;
    this.#clock = write.content.after;
  }

  /** Makes one attempt, and then returns the suspended write to the router. */
  async attempt(groups: KeyGroups): Promise<void> {
    const write = this.#write;
    let group: CommitGroup | null = null;
    if (mayBeCombined(this.#content)) {
      // The rest of a burst arrives meanwhile, and the locks of the previous commit are resolved first.
      await this.#port.locks.track(new Promise<void>((resolve) => this.#port.runtime.nextTurn(resolve)));
      const isSupported = !needsMemberList(this.#content) || this.#port.hasClusterVersion(groupCommitVersion);
      if (isSupported) group = CommitGroup.form(write, this.#router, this.#port.runtime.nowMs());
    }
    let outcome = await (group === null ? this.#run(write, this.#content, groups) : this.#runGroup(group));
    if (outcome === null) return;
    if (outcome.kind === 'retry' && group === null) outcome = await this.#prepareRetry(outcome);
    if (outcome.kind === 'retry') {
      this.#router.resume(write);
      // After a merge the write may be sent without the coordinator, and must not wait for itself.
      if (!write.isSuspended) this.#releaseReservation();
      return;
    }
    this.#releaseReservation();
    if (outcome.kind === 'completed' && !write.done) write.resolve(outcome.result);
    this.#router.finishSuspended(write, outcome.kind === 'failed' ? outcome.error : undefined);
  }

  #run(callers: CommitCallers, given: WriteContent, groups: KeyGroups): Promise<AttemptOutcome> {
    const { locks } = this.#port;
    const content = { ...given, reservation: this.#reservation?.number ?? given.reservation };
    const clock = Math.max(this.#clock, content.after);
    return locks.track(
      new CommitAttempt(this.#port, locks, callers, content, planCommit(content, groups), clock).run(),
    );
  }

  /** Returns null if all members have finished, and otherwise the outcome of this coordinator's own write. */
  async #runGroup(group: CommitGroup): Promise<AttemptOutcome | null> {
    const retry = { kind: 'retry', clock: 0 } as const;
    const groups = groupByShard(this.#port, group.content);
    // The shards have just merged.
    if (groups.length === 1) return retry;
    group.beginAttempt();
    const outcome = await this.#run(group, group.content, groups);
    group.endAttempt(outcome);
    if (outcome.kind === 'retry') {
      this.#clock = Math.max(this.#clock, outcome.clock);
      if (outcome.silentKeys !== undefined) group.avoid(outcome.silentKeys);
      else if (this.#attempts < 2 * conflictsBeforeReserving) return this.#prepareRetry(outcome);
      // Reserving the counters has not helped, so the lock may be on the key of a single member.
      else group.divide();
      return retry;
    }
    if (!this.#write.maybeApplied) {
      group.divide(outcome.kind === 'completed' ? outcome.result.failedChecks : []);
      return retry;
    }
    this.#releaseReservation();
    if (outcome.kind === 'completed') await this.#port.locks.track(group.resolve(outcome.result, this.#port));
    else group.finish(outcome.error);
    return null;
  }

  async #prepareRetry(outcome: Extract<AttemptOutcome, { kind: 'retry' }>): Promise<AttemptOutcome> {
    const { runtime } = this.#port;
    this.#clock = Math.max(this.#clock, outcome.clock);
    const attempts = ++this.#attempts;
    if (attempts % conflictsBeforeReserving === 0 && this.#content.reservation === 0 && !this.#write.done) {
      // An earlier reservation may have been lost in a leader change.
      this.#releaseReservation();
      try {
        this.#reservation = await Reservation.acquire(this.#port, this.#footprint(), {
          deadlineMs: this.#write.deadlineMs,
          signal: this.#write.failsFast ? failFastSignal : undefined,
          isRenewed: true,
        });
      } catch (error) {
        if (!(error instanceof SkerryError)) throw error;
        return { kind: 'failed', error };
      }
    }
    // Under a reservation, only locks that existed before it can block the write, and they are released soon.
    const pauses = this.#reservation === null ? attempts - 1 : Math.max(0, attempts - 2 * conflictsBeforeReserving);
    await sleep(runtime, backoffMs(pauses, lockDelays, runtime.random()));
    return outcome;
  }

  #releaseReservation(): void {
    this.#reservation?.release();
    this.#reservation = null;
  }

  /** Written keys count as read, because another transaction's write lock would block this one. */
  #footprint(): Footprint {
    const { mutations, checks, rangeLocks } = this.#content;
    const toMapKey = ({ key }: { readonly key: Buffer }): string => this.#port.encodedKey(key).toString('latin1');
    const writes = new Set(mutations.map(toMapKey));
    const ranges = rangeLocks?.spans.map(toFootprintRange);
    return { reads: new Set([...writes, ...checks.map(toMapKey)]), ranges: ranges ?? [], writes };
  }
}
