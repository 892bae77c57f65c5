import { messageFormatVersion as formatVersion, messageOffsets as offsets } from '../../../net/wire/client_rows.js';
import { SkerryError } from '../../errors.js';

/** A message of a native queue, with its value still encoded. */
export interface StoredMessage {
  readonly failures: number;
  /** In milliseconds since the Unix epoch. */
  readonly enqueuedAtMs: number;
  /** The error message of the last failed attempt, or an empty string. */
  readonly lastError: string;
  /** The tag of the value's codec. */
  readonly tag: number;
  readonly value: Buffer;
}

/**
 * The stored format, with big-endian integers:
 *
 *     1 as u8 | leased u8 | tag u8 | failures u32 | enqueued at u48 | error length u16 | error | value
 */
const timeBytes = 6;

export function encodeMessage(message: StoredMessage, isLeased: boolean): Buffer {
  const error = Buffer.from(message.lastError, 'utf8');
  const header = Buffer.alloc(offsets.error);
  header.writeUInt8(formatVersion, 0);
  header.writeUInt8(isLeased ? 1 : 0, offsets.leased);
  header.writeUInt8(message.tag, offsets.tag);
  header.writeUInt32BE(message.failures, offsets.failures);
  writeEnqueuedAt(header, message.enqueuedAtMs);
  header.writeUInt16BE(error.length, offsets.errorLength);
  return Buffer.concat([header, error, message.value]);
}

/** @throws SkerryError UNREADABLE */
export function decodeMessage(bytes: Buffer): { readonly message: StoredMessage; readonly isLeased: boolean } {
  if (bytes.length < offsets.error || bytes[0] !== formatVersion) {
    throw new SkerryError('UNREADABLE', 'the queue has a message in an unknown format: upgrade this client');
  }
  const valueOffset = offsets.error + bytes.readUInt16BE(offsets.errorLength);
  const message = {
    failures: bytes.readUInt32BE(offsets.failures),
    enqueuedAtMs: bytes.readUIntBE(offsets.enqueuedAt, timeBytes),
    lastError: bytes.toString('utf8', offsets.error, valueOffset),
    tag: bytes.readUInt8(offsets.tag),
    value: bytes.subarray(valueOffset),
  };
  return { message, isLeased: bytes[offsets.leased] === 1 };
}

/** Sets the time of an encoded message. */
export function writeEnqueuedAt(encoded: Buffer, timeMs: number): void {
  encoded.writeUIntBE(Math.floor(timeMs), offsets.enqueuedAt, timeBytes);
}
