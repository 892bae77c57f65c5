import { createHash } from 'node:crypto';
import { findIdSeries, findSessionOwner } from '../../src/access/session_owner.js';
import { writeU64 } from '../../src/base/uint64.js';
import { retainBytes } from '../../src/base/retain_bytes.js';
import type { OwnerBytes, SessionStride } from '../../src/gen/skerry/v1/kv.js';
import { SessionArchive as ArchiveSummary, SessionRecord } from '../../src/gen/skerry/v1/kv.js';
import {
  archiveLocation,
  type ArchiveOrigin,
  archiveRange,
  readSessionId,
  type RowRange,
  sessionKey,
} from '../../src/storage/keys.js';
import { sessionArchiveBytesMax } from '../limits.js';
import type { ShardSpan } from './key_watermarks.js';
import { encodeSessionRecord, type ShardStateRow } from './replica_records.js';
import { emptyRecord } from './session_record.js';

/** The rows of summaries lie above those of sessions. Doubles of this size are 1,024 apart. */
const firstRowId = 2 ** 62;
const rowIdStep = 1_024;
const rowIdEnd = 2 ** 63;
/** The users whose bytes a summary counts. Each count is too low by at most this fraction of all bytes. */
const countedOwnersMax = 1_024;
const digestBytes = 16;

/** Reads the engine keys that a command has declared. */
export interface ArchiveReader {
  read(key: Buffer): Buffer | null;
}

/** The replica that applies a log entry, and the batch of that entry. */
export interface ArchiveWriter extends ArchiveReader, ArchiveOrigin {
  put(key: Buffer, value: Buffer): void;
  /** They tell the users apart. Without them, the bytes count for no user. */
  readonly strides: readonly SessionStride[] | null;
}

export const noArchiveReader: ArchiveReader = {
  read() {
    throw new Error('an archived session is needed where no rows were read');
  },
};

/**
 * The summary of one archive (session_archives.ts), which never changes. It is a row of the shard's state, and
 * all of the archive that a replica keeps in memory. The sessions are rows of the engine, below `location`.
 *
 * The location is the only field in which replicas differ. It names the replica and the log entry or snapshot
 * that first wrote the rows, so a snapshot never overwrites rows that another replica of the store uses.
 */
export class SessionArchive {
  readonly rowId: number;
  /** No copy was used after this log index. */
  readonly lastIndex: number;
  readonly summary: Readonly<ArchiveSummary>;
  readonly location: Buffer;
  /** The highest id of each series. */
  readonly #highestIds: ReadonlyMap<number, number>;

  /** Copies the buffers, because they may be views of a page of rows. */
  constructor(rowId: number, lastIndex: number, summary: ArchiveSummary) {
    this.rowId = rowId;
    this.lastIndex = lastIndex;
    this.location = retainBytes(summary.location);
    const { startKey, endKey, digest } = summary;
    const bytes = { startKey: retainBytes(startKey), endKey: retainBytes(endKey), digest: retainBytes(digest) };
    this.summary = { ...summary, ...bytes, location: this.location };
    this.#highestIds = new Map(summary.highestIds.map((id) => [findIdSeries(id), id]));
  }

  /** Returns an open archive without sessions, whose row follows that of `previous`. */
  static open(previous: SessionArchive | undefined, span: ShardSpan, origin: ArchiveOrigin): SessionArchive {
    const rowId = findNextRowId(previous);
    const { startKey, endKey } = span;
    const location = locateArchive(origin, rowId);
    return new SessionArchive(rowId, 0, {
      ...ArchiveSummary.create(),
      startKey,
      endKey,
      location,
      openedIndex: origin.index,
      lowestId: Number.MAX_SAFE_INTEGER,
    });
  }

  /** True if the shard may have keys for which the copies say nothing. */
  get predatesMerge(): boolean {
    return this.summary.predatesMerge;
  }

  /** The log index of its first copy, or 0 if it is closed. */
  get openedIndex(): number {
    return this.summary.openedIndex;
  }

  get rows(): RowRange {
    return archiveRange(this.location);
  }

  /** Equal for the archives that a split has given to two shards, wherever their rows are. */
  get contentName(): string {
    const { digest, startKey, endKey } = this.summary;
    return [digest, startKey, endKey].map(toHexName).join();
  }

  get digestName(): string {
    return toHexName(this.summary.digest);
  }

  /** It is false for a new session, whose id is above all earlier ones of its series. */
  mayContain(sessionId: number): boolean {
    return sessionId >= this.summary.lowestId && sessionId <= (this.#highestIds.get(findIdSeries(sessionId)) ?? 0);
  }

  keyOf(sessionId: number): Buffer {
    const key = Buffer.allocUnsafe(this.location.length + 8);
    writeU64(key, this.location.copy(key), sessionId);
    return key;
  }

  with({
    rowId = this.rowId,
    lastIndex = this.lastIndex,
    openedIndex = this.openedIndex,
    predatesMerge = this.predatesMerge,
  }): SessionArchive {
    return new SessionArchive(rowId, lastIndex, { ...this.summary, openedIndex, predatesMerge });
  }

  /** Writes the copies of sessions, which replace their earlier ones, and returns the new summary. */
  add(sessions: readonly ShardStateRow[], writer: ArchiveWriter): SessionArchive {
    const { summary } = this;
    const highestIds = new Map(this.#highestIds);
    const owners = new Map(summary.owners.map(({ owner, bytes }) => [owner, bytes]));
    const hash = createHash('sha256').update(summary.digest);
    let { lowestId, bytes } = summary;
    let { lastIndex } = this;
    for (const [sessionId, record] of sessions) {
      const key = this.keyOf(sessionId);
      const value = encodeSessionRecord(toCopy(record));
      const earlier = this.mayContain(sessionId) ? writer.read(key) : null;
      const growth = value.length + (earlier === null ? key.length : -earlier.length);
      writer.put(key, value);
      hash.update(`${sessionId},${value.length},`).update(value);
      bytes += growth;
      lowestId = Math.min(lowestId, sessionId);
      lastIndex = Math.max(lastIndex, record.lastIndex);
      const series = findIdSeries(sessionId);
      highestIds.set(series, Math.max(highestIds.get(series) ?? 0, sessionId));
      if (writer.strides === null) continue;
      const owner = findSessionOwner(sessionId, writer.strides);
      owners.set(owner, (owners.get(owner) ?? 0) + growth);
    }
    return new SessionArchive(this.rowId, lastIndex, {
      ...summary,
      openedIndex: bytes < sessionArchiveBytesMax ? summary.openedIndex : 0,
      digest: hash.digest().subarray(0, digestBytes),
      lowestId,
      highestIds: [...highestIds.values()].sort((a, b) => a - b),
      bytes,
      owners: keepLargest(owners),
    });
  }

  toRow(): ShardStateRow {
    return [this.rowId, { ...emptyRecord, lastIndex: this.lastIndex, archive: this.summary }];
  }
}

export function toHexName(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('hex');
}

export function findNextRowId(previous: SessionArchive | undefined): number {
  return previous === undefined ? firstRowId : previous.rowId + rowIdStep;
}

/** Returns the location of the rows that a log entry or a snapshot writes for the summary in a row. */
export function locateArchive(origin: ArchiveOrigin, rowId: number): Buffer {
  return archiveLocation(origin, (rowId - firstRowId) / rowIdStep);
}

/** The part of a shard's state rows that holds summaries. */
export function summaryRange(shardId: number): RowRange {
  return { start: sessionKey(shardId, firstRowId), end: sessionKey(shardId, rowIdEnd) };
}

/** Returns a row of a shard's state as it is on every replica. */
export function omitLocation(key: Buffer, value: Buffer): Buffer {
  const rowId = readSessionId(key);
  if (rowId < firstRowId || rowId >= rowIdEnd) return value;
  const record = SessionRecord.decode(value);
  return encodeSessionRecord({ ...record, archive: record.archive && { ...record.archive, location: Buffer.of() } });
}

/** Returns the engine ranges of the archives that the rows of a shard's state refer to. */
export function listArchiveRanges(rows: Iterable<ShardStateRow>): RowRange[] {
  return [...rows].flatMap(([, { archive }]) => (archive === undefined ? [] : archiveRange(archive.location)));
}

/** The algorithm of Misra and Gries. It never counts too much, so no user is rejected for the sessions of others. */
function keepLargest(owners: ReadonlyMap<number, number>): OwnerBytes[] {
  const sorted = [...owners].sort(([aOwner, a], [bOwner, b]) => b - a || aOwner - bOwner);
  const floor = Math.max(0, sorted[countedOwnersMax]?.[1] ?? 0);
  return sorted.flatMap(([owner, bytes]) => (bytes > floor ? { owner, bytes: bytes - floor } : []));
}

/** Leaves out what only an active record needs. The table still knows what evictions may have lost. */
function toCopy(record: SessionRecord): SessionRecord {
  const expiredBefore = record.expiredBefore === true || record.droppedBefore || undefined;
  const unused = { droppedIndex: undefined, droppedBound: undefined, idleRank: undefined };
  return { ...record, ...unused, lastIndex: 0, droppedBefore: false, expiredBefore };
}
