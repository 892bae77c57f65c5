import { backoffMs } from '../../../base/backoff.js';
import type { Footprint } from '../../../model/footprint.js';
import { sleep } from '../../../base/runtime.js';
import { SkerryError } from '../../errors.js';
import { conflictsBeforeReserving, lockDelays } from '../../limits.js';
import type { KeyGroups } from '../router/operation_policy.js';
import type { SuspendableWrite, SuspendingRouter } from '../router/suspendable_write.js';
import { failFastSignal } from '../router/unresponsive_shards.js';
import { type AttemptOutcome, CommitAttempt } from './commit_attempt.js';
import { planCommit, toFootprintRange, type WriteContent } from './commit_plan.js';
import type { LockReleaser } from './lock_releaser.js';
import { Reservation } from './reservation.js';
import type { TransactionPort } from './steps.js';

export interface CoordinatorPort extends TransactionPort {
  readonly locks: LockReleaser;
}

/**
 * Drives the two-phase commit of one write, attempt by attempt, until its deadline (commit_attempt.ts).
 *
 * An attempt that hits a lock rolls back. Among many small writes, a large one would always hit a lock, so
 * after a few attempts the write reserves its keys. Other transactions then wait until it has committed.
 */
export class Coordinator {
  readonly #port: CoordinatorPort;
  readonly #router: SuspendingRouter;
  readonly #write: SuspendableWrite;
  readonly #content: WriteContent;
  /** The commit revision will be greater than this one. */
  #clock: number;
  #attempts = 0;
  #reservation: Reservation | null = null;

  constructor(port: CoordinatorPort, router: SuspendingRouter, write: SuspendableWrite, content: WriteContent) {
    this.#port = port;
    this.#router = router;
    this.#write = write;
    this.#content = content;
    this.#clock = content.after;
  }

  /** Makes one attempt, and then returns the suspended write to the router. */
  async attempt(groups: KeyGroups): Promise<void> {
    const { locks } = this.#port;
    const write = this.#write;
    const content = { ...this.#content, reservation: this.#reservation?.number ?? this.#content.reservation };
    const plan = planCommit(content, groups);
    let outcome = await locks.track(new CommitAttempt(this.#port, locks, write, content, plan, this.#clock).run());
    if (outcome.kind === 'retry') outcome = await this.#prepareRetry(outcome);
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
