import pLimit from 'p-limit';
import { assert, must } from '../../base/assert.js';
import type { LogEntry, HardState } from '../../raft/message.js';
import type { EntriesUnavailable } from '../../raft/storage.js';
import { arenaBytesMax, loadEntriesMax, loadReadsMax, readBytesMax, readGapBytesMax } from './limits.js';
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

/** Reads one run, into `spare` if it fits. The entries' data are views into one buffer. */
export async function readRun(
  run: readonly EntryLocation[],
  table: SegmentTable,
  spare?: Buffer,
): Promise<FoundEntry[]> {
  const first = must(run[0], 'first entry of a run');
  const segment = must(table.find(first.address), 'segment of a wanted entry');
  const length = endAddress(must(run.at(-1), 'last entry of a run')) - first.address;
  const bytes = await segment.read(first.address, length, length <= (spare?.length ?? 0) ? spare : undefined);
  return run.map(({ group, index, address, length }) => {
    const entry = checkEntry(bytes, address - first.address, group.groupId, index, length);
    return { group, index, address, length, entry };
  });
}

function detach(found: FoundEntry): FoundEntry {
  const { entry } = found;
  return entry === null ? found : { ...found, entry: { ...entry, data: Buffer.from(entry.data) } };
}

function isCurrent({ group, index, address }: EntryLocation): boolean {
  return group.entryAddress(index) === address;
}

/** The state that all groups of a log share. */
export class EntryAccess {
  onDamagedEntry: (group: SegmentedGroup, index: number) => void = () => undefined;
  failure: () => Error | null = () => null;
  readonly slots = new SlotPool();
  /** Tracks the live bytes of each segment. */
  readonly table = new SegmentTable();
  readonly buffer: LogBuffer;
  readonly #limitReads = pLimit(loadReadsMax);
  readonly #spares: Buffer[] = [];

  constructor(cacheBytesMax: number) {
    this.buffer = new LogBuffer(cacheBytesMax, arenaBytesMax);
  }

  /** Returns an entry if it is in memory, otherwise null. */
  cachedEntry(index: number, address: number): LogEntry | null {
    const piece = this.buffer.find(address);
    return piece === null ? null : copyEntry(piece.buffer, address - piece.shift, index);
  }

  /**
   * Reads those entries of a run that are still at their addresses when its turn comes. They are copied, because most
   * of a run can belong to other groups.
   */
  loadRun(run: readonly EntryLocation[]): Promise<FoundEntry[]> {
    return this.#limitReads(async () => {
      const current = run.filter(isCurrent);
      if (current.length === 0 || this.failure() !== null) return [];
      const spare = this.#spares.pop() ?? Buffer.allocUnsafeSlow(readBytesMax);
      const copies = (await readRun(current, this.table, spare)).map(detach);
      this.#spares.push(spare);
      return copies;
    });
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
      const entry = this.#host.cachedEntry(index, this.#slots.address(slot));
      if (entry === null) return out.length > 0 ? out : 'pending';
      out.push(entry);
    }
    return out;
  }

  /**
   * Returns the first entries of [lo, hi) from memory or disk: at least one, and no more than fit into maxBytes.
   * @throws RaftLogError entriesGone, entryDamaged, failed, closed
   */
  async load(lo: number, hi: number, maxBytes: number): Promise<readonly LogEntry[]> {
    // A further round is needed only if the first entry was relocated or replaced during its read.
    for (;;) {
      const failure = this.#host.failure();
      if (failure !== null) throw failure;
      const cached = this.entries(lo, hi, maxBytes);
      if (typeof cached !== 'string') return cached;
      if (cached !== 'pending') throw new RaftLogError('entriesGone', `entries ${lo} to ${hi - 1} are not in the log`);
      const entries = await this.#read(lo, this.#locateUncached(lo, hi, maxBytes));
      if (entries.length > 0) return entries;
    }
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

  #locateUncached(lo: number, hi: number, maxBytes: number): EntryLocation[] {
    const locations: EntryLocation[] = [];
    let bytes = 0;
    for (let index = lo; index < Math.min(hi, lo + loadEntriesMax); index++) {
      const address = this.#slots.address(this.#slotAt(index));
      const length = this.dataLength(index);
      bytes += length;
      if (index > lo && (bytes > maxBytes || this.#host.buffer.find(address) !== null)) break;
      locations.push({ group: this, index, address, length });
    }
    return locations;
  }

  /** Returns the entries up to the first one that has moved meanwhile. */
  async #read(lo: number, locations: readonly EntryLocation[]): Promise<LogEntry[]> {
    const runs = await Promise.all(planReads(locations, this.#host.table).map((run) => this.#host.loadRun(run)));
    const entries: LogEntry[] = [];
    for (const found of runs.flat()) {
      const { index, entry } = found;
      if (index !== lo + entries.length || !isCurrent(found)) break;
      if (entry === null) {
        this.#host.onDamagedEntry(this, index);
        throw new RaftLogError('entryDamaged', `group ${this.groupId}: entry ${index} failed its checksum`);
      }
      entries.push(entry);
    }
    return entries;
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
    'hardState' | 'firstIndex' | 'lastIndex' | 'term' | 'entries' | 'load' | 'bytes' | 'dataLength' | 'lastIndexBefore'
  >
>;
