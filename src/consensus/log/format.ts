import { crc32 } from 'node:zlib';
import { smallInteger } from '../../base/small_integer.js';
import { decodeTable } from './record_codec.js';

/**
 * The on-disk format. Integers are little-endian, and u64 fields hold numbers below 2^53.
 *
 *   segment   header ‖ copy of the header at 512 ‖ frames from 1024 on ‖ zeros or stale bytes if recycled
 *   frame     frame header (40) ‖ records ‖ padding ‖ table ‖ footer (16); aligned to 8 bytes
 *
 * The table lists the groups that have records in the frame, and is read only if the frame is corrupt. The
 * footer comes last so that it can be located from the next frame. It holds the frame's length, which lets
 * recovery walk backwards through a corrupt region.
 *
 * Every frame checksum is seeded with the log id and the segment number, so neither stale bytes in a recycled
 * file nor a value stored by a client can be mistaken for a frame.
 *
 * The version also covers the entry payloads: version 1 entries had no timestamp (entry_codec.ts).
 */
export const formatVersion = 2;
export const segmentHeaderBytes = 64;
export const headerCopyOffset = 512;
export const framesOffset = 1024;
export const frameHeaderBytes = 40;
export const frameFooterBytes = 16;
export const frameAlignBytes = 8;
/** The maximum size of a frame, excluding its records and table. */
export const frameOverheadBytes = frameHeaderBytes + frameFooterBytes + frameAlignBytes - 1;
/** The size of a frame without records or table. Each segment reserves this much for its seal. */
export const emptyFrameBytes = frameHeaderBytes + frameFooterBytes;

const segmentMagic = Buffer.from('SKRYRLOG', 'latin1');
const identityMagic = Buffer.from('SKRYRLID', 'latin1');
const frameMagic = 0x52464b53;
export const frameMagicBytes = Buffer.from('SKFR', 'latin1');

/** A `batch` holds records, a `seal` ends a segment, and a `close` mark records a clean shutdown. */
export const LogFrameKind = Object.freeze({ batch: 0, seal: 1, close: 2 } as const);
export type LogFrameKind = (typeof LogFrameKind)[keyof typeof LogFrameKind];

export interface SegmentHeader {
  /** 64 random bits that distinguish this log from all others. */
  readonly logId: Buffer;
  readonly sequence: number;
  /** The address of the segment's first byte. Addresses continue across segments and are never reused. */
  readonly base: number;
  readonly sizeBytes: number;
}

export interface FrameHeader {
  /** Batches are numbered consecutively. A seal or close mark has the number of the next batch. */
  readonly sequence: number;
  /** Number of the oldest segment that the log still needs. */
  readonly firstSegment: number;
  readonly kind: LogFrameKind;
  readonly recordsBytes: number;
  readonly tableBytes: number;
  readonly recordsCrc: number;
}

export function putU64(b: Buffer, at: number, value: number): void {
  b.writeUInt32LE(value >>> 0, at);
  b.writeUInt32LE(Math.floor(value / 2 ** 32), at + 4);
}

export function getU64(b: Buffer, at: number): number {
  return smallInteger(b.readUInt32LE(at) + b.readUInt32LE(at + 4) * 2 ** 32);
}

/** Encodes the identity file, which proves that a log existed and holds the id that its segments must have. */
export function encodeIdentity(id: Buffer): Buffer {
  const b = Buffer.alloc(24);
  identityMagic.copy(b, 0);
  b.writeUInt32LE(formatVersion, 8);
  id.copy(b, 12);
  b.writeUInt32LE(crc32(b.subarray(0, 20), 0), 20);
  return b;
}

export function decodeIdentity(b: Buffer): { version: number; id: Buffer } | null {
  if (b.length < 24 || !b.subarray(0, 8).equals(identityMagic)) return null;
  if (b.readUInt32LE(20) !== crc32(b.subarray(0, 20), 0)) return null;
  return { version: b.readUInt32LE(8), id: b.subarray(12, 20) };
}

export function encodeSegmentHeader(h: SegmentHeader): Buffer {
  const b = Buffer.alloc(segmentHeaderBytes);
  segmentMagic.copy(b, 0);
  b.writeUInt32LE(formatVersion, 8);
  h.logId.copy(b, 16);
  putU64(b, 24, h.sequence);
  putU64(b, 32, h.base);
  putU64(b, 40, h.sizeBytes);
  b.writeUInt32LE(crc32(b.subarray(0, 60), 0), 60);
  return b;
}

/** Decodes the header at the start of `b`, or returns null if it is corrupt. */
export function decodeSegmentHeader(b: Buffer): { version: number; header: SegmentHeader } | null {
  if (b.length < segmentHeaderBytes || !b.subarray(0, 8).equals(segmentMagic)) return null;
  if (b.readUInt32LE(60) !== crc32(b.subarray(0, 60), 0)) return null;
  return {
    version: b.readUInt32LE(8),
    header: {
      logId: b.subarray(16, 24),
      sequence: getU64(b, 24),
      base: getU64(b, 32),
      sizeBytes: getU64(b, 40),
    },
  };
}

/** The seed of every checksum in a segment. */
export function segmentSeed(logId: Buffer, sequence: number): number {
  const b = Buffer.alloc(16);
  logId.copy(b, 0);
  putU64(b, 8, sequence);
  return crc32(b, formatVersion);
}

export function frameBytes(recordsBytes: number, tableBytes: number): number {
  const bytes = frameHeaderBytes + recordsBytes + tableBytes + frameFooterBytes;
  return Math.ceil(bytes / frameAlignBytes) * frameAlignBytes;
}

export function encodeFrameHeader(b: Buffer, h: FrameHeader, seed: number): void {
  b.writeUInt32LE(frameMagic, 0);
  putU64(b, 8, h.sequence);
  putU64(b, 16, h.firstSegment);
  b.writeUInt32LE(h.recordsBytes, 24);
  b.writeUInt32LE(h.tableBytes, 28);
  b.writeUInt32LE(h.recordsCrc, 32);
  b.writeUInt32LE(h.kind, 36);
  b.writeUInt32LE(crc32(b.subarray(8, frameHeaderBytes), seed), 4);
}

/** Decodes the frame header at `at`, or returns null if there is no valid header there. */
export function decodeFrameHeader(b: Buffer, at: number, seed: number): FrameHeader | null {
  if (at + frameHeaderBytes > b.length || b.readUInt32LE(at) !== frameMagic) return null;
  if (b.readUInt32LE(at + 4) !== crc32(b.subarray(at + 8, at + frameHeaderBytes), seed)) return null;
  const kind = b.readUInt32LE(at + 36);
  if (kind !== LogFrameKind.batch && kind !== LogFrameKind.seal && kind !== LogFrameKind.close) return null;
  return {
    sequence: getU64(b, at + 8),
    firstSegment: getU64(b, at + 16),
    kind,
    recordsBytes: b.readUInt32LE(at + 24),
    tableBytes: b.readUInt32LE(at + 28),
    recordsCrc: b.readUInt32LE(at + 32),
  };
}

function footerSeed(seed: number, sequence: number): number {
  return (seed ^ Math.imul(sequence | 0, 0x9e3779b1)) >>> 0;
}

/** Writes the header and footer of a frame whose records and table are already in place. */
export function encodeFrame(frame: Buffer, header: FrameHeader, seed: number): void {
  encodeFrameHeader(frame, header, seed);
  const { sequence, tableBytes } = header;
  const at = frame.length - frameFooterBytes;
  frame.writeUInt32LE(frame.length, at);
  frame.writeUInt32LE(tableBytes, at + 4);
  frame.writeUInt32LE(sequence >>> 0, at + 8);
  frame.writeUInt32LE(crc32(frame.subarray(at - tableBytes, at + 12), footerSeed(seed, sequence)), at + 12);
}

/**
 * Returns the length and groups of the frame that ends at `end`, or null if its footer is not valid for this
 * sequence number.
 */
export function decodeFrameFooter(
  b: Buffer,
  end: number,
  sequence: number,
  seed: number,
): { totalBytes: number; groupIds: number[] } | null {
  const at = end - frameFooterBytes;
  if (at < 0 || end > b.length) return null;
  const totalBytes = b.readUInt32LE(at);
  const tableBytes = b.readUInt32LE(at + 4);
  if (totalBytes > end || totalBytes < frameBytes(0, tableBytes)) return null;
  const crc = crc32(b.subarray(at - tableBytes, at + 12), footerSeed(seed, sequence));
  if (crc !== b.readUInt32LE(at + 12)) return null;
  return { totalBytes, groupIds: decodeTable(b.subarray(at - tableBytes, at)) };
}

/**
 * Returns a file name such as `000000000007.log` for segment 7. A `.spare` file is waiting for reuse, and a
 * `.new` file is being preallocated.
 */
export function segmentName(sequence: number, kind: 'log' | 'spare' | 'new'): string {
  return `${String(sequence).padStart(12, '0')}.${kind}`;
}

export function parseSegmentName(name: string): { sequence: number; kind: 'log' | 'spare' | 'new' } | null {
  const [, digits, kind] = /^(\d{12,16})\.(\w+)$/.exec(name) ?? [];
  if (kind !== 'log' && kind !== 'spare' && kind !== 'new') return null;
  return { sequence: Number(digits), kind };
}

export const identityName = 'identity';
