import { assert } from '../../base/assert.js';
import { continueCrc32 } from './crc32.js';
import type { LogEntry, EntryType, HardState } from '../../raft/message.js';
import type { LogBuffer } from './segments/log_buffer.js';

/**
 * Encodes and decodes the records of a frame. In addition to its entries, every record carries the complete
 * state of its group: hard state, base index and last index. A group's newest record therefore describes
 * everything except its older entries. This lets one rule replay appends, truncations, compactions, resets
 * and relocations, and lets recovery determine exactly which groups lost data to corruption.
 *
 *   record   flags u8 ‖ group ‖ [term ‖ vote ‖ commit] ‖ base ‖ base term ‖ last - base ‖ count
 *            ‖ [first - base] ‖ entries
 *   entry    crc u32 ‖ data length u32 ‖ type u8 ‖ term u64 ‖ data          (other numbers are varints)
 */
const RecordFlags = Object.freeze({ hardState: 1, dropped: 2, damaged: 4 } as const);
const knownFlags = RecordFlags.hardState | RecordFlags.dropped | RecordFlags.damaged;

export const entryHeaderBytes = 17;
const varintBytesMax = 8;
/** The maximum size of a record, excluding its entries. */
export const recordHeaderBytesMax = 1 + 9 * varintBytesMax;
/** The maximum number of bytes that one record adds to its frame's table. */
export const tableItemBytesMax = varintBytesMax;

/** A group's state as a record holds it. */
export interface GroupState {
  readonly groupId: number;
  readonly hardState: HardState | null;
  readonly baseIndex: number;
  readonly baseTerm: number;
  readonly damaged: boolean;
}

export function putVarint(b: Uint8Array, at: number, value: number): number {
  let v = value;
  while (v >= 0x80000000) {
    b[at++] = (v % 128) | 128;
    v = Math.floor(v / 128);
  }
  while (v >= 128) {
    b[at++] = (v & 127) | 128;
    v >>>= 7;
  }
  b[at++] = v;
  return at;
}

/**
 * Writes a record's header and returns its address. `first` is ignored if `count` is 0. As with the other put
 * functions, the caller must have reserved the space.
 */
export function putRecordHeader(
  out: LogBuffer,
  group: GroupState,
  lastIndex: number,
  first: number,
  count: number,
): number {
  const address = out.address;
  const b = out.buffer;
  let at = out.pos;
  const hs = group.hardState;
  b[at++] = (hs === null ? 0 : RecordFlags.hardState) | (group.damaged ? RecordFlags.damaged : 0);
  at = putVarint(b, at, group.groupId);
  if (hs !== null) {
    at = putVarint(b, at, hs.term);
    at = putVarint(b, at, hs.vote);
    at = putVarint(b, at, hs.commit);
  }
  at = putVarint(b, at, group.baseIndex);
  at = putVarint(b, at, group.baseTerm);
  at = putVarint(b, at, lastIndex - group.baseIndex);
  at = putVarint(b, at, count);
  if (count > 0) at = putVarint(b, at, first - group.baseIndex);
  out.pos = at;
  return address;
}

export function putDroppedRecord(out: LogBuffer, groupId: number): void {
  out.buffer[out.pos++] = RecordFlags.dropped;
  out.pos = putVarint(out.buffer, out.pos, groupId);
}

/**
 * Returns the seed of an entry's checksum, derived from its group, index and header fields. The checksum thus
 * also detects a corrupt header or an entry of another group or index, without a second pass.
 */
export function entrySeed(groupId: number, index: number, term: number, type: number, length: number): number {
  let h = Math.imul(groupId | 0, 0x9e3779b1) ^ Math.imul((groupId / 2 ** 32) | 0, 0x85ebca6b);
  h = Math.imul(h ^ (h >>> 15) ^ (index | 0), 0xc2b2ae35) ^ ((index / 2 ** 32) | 0);
  h = Math.imul(h ^ (h >>> 13) ^ (term | 0), 0x27d4eb2f) ^ ((term / 2 ** 32) | 0);
  h = Math.imul(h ^ (h >>> 16) ^ length, 0x165667b1) ^ type;
  return (h ^ (h >>> 15)) >>> 0;
}

/** Writes one entry; returns its address. */
export function putEntry(out: LogBuffer, groupId: number, entry: LogEntry): number {
  const data = entry.data;
  const length = data.length;
  const b = out.buffer;
  const at = out.pos;
  const address = out.address;
  const term = entry.term;
  b.writeUInt32LE(continueCrc32(data, entrySeed(groupId, entry.index, term, entry.type, length)), at);
  b.writeUInt32LE(length, at + 4);
  b[at + 8] = entry.type;
  b.writeUInt32LE(term >>> 0, at + 9);
  b.writeUInt32LE(Math.floor(term / 2 ** 32), at + 13);
  b.set(data, at + entryHeaderBytes);
  out.pos = at + entryHeaderBytes + length;
  return address;
}

/** Like readUInt32LE, without its checks: for loops over millions of entries that have checked the bounds. */
function u32(b: Buffer, at: number): number {
  return ((b[at] ?? 0) | ((b[at + 1] ?? 0) << 8) | ((b[at + 2] ?? 0) << 16) | ((b[at + 3] ?? 0) << 24)) >>> 0;
}

function termAt(b: Buffer, at: number): number {
  const high = u32(b, at + 13);
  // Always computing the sum would give a double, which V8 boxes wherever it is passed on.
  return high === 0 ? u32(b, at + 9) : u32(b, at + 9) + high * 2 ** 32;
}

function toEntryType(value: number): EntryType | null {
  return value === 0 || value === 1 || value === 2 ? value : null;
}

/** Returns a copy of the entry at `at` without verifying it. Use it only for bytes this process wrote. */
export function copyEntry(b: Buffer, at: number, index: number): LogEntry {
  const type = toEntryType(b[at + 8] ?? -1);
  assert(type !== null, 'entry type in memory is valid');
  const length = u32(b, at + 4);
  const start = at + entryHeaderBytes;
  const data = Buffer.allocUnsafe(length);
  b.copy(data, 0, start, start + length);
  return { term: termAt(b, at), index, type, data };
}

/** Verifies and returns the entry at `at`, or null on a mismatch. Its data is a view into `b`. */
export function checkEntry(b: Buffer, at: number, groupId: number, index: number, length: number): LogEntry | null {
  if (at < 0 || at + entryHeaderBytes + length > b.length || b.readUInt32LE(at + 4) !== length) return null;
  const type = toEntryType(b[at + 8] ?? -1);
  if (type === null) return null;
  const start = at + entryHeaderBytes;
  const entry: LogEntry = { term: termAt(b, at), index, type, data: b.subarray(start, start + length) };
  const crc = continueCrc32(entry.data, entrySeed(groupId, index, entry.term, type, length));
  const stored = b.readUInt32LE(at);
  // A stored log may have 0 for an empty entry (see continueCrc32). Zeroed bytes have no term.
  return stored === crc || (stored === 0 && length === 0 && entry.term > 0) ? entry : null;
}

/** Receives the content of a frame's records, in order. */
export interface RecordSink {
  dropped(groupId: number): void;
  /** Starts a record at buffer offset `position`. It is followed by `record.count` calls to entry(). */
  state(record: DecodedState, position: number): void;
  entry(index: number, term: number, length: number, position: number): void;
}

/** A decoded record header. The object is reused for each record, so the sink must not keep it. */
export class DecodedState {
  groupId = 0;
  /** If false, `term`, `vote` and `commit` are meaningless. */
  hasHardState = false;
  term = 0;
  vote = 0;
  commit = 0;
  baseIndex = 0;
  baseTerm = 0;
  lastIndex = 0;
  damaged = false;
  /** The index of the record's first entry. It is meaningless if `count` is 0. */
  first = 0;
  count = 0;
}

class RecordReader {
  at: number;
  readonly b: Buffer;
  readonly end: number;

  constructor(b: Buffer, start: number, end: number) {
    this.b = b;
    this.at = start;
    this.end = end;
  }

  byte(): number {
    return this.at < this.end ? (this.b[this.at++] ?? -1) : -1;
  }

  /** Reads the next varint. Returns -1 if it is truncated, too long, or above 2^53 - 1. */
  varint(): number {
    const { at, b } = this;
    // Nearly all take one or two bytes.
    if (at + 1 < this.end) {
      const first = b[at] ?? 255;
      if (first < 128) {
        this.at = at + 1;
        return first;
      }
      const second = b[at + 1] ?? 255;
      if (second < 128) {
        this.at = at + 2;
        return (first & 127) | (second << 7);
      }
    }
    return this.#longVarint();
  }

  #longVarint(): number {
    let value = 0;
    let scale = 1;
    for (let i = 0; i < varintBytesMax; i++) {
      const byte = this.byte();
      if (byte < 0) return -1;
      value += (byte & 127) * scale;
      if (byte < 128) return value <= Number.MAX_SAFE_INTEGER ? value : -1;
      scale *= 128;
    }
    return -1;
  }
}

/** Decodes a record's header into `out`. Returns false if it is malformed. */
function decodeState(r: RecordReader, flags: number, out: DecodedState): boolean {
  out.groupId = r.varint();
  out.hasHardState = (flags & RecordFlags.hardState) !== 0;
  if (out.hasHardState) {
    out.term = r.varint();
    out.vote = r.varint();
    out.commit = r.varint();
    if (out.term < 0 || out.vote < 0 || out.commit < 0) return false;
  }
  out.baseIndex = r.varint();
  out.baseTerm = r.varint();
  const length = r.varint();
  out.count = r.varint();
  if (out.groupId < 0 || out.baseIndex < 0 || out.baseTerm < 0 || length < 0 || out.count < 0) return false;
  const offset = out.count > 0 ? r.varint() : 1;
  if (offset < 1 || (out.count > 0 && offset + out.count - 1 > length)) return false;
  out.lastIndex = out.baseIndex + length;
  out.damaged = (flags & RecordFlags.damaged) !== 0;
  out.first = out.baseIndex + offset;
  return true;
}

function decodeEntries(r: RecordReader, state: DecodedState, sink: RecordSink): boolean {
  for (let i = 0; i < state.count; i++) {
    if (r.at + entryHeaderBytes > r.end) return false;
    const { at, b } = r;
    const length = u32(b, at + 4);
    if (length > r.end - at - entryHeaderBytes || toEntryType(b[at + 8] ?? -1) === null) return false;
    sink.entry(state.first + i, termAt(b, at), length, at);
    r.at = at + entryHeaderBytes + length;
  }
  return true;
}

/** Decodes b[start, end) into the sink. Stops and returns false at the first malformed record. */
export function decodeRecords(b: Buffer, start: number, end: number, sink: RecordSink): boolean {
  const r = new RecordReader(b, start, end);
  const state = new DecodedState();
  while (r.at < r.end) {
    const position = r.at;
    const flags = r.byte();
    if ((flags & ~knownFlags) !== 0) return false;
    if (flags & RecordFlags.dropped) {
      const groupId = r.varint();
      if (groupId < 0) return false;
      sink.dropped(groupId);
      continue;
    }
    if (!decodeState(r, flags, state)) return false;
    sink.state(state, position);
    if (!decodeEntries(r, state, sink)) return false;
  }
  return true;
}

/** Decodes the group ids in a frame's table, whose checksum the caller has verified. */
export function decodeTable(table: Buffer): number[] {
  const ids: number[] = [];
  const r = new RecordReader(table, 0, table.length);
  while (r.at < r.end) {
    const id = r.varint();
    if (id < 0) break;
    ids.push(id);
  }
  return ids;
}
