import { nonAdminRevisionLeadMsMax } from '../limits.js';
import type { ClusterClock } from './cluster_clock.js';
import { revisionSlackMs } from './limits.js';

type RevisionClock = Pick<ClusterClock, 'nowMs' | 'highestKnownRevision'>;

/** Decides whether a revision in a request is plausible, so that a client cannot exhaust the revisions. */
export class RevisionBounds {
  readonly #clock: RevisionClock;

  constructor(clock: RevisionClock) {
    this.#clock = clock;
  }

  /**
   * Allows revisions up to `aheadMs` after the cluster time. After a wrong time the revisions of a cluster
   * stay in the future, and transactions must still pass them between shards, so revisions that already exist
   * are allowed too.
   */
  allows(revision: number, aheadMs: number): boolean {
    if (revision === 0) return true;
    const nowMs = this.#clock.nowMs();
    if (revision <= (nowMs + aheadMs) * 1000) return true;
    const highest = this.#clock.highestKnownRevision;
    // The margin keeps a user from raising the highest revision step by step in a healthy cluster.
    const isInFuture = highest > (nowMs + nonAdminRevisionLeadMsMax + 1_000) * 1000;
    return isInFuture && revision <= highest + revisionSlackMs * 1000;
  }
}
