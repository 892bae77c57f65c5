import { crc32 } from 'node:zlib';
import { must } from '../../../base/assert.js';
import type { Disk, DiskFile } from '../../../base/disk.js';
import type { Logger } from '../../../base/logger.js';
import { emptyBuffer } from '../../../raft/message.js';
import {
  decodeFrameFooter,
  decodeFrameHeader,
  decodeIdentity,
  decodeSegmentHeader,
  formatVersion,
  frameAlignBytes,
  frameBytes,
  type FrameHeader,
  frameHeaderBytes,
  frameMagicBytes,
  framesOffset,
  headerCopyOffset,
  identityName,
  LogFrameKind,
  parseSegmentName,
  type SegmentHeader,
  segmentHeaderBytes,
  segmentName,
  segmentSeed,
} from '../format.js';
import { RaftLogError } from '../log_error.js';
import type { EntryAccess } from '../segmented_group.js';
import { Segment } from '../segments/segment.js';
import { Replay } from './replay.js';

/** Scans an existing log without modifying it. */

/** The part of a disk that is needed to read a log's directory. */
export type LogSource = Pick<Disk, 'open' | 'list'>;

/**
 * Returns the log id, or null if the identity file is corrupt.
 * @throws RaftLogError formatVersion
 */
async function readIdentity(source: LogSource, directory: string): Promise<Buffer | null> {
  const file = await source.open(`${directory}/${identityName}`, { create: false });
  const bytes = await file.read(0, 64);
  await file.close();
  const identity = decodeIdentity(bytes);
  if (identity === null) return null;
  checkVersion(identity.version, identityName);
  return identity.id;
}

function checkVersion(version: number, name: string): void {
  if (version === formatVersion) return;
  throw new RaftLogError(
    'formatVersion',
    `${name} has format ${version}; this version of Skerry reads ${formatVersion}`,
  );
}

/**
 * Opens the log's segments and validates their headers. All segments must have the id from the identity file
 * or, if that is unavailable, the id of the first segment. `names` must be sorted, as by Disk.list().
 * @throws RaftLogError segmentForeign, segmentHeaderDamaged, formatVersion
 */
export async function openSegments(source: LogSource, directory: string, names: readonly string[]) {
  /** An identity file proves that the directory held a log. */
  const hasIdentity = names.includes(identityName);
  const identity = hasIdentity ? await readIdentity(source, directory) : null;
  const segments: Segment[] = [];
  const files: DiskFile[] = [];
  let logId = identity;
  try {
    for (const name of names) {
      const parsed = parseSegmentName(name);
      if (parsed?.kind !== 'log') continue;
      const file = await source.open(`${directory}/${name}`, { create: false });
      files.push(file);
      const { logId: foundId, sequence, base, sizeBytes } = await readHeader(file, name);
      logId ??= foundId;
      const belongs = name === segmentName(sequence, 'log') && foundId.equals(logId);
      const follows = base >= (segments.at(-1)?.end ?? 0);
      if (!belongs || !follows || (await file.size()) !== sizeBytes) {
        throw new RaftLogError(
          'segmentForeign',
          `${name} is not segment ${parsed.sequence} of this log: ` +
            'it was renamed or truncated, or belongs to another log',
        );
      }
      const segment = new Segment(sequence, base, sizeBytes, segmentSeed(logId, sequence));
      segment.file = file;
      segments.push(segment);
    }
    return { hasIdentity, identityGood: identity !== null, logId, segments };
  } catch (error) {
    for (const file of files) await file.close();
    throw error;
  }
}

async function readHeader(file: DiskFile, name: string): Promise<SegmentHeader> {
  const bytes = await file.read(0, headerCopyOffset + segmentHeaderBytes);
  const decoded = decodeSegmentHeader(bytes) ?? decodeSegmentHeader(bytes.subarray(headerCopyOffset));
  if (decoded === null)
    throw new RaftLogError('segmentHeaderDamaged', `both copies of the header of ${name} are corrupt`);
  checkVersion(decoded.version, name);
  return decoded.header;
}

/** A log as found in its segments, before any repair. */
export interface ScannedLog {
  readonly replay: Replay;
  /** One scan per segment. */
  readonly scans: readonly SegmentScan[];
  /** The scan of the segment in which the log ends. Later segments are preallocated and empty. */
  readonly tail: SegmentScan;
  /** The number of the first segment after the last gap in the numbering, or of the first segment. */
  readonly firstAfterGap: number;
}

/** Replays the segments (at least one) and adds them to the host's table. Changes nothing on disk. */
export async function scanLog(segments: readonly Segment[], host: EntryAccess, logger: Logger): Promise<ScannedLog> {
  const first = must(segments[0], 'first segment');
  const replay = new Replay(host, logger, first.sequence === 1 ? 1 : 0);
  for (const segment of segments) host.table.push(segment);
  const scans: SegmentScan[] = [];
  let tail: SegmentScan | null = null;
  let firstAfterGap = first.sequence;
  // Use two alternating buffers, so that each segment is read while the previous one is replayed.
  let [free, busy] = [emptyBuffer, emptyBuffer];
  const read = (segment: Segment): Promise<Buffer> => {
    const into = free.length >= segment.sizeBytes ? free : Buffer.allocUnsafeSlow(segment.sizeBytes);
    [free, busy] = [busy, into];
    return segment.read(segment.base, segment.sizeBytes, into);
  };
  let reading = read(first);
  for (const [i, segment] of segments.entries()) {
    const bytes = await reading;
    const next = segments[i + 1];
    if (next !== undefined) reading = read(next);
    const previous = segments[i - 1];
    if (previous !== undefined && segment.sequence !== previous.sequence + 1) {
      // Allowed only when the log needs nothing before the gap; describeMissing checks that.
      firstAfterGap = segment.sequence;
      replay.forgetAll();
    }
    const scan = scanSegment(segment, bytes, replay);
    scans.push(scan);
    if (tail === null || scan.end > framesOffset || tail.sealed) tail = scan;
  }
  return { replay, scans, tail: must(tail, 'end of the log'), firstAfterGap };
}

/** Describes the missing segments, or returns null if the log is complete. */
export function describeMissing({ replay, tail, firstAfterGap }: ScannedLog): string | null {
  if (replay.firstSegment < firstAfterGap) {
    return `segments ${replay.firstSegment} to ${firstAfterGap - 1} are needed, but not all of them exist`;
  }
  if (tail.sealed) return `segment ${tail.segment.sequence + 1} is missing: the previous segment is sealed`;
  return null;
}

export type SegmentScan = ReturnType<typeof scanSegment>;

/**
 * Replays all frames of a segment (INV-25). An invalid frame is corruption if a valid frame with a higher
 * number follows it in this or a later segment. Otherwise it is a torn tail, which ends the log.
 */
export function scanSegment(segment: Segment, bytes: Buffer, replay: Replay) {
  let at = framesOffset;
  let batches = 0;
  let firstBatch = 0;
  let lastBatch = 0;
  let kind: LogFrameKind = LogFrameKind.batch;
  while (kind !== LogFrameKind.seal) {
    const header = readValidFrame(segment, bytes, at, replay.nextSequence);
    if (header === null) {
      const next = findFrame(segment, bytes, at + frameAlignBytes, replay.nextSequence);
      if (next === -1) break;
      recordLossBetween(segment, bytes, at, next, replay);
      at = next;
      continue;
    }
    if (replay.nextSequence !== 0 && header.sequence > replay.nextSequence) replay.lose(null, segment, at);
    replayFrame(segment, bytes, at, header, replay);
    kind = header.kind;
    at += frameLength(header);
    if (kind !== LogFrameKind.batch) continue;
    batches++;
    lastBatch = header.sequence;
    if (batches === 1) firstBatch = lastBatch;
  }
  const torn = kind === LogFrameKind.seal ? null : headerAt(segment, bytes, at, replay.nextSequence);
  return {
    segment,
    /** The number of valid batches, and the sequence numbers of the first and last (0 if there are none). */
    batches,
    firstBatch,
    lastBatch,
    /** The offset at which the last valid frame ends. */
    end: at,
    /** Whether the last valid frame is a seal, in which case the next segment must exist. */
    sealed: kind === LogFrameKind.seal,
    /** Whether the last valid frame is a close mark. */
    closed: kind === LogFrameKind.close,
    /** The declared length of an invalid batch at `end`, or 0 if there is no frame header there. */
    tornBytes: torn === null ? 0 : frameLength(torn),
  };
}

function frameLength({ recordsBytes, tableBytes }: FrameHeader): number {
  return frameBytes(recordsBytes, tableBytes);
}

function replayFrame(segment: Segment, bytes: Buffer, at: number, header: FrameHeader, replay: Replay): void {
  replay.firstSegment = header.firstSegment;
  replay.nextSequence = header.sequence;
  if (header.kind !== LogFrameKind.batch) return;
  const total = frameLength(header);
  replay.nextSequence = header.sequence + 1;
  replay.lastBatch = { segment, offset: at, bytes: total };
  const start = at + frameHeaderBytes;
  const isComplete = replay.batch(bytes, start, start + header.recordsBytes, segment.base + start);
  // Undecodable records with a valid checksum come from a faulty or newer writer. The table lists the
  // affected groups.
  if (!isComplete)
    replay.lose(decodeFrameFooter(bytes, at + total, header.sequence, segment.seed)?.groupIds ?? null, segment, at);
}

/** Returns the header of the frame at `at` if its records are intact and its number is not stale. */
function readValidFrame(segment: Segment, bytes: Buffer, at: number, nextSequence: number): FrameHeader | null {
  const header = headerAt(segment, bytes, at, nextSequence);
  if (header === null) return null;
  const start = at + frameHeaderBytes;
  const crc = crc32(bytes.subarray(start, start + header.recordsBytes), segment.seed);
  return crc === header.recordsCrc ? header : null;
}

function headerAt(segment: Segment, bytes: Buffer, at: number, nextSequence: number): FrameHeader | null {
  const header = decodeFrameHeader(bytes, at, segment.seed);
  if (header === null || header.sequence < nextSequence) return null;
  return at + frameLength(header) <= bytes.length ? header : null;
}

/** Returns the offset of the first valid frame at or after `from`, or -1. */
function findFrame(segment: Segment, bytes: Buffer, from: number, nextSequence: number): number {
  let at = bytes.indexOf(frameMagicBytes, from);
  while (at !== -1 && (at % frameAlignBytes !== 0 || readValidFrame(segment, bytes, at, nextSequence) === null)) {
    at = bytes.indexOf(frameMagicBytes, at + 1);
  }
  return at;
}

/**
 * Reports the loss of the corrupt region before the valid frame at `next`. Finds the affected groups by
 * walking backwards through the footers.
 */
function recordLossBetween(segment: Segment, bytes: Buffer, from: number, next: number, replay: Replay): void {
  const expected = replay.nextSequence;
  const found = must(headerAt(segment, bytes, next, expected), 'header of a good frame').sequence;
  if (found === expected) return; // Only a close mark was corrupt, so no group lost data.
  let sequence = found;
  let end = next;
  const groupIds = new Set<number>();
  while (end > from) {
    // The previous frame is either the previous batch or a close mark with the same number.
    const mark = decodeFrameFooter(bytes, end, sequence, segment.seed);
    const footer = mark ?? decodeFrameFooter(bytes, end, sequence - 1, segment.seed);
    if (footer === null || footer.totalBytes > end - from) break;
    for (const id of footer.groupIds) groupIds.add(id);
    if (mark === null) sequence--;
    end -= footer.totalBytes;
  }
  const attributed = end === from && (expected === 0 || sequence === expected);
  replay.lose(attributed ? [...groupIds] : null, segment, from);
  replay.nextSequence = found;
}
