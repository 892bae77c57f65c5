import type { Ready } from '../../../raft/ready.js';
import type { LogRecord, LogWatcher } from '../../log/raft_log.js';
import type { HostContext } from '../host_context.js';
import type { Replica } from '../replica/replica.js';

/** A Ready that can be completed once its group's records are durable. */
interface AppendJob {
  readonly peer: Replica;
  readonly records: readonly LogRecord[];
  readonly ready: Ready;
  readonly bytes: number;
}

/** The records that one turn added to the log. */
interface TurnWrite {
  /** The number of the log write that makes all of them durable. */
  readonly write: number;
  readonly jobs: readonly AppendJob[];
  readonly bytes: number;
}

/**
 * Collects the records of all groups during a turn and writes them to the shared log as one batch.
 *
 *     add() ... add() ─▶ flush(): one write ─▶ synced() ─▶ deliver(): Peer.synced() for each, next turn
 *
 * A Ready completes only after its records and all earlier records of its group are synced (INV-20). A change
 * to the commit index alone needs no sync, because commitIndex is volatile in Raft (figure 2). It is written
 * with the group's next record, and its Ready waits only for writes already in flight.
 *
 * A full log accepts no entries. Proposals and entries from other leaders are rejected well before that
 * point. Entries that are already in flight wait here, in order, and are retried every turn until compaction
 * frees space. Reads, heartbeats and compaction continue in the meantime. A host whose entries wait for too
 * long is treated as having a stalled disk (disk_health_monitor.ts) and transfers its leaderships.
 */
export class TurnWriter implements LogWatcher {
  /** The bytes of entries that are written or waiting, but not yet synced. */
  unsyncedBytes = 0;
  /** The number of those entries. */
  #unsyncedEntries = 0;
  readonly #host: HostContext;
  /** The jobs added to the log since the last flush. */
  #jobs: AppendJob[] = [];
  #bytes = 0;
  /** The writes that are not yet durable, oldest first. */
  readonly #writes: TurnWrite[] = [];
  /** The durable writes whose Readys are not yet completed. */
  #done: TurnWrite[] = [];
  /** The jobs that are waiting because the log is full. */
  readonly #waiting: AppendJob[] = [];
  #waitingSinceMs = 0;

  constructor(host: HostContext) {
    this.#host = host;
    host.log.watch(this);
  }

  /** When the oldest pending write started waiting, or null if there is none. */
  get pendingSinceMs(): number | null {
    return this.#waiting.length > 0 ? this.#waitingSinceMs : this.#host.log.pendingSinceMs;
  }

  /** True while the disk is close enough behind for leaders to apply entries before their sync (INV-28). */
  get mayApplyAhead(): boolean {
    const { applyAheadBytes, applyAheadEntries } = this.#host.options.limits;
    return this.unsyncedBytes <= applyAheadBytes && this.#unsyncedEntries <= applyAheadEntries;
  }

  /**
   * Adds a group's records, with the Ready that depends on them and on all earlier ones. There may be no
   * records, for example if only the commit index changed.
   */
  add(peer: Replica, records: readonly LogRecord[], ready: Ready): void {
    if (records.length === 0 && peer.unsyncedWrites === 0) {
      peer.synced(ready);
      return;
    }
    peer.unsyncedWrites++;
    const job = { peer, records, ready, bytes: recordBytes(records) };
    this.unsyncedBytes += job.bytes;
    this.#unsyncedEntries += ready.entries.length;
    if (this.#waiting.length === 0) {
      if (this.#submit(job)) return;
      this.#beginWaiting();
    }
    this.#waiting.push(job);
  }

  /** Starts one write for all groups at the end of the turn (INV-60). */
  flush(): void {
    if (this.#jobs.length === 0) return;
    const write = this.#host.log.flush();
    this.#writes.push({ write, jobs: this.#jobs, bytes: this.#bytes });
    this.#jobs = [];
    this.#bytes = 0;
    // There may have been no records, only Readys that wait for earlier ones.
    if (this.#host.log.pendingSinceMs === null) this.synced(write);
  }

  /** Schedules a turn to retry the waiting records, even if the host is otherwise idle. */
  tick(): void {
    if (this.#waiting.length > 0) this.#host.wake();
  }

  /** Completes the Readys whose writes are durable. None completes after a failed sync (INV-24). */
  deliver(): void {
    if (this.#waiting.length > 0) this.#retryWaiting();
    if (this.#done.length === 0) return;
    const done = this.#done;
    this.#done = [];
    for (const { jobs } of done) {
      for (const { peer, ready } of jobs) {
        peer.unsyncedWrites--;
        this.#unsyncedEntries -= ready.entries.length;
        peer.synced(ready);
      }
    }
  }

  /** Marks Readys as completable now that their records are durable (INV-20). */
  synced(write: number): void {
    if (this.#host.failed) return;
    for (let first = this.#writes[0]; first !== undefined && first.write <= write; first = this.#writes[0]) {
      this.#writes.shift();
      this.unsyncedBytes -= first.bytes;
      this.#done.push(first);
    }
    if (this.#done.length > 0) this.#host.wake();
  }

  reportCorruption(groupId: number): void {
    this.#host.quarantine(groupId);
  }

  failed(error: Error): void {
    this.#host.fail(error);
  }

  /** Adds a job's records to the log. Returns false if the log is full. */
  #submit(job: AppendJob): boolean {
    // A stopped group must not write after its drop record.
    if (!job.peer.stopped && job.records.length > 0 && !this.#host.log.take(job.records)) return false;
    this.#jobs.push(job);
    this.#bytes += job.bytes;
    return true;
  }

  /** Adds as many waiting records to the log as now fit. */
  #retryWaiting(): void {
    let delivered = 0;
    for (const job of this.#waiting) {
      if (!this.#submit(job)) break;
      delivered++;
    }
    this.#waiting.splice(0, delivered);
    if (this.#waiting.length > 0) return;
    const waitedMs = this.#host.runtime.nowMs() - this.#waitingSinceMs;
    this.#host.logger.info({ heldMs: waitedMs }, 'the Raft log is no longer full');
  }

  #beginWaiting(): void {
    this.#waitingSinceMs = this.#host.runtime.nowMs();
    const { diskBytes, diskBytesMax, liveBytes } = this.#host.log.stats();
    this.#host.logger.error(
      { diskBytes, diskBytesMax, liveBytes },
      'the Raft log is full; new entries wait until compaction frees space',
    );
  }
}

function recordBytes(records: readonly LogRecord[]): number {
  let bytes = 0;
  for (const record of records) {
    if (record.kind === 'append') for (const entry of record.entries) bytes += entry.data.length;
  }
  return bytes;
}
