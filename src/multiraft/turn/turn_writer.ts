import type { Ready } from '../../raft/ready.js';
import type { LogRecord, LogWatcher } from '../../raftlog/raft_log.js';
import type { HostContext } from '../host_context.js';
import type { Replica } from '../replica/replica.js';

/** A Ready that may be finished once its group's records are on disk. */
interface AppendJob {
  readonly peer: Replica;
  readonly records: readonly LogRecord[];
  readonly ready: Ready;
  readonly bytes: number;
}

/** What one turn gave to the log. */
interface TurnWrite {
  /** The log's number of the write after which all of it is on disk. */
  readonly write: number;
  readonly jobs: readonly AppendJob[];
  readonly bytes: number;
}

/**
 * Gives what the groups of one turn want to write to the shared log, which writes it at once.
 *
 *     add() ... add() ─▶ flush(): one write ─▶ synced() ─▶ deliver(): Peer.synced() for each, next turn
 *
 * A Ready is finished only after all records that its group handed out before it are synced (INV-20). A
 * change of the commit index alone needs no sync, since commitIndex is volatile in Raft (figure 2). It is
 * written with the group's next record, and its Ready waits only for writes in flight.
 *
 * A log at its bound accepts no entries. Proposals and entries from other leaders are refused well before
 * that. Entries that are in flight all the same are held here, in order, until compaction has made room: each
 * turn tries again. Reads, heartbeats and compaction go on meanwhile. A host that holds entries for long
 * counts as one whose disk does not sync (unfit_disk.ts), and gives its leaderships away.
 */
export class TurnWriter implements LogWatcher {
  /** Bytes of entries written or held, and not synced. */
  unsyncedBytes = 0;
  private readonly host: HostContext;
  /** What the log took since the last flush. */
  private jobs: AppendJob[] = [];
  private bytes = 0;
  /** Not on disk yet, oldest first. */
  private readonly writes: TurnWrite[] = [];
  /** On disk, and not delivered. */
  private done: TurnWrite[] = [];
  /** What the log had no room for. */
  private readonly held: AppendJob[] = [];
  private heldSinceMs = 0;

  constructor(host: HostContext) {
    this.host = host;
    host.log.watch(this);
  }

  /** Since when the oldest write waits to be on disk; null: none does. */
  get pendingSinceMs(): number | null {
    return this.held.length > 0 ? this.heldSinceMs : this.host.log.pendingSinceMs;
  }

  /**
   * Takes a group's records, with the Ready that depends on them and on all earlier ones. There may be no
   * records, for instance when only the commit index moved.
   */
  add(peer: Replica, records: readonly LogRecord[], ready: Ready): void {
    if (records.length === 0 && peer.unsyncedWrites === 0) {
      peer.synced(ready);
      return;
    }
    peer.unsyncedWrites++;
    const job = { peer, records, ready, bytes: bytesOf(records) };
    this.unsyncedBytes += job.bytes;
    if (this.held.length === 0) {
      if (this.give(job)) return;
      this.beginHolding();
    }
    this.held.push(job);
  }

  /** Ends the turn: one write for all groups (INV-60). */
  flush(): void {
    if (this.jobs.length === 0) return;
    const write = this.host.log.flush();
    this.writes.push({ write, jobs: this.jobs, bytes: this.bytes });
    this.jobs = [];
    this.bytes = 0;
    // There may have been no records, only Readys that wait for earlier ones.
    if (this.host.log.pendingSinceMs === null) this.synced(write);
  }

  /** Sees to it that held records are tried again, even if nothing else happens. */
  tick(): void {
    if (this.held.length > 0) this.host.wake();
  }

  /** Finishes the Readys whose syncs are done. After a failed sync there are none (INV-24). */
  deliver(): void {
    if (this.held.length > 0) this.retryHeld();
    if (this.done.length === 0) return;
    const { done } = this;
    this.done = [];
    for (const { jobs } of done) {
      for (const { peer, ready } of jobs) {
        peer.unsyncedWrites--;
        peer.synced(ready);
      }
    }
  }

  /** Readys may be finished only now that their records are on disk (INV-20). */
  synced(write: number): void {
    if (this.host.failed) return;
    for (let first = this.writes[0]; first !== undefined && first.write <= write; first = this.writes[0]) {
      this.writes.shift();
      this.unsyncedBytes -= first.bytes;
      this.done.push(first);
    }
    if (this.done.length > 0) this.host.wake();
  }

  damaged(groupId: number): void {
    this.host.quarantine(groupId);
  }

  failed(error: Error): void {
    this.host.fail(error);
  }

  /** False: the log has no room for it. */
  private give(job: AppendJob): boolean {
    // A group that was stopped must not write behind its own drop record.
    if (!job.peer.stopped && job.records.length > 0 && !this.host.log.take(job.records)) return false;
    this.jobs.push(job);
    this.bytes += job.bytes;
    return true;
  }

  /** Gives held records to the log, as far as it has room for them now. */
  private retryHeld(): void {
    let given = 0;
    for (const job of this.held) {
      if (!this.give(job)) break;
      given++;
    }
    this.held.splice(0, given);
    if (this.held.length > 0) return;
    const heldMs = this.host.runtime.nowMs() - this.heldSinceMs;
    this.host.logger.info({ heldMs }, 'the Raft log is no longer full');
  }

  private beginHolding(): void {
    this.heldSinceMs = this.host.runtime.nowMs();
    const { diskBytes, diskBytesMax, liveBytes } = this.host.log.stats();
    this.host.logger.error(
      { diskBytes, diskBytesMax, liveBytes },
      'the Raft log is full; new entries wait until compaction frees space',
    );
  }
}

function bytesOf(records: readonly LogRecord[]): number {
  let bytes = 0;
  for (const record of records) {
    if (record.kind === 'append') for (const entry of record.entries) bytes += entry.data.length;
  }
  return bytes;
}
