import { readU64, writeU64 } from '../../base/uint64.js';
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

const tombstoneLayout = 0;
const plainLayout = 1;
const expiringLayout = 2;
const revisionOffset = 2;
const expiryOffset = 10;
const plainHeaderBytes = 10;
const expiringHeaderBytes = 18;
const twoTo32 = 2 ** 32;

/** The maximum size of a row header. */
export const rowHeaderBytesMax = expiringHeaderBytes;

/** Reusable header buffers. */
const plainHeader = Buffer.alloc(plainHeaderBytes, plainLayout);
const expiringHeader = Buffer.alloc(expiringHeaderBytes, expiringLayout);

/** Returns a row header. The buffer is reused by the next call, so copy it immediately. */
export function encodeRowHeader(tag: number, revision: number, expiresAtMs: number): Buffer {
  const head = expiresAtMs === 0 ? plainHeader : expiringHeader;
  head[1] = tag;
  writeU64(head, revisionOffset, revision);
  if (expiresAtMs !== 0) writeU64(head, expiryOffset, expiresAtMs);
  return head;
}

/** @throws WireError on an unknown layout */
export function decodeRow(row: Buffer): DecodedRow {
  const headBytes = headerLength(row);
  return {
    tag: row[1] ?? 0,
    revision: readU64(row, revisionOffset),
    expiresAtMs: readExpiresAtMs(row),
    value: row.subarray(headBytes),
  };
}

/** Like decodeRow(), but saves the view: `value` is the whole row, and the value starts at `valueAt`. */
export function decodeRowInPlace(row: Buffer): DecodedRow & { readonly valueAt: number } {
  const valueAt = headerLength(row);
  const revision = readU64(row, revisionOffset);
  return { tag: row[1] ?? 0, revision, expiresAtMs: readExpiresAtMs(row), value: row, valueAt };
}

/** Why an entry was removed. */
export type Cause = 'delete' | 'expire';

/** Encodes the tombstone that replaces the row of a removed entry in watch results. It is never stored. */
export function encodeTombstone(cause: Cause, revision: number): Buffer {
  const tombstone = Buffer.alloc(plainHeaderBytes, tombstoneLayout);
  tombstone[1] = cause === 'expire' ? 1 : 0;
  writeU64(tombstone, revisionOffset, revision);
  return tombstone;
}

/** The tombstone of a write that had expired when it was applied. Older clients ignore its last byte. */
export function encodeExpiredWrite(revision: number): Buffer {
  return Buffer.concat([encodeTombstone('expire', revision), Buffer.of(1)]);
}

/** Whether a change only removes the row of an entry that had expired earlier. */
export function isExpirySweep(row: Buffer): boolean {
  return readTombstoneCause(row) === 'expire' && row.length === plainHeaderBytes;
}

/** Returns why the entry was removed, or null if the row is not a tombstone. */
export function readTombstoneCause(row: Buffer): Cause | null {
  if (row[0] !== tombstoneLayout) return null;
  return row[1] === 1 ? 'expire' : 'delete';
}

/** Returns the revision of a row, a row header or a tombstone. @throws WireError */
export function readRevision(row: Buffer): number {
  if (row.length < plainHeaderBytes) throw new WireError('a row is shorter than its header');
  return readU64(row, revisionOffset);
}

/** The row without its value. */
export function sliceRowHeader(row: Buffer): Buffer {
  return row.subarray(0, headerLength(row));
}

export function mayExpire(row: Buffer): boolean {
  return row[0] === expiringLayout;
}

/** Whether a row has expired by a clock in microseconds. */
export function isExpired(row: Buffer, clockUs: number): boolean {
  return mayExpire(row) && readU64(row, expiryOffset) * 1000 <= clockUs;
}

/** Returns 0 if the row has no expiry. */
export function readExpiresAtMs(row: Buffer): number {
  return mayExpire(row) ? readU64(row, expiryOffset) : 0;
}

function headerLength(row: Buffer): number {
  const headBytes = row[0] === plainLayout ? plainHeaderBytes : row[0] === expiringLayout ? expiringHeaderBytes : 0;
  if (headBytes === 0 || row.length < headBytes) throw new WireError(`a row of unknown layout ${row[0] ?? 'none'}`);
  return headBytes;
}

const hexDigitCodes = Buffer.from('0123456789abcdef', 'latin1');

/** Returns the character code of the hex digit that begins at a bit position. */
function hexDigit(bits: number, position: number): number {
  return hexDigitCodes[(bits >>> position) & 0xf] ?? 0;
}

/**
 * Formats a revision as 20 hex digits, which sort as the number does. Every typed read and write calls it,
 * and toString(16) is slow for numbers of more than 32 bits.
 */
export function revisionText(revision: number): string {
  const high = Math.floor(revision / twoTo32);
  const low = revision - high * twoTo32;
  const zero = hexDigit(0, 0);
  // prettier-ignore
  return String.fromCharCode(
    zero, zero, zero, zero, zero, zero, hexDigit(high, 20), hexDigit(high, 16),
    hexDigit(high, 12), hexDigit(high, 8), hexDigit(high, 4), hexDigit(high, 0),
    hexDigit(low, 28), hexDigit(low, 24), hexDigit(low, 20), hexDigit(low, 16),
    hexDigit(low, 12), hexDigit(low, 8), hexDigit(low, 4), hexDigit(low, 0),
  );
}

/** Parses a revision. Returns null if the text is invalid. */
export function parseRevision(text: string): number | null {
  const revision = /^[0-9a-f]{20}$/.test(text) ? Number.parseInt(text, 16) : NaN;
  return Number.isSafeInteger(revision) ? revision : null;
}
