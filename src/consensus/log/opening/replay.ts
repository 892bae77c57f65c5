import { must } from '../../../base/assert.js';
import type { Logger } from '../../../base/logger.js';
import { lossesReportedMax } from '../limits.js';
import { type DecodedState, decodeRecords, type RecordSink } from '../record_codec.js';
import { type EntryAccess, SegmentedGroup } from '../segmented_group.js';
import type { Segment } from '../segments/segment.js';

/** The size of the direct-mapped group cache, a power of two. */
const groupCacheSize = 1 << 14;

/**
 * Rebuilds the groups from the log's batches, oldest first. Garbage collection deletes old segments after
 * relocating their live entries, so a group may first appear without its older entries. Those entries count
 * as missing until the replay reaches them.
 *
 * When a batch is lost, everything known about its groups is discarded. Later records may make up for the
 * loss, because they carry the complete state and a compaction may cover the lost entries. A group that is
 * still incomplete at the end is marked as damaged.
 */
export class Replay implements RecordSink {
  readonly groups = new Map<number, SegmentedGroup>();
  /** A cache of `groups` indexed by the low bits of the id. For dense ids it is faster than the map. */
  readonly #groupCache = new Array<SegmentedGroup | undefined>(groupCacheSize).fill(undefined);
  /** The oldest segment that is needed according to the newest batch. */
  firstSegment = 1;
  /** The expected number of the next batch, or 0 if it is unknown because older segments were deleted. */
  nextSequence: number;
  lastBatch: { readonly segment: Segment; readonly offset: number; readonly bytes: number } | null = null;
  /** The first corrupt regions, for diagnostics. A null `groupIds` means all groups known at that point. */
  readonly losses: { segment: number; offset: number; groupIds: readonly number[] | null }[] = [];
  lossCount = 0;
  readonly #host: EntryAccess;
  readonly #logger: Logger;
  readonly #stateLost = new Set<number>();
  #group: SegmentedGroup | null = null;
  #address = 0;

  constructor(host: EntryAccess, logger: Logger, nextSequence: number) {
    this.#host = host;
    this.#logger = logger;
    this.nextSequence = nextSequence;
  }

  /** Replays the records in b[start, end), which start at `address`. Returns false if they are malformed. */
  batch(b: Buffer, start: number, end: number, address: number): boolean {
    this.#address = address - start;
    return decodeRecords(b, start, end, this);
  }

  dropped(groupId: number): void {
    const group = this.groups.get(groupId);
    this.#stateLost.delete(groupId);
    if (group === undefined) return;
    group.reset(0, 0);
    group.moveLastRecord(0);
    this.groups.delete(groupId);
    this.#groupCache[groupId % groupCacheSize] = undefined;
  }

  state(record: DecodedState, position: number): void {
    const group = this.#groupFor(record.groupId);
    if (record.hasHardState) group.restoreHardState(record.term, record.vote, record.commit);
    else group.hardState = null;
    group.damaged = record.damaged;
    // An append adds new entries. A rewrite relocates entries that already exist.
    const appends = record.count > 0 && record.first + record.count - 1 === record.lastIndex;
    group.restoreBounds(record.baseIndex, record.baseTerm, appends ? record.first - 1 : record.lastIndex);
    group.moveLastRecord(this.#address + position);
    if (this.#stateLost.size > 0) this.#stateLost.delete(record.groupId);
    this.#group = group;
  }

  entry(index: number, term: number, length: number, position: number): void {
    const group = must(this.#group, 'group of an entry');
    if (index > group.lastIndex()) group.push(this.#address + position, length, term);
    else group.setLocation(index, this.#address + position, length, term);
  }

  /** Records the loss of a batch with records of these groups. Null means that the groups are unknown. */
  lose(groupIds: readonly number[] | null, segment: Segment, offset: number): void {
    this.lossCount++;
    if (this.losses.length < lossesReportedMax) this.losses.push({ segment: segment.sequence, offset, groupIds });
    const lost = groupIds ?? [...this.groups.keys()];
    this.#logger.error(
      { segment: segment.sequence, offset, groups: groupIds === null ? 'all' : lost },
      'raft log: found a corrupt batch before the tail',
    );
    for (const groupId of lost) {
      const group = this.#groupFor(groupId);
      group.forgetEntries();
      group.moveLastRecord(segment.base + offset);
      this.#stateLost.add(groupId);
    }
  }

  /** Discards everything replayed so far. Called at a gap in the segment numbers. */
  forgetAll(): void {
    for (const groupId of [...this.groups.keys()]) this.dropped(groupId);
    this.#stateLost.clear();
    this.nextSequence = 0;
  }

  /** Marks incomplete groups as damaged and discards their entries. */
  finish(): void {
    for (const group of this.groups.values()) {
      if (!group.damaged && !this.#stateLost.has(group.groupId) && !group.hasMissing()) continue;
      group.reset(group.baseIndex, group.baseTerm);
      group.damaged = true;
    }
  }

  #groupFor(groupId: number): SegmentedGroup {
    const cached = this.#groupCache[groupId % groupCacheSize];
    if (cached?.groupId === groupId) return cached;
    let group = this.groups.get(groupId);
    if (group === undefined) {
      group = new SegmentedGroup(groupId, this.#host);
      this.groups.set(groupId, group);
    }
    this.#groupCache[groupId % groupCacheSize] = group;
    return group;
  }
}
