import { WireError } from './wire_error.js';

/**
 * A row is the encoding of an entry in the engine, in snapshots and in responses to clients. Integers are
 * big-endian.
 *
 *   layout u8 ‖ tag u8 ‖ revision u64 ‖ [expiresAtMs u64] ‖ value
 *
 * The layout byte is also the format version. It is 1 without an expiry and 2 with one.
 */
export interface DecodedRow {
  /** How the value is encoded (Mutation.tag in kv.proto). */
  readonly tag: number;
  /** The shard's hybrid logical clock when the value was written. It increases with each write to a key. */
  readonly revision: number;
  /** The expiry by the shard's clock, in milliseconds since the Unix epoch, or 0 for none. */
  readonly expiresAtMs: number;
  /** A view of the row. */
  readonly value: Buffer;
}

const goneLayout = 0;
const plainLayout = 1;
const expiringLayout = 2;
const revisionAt = 2;
const expiryAt = 10;
const plainHeadBytes = 10;
const expiringHeadBytes = 18;
const twoTo32 = 2 ** 32;

/** The maximum size of a row header. */
export const rowHeadBytesMax = expiringHeadBytes;

/** Reusable header buffers. */
const plainHead = Buffer.alloc(plainHeadBytes, plainLayout);
const expiringHead = Buffer.alloc(expiringHeadBytes, expiringLayout);

/** Returns a row header. The buffer is reused by the next call, so copy it immediately. */
export function rowHead(tag: number, revision: number, expiresAtMs: number): Buffer {
  const head = expiresAtMs === 0 ? plainHead : expiringHead;
  head[1] = tag;
  writeU64(head, revisionAt, revision);
  if (expiresAtMs !== 0) writeU64(head, expiryAt, expiresAtMs);
  return head;
}

/** @throws WireError on an unknown layout */
export function decodeRow(row: Buffer): DecodedRow {
  const headBytes = headBytesOf(row);
  return {
    tag: row[1] ?? 0,
    revision: readU64(row, revisionAt),
    expiresAtMs: expiresAtMsOf(row),
    value: row.subarray(headBytes),
  };
}

/** Why an entry was removed. */
export type Cause = 'delete' | 'expire';

/** Encodes the tombstone that replaces the row of a removed entry in watch results. It is never stored. */
export function encodeTombstone(cause: Cause, revision: number): Buffer {
  const mark = Buffer.alloc(plainHeadBytes, goneLayout);
  mark[1] = cause === 'expire' ? 1 : 0;
  writeU64(mark, revisionAt, revision);
  return mark;
}

/** Returns why the entry was removed, or null if the row is not a tombstone. */
export function readTombstoneCause(row: Buffer): Cause | null {
  if (row[0] !== goneLayout) return null;
  return row[1] === 1 ? 'expire' : 'delete';
}

/** Returns the revision of a row, a row header or a tombstone. @throws WireError */
export function revisionOf(row: Buffer): number {
  if (row.length < plainHeadBytes) throw new WireError('a row is shorter than its header');
  return readU64(row, revisionAt);
}

/** The row without its value. */
export function rowHeadOf(row: Buffer): Buffer {
  return row.subarray(0, headBytesOf(row));
}

export function mayExpire(row: Buffer): boolean {
  return row[0] === expiringLayout;
}

/** Whether a row has expired by a clock in microseconds. */
export function isExpired(row: Buffer, clockUs: number): boolean {
  return mayExpire(row) && readU64(row, expiryAt) * 1000 <= clockUs;
}

/** Returns 0 if the row has no expiry. */
export function expiresAtMsOf(row: Buffer): number {
  return mayExpire(row) ? readU64(row, expiryAt) : 0;
}

function headBytesOf(row: Buffer): number {
  const headBytes = row[0] === plainLayout ? plainHeadBytes : row[0] === expiringLayout ? expiringHeadBytes : 0;
  if (headBytes === 0 || row.length < headBytes) throw new WireError(`a row of unknown layout ${row[0] ?? 'none'}`);
  return headBytes;
}

function writeU64(out: Buffer, at: number, value: number): void {
  const high = Math.floor(value / twoTo32);
  out.writeUInt32BE(high, at);
  out.writeUInt32BE(value - high * twoTo32, at + 4);
}

function readU64(from: Buffer, at: number): number {
  return from.readUInt32BE(at) * twoTo32 + from.readUInt32BE(at + 4);
}

/** A revision as text that sorts as the number does: 20 hex digits. */
export function revisionText(revision: number): string {
  return revision.toString(16).padStart(20, '0');
}

/** Parses a revision. Returns null if the text is invalid. */
export function revisionOfText(text: string): number | null {
  const revision = /^[0-9a-f]{20}$/.test(text) ? Number.parseInt(text, 16) : NaN;
  return Number.isSafeInteger(revision) ? revision : null;
}
