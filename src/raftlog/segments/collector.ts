import type { Logger } from '../../base/logger.js';
import type { Runtime } from '../../base/runtime.js';
import type { Entry } from '../../raft/message.js';
import { framesOffset } from '../format.js';
import { collectorGroupsPerTurn, collectorSlotsPerTurn, collectorWindowBytes, restingRecordBytes } from '../limits.js';
import type { LogWriter } from '../log_writer.js';
import { entryHeaderBytes } from '../record_codec.js';
import type { EntryAccess, FoundEntry, SegmentedGroup, WantedEntry } from '../segmented_group.js';
import { planReads, readRun } from '../segmented_group.js';
import type { Segment, SegmentFiles } from './segment.js';

/** What garbage collection works on. */
export interface CollectedLog extends Pick<EntryAccess, 'table' | 'onDamagedEntry'> {
  readonly groups: ReadonlyMap<number, SegmentedGroup>;
  readonly files: SegmentFiles;
  readonly writer: LogWriter;
  readonly runtime: Runtime;
  readonly logger: Logger;
  readonly logBytesMax: number;
  readonly rewrite: (group: SegmentedGroup, entries: readonly Entry[]) => void;
}

/**
 * Garbage collection. Segments are freed from the front only, so the log is always an unbroken run of
 * segments and a dropped group's tombstone always outlives what it drops.
 *
 * A front segment that nothing needs is freed at once. One that is needed is emptied first: its needed
 * entries, and the newest records of groups that have theirs in it, are written again at the end of the log.
 * That happens while at least half of the sealed log is garbage. Above `logBytesMax` an eighth is enough.
 * From half of `logBytesMax` on it also happens when at most a quarter of the front segment is needed, so
 * that a few groups cannot pin it. Rewriting is bounded by what was written and what groups gave up.
 * Otherwise a log of tiny entries, whose frames look like garbage, could keep the collector running for ever.
 *
 *   empty the front segment ─▶ sync ─▶ leave it out of `firstSegment` of a batch ─▶ sync ─▶ recycle its file
 */
export class Collector {
  private readonly log: CollectedLog;
  private running: Promise<void> | null = null;
  private stopped = false;
  /** Bytes of entries moved, and of groups' newest records. */
  private movedBytes = 0;
  private restingBytes = 0;
  private saidFull = false;

  constructor(log: CollectedLog) {
    this.log = log;
  }

  /** Starts a collection if there is something to collect and none is running. Cheap when there is not. */
  maybeStart(): void {
    if (this.running !== null || this.stopped || !this.wanted()) return;
    this.running = this.run()
      .catch(this.log.writer.fail)
      .finally(() => (this.running = null));
  }

  /** Resolves when no collection is running. None starts afterwards. */
  async stop(): Promise<void> {
    this.stopped = true;
    await this.running;
  }

  private wanted(): boolean {
    const first = this.log.table.first;
    if (first.sequence >= this.log.writer.writtenSegment.sequence) return false;
    if (!first.needed) return true;
    const { sealedBytes: sealed, liveBytes: needed, addedBytes } = this.log.table;
    const above = sealed > this.log.logBytesMax;
    if (above && !this.saidFull) this.log.logger.warn({ sealed, needed }, 'raft log exceeds its size limit');
    this.saidFull = above;
    const cost = first.liveBytes + first.anchors * restingRecordBytes;
    // A few groups pin a segment that is otherwise garbage: cheap to free, but not worth it in a small log.
    const pinned = sealed * 2 > this.log.logBytesMax && cost * 4 <= first.sizeBytes;
    const worthIt = pinned || (sealed - needed) * (above ? 8 : 2) >= sealed;
    // Entries that groups gave up. Each of their bytes pays for moving eight others, which is enough for the
    // whole log when an eighth of it is garbage.
    const released = addedBytes - needed - this.movedBytes;
    const earned = this.log.writer.batchBytes.sum + released * 8 + first.sizeBytes;
    const credit = earned - (this.movedBytes + this.restingBytes) * 2;
    return worthIt && cost <= credit;
  }

  private async run(): Promise<void> {
    while (!this.stopped && !this.log.writer.hasFailed() && this.wanted()) {
      const segment = this.log.table.first;
      if (segment.needed) await this.empty(segment);
      if (this.log.writer.hasFailed()) return;
      if (segment.needed) continue;
      this.log.table.shift();
      // The batch names the new first segment. The old one may change only when that batch is on disk.
      await this.log.writer.flush();
      await this.log.files.recycle(segment);
    }
  }

  private async empty(segment: Segment): Promise<void> {
    // By place, so that each window of the segment is read once, whichever groups have entries in it.
    const windows: WantedEntry[][] = [];
    const resting: SegmentedGroup[] = [];
    let groupsSeen = 0;
    let slotsSeen = 0;
    for (const group of this.log.groups.values()) {
      slotsSeen += group.lastIndex() - group.baseIndex;
      if (++groupsSeen >= collectorGroupsPerTurn || slotsSeen >= collectorSlotsPerTurn) {
        groupsSeen = slotsSeen = 0;
        await new Promise<void>((resolve) => this.log.runtime.nextTurn(resolve));
      }
      if (this.log.groups.get(group.groupId) !== group) continue;
      if (group.anchor >= segment.base && group.anchor < segment.end) resting.push(group);
      group.eachEntryIn(segment.base + framesOffset, segment.end, (index, address) => {
        const window = Math.floor((address - segment.base) / collectorWindowBytes);
        (windows[window] ??= []).push({ group, index, address, length: group.dataLengthOf(index) });
      });
    }
    for (const window of windows.filter((w) => w.length > 0)) {
      window.sort((a, b) => a.address - b.address);
      for (const run of planReads(window, this.log.table)) {
        const found = await readRun(run, this.log.table);
        if (this.log.writer.hasFailed()) return;
        this.rewriteFound(found);
        await this.log.writer.synced();
      }
    }
    for (const group of resting) {
      const rests = group.anchor >= segment.base && group.anchor < segment.end;
      if (!rests || this.log.groups.get(group.groupId) !== group) continue;
      this.log.rewrite(group, []);
      this.restingBytes += restingRecordBytes;
    }
    await this.log.writer.synced();
  }

  /** Writes entries again that are still where they were found; consecutive ones in one record. */
  private rewriteFound(found: readonly FoundEntry[]): void {
    let group: SegmentedGroup | null = null;
    let entries: Entry[] = [];
    const put = (): void => {
      if (group !== null && entries.length > 0) this.log.rewrite(group, entries);
      entries = [];
    };
    for (const f of found) {
      if (this.log.groups.get(f.group.groupId) !== f.group || f.group.addressOf(f.index) !== f.address) continue;
      if (f.entry === null) {
        this.log.onDamagedEntry(f.group, f.index);
        if (group === f.group) entries = [];
        continue;
      }
      if (group !== f.group || entries.at(-1)?.index !== f.index - 1) put();
      group = f.group;
      entries.push(f.entry);
      this.movedBytes += f.length + entryHeaderBytes;
    }
    put();
  }
}
