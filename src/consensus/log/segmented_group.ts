import { assert, must } from '../../base/assert.js';
import type { LogEntry, HardState } from '../../raft/message.js';
import type { EntriesUnavailable } from '../../raft/storage.js';
import { arenaBytesMax, loadedBytesMax, loadEntriesMax, readBytesMax, readGapBytesMax } from './limits.js';
import { RaftLogError } from './log_error.js';
import { checkEntry, copyEntry, entryHeaderBytes } from './record_codec.js';
import { LogBuffer } from './segments/log_buffer.js';
import { SegmentTable } from './segments/segment.js';
import { blockSlots, SlotPool } from './segments/slot_pool.js';

export interface EntryLocation {
  readonly group: SegmentedGroup;
  readonly index: number;
  readonly address: number;
  readonly length: number;
}

/** The result of reading a wanted entry. `entry` is null if it failed its checksum. */
export type FoundEntry = EntryLocation & { readonly entry: LogEntry | null };

function endAddress(requested: EntryLocation): number {
  return requested.address + entryHeaderBytes + requested.length;
}

/**
 * Splits the wanted entries into runs that take one read each. Relocated entries may be anywhere in the log,
 * so a lower address starts a new run.
 */
export function planReads(requested: readonly EntryLocation[], table: SegmentTable): EntryLocation[][] {
  const runs: EntryLocation[][] = [];
  let run: EntryLocation[] = [];
  for (const next of requested) {
    const first = run[0];
    const last = run.at(-1);
    const joins =
      first !== undefined &&
      last !== undefined &&
      next.address >= endAddress(last) &&
      next.address - endAddress(last) <= readGapBytesMax &&
      endAddress(next) - first.address <= readBytesMax &&
      table.find(next.address) === table.find(first.address);
    if (!joins) {
      run = [];
      runs.push(run);
    }
    run.push(next);
  }
  return runs;
}

/** Reads one run. The entries' data are views into one buffer, which holds little else. */
export async function readRun(run: readonly EntryLocation[], table: SegmentTable): Promise<FoundEntry[]> {
  const first = must(run[0], 'first entry of a run');
  const segment = must(table.find(first.address), 'segment of a wanted entry');
  const bytes = await segment.read(first.address, endAddress(must(run.at(-1), 'last entry of a run')) - first.address);
  return run.map((w) => ({
    ...w,
    entry: checkEntry(bytes, w.address - first.address, w.group.groupId, w.index, w.length),
  }));
}

interface LoadedRange {
  readonly groupId: number;
  readonly first: number;
  readonly addresses: readonly number[];
  readonly entries: readonly LogEntry[];
  readonly bytes: number;
}

/**
 * A size-limited cache of entries loaded from disk. It evicts the oldest range first and always keeps the
 * newest. A cached entry is valid only while its address matches the group's index.
 */
export class LoadedEntries {
  readonly #bytesMax: number;
  readonly #ranges: LoadedRange[] = [];
  readonly #byGroup = new Map<number, LoadedRange[]>();
  bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  find(groupId: number, index: number, address: number): LogEntry | null {
    const ranges = this.#byGroup.get(groupId);
    if (ranges === undefined) return null;
    for (const range of ranges) {
      const at = index - range.first;
      if (range.addresses[at] === address) return range.entries[at] ?? null;
    }
    return null;
  }

  /** Adds consecutive entries, with the addresses from which they were read. */
  add(groupId: number, entries: readonly LogEntry[], addresses: readonly number[]): void {
    const first = must(entries[0], 'first loaded entry').index;
    let bytes = 0;
    for (const entry of entries) bytes += entry.data.length;
    const range: LoadedRange = { groupId, first, addresses, entries, bytes };
    this.#ranges.push(range);
    const groupRanges = this.#byGroup.get(groupId);
    if (groupRanges === undefined) this.#byGroup.set(groupId, [range]);
    else groupRanges.unshift(range);
    this.bytes += bytes;
    while (this.bytes > this.#bytesMax && this.#ranges.length > 1) this.#forgetOldest();
  }

  #forgetOldest(): void {
    const range = must(this.#ranges.shift(), 'oldest range');
    this.bytes -= range.bytes;
    const groupRanges = must(this.#byGroup.get(range.groupId), 'ranges of a group');
    if (groupRanges.length === 1) this.#byGroup.delete(range.groupId);
    else groupRanges.splice(groupRanges.indexOf(range), 1);
  }
}

/** The state that all groups of a log share. */
export class EntryAccess {
  onDamagedEntry: (group: SegmentedGroup, index: number) => void = () => undefined;
  failure: () => Error | null = () => null;
  readonly slots = new SlotPool();
  /** Tracks the live bytes of each segment. */
  readonly table = new SegmentTable();
  readonly buffer: LogBuffer;
  readonly loaded: LoadedEntries;

  constructor(cacheBytesMax: number) {
    this.buffer = new LogBuffer(cacheBytesMax, arenaBytesMax);
    this.loaded = new LoadedEntries(Math.min(loadedBytesMax, cacheBytesMax));
  }

  /** Returns an entry if it is in memory, otherwise null. */
  cachedEntry(group: SegmentedGroup, index: number, address: number): LogEntry | null {
    const piece = this.buffer.find(address);
    if (piece !== null) return copyEntry(piece.buffer, address - piece.shift, index);
    return this.loaded.find(group.groupId, index, address);
  }
}

/** The placeholder address of an entry that recovery expects but has not found yet. */
const missing = 0;

/** A group's state in memory and the index of its entries. */
export class SegmentedGroup {
  readonly groupId: number;
  hardState: HardState | null = null;
  baseIndex = 0;
  baseTerm = 0;
  damaged = false;
  /** The address of the group's newest record, which keeps its segment alive. */
  lastRecordAddress = 0;
  /** The sequence number of the last batch whose table has this group. */
  tabledSequence = 0;
  /** The hard state during recovery. Each record overwrites the same object. */
  #restored: { term: number; vote: number; commit: number } | null = null;
  readonly #host: EntryAccess;
  readonly #slots: SlotPool;
  /** The blocks of slots that hold the entries' addresses, in index order. */
  #blocks: number[] = [];
  /** The number of slots at the start of the first block whose entries were compacted. */
  #head = 0;
  #count = 0;
  #dataBytes = 0;

  constructor(groupId: number, host: EntryAccess) {
    this.groupId = groupId;
    this.#host = host;
    this.#slots = host.slots;
  }

  /** Returns the index of the first retained entry. The term at firstIndex - 1 is also available. */
  firstIndex(): number {
    return this.baseIndex + 1;
  }

  lastIndex(): number {
    return this.baseIndex + this.#count;
  }

  bytes(): number {
    return this.#dataBytes;
  }

  term(index: number): number | 'compacted' | 'unavailable' {
    if (index === this.baseIndex) return this.baseTerm;
    if (index < this.baseIndex) return 'compacted';
    return index > this.lastIndex() ? 'unavailable' : this.#slots.term(this.#slotAt(index));
  }

  /** Returns entries from memory, or `pending` if the first one is only on disk and needs load(). */
  entries(lo: number, hi: number, maxBytes: number): readonly LogEntry[] | EntriesUnavailable {
    if (lo <= this.baseIndex) return 'compacted';
    if (hi > this.lastIndex() + 1) return 'unavailable';
    const out: LogEntry[] = [];
    let bytes = 0;
    for (let index = lo; index < hi; index++) {
      const slot = this.#slotAt(index);
      bytes += this.#slots.length(slot);
      if (bytes > maxBytes && out.length > 0) break;
      const entry = this.#host.cachedEntry(this, index, this.#slots.address(slot));
      if (entry === null) return out.length > 0 ? out : 'pending';
      out.push(entry);
    }
    return out;
  }

  /** Loads entries [lo, hi) into memory, as many as fit into maxBytes, but at least one. */
  async load(lo: number, hi: number, maxBytes: number): Promise<void> {
    const failure = this.#host.failure();
    if (failure !== null) throw failure;
    const requested: EntryLocation[] = [];
    let bytes = 0;
    for (let index = lo; index < hi; index++) {
      const address = this.entryAddress(index);
      if (address === undefined) throw new RaftLogError('entriesGone', `entry ${index} is not in the log`);
      const length = this.dataLength(index);
      bytes += length;
      if (requested.length > 0 && bytes > Math.min(maxBytes, loadedBytesMax)) break;
      if (requested.length >= loadEntriesMax) break;
      if (this.#host.cachedEntry(this, index, address) === null)
        requested.push({ group: this, index, address, length });
      else if (requested.length > 0) break;
    }
    for (const run of planReads(requested, this.#host.table)) await this.#loadRun(run);
  }

  /** Returns the entry's address, or undefined if the log has no such entry. */
  entryAddress(index: number): number | undefined {
    if (index <= this.baseIndex || index > this.lastIndex()) return undefined;
    return this.#slots.address(this.#slotAt(index));
  }

  /** Returns the last entry that lies before an address, or 0. Earlier entries may have been relocated. */
  lastIndexBefore(address: number): number {
    if (address <= this.#host.table.first.base) return 0;
    for (let index = this.lastIndex(); index > this.baseIndex; index--) {
      if (this.#slots.address(this.#slotAt(index)) < address) return index;
    }
    return 0;
  }

  dataLength(index: number): number {
    return this.#slots.length(this.#slotAt(index));
  }

  /** Adds the entry after the last one. */
  push(address: number, length: number, term: number): void {
    this.#slots.set(this.#nextSlot(), address, length, term);
    this.#dataBytes += length;
    this.#host.table.addLive(address, length + entryHeaderBytes);
  }

  setLocation(index: number, address: number, length: number, term: number): void {
    assert(index > this.baseIndex && index <= this.lastIndex(), 'entry is within the log');
    const slot = this.#slotAt(index);
    this.#release(slot);
    this.#slots.set(slot, address, length, term);
    this.#dataBytes += length;
    this.#host.table.addLive(address, length + entryHeaderBytes);
  }

  truncate(lastIndex: number): void {
    const kept = Math.max(0, lastIndex - this.baseIndex);
    if (kept >= this.#count) return;
    for (let index = this.baseIndex + kept + 1; index <= this.lastIndex(); index++) this.#release(this.#slotAt(index));
    this.#count = kept;
    if (kept === 0) this.#head = 0;
    const blocksKept = Math.ceil((this.#head + kept) / blockSlots);
    while (this.#blocks.length > blocksKept) this.#slots.release(must(this.#blocks.pop(), 'last block'));
  }

  /** Advances the base to `index`, which may be beyond the last entry. */
  compact(index: number, term: number): void {
    if (index >= this.lastIndex()) this.truncate(this.baseIndex);
    else this.#dropFront(index - this.baseIndex);
    this.baseIndex = index;
    this.baseTerm = term;
  }

  /** Drops all entries; the log begins after `index`. */
  reset(index: number, term: number): void {
    this.truncate(this.baseIndex);
    this.baseIndex = index;
    this.baseTerm = term;
  }

  /** Restores the hard state during recovery. It has no readers yet, so the object can be reused. */
  restoreHardState(term: number, vote: number, commit: number): void {
    this.#restored ??= { term, vote, commit };
    this.#restored.term = term;
    this.#restored.vote = vote;
    this.#restored.commit = commit;
    this.hardState = this.#restored;
  }

  /** Restores the index range during recovery. Entries in it that were not replayed yet count as missing. */
  restoreBounds(baseIndex: number, baseTerm: number, lastIndex: number): void {
    if (baseIndex < this.baseIndex) this.reset(baseIndex, baseTerm);
    else if (baseIndex > this.baseIndex) this.compact(baseIndex, baseTerm);
    this.baseTerm = baseTerm;
    let more = lastIndex - this.lastIndex();
    if (more < 0) this.truncate(lastIndex);
    for (; more > 0; more--) this.#slots.set(this.#nextSlot(), missing, 0, 0);
  }

  /** Marks all entries as missing during recovery, because a later batch of this group was lost. */
  forgetEntries(): void {
    for (let index = this.baseIndex + 1; index <= this.lastIndex(); index++) {
      const slot = this.#slotAt(index);
      this.#release(slot);
      this.#slots.set(slot, missing, 0, 0);
    }
  }

  hasMissing(): boolean {
    for (let index = this.baseIndex + 1; index <= this.lastIndex(); index++) {
      if (this.#slots.address(this.#slotAt(index)) === missing) return true;
    }
    return false;
  }

  moveLastRecord(address: number): void {
    this.#host.table.moveLastRecord(this.lastRecordAddress, address);
    this.lastRecordAddress = address;
  }

  /** Calls `visit` for each entry whose address is in [start, end). */
  eachEntryIn(start: number, end: number, visit: (index: number, address: number) => void): void {
    for (let index = this.baseIndex + 1; index <= this.lastIndex(); index++) {
      const address = this.#slots.address(this.#slotAt(index));
      if (address >= start && address < end) visit(index, address);
    }
  }

  async #loadRun(run: readonly EntryLocation[]): Promise<void> {
    // The group may have changed while the previous run was being read.
    const current = run.filter((w) => this.entryAddress(w.index) === w.address);
    if (current.length === 0) return;
    const found = await readRun(current, this.#host.table);
    const entries: LogEntry[] = [];
    for (const { index, address, entry } of found) {
      if (entry === null && this.entryAddress(index) === address) {
        this.#host.onDamagedEntry(this, index);
        throw new RaftLogError('entryDamaged', `group ${this.groupId}: entry ${index} failed its checksum`);
      }
      if (entry === null) return;
      entries.push(entry);
    }
    const addresses = found.map((f) => f.address);
    this.#host.loaded.add(this.groupId, entries, addresses);
  }

  #slotAt(index: number): number {
    const at = this.#head + index - this.baseIndex - 1;
    return must(this.#blocks[Math.floor(at / blockSlots)], 'block') + (at % blockSlots);
  }

  #nextSlot(): number {
    const at = (this.#head + this.#count++) % blockSlots;
    if (at === 0) this.#addBlock();
    return must(this.#blocks.at(-1), 'last block') + at;
  }

  /** Most groups have one block, and an array literal uses a sixth of the memory of one grown by push(). */
  #addBlock(): void {
    const block = this.#slots.allocate();
    if (this.#blocks.length === 0) this.#blocks = [block];
    else this.#blocks.push(block);
  }

  /** Removes the entry in this slot from the live byte counts. */
  #release(slot: number): void {
    const address = this.#slots.address(slot);
    if (address === missing) return;
    const length = this.#slots.length(slot);
    this.#dataBytes -= length;
    this.#host.table.removeLive(address, length + entryHeaderBytes);
  }

  #dropFront(count: number): void {
    for (let n = 1; n <= count; n++) this.#release(this.#slotAt(this.baseIndex + n));
    this.#head += count;
    this.#count -= count;
    if (this.#head < blockSlots) return;
    for (const block of this.#blocks.splice(0, Math.floor(this.#head / blockSlots))) this.#slots.release(block);
    this.#head %= blockSlots;
  }
}

/** A group's part of the log, including records that are not yet durable. */
export type GroupLog = Readonly<
  Pick<
    SegmentedGroup,
    'hardState' | 'firstIndex' | 'lastIndex' | 'term' | 'entries' | 'load' | 'bytes' | 'lastIndexBefore'
  >
>;
