import { assert } from '../../base/assert.js';
import type { Inflights } from './inflights.js';

/**
 * The leader's replication progress for one member.
 *
 *              accepted                  snapshot needed
 *     probe ─────────────▶ replicate ───────────────────▶ snapshot
 *       ▲                    │    ▲                          │
 *       └────────────────────┘    └──────────────────────────┘
 *        rejected, unreachable       reconnected to the log
 *        (and from snapshot, when its transfer ended)
 *
 * Invariants: match < next; the entries up to `match` are on the member's disk; and in `replicate`, the
 * entries [match + 1, next) are in flight.
 */
export class Progress {
  readonly id: number;
  /** The replication session. Responses echo it, so those of an earlier member with this id are ignored. */
  readonly session: number;
  /** Read rounds up to this one were sent before this replica became a member. */
  readonly roundFloor: number;
  readonly inflights: Inflights;
  state: 'probe' | 'replicate' | 'snapshot' = 'probe';
  match = 0;
  next: number;
  learner = false;
  /** Whether the member has responded since the last CheckQuorum. */
  recentActive: boolean;
  /** Set in `probe` while an append with entries awaits a response, and in `replicate` if the window filled. */
  flowPaused = false;
  /** True while the next entries are being loaded from disk. */
  loading = false;
  /** In `snapshot`: the index of the snapshot in flight, 0 once its transfer has failed. */
  pendingSnapshot = 0;
  /** True from the start of a snapshot until the member has no backlog. */
  hadSnapshot = false;
  /** The commit index that was last sent to the member. */
  sentCommit = 0;
  /** The heartbeat responses that have found entries in flight since `match` last advanced. */
  vainHeartbeats = 0;
  /** The highest read round that the member has acknowledged. */
  ackedRound = 0;

  constructor(o: Pick<Progress, 'id' | 'session' | 'roundFloor' | 'next' | 'recentActive' | 'inflights'>) {
    this.id = o.id;
    this.session = o.session;
    this.roundFloor = o.roundFloor;
    this.next = o.next;
    this.recentActive = o.recentActive;
    this.inflights = o.inflights;
  }

  becomeProbe(): void {
    // After sending a snapshot, probe from its index so that it is not sent again.
    const afterSnapshot = this.state === 'snapshot' ? this.pendingSnapshot + 1 : 0;
    this.#enter('probe');
    this.next = Math.max(this.match + 1, afterSnapshot);
    this.sentCommit = Math.min(this.sentCommit, this.next - 1);
  }

  /** Forgets what the member has acknowledged, because it can continue only from a snapshot. */
  restart(): void {
    this.match = 0;
    this.becomeProbe();
  }

  becomeReplicate(): void {
    this.#enter('replicate');
    this.next = this.match + 1;
  }

  becomeSnapshot(index: number): void {
    this.#enter('snapshot');
    this.pendingSnapshot = index;
    this.hadSnapshot = true;
    this.next = index + 1;
    this.sentCommit = index;
  }

  #enter(state: Progress['state']): void {
    this.state = state;
    this.flowPaused = false;
    this.loading = false;
    this.pendingSnapshot = 0;
    this.inflights.reset();
  }

  isPaused(): boolean {
    return this.flowPaused || this.state === 'snapshot';
  }

  /** Records a sent append with `count` entries starting at `next` (INV-13). */
  sentEntries(count: number, bytes: number): void {
    assert(this.state !== 'snapshot', 'raft: no append is sent while a snapshot is in flight');
    if (this.state === 'replicate') {
      if (count > 0) {
        this.next += count;
        this.inflights.add(this.next - 1, bytes);
      }
      this.flowPaused = this.inflights.full();
    } else if (count > 0) {
      this.flowPaused = true;
    }
  }

  /** Returns true if the member has entries, on disk or in flight, that it does not know to be committed. */
  needsCommitUpdate(commit: number): boolean {
    return commit > this.sentCommit && this.sentCommit < this.next - 1;
  }

  /** Records an acknowledgement up to `index` (INV-12). Returns false if `match` did not advance. */
  acknowledge(index: number): boolean {
    if (index <= this.match) return false;
    this.match = index;
    this.next = Math.max(this.next, index + 1);
    this.vainHeartbeats = 0;
    this.flowPaused = false;
    return true;
  }

  /**
   * Records the rejection of the append that followed index `rejected`. `hint` is the last index at which the
   * logs may match (INV-12). Returns false if the rejection is stale.
   */
  reject(rejected: number, hint: number): boolean {
    if (this.state === 'replicate') {
      if (rejected <= this.match) return false;
      this.next = this.match + 1;
      this.sentCommit = Math.min(this.sentCommit, this.next - 1);
      return true;
    }
    // While probing, only the response to the latest probe counts. A member that lost data may also reject an
    // index that it acknowledged earlier. In that case the retry waits for its next heartbeat response.
    if (this.next - 1 !== rejected || rejected <= this.match) return false;
    this.next = Math.max(Math.min(rejected, hint + 1), this.match + 1);
    this.sentCommit = Math.min(this.sentCommit, this.next - 1);
    this.flowPaused = false;
    return true;
  }
}
