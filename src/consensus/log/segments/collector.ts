import type { Logger } from '../../../base/logger.js';
import type { Runtime } from '../../../base/runtime.js';
import type { LogEntry } from '../../../raft/message.js';
import { framesOffset } from '../format.js';
import { collectorGroupsPerYield, collectorSlotsPerYield, collectorWindowBytes, groupRecordBytes } from '../limits.js';
import type { LogWriter } from '../log_writer.js';
import { entryHeaderBytes } from '../record_codec.js';
import type { EntryAccess, FoundEntry, SegmentedGroup, EntryLocation } from '../segmented_group.js';
import { planReads, readRun } from '../segmented_group.js';
import type { Segment, SegmentFiles } from './segment.js';

/** The parts of the log that garbage collection uses. */
export interface CollectedLog extends Pick<EntryAccess, 'table' | 'onDamagedEntry'> {
  readonly groups: ReadonlyMap<number, SegmentedGroup>;
  readonly files: SegmentFiles;
  readonly writer: LogWriter;
  readonly runtime: Runtime;
  readonly logger: Logger;
  readonly logBytesMax: number;
  readonly rewrite: (group: SegmentedGroup, entries: readonly LogEntry[]) => void;
}

/**
 * Garbage collection. Only the oldest segment is ever freed, so the segment numbers have no gaps and the
 * tombstone of a dropped group outlives that group's records.
 *
 * If the oldest segment has no live data, it is freed immediately. Otherwise its live entries, and any
 * group's newest record in it, are first relocated to the end of the log. Relocation runs when:
 *
 * - at least half of the sealed log is garbage, or an eighth if the log exceeds `logBytesMax`; or
 * - the log exceeds half of `logBytesMax` and at most a quarter of the oldest segment is live, so that a few
 *   groups cannot pin it.
 *
 * Relocation has a budget based on the bytes written and released. Without it, a log of tiny entries, whose
 * framing overhead looks like garbage, could keep the collector running forever.
 *
 *   relocate live data ─▶ sync ─▶ write a batch with a higher `firstSegment` ─▶ sync ─▶ recycle the file
 */
export class Collector {
  readonly #log: CollectedLog;
  #running: Promise<void> | null = null;
  #stopped = false;
  /** The bytes of relocated entries, and of relocated group records. */
  #movedBytes = 0;
  #movedRecordBytes = 0;
  #loggedFull = false;

  constructor(log: CollectedLog) {
    this.#log = log;
  }

  /** Starts a collection if one is needed and none is running. The check is cheap. */
  maybeStart(): void {
    if (this.#running !== null || this.#stopped || !this.#shouldCollect()) return;
    this.#running = this.#run()
      .catch(this.#log.writer.fail)
      .finally(() => (this.#running = null));
  }

  /** Waits for the running collection to finish and prevents new ones. */
  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#running;
  }

  #shouldCollect(): boolean {
    const first = this.#log.table.first;
    if (first.sequence >= this.#log.writer.writtenSegment.sequence) return false;
    if (!first.needed) return true;
    const { sealedBytes: sealed, liveBytes: needed, addedBytes } = this.#log.table;
    const above = sealed > this.#log.logBytesMax;
    if (above && !this.#loggedFull)
      this.#log.logger.info(
        { sealed, needed },
        'the Raft log is large, as when it retains entries for an absent store',
      );
    this.#loggedFull = above;
    const cost = first.liveBytes + first.lastRecordCount * groupRecordBytes;
    // A mostly dead segment that a few groups pin is cheap to free, but not worth it in a small log.
    const pinned = sealed * 2 > this.#log.logBytesMax && cost * 4 <= first.sizeBytes;
    const isWorthwhile = pinned || (sealed - needed) * (above ? 8 : 2) >= sealed;
    // The bytes of entries that groups have discarded. Each one adds eight bytes of credit, which is meant to
    // cover the whole log when an eighth of it is garbage.
    const released = addedBytes - needed - this.#movedBytes;
    const allowedBytes = this.#log.writer.batchBytes.sum + released * 8 + first.sizeBytes;
    const credit = allowedBytes - (this.#movedBytes + this.#movedRecordBytes) * 2;
    return isWorthwhile && cost <= credit;
  }

  async #run(): Promise<void> {
    while (!this.#stopped && !this.#log.writer.hasFailed() && this.#shouldCollect()) {
      const segment = this.#log.table.first;
      if (segment.needed) await this.#relocateLiveData(segment);
      if (this.#log.writer.hasFailed()) return;
      if (segment.needed) continue;
      this.#log.table.shift();
      // This batch records the new first segment. It must be durable before the old segment is recycled.
      await this.#log.writer.flush();
      await this.#log.files.recycle(segment);
    }
  }

  async #relocateLiveData(segment: Segment): Promise<void> {
    // Group the entries by address, so that each window of the segment is read only once.
    const windows: EntryLocation[][] = [];
    const pinningGroups: SegmentedGroup[] = [];
    let groupsSeen = 0;
    let slotsSeen = 0;
    for (const group of this.#log.groups.values()) {
      slotsSeen += group.lastIndex() - group.baseIndex;
      if (++groupsSeen >= collectorGroupsPerYield || slotsSeen >= collectorSlotsPerYield) {
        groupsSeen = slotsSeen = 0;
        await new Promise<void>((resolve) => this.#log.runtime.nextTurn(resolve));
      }
      if (this.#log.groups.get(group.groupId) !== group) continue;
      if (group.lastRecordAddress >= segment.base && group.lastRecordAddress < segment.end) pinningGroups.push(group);
      group.eachEntryIn(segment.base + framesOffset, segment.end, (index, address) => {
        const window = Math.floor((address - segment.base) / collectorWindowBytes);
        (windows[window] ??= []).push({ group, index, address, length: group.dataLength(index) });
      });
    }
    for (const window of windows.filter((w) => w.length > 0)) {
      window.sort((a, b) => a.address - b.address);
      for (const run of planReads(window, this.#log.table)) {
        const found = await readRun(run, this.#log.table);
        if (this.#log.writer.hasFailed()) return;
        this.#rewriteFound(found);
        await this.#log.writer.synced();
      }
    }
    for (const group of pinningGroups) {
      const hasLastRecordHere = group.lastRecordAddress >= segment.base && group.lastRecordAddress < segment.end;
      if (!hasLastRecordHere || this.#log.groups.get(group.groupId) !== group) continue;
      this.#log.rewrite(group, []);
      this.#movedRecordBytes += groupRecordBytes;
    }
    await this.#log.writer.synced();
  }

  /** Relocates the entries whose address has not changed since the read. Consecutive ones share a record. */
  #rewriteFound(found: readonly FoundEntry[]): void {
    let group: SegmentedGroup | null = null;
    let entries: LogEntry[] = [];
    const put = (): void => {
      if (group !== null && entries.length > 0) this.#log.rewrite(group, entries);
      entries = [];
    };
    for (const f of found) {
      if (this.#log.groups.get(f.group.groupId) !== f.group || f.group.entryAddress(f.index) !== f.address) continue;
      if (f.entry === null) {
        this.#log.onDamagedEntry(f.group, f.index);
        if (group === f.group) entries = [];
        continue;
      }
      if (group !== f.group || entries.at(-1)?.index !== f.index - 1) put();
      group = f.group;
      entries.push(f.entry);
      this.#movedBytes += f.length + entryHeaderBytes;
    }
    put();
  }
}
