import { assert, must, unreachable } from '../base/assert.js';
import type { Disk } from '../base/disk.js';
import type { Logger } from '../base/logger.js';
import type { Runtime } from '../base/runtime.js';
import type { Entry, HardState } from '../raft/message.js';
import { frameOverheadBytes } from './format.js';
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
import { type LogBatch, LogWriter } from './log_writer.js';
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
import type { SegmentFiles } from './segments/segment.js';

/** One change of one group. */
export type LogRecord = { readonly groupId: number } & (
  | { readonly kind: 'drop' }
  /** The entries replace all from entries[0].index on, without a gap. Null: the old hardState stays. */
  | { readonly kind: 'append'; readonly hardState: HardState | null; readonly entries: readonly Entry[] }
  /** Entries up to and including index are no longer needed. term is that of index. */
  | { readonly kind: 'compact'; readonly index: number; readonly term: number }
  /** Makes the group, or drops all of its entries. Its log then begins after index. */
  | { readonly kind: 'reset'; readonly index: number; readonly term: number; readonly hardState: HardState | null }
);

/** Is told what becomes of the log's writes. */
export interface LogWatcher {
  /** Everything up to the write of this number is on disk. Called once for each write, in order. */
  synced(write: number): void;
  /** Entries of a group turned out to be lost. It must stop at once: see RaftLog.damaged. */
  damaged(groupId: number): void;
  /** A write or sync failed. Nothing is on disk that synced() did not tell, and nothing will be. */
  failed(error: Error): void;
}

export type RaftLogStats = ReturnType<RaftLog['stats']>;

export interface RaftLogOptions {
  readonly disk: Disk;
  readonly directory: string;
  readonly runtime: Runtime;
  readonly logger: Logger;
  /** Size of a segment. A log that is opened with another size keeps its old segments as they are. */
  readonly segmentBytes?: number;
  /** Bound of the memory for recent entries. */
  readonly cacheBytesMax?: number;
  /** Garbage collection tries to keep the log below this size. Needed entries can exceed it. */
  readonly logBytesMax?: number;
  /** The files never exceed it while each write fits a segment. At least `reserveSegments` + 2 segments. */
  readonly logBytesHardMax?: number;
  /** Called once, when a write or sync failed. The process must end: nothing is acknowledged after it. */
  onFatal(error: Error): void;
}

/**
 * Opens the log in `directory`, or makes one where there is none. Cuts off a torn tail, and marks groups that
 * lost something to damage. Throws RaftLogError when the directory has a log that cannot be used.
 */
export async function openRaftLog(options: RaftLogOptions): Promise<RaftLog> {
  const segmentBytes = options.segmentBytes ?? segmentBytesDefault;
  assert(segmentBytes >= segmentBytesMin && segmentBytes < 2 ** 32, 'a segment has between 4 KiB and 4 GiB');
  const hardMax = options.logBytesHardMax ?? logBytesHardMaxDefault;
  assert(hardMax >= (reserveSegments + 2) * segmentBytes, 'the hard bound holds the reserve and two segments');
  const host = new EntryAccess(options.cacheBytesMax ?? cacheBytesMaxDefault);
  const recovered = await recover({ ...options, segmentBytes, host });
  const log = new RaftLog(options, recovered, host);
  await log.settle(recovered);
  return log;
}

const noEntries: readonly Entry[] = [];

/** The most bytes that a record with these entries can take in its batch. */
function recordBytesMax(entries: readonly Entry[]): number {
  let bytes = recordHeaderBytesMax + tableItemBytesMax;
  for (const entry of entries) bytes += entryHeaderBytes + entry.data.length;
  return bytes;
}

/** A store's one Raft log, shared by all of its groups. See index.ts for how it works. */
export class RaftLog {
  private readonly groups: Map<number, SegmentedGroup>;
  private readonly marked = new Set<number>();
  /**
   * Groups that lost entries or hard state to damage. They have no entries, and must neither vote nor lead
   * until a `reset` or `drop` record clears the mark, which survives reopening.
   */
  readonly damaged: ReadonlySet<number> = this.marked;
  private readonly host: EntryAccess;
  private readonly files: SegmentFiles;
  private readonly writer: LogWriter;
  private readonly collector: Collector;
  /** The bound of all files, and the part of it that entries may use. */
  private readonly hardMaxBytes: number;
  private readonly entriesMaxBytes: number;
  private entriesWritten = 0;
  private closing: Promise<void> | null = null;
  private watcher: LogWatcher | null = null;

  constructor(options: RaftLogOptions, recovered: Recovered, host: EntryAccess) {
    this.host = host;
    const { groups, files } = recovered;
    this.groups = groups;
    this.files = files;
    this.hardMaxBytes = options.logBytesHardMax ?? logBytesHardMaxDefault;
    this.entriesMaxBytes = this.hardMaxBytes - reserveSegments * (options.segmentBytes ?? segmentBytesDefault);
    this.writer = new LogWriter(host, recovered.nextSequence, {
      files,
      runtime: options.runtime,
      onSynced: (sequence) => {
        this.collector.maybeStart();
        this.watcher?.synced(sequence);
      },
      onFailure: (error) => {
        options.logger.fatal({ err: error }, 'raft log failed; no further writes are acknowledged');
        options.onFatal(error);
        this.watcher?.failed(error);
      },
    });
    host.onDamagedEntry = (group, index) => {
      if (this.refusal() !== null || this.groups.get(group.groupId) !== group) return;
      options.logger.error({ group: group.groupId, index }, 'raft log entry failed its checksum');
      this.markDamaged(group);
      this.watcher?.damaged(group.groupId);
      this.writer.kick();
    };
    this.collector = new Collector({
      ...options,
      groups,
      table: host.table,
      files,
      writer: this.writer,
      logBytesMax: options.logBytesMax ?? logBytesMaxDefault,
      rewrite: (group, entries) => this.rewrite(group, entries),
      onDamagedEntry: host.onDamagedEntry,
    });
    host.failure = () => this.refusal();
  }

  /** After opening: puts on disk what opening found, so that it holds for the next opening, too. */
  async settle(recovered: Recovered): Promise<void> {
    for (const group of this.groups.values()) if (group.damaged) this.markDamaged(group);
    if (this.damaged.size > 0) await this.writer.flush();
    for (const segment of recovered.obsolete) await this.files.recycle(segment);
    this.collector.maybeStart();
  }

  /**
   * Takes records, in order. The groups' state in memory changes at once. They go to disk together, with the
   * next flush() at the latest. False, and nothing was taken: there are entries among the records, and the
   * log's files have reached their bound. It takes entries again when compactions or drops have made room.
   * @throws RaftLogError failed, closed
   */
  take(records: readonly LogRecord[]): boolean {
    const refusal = this.refusal();
    if (refusal !== null) throw refusal;
    let bytes = 0;
    let hasEntries = false;
    for (const record of records) {
      const entries = record.kind === 'append' ? record.entries : noEntries;
      bytes += recordBytesMax(entries);
      if (entries.length > 0) hasEntries = true;
    }
    assert(bytes <= writeBytesMax, 'records that are written together fit a batch');
    if (hasEntries && !this.hasRoom(bytes)) return false;
    const batch = this.writer.reserve(bytes);
    for (const record of records) this.put(record, batch);
    return true;
  }

  /**
   * Begins to write what was taken. If a write is going on, all that is taken meanwhile shares the next one
   * (group commit). Returns the number of the write after which all of it is on disk.
   */
  flush(): number {
    return this.writer.kick();
  }

  /**
   * Takes records and flushes. Resolves when they and all earlier ones are on disk. Rejects with RaftLogError
   * `failed`, `closed` or `full`. Each waits for itself: for rare records.
   */
  async write(records: readonly LogRecord[]): Promise<void> {
    if (!this.take(records)) {
      const { sizeBytes, liveBytes } = this.host.table;
      throw new RaftLogError(
        'full',
        `the Raft log holds ${sizeBytes} bytes (${liveBytes} needed) of at most ${this.hardMaxBytes}: compact or drop groups`,
      );
    }
    return this.writer.synced();
  }

  /** Who is told of finished writes. There is one. */
  watch(watcher: LogWatcher): void {
    assert(this.watcher === null, 'one owner watches the log');
    this.watcher = watcher;
  }

  /** So full that proposals and other leaders' entries should be refused. Cheap to read for each. */
  get nearlyFull(): boolean {
    return this.host.table.sizeBytes > this.entriesMaxBytes * nearlyFullShare;
  }

  /** A group's view, or undefined if the log does not know the group. */
  group(groupId: number): GroupLog | undefined {
    return this.groups.get(groupId);
  }

  groupIds(): IterableIterator<number> {
    return this.groups.keys();
  }

  /** Since when the oldest unsynced write waits (Runtime.nowMs); null: none does. Cheap to read. */
  get pendingSinceMs(): number | null {
    return this.writer.pendingSinceMs;
  }

  stats() {
    const { writer } = this;
    const { table, buffer, loaded } = this.host;
    return {
      groups: this.groups.size,
      segments: table.list.length,
      diskBytes: table.sizeBytes + (writer.ahead?.sizeBytes ?? 0) + this.files.bytesBesides,
      /** What diskBytes never exceeds. */
      diskBytesMax: this.hardMaxBytes,
      /** Entries will soon be refused: accept no proposals, and compact even what followers still need. */
      underPressure: table.sizeBytes > this.entriesMaxBytes * pressureShare,
      /** Bytes of the entries that groups keep. Only compaction shrinks the log below this. */
      liveBytes: table.liveBytes,
      cacheBytes: buffer.bytes + loaded.bytes,
      /** Batches written and synced since open. */
      syncs: writer.batchBytes.cumulative.at(-1) ?? 0,
      entries: this.entriesWritten,
      bytesWritten: writer.batchBytes.sum,
      /** Duration of all syncs since open, and bytes of the batches that they wrote. */
      syncSeconds: writer.syncSeconds,
      batchBytes: writer.batchBytes,
      /** Duration of recent syncs, milliseconds. */
      syncMsP50: writer.syncTimes.percentile(0.5),
      syncMsP99: writer.syncTimes.percentile(0.99),
    };
  }

  /** Removes the files that are kept for later segments. */
  trim(): Promise<void> {
    return this.files.dropSpares();
  }

  close(): Promise<void> {
    return (this.closing ??= this.shutDown());
  }

  private refusal(): Error | null {
    if (this.writer.failure !== null) return this.writer.failure;
    return this.closing === null ? null : new RaftLogError('closed', 'the Raft log is closed');
  }

  /** True if a write of this size does not touch the reserve. */
  private hasRoom(bytes: number): boolean {
    if (this.writer.fits(bytes)) return true;
    const taken = this.host.table.sizeBytes + this.files.recyclingBytes;
    return taken + this.files.sizeFor(bytes + frameOverheadBytes) <= this.entriesMaxBytes;
  }

  private put(record: LogRecord, batch: LogBatch): void {
    switch (record.kind) {
      case 'append': {
        const group = must(this.groups.get(record.groupId), 'group of an append');
        if (record.hardState !== null) group.hardState = record.hardState;
        this.append(group, record.entries, batch);
        return;
      }
      case 'compact': {
        const group = must(this.groups.get(record.groupId), 'group of a compaction');
        if (record.index <= group.baseIndex) return;
        assert(group.term(record.index) === record.term, 'compaction ends at an entry of the log');
        group.compact(record.index, record.term);
        this.append(group, [], batch);
        return;
      }
      case 'reset': {
        const group = this.groups.get(record.groupId) ?? new SegmentedGroup(record.groupId, this.host);
        this.groups.set(record.groupId, group);
        if (record.hardState !== null) group.hardState = record.hardState;
        group.reset(record.index, record.term);
        group.damaged = false;
        this.marked.delete(record.groupId);
        this.append(group, [], batch);
        return;
      }
      case 'drop': {
        const group = this.groups.get(record.groupId);
        if (group === undefined) return;
        group.reset(0, 0);
        group.moveAnchor(0);
        this.groups.delete(record.groupId);
        this.marked.delete(record.groupId);
        batch.table.push(record.groupId);
        putDroppedRecord(this.host.buffer, record.groupId);
        return;
      }
      default:
        unreachable(record);
    }
  }

  private append(group: SegmentedGroup, entries: readonly Entry[], batch: LogBatch): void {
    const first = entries[0]?.index ?? 0;
    const count = entries.length;
    if (count > 0) {
      assert(first > group.baseIndex && first <= group.lastIndex() + 1, 'appended entries leave no gap');
      if (first <= group.lastIndex()) group.truncate(first - 1);
    }
    // The record names the last index, so the header goes first but counts the entries behind it.
    const address = this.beginRecord(group, batch, first, count, group.lastIndex() + count);
    for (let i = 0; i < count; i++) {
      const entry = must(entries[i], 'entry');
      assert(entry.index === first + i, 'appended entries are consecutive');
      group.push(putEntry(this.host.buffer, group.groupId, entry), entry.data.length, entry.term);
    }
    this.entriesWritten += count;
    group.moveAnchor(address);
  }

  /** Garbage collection: writes entries of the group, which exist already, once more. */
  private rewrite(group: SegmentedGroup, entries: readonly Entry[]): void {
    const batch = this.writer.reserve(recordBytesMax(entries));
    const address = this.beginRecord(group, batch, entries[0]?.index ?? 0, entries.length, group.lastIndex());
    for (const entry of entries) {
      group.place(entry.index, putEntry(this.host.buffer, group.groupId, entry), entry.data.length, entry.term);
    }
    group.moveAnchor(address);
  }

  private beginRecord(group: SegmentedGroup, batch: LogBatch, first: number, count: number, lastIndex: number): number {
    if (group.tabledSequence !== batch.sequence) {
      group.tabledSequence = batch.sequence;
      batch.table.push(group.groupId);
    }
    return putRecordHeader(this.host.buffer, group, lastIndex, first, count);
  }

  /** Gives up the group's entries. The mark stays until the group is reset or dropped. */
  private markDamaged(group: SegmentedGroup): void {
    group.damaged = true;
    this.marked.add(group.groupId);
    group.reset(group.baseIndex, group.baseTerm);
    this.rewrite(group, []);
  }

  private async shutDown(): Promise<void> {
    await this.collector.stop();
    await this.writer.close();
    // A failed log has released its waiters. The next opening finds out what the files contain.
    if (this.writer.failure === null) await this.files.close();
    await this.writer.ahead?.file?.close();
    for (const segment of this.host.table.list) await segment.file?.close();
  }
}
