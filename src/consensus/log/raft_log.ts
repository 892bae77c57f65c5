import { assert, must, unreachable } from '../../base/assert.js';
import type { Disk } from '../../base/disk.js';
import type { Logger } from '../../base/logger.js';
import type { Runtime } from '../../base/runtime.js';
import type { LogEntry, HardState } from '../../raft/message.js';
import { frameOverheadBytes, identityName } from './format.js';
import {
  cacheBytesMaxDefault,
  logBytesHardMaxDefault,
  logBytesMaxDefault,
  nearlyFullShare,
  pressureShare,
  reserveSegments,
  segmentBytesDefault,
  segmentBytesMin,
  writeBytesMax,
} from './limits.js';
import { RaftLogError } from './log_error.js';
import { type WriteBatch, LogWriter } from './log_writer.js';
import { recover, type Recovered } from './opening/recovery.js';
import {
  entryHeaderBytes,
  putDroppedRecord,
  putEntry,
  putRecordHeader,
  recordHeaderBytesMax,
  tableItemBytesMax,
} from './record_codec.js';
import { EntryAccess, type GroupLog, SegmentedGroup } from './segmented_group.js';
import { Collector } from './segments/collector.js';
import { FileWatch } from './segments/file_watch.js';
import type { SegmentFiles } from './segments/segment.js';

/** One change to one group. */
export type LogRecord = { readonly groupId: number } & (
  | { readonly kind: 'drop' }
  /** Replaces the log from entries[0].index on, without a gap. A null hardState keeps the old one. */
  | { readonly kind: 'append'; readonly hardState: HardState | null; readonly entries: readonly LogEntry[] }
  /** Discards the entries up to and including `index`, whose term is `term`. */
  | { readonly kind: 'compact'; readonly index: number; readonly term: number }
  /** Creates the group or discards all of its entries. Its log then starts after `index`. */
  | { readonly kind: 'reset'; readonly index: number; readonly term: number; readonly hardState: HardState | null }
);

/** Receives the results of the log's writes. */
export interface LogWatcher {
  /** Called once per write, in order, when that write and all earlier ones are durable. */
  synced(write: number): void;
  /** Called when a group has lost entries. The group must stop immediately (see RaftLog.damaged). */
  reportCorruption(groupId: number): void;
  /** Called when a write or sync fails. Only writes already reported by synced() are known to be durable. */
  failed(error: Error): void;
}

export type RaftLogStats = ReturnType<RaftLog['stats']>;

export interface RaftLogOptions {
  readonly disk: Disk;
  readonly directory: string;
  readonly runtime: Runtime;
  readonly logger: Logger;
  /** The size of new segments. Existing segments keep their size. */
  readonly segmentBytes?: number;
  /** The memory limit for caching recent entries. */
  readonly cacheBytesMax?: number;
  /** Garbage collection tries to keep the log below this size. Live entries can exceed it. */
  readonly logBytesMax?: number;
  /**
   * The hard limit on the files' total size, provided that each write fits into a segment. It must be at
   * least `reserveSegments` + 2 segments.
   */
  readonly logBytesHardMax?: number;
  /** Called once if a write or sync fails. The process must exit, as no further write is acknowledged. */
  onFatal(error: Error): void;
}

/**
 * Opens or creates the log in `directory`. Truncates a torn tail and marks groups that lost data to
 * corruption. Throws RaftLogError if the existing log is unusable.
 */
export async function openRaftLog(options: RaftLogOptions): Promise<RaftLog> {
  const segmentBytes = options.segmentBytes ?? segmentBytesDefault;
  assert(segmentBytes >= segmentBytesMin && segmentBytes < 2 ** 32, 'a segment has between 4 KiB and 4 GiB');
  const hardMax = options.logBytesHardMax ?? logBytesHardMaxDefault;
  assert(hardMax >= (reserveSegments + 2) * segmentBytes, 'the hard bound holds the reserve and two segments');
  const host = new EntryAccess(options.cacheBytesMax ?? cacheBytesMaxDefault);
  const recovered = await recover({ ...options, segmentBytes, host });
  const log = new RaftLog(options, recovered, host);
  await log.finishRecovery(recovered);
  return log;
}

const noEntries: readonly LogEntry[] = [];

/** Returns an upper bound on the encoded size of a record with these entries. */
function recordBytesMax(entries: readonly LogEntry[]): number {
  let bytes = recordHeaderBytesMax + tableItemBytesMax;
  for (const entry of entries) bytes += entryHeaderBytes + entry.data.length;
  return bytes;
}

/** The Raft log that all groups of a store share. See index.ts for an overview. */
export class RaftLog {
  readonly segmentBytes: number;
  readonly #groups: Map<number, SegmentedGroup>;
  readonly #marked = new Set<number>();
  /**
   * The groups that lost entries or hard state to corruption. They have no entries and must not vote or lead
   * until a `reset` or `drop` record clears the mark. The mark survives restarts.
   */
  readonly damaged: ReadonlySet<number> = this.#marked;
  readonly #options: RaftLogOptions;
  readonly #host: EntryAccess;
  readonly #files: SegmentFiles;
  readonly #writer: LogWriter;
  readonly #collector: Collector;
  /** The limit on the size of all files, and the part of it that new entries may use. */
  readonly #hardMaxBytes: number;
  readonly #entriesMaxBytes: number;
  #entriesWritten = 0;
  #syncedSequence: number;
  #closing: Promise<void> | null = null;
  #watcher: LogWatcher | null = null;
  #fileWatch: FileWatch | null = null;

  constructor(options: RaftLogOptions, recovered: Recovered, host: EntryAccess) {
    this.#options = options;
    this.#host = host;
    const { groups, files } = recovered;
    this.#groups = groups;
    this.#files = files;
    this.#hardMaxBytes = options.logBytesHardMax ?? logBytesHardMaxDefault;
    this.segmentBytes = options.segmentBytes ?? segmentBytesDefault;
    this.#entriesMaxBytes = this.#hardMaxBytes - reserveSegments * this.segmentBytes;
    this.#syncedSequence = recovered.nextSequence - 1;
    this.#writer = new LogWriter(host, recovered.nextSequence, {
      files,
      runtime: options.runtime,
      onSynced: (sequence) => {
        this.#syncedSequence = sequence;
        this.#collector.maybeStart();
        this.#watcher?.synced(sequence);
      },
      onFailure: (error) => {
        options.logger.fatal({ err: error }, 'raft log failed; no further writes are acknowledged');
        options.onFatal(error);
        this.#watcher?.failed(error);
      },
    });
    host.onDamagedEntry = (group, index) => {
      if (this.#writeError() !== null || this.#groups.get(group.groupId) !== group) return;
      options.logger.error({ group: group.groupId, index }, 'raft log entry failed its checksum');
      this.#markDamaged(group);
      this.#watcher?.reportCorruption(group.groupId);
      this.#writer.kick();
    };
    this.#collector = new Collector({
      ...options,
      groups,
      table: host.table,
      files,
      writer: this.#writer,
      logBytesMax: options.logBytesMax ?? logBytesMaxDefault,
      rewrite: (group, entries) => this.#rewrite(group, entries),
      onDamagedEntry: host.onDamagedEntry,
    });
    host.failure = () => this.#writeError();
  }

  /** Completes recovery by persisting the damage marks and recycling obsolete segments. */
  async finishRecovery(recovered: Recovered): Promise<void> {
    for (const group of this.#groups.values()) if (group.damaged) this.#markDamaged(group);
    if (this.damaged.size > 0) await this.#writer.flush();
    for (const segment of recovered.obsolete) await this.#files.recycle(segment);
    this.#collector.maybeStart();
  }

  /**
   * Adds records to the log, in order. The groups' in-memory state changes immediately, and the records are
   * written in one batch, no later than the next flush(). If the records contain entries and the log is full,
   * adds nothing and returns false. The log accepts entries again after compactions or drops free space.
   * @throws RaftLogError failed, closed
   */
  take(records: readonly LogRecord[]): boolean {
    const rejection = this.#writeError();
    if (rejection !== null) throw rejection;
    let bytes = 0;
    let hasEntries = false;
    for (const record of records) {
      const entries = record.kind === 'append' ? record.entries : noEntries;
      bytes += recordBytesMax(entries);
      if (entries.length > 0) hasEntries = true;
    }
    assert(bytes <= writeBytesMax, 'records that are written together fit a batch');
    if (hasEntries && !this.#hasCapacity(bytes)) return false;
    const batch = this.#writer.reserve(bytes);
    for (const record of records) this.#put(record, batch);
    return true;
  }

  /**
   * Starts writing the records added so far. If a write is in progress, they share the next one (group
   * commit). Returns the number of the write that will make all of them durable.
   */
  flush(): number {
    return this.#writer.kick();
  }

  /**
   * Adds records and flushes. Resolves when they and all earlier records are durable, or rejects with
   * RaftLogError `failed`, `closed` or `full`. Each call allocates its own promise, so use it only for
   * infrequent records.
   */
  async write(records: readonly LogRecord[]): Promise<void> {
    if (!this.take(records)) {
      const { sizeBytes, liveBytes } = this.#host.table;
      throw new RaftLogError(
        'full',
        `the Raft log holds ${sizeBytes} bytes (${liveBytes} needed) of at most ${this.#hardMaxBytes}: ` +
          'compact or drop groups',
      );
    }
    return this.#writer.synced();
  }

  /** Writes an empty batch, unless a write is pending or the log is filling up, closed or failed. */
  advance(): void {
    if (this.#writeError() !== null || this.pendingSinceMs !== null || this.nearlyFull) return;
    this.#writer.reserve(0);
    this.#writer.kick();
  }

  /** The random id that this log got when it was created. */
  get id(): string {
    return this.#files.logId.toString('hex');
  }

  /** The number of the last durable batch. The numbers continue across restarts. */
  get syncedSequence(): number {
    return this.#syncedSequence;
  }

  /** Registers the log's only watcher. */
  watch(watcher: LogWatcher): void {
    assert(this.#watcher === null, 'one owner watches the log');
    this.#watcher = watcher;
  }

  /** From now on, the log fails if one of its files or of `otherPaths` is lost (segments/file_watch.ts). */
  watchFiles(otherPaths: readonly string[]): void {
    assert(this.#fileWatch === null, 'the files are watched once');
    if (this.#closing !== null) return;
    const parts = { table: this.#host.table, files: this.#files, writer: this.#writer };
    const paths = [this.#files.path(identityName), ...otherPaths];
    this.#fileWatch = new FileWatch({ ...this.#options, ...parts, otherPaths: paths });
  }

  /** True if proposals and replicated entries should be rejected. It is cheap enough to check for each one. */
  get nearlyFull(): boolean {
    return this.#host.table.sizeBytes > this.#entriesMaxBytes * nearlyFullShare;
  }

  /** Returns a group's log, or undefined if the group does not exist. */
  group(groupId: number): GroupLog | undefined {
    return this.#groups.get(groupId);
  }

  groupIds(): IterableIterator<number> {
    return this.#groups.keys();
  }

  /** When the oldest unsynced write started waiting (Runtime.nowMs), or null. It is cheap to read. */
  get pendingSinceMs(): number | null {
    return this.#writer.pendingSinceMs;
  }

  stats() {
    const writer = this.#writer;
    const { table, buffer } = this.#host;
    return {
      groups: this.#groups.size,
      segments: table.list.length,
      diskBytes: table.sizeBytes + (writer.nextSegment?.sizeBytes ?? 0) + this.#files.overheadBytes,
      /** The upper limit of diskBytes. */
      diskBytesMax: this.#hardMaxBytes,
      /** True if the log is filling up. The owner should reject proposals and force compaction. */
      underPressure: table.sizeBytes > this.#entriesMaxBytes * pressureShare,
      /** Bytes of the entries that groups keep. Only compaction shrinks the log below this. */
      liveBytes: table.liveBytes,
      cacheBytes: buffer.bytes,
      /** The number of batches written and synced since the log was opened. */
      syncs: writer.batchBytes.cumulative.at(-1) ?? 0,
      entries: this.#entriesWritten,
      bytesWritten: writer.batchBytes.sum,
      /** Histograms of sync durations and batch sizes since the log was opened. */
      syncSeconds: writer.syncSeconds,
      batchBytes: writer.batchBytes,
      /** Percentiles of recent sync durations, in milliseconds. */
      syncMsP50: writer.syncTimes.percentile(0.5),
      syncMsP99: writer.syncTimes.percentile(0.99),
    };
  }

  /** The address of the next record. It grows by the bytes that are written. */
  get endAddress(): number {
    return this.#host.buffer.address;
  }

  /** Deletes the spare segment files. */
  trim(): Promise<void> {
    return this.#files.dropSpares();
  }

  close(): Promise<void> {
    return (this.#closing ??= this.#shutDown());
  }

  #writeError(): Error | null {
    if (this.#writer.failure !== null) return this.#writer.failure;
    return this.#closing === null ? null : new RaftLogError('closed', 'the Raft log is closed');
  }

  /** Returns true if a write of this size fits without using the reserve. */
  #hasCapacity(bytes: number): boolean {
    if (this.#writer.fits(bytes)) return true;
    const usedBytes = this.#host.table.sizeBytes + this.#files.recyclingBytes;
    return usedBytes + this.#files.sizeFor(bytes + frameOverheadBytes) <= this.#entriesMaxBytes;
  }

  #put(record: LogRecord, batch: WriteBatch): void {
    switch (record.kind) {
      case 'append': {
        const group = must(this.#groups.get(record.groupId), 'group of an append');
        if (record.hardState !== null) group.hardState = record.hardState;
        this.#append(group, record.entries, batch);
        return;
      }
      case 'compact': {
        const group = must(this.#groups.get(record.groupId), 'group of a compaction');
        if (record.index <= group.baseIndex) return;
        assert(group.term(record.index) === record.term, 'compaction ends at an entry of the log');
        group.compact(record.index, record.term);
        this.#append(group, [], batch);
        return;
      }
      case 'reset': {
        const group = this.#groups.get(record.groupId) ?? new SegmentedGroup(record.groupId, this.#host);
        this.#groups.set(record.groupId, group);
        if (record.hardState !== null) group.hardState = record.hardState;
        group.reset(record.index, record.term);
        group.damaged = false;
        this.#marked.delete(record.groupId);
        this.#append(group, [], batch);
        return;
      }
      case 'drop': {
        const group = this.#groups.get(record.groupId);
        if (group === undefined) return;
        group.reset(0, 0);
        group.moveLastRecord(0);
        this.#groups.delete(record.groupId);
        this.#marked.delete(record.groupId);
        batch.table.push(record.groupId);
        putDroppedRecord(this.#host.buffer, record.groupId);
        return;
      }
      default:
        unreachable(record);
    }
  }

  #append(group: SegmentedGroup, entries: readonly LogEntry[], batch: WriteBatch): void {
    const first = entries[0]?.index ?? 0;
    const count = entries.length;
    if (count > 0) {
      assert(first > group.baseIndex && first <= group.lastIndex() + 1, 'appended entries leave no gap');
      if (first <= group.lastIndex()) group.truncate(first - 1);
    }
    // The header is written first, but its last index already includes the entries that follow.
    const address = this.#beginRecord(group, batch, first, count, group.lastIndex() + count);
    for (let i = 0; i < count; i++) {
      const entry = must(entries[i], 'entry');
      assert(entry.index === first + i, 'appended entries are consecutive');
      group.push(putEntry(this.#host.buffer, group.groupId, entry), entry.data.length, entry.term);
    }
    this.#entriesWritten += count;
    group.moveLastRecord(address);
  }

  /** Relocates existing entries of the group to the end of the log, for garbage collection. */
  #rewrite(group: SegmentedGroup, entries: readonly LogEntry[]): void {
    const batch = this.#writer.reserve(recordBytesMax(entries));
    const address = this.#beginRecord(group, batch, entries[0]?.index ?? 0, entries.length, group.lastIndex());
    for (const entry of entries) {
      group.setLocation(entry.index, putEntry(this.#host.buffer, group.groupId, entry), entry.data.length, entry.term);
    }
    group.moveLastRecord(address);
  }

  #beginRecord(group: SegmentedGroup, batch: WriteBatch, first: number, count: number, lastIndex: number): number {
    if (group.tabledSequence !== batch.sequence) {
      group.tabledSequence = batch.sequence;
      batch.table.push(group.groupId);
    }
    return putRecordHeader(this.#host.buffer, group, lastIndex, first, count);
  }

  /** Marks the group as damaged and discards its entries. Only a reset or drop clears the mark. */
  #markDamaged(group: SegmentedGroup): void {
    group.damaged = true;
    this.#marked.add(group.groupId);
    group.reset(group.baseIndex, group.baseTerm);
    this.#rewrite(group, []);
  }

  async #shutDown(): Promise<void> {
    await Promise.all([this.#fileWatch?.stop(), this.#collector.stop()]);
    await this.#writer.close();
    // After a failure, skip the file operations. The next recovery determines what the files contain.
    if (this.#writer.failure === null) await this.#files.close();
    await this.#writer.nextSegment?.file?.close();
    for (const segment of this.#host.table.list) await segment.file?.close();
  }
}
