import { WireError } from './wire_error.js';

/**
 * A row: what a store keeps of an entry, in the engine, in snapshots and in answers to clients. Integers are
 * big-endian.
 *
 *   layout u8 ‖ tag u8 ‖ revision u64 ‖ [expiresAtMs u64] ‖ value
 *
 * The layout is the format's version, too: 1 without, 2 with an expiry.
 */
export interface DecodedRow {
  /** How the value is encoded (Mutation.tag in kv.proto). */
  readonly tag: number;
  /** Microseconds on the shard's clock at the write of the value. It grows with each write to a key. */
  readonly revision: number;
  /** Milliseconds since the Unix epoch, on the shard's clock; 0: it does not expire. */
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

/** The longest head. */
export const rowHeadBytesMax = expiringHeadBytes;

/** Heads that are copied at once and used again. */
const plainHead = Buffer.alloc(plainHeadBytes, plainLayout);
const expiringHead = Buffer.alloc(expiringHeadBytes, expiringLayout);

/** What stands before a value in its row. Valid until the next call: copy it at once. */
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

/** How a key lost its entry. */
export type Cause = 'delete' | 'expire';

/** Stands for the row of a key that has no entry any more, where changes are told. No store keeps it. */
export function encodeTombstone(cause: Cause, revision: number): Buffer {
  const mark = Buffer.alloc(plainHeadBytes, goneLayout);
  mark[1] = cause === 'expire' ? 1 : 0;
  writeU64(mark, revisionAt, revision);
  return mark;
}

/** Why a key has no entry any more; null: it has one, and this is its row. */
export function readTombstoneCause(row: Buffer): Cause | null {
  if (row[0] !== goneLayout) return null;
  return row[1] === 1 ? 'expire' : 'delete';
}

/** Of a row, of its head, or of a mark. @throws WireError */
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

/** 0: it does not expire. */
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

/** null: the text is no revision. */
export function revisionOfText(text: string): number | null {
  const revision = /^[0-9a-f]{20}$/.test(text) ? Number.parseInt(text, 16) : NaN;
  return Number.isSafeInteger(revision) ? revision : null;
}
