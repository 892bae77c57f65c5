import { crc32 } from 'node:zlib';
import { type SessionArchive as StoredArchive, SessionRecord } from '../../src/gen/skerry/v1/kv.js';
import { type KeySpan, rangesOverlap } from '../../src/model/encoded_key.js';
import { asBuffer } from '../../src/net/wire/generated_messages.js';
import { sessionArchiveBytesMax } from '../limits.js';
import { findSequenceEnd, findWatermark, type ShardSpan, type WriteKeys } from './key_watermarks.js';
import { encodeSessionRecord, type ShardStateRow } from './replica_records.js';

/**
 * The sessions that have made room in a shard's table (session_table.ts). An archive packs the records of
 * many sessions into two buffers outside the heap, and is one row of the shard's state. Splits, merges and
 * restarts therefore handle a million sessions without decoding any, and both halves of a split share the
 * buffers.
 *
 * An archived record is a **copy**, and never changes. If its client writes again, the session gets a new
 * active record beside it. What a copy says stays true, so a write is judged by all records of its session:
 * an outcome counts wherever it is, and a watermark counts for the keys that the shard had at the time.
 *
 * A copy ends by age, or once another one **supersedes** it, with a watermark above all that it knows.
 */

/** The rows of archives lie above those of sessions. Doubles of this size are 1,024 apart. */
const firstRowId = 2 ** 62;
const rowIdStep = 1_024;
const idBytes = 8;
const entryBytes = idBytes + 4;
/** The objects and the row key of an archive. */
const overheadBytes = 512;
/** The older copies that are examined for each new one. Superseded ones then settle at a third of all. */
const examinedPerCopy = 3;

export const noArchives: readonly SessionArchive[] = [];
export const noCopies: readonly SessionCopy[] = [];

export interface SessionCopy {
  readonly record: SessionRecord;
  readonly archive: SessionArchive;
}

type PackedSession = readonly [sessionId: number, record: Buffer];
type Place = Pick<SessionArchive, 'rowId' | 'lastIndex' | 'predatesMerge'>;

/** What all places of an archive share. */
export interface PackedSessions extends KeySpan {
  readonly index: Buffer;
  readonly records: Buffer;
  /** Tells most archives apart without comparing them. */
  readonly checksum: number;
  /**
   * The two neighbouring ids that are farthest apart. One reserved id (src/access/session_owner.ts) would
   * otherwise put all future ids within the archive's bounds, and each new session would have to search it.
   */
  readonly gapStart: number;
  readonly gapEnd: number;
}

/** A set of archives with different contents. */
export class DistinctArchives {
  readonly #byChecksum = new Map<number, SessionArchive[]>();

  /** Returns the member that has the content of an archive. If there is none, that archive becomes it. */
  add(archive: SessionArchive): SessionArchive {
    const { checksum } = archive.packed;
    const candidates = this.#byChecksum.get(checksum) ?? [];
    const member = candidates.find((one) => one.hasSameContent(archive));
    if (member === undefined) this.#byChecksum.set(checksum, [...candidates, archive]);
    return member ?? archive;
  }
}

export class SessionArchive {
  #packed: PackedSessions;
  readonly rowId: number;
  /** No copy was used after this log index. */
  readonly lastIndex: number;
  /** True if the shard may have keys for which the copies say nothing. */
  readonly predatesMerge: boolean;
  readonly count: number;
  #index: DataView;
  readonly #lowestId: number;
  readonly #highestId: number;

  constructor(packed: PackedSessions, { rowId, lastIndex, predatesMerge }: Place) {
    this.#packed = packed;
    this.rowId = rowId;
    this.lastIndex = lastIndex;
    this.predatesMerge = predatesMerge;
    this.count = packed.index.length / entryBytes;
    this.#index = new DataView(packed.index.buffer, packed.index.byteOffset, packed.index.length);
    this.#lowestId = this.idAt(0);
    this.#highestId = this.idAt(this.count - 1);
  }

  /** Copies the buffers, because they may be views of a page of rows. */
  static load(rowId: number, lastIndex: number, stored: StoredArchive): SessionArchive {
    const packed = toPacked(join([stored.index]), join([stored.records]), stored);
    return new SessionArchive(packed, { rowId, lastIndex, predatesMerge: stored.predatesMerge });
  }

  get packed(): PackedSessions {
    return this.#packed;
  }

  /** Gives up its buffers for those of an archive with the same content. Nothing that is stored changes. */
  shareWith(twin: SessionArchive): void {
    this.#packed = twin.#packed;
    this.#index = twin.#index;
  }

  get bytes(): number {
    return overheadBytes + this.packed.index.length + this.packed.records.length;
  }

  toStored(): StoredArchive {
    const { startKey, endKey, index, records } = this.packed;
    return { startKey, endKey, index, records, predatesMerge: this.predatesMerge };
  }

  move({ rowId = this.rowId, lastIndex = this.lastIndex, predatesMerge = this.predatesMerge }): SessionArchive {
    return new SessionArchive(this.packed, { rowId, lastIndex, predatesMerge });
  }

  idAt(at: number): number {
    return this.#index.getFloat64(at * entryBytes, true);
  }

  /** The part of `bytes` that a copy takes, rounded up. */
  bytesAt(at: number): number {
    return Math.ceil(overheadBytes / this.count) + entryBytes + this.#endAt(at) - this.#endAt(at - 1);
  }

  recordAt(at: number): SessionRecord {
    return SessionRecord.decode(this.#encodedAt(at));
  }

  /** Returns the position of a session, or -1. */
  find(sessionId: number): number {
    if (sessionId < this.#lowestId || sessionId > this.#highestId) return -1;
    if (sessionId > this.#packed.gapStart && sessionId < this.#packed.gapEnd) return -1;
    const at = this.#search(sessionId, 0, this.count);
    return this.idAt(at) === sessionId ? at : -1;
  }

  hasSameContent({ packed: other }: SessionArchive): boolean {
    if (other === this.packed) return true;
    return (['index', 'records', 'startKey', 'endKey'] as const).every((name) => other[name].equals(this.packed[name]));
  }

  /** Returns the archive without the copies that those in `others` supersede, or null if none remains. */
  dropSuperseded(others: readonly SessionArchive[]): SessionArchive | null {
    const dropped = new Set<number>();
    for (const other of others) {
      if (other === this || other.predatesMerge) continue;
      let at = this.#seek(other.#lowestId, 0);
      let otherAt = 0;
      while (at < this.count) {
        otherAt = other.#seek(this.idAt(at), otherAt);
        if (otherAt === other.count) break;
        const isSame = other.idAt(otherAt) === this.idAt(at);
        if (isSame && !dropped.has(at) && supersedes(other.recordAt(otherAt), this.recordAt(at))) dropped.add(at);
        at = this.#seek(other.idAt(otherAt), at + 1);
      }
    }
    if (dropped.size === 0) return this;
    const kept: PackedSession[] = [];
    for (let at = 0; at < this.count; at++) if (!dropped.has(at)) kept.push([this.idAt(at), this.#encodedAt(at)]);
    return kept.length === 0 ? null : new SessionArchive(pack(kept, this.packed), this);
  }

  /** Returns the first position from `from` on whose id is at least this one. Near positions are found fast. */
  #seek(sessionId: number, from: number): number {
    if (sessionId > this.#highestId) return this.count;
    let low = from;
    let width = 1;
    while (low + width < this.count && this.idAt(low + width - 1) < sessionId) {
      low += width;
      width *= 2;
    }
    return this.#search(sessionId, low, Math.min(low + width, this.count));
  }

  /** A binary search without a closure, because every write of an inactive session runs one for each archive. */
  #search(sessionId: number, from: number, to: number): number {
    let low = from;
    let high = to;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.idAt(middle) < sessionId) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  #encodedAt(at: number): Buffer {
    return this.packed.records.subarray(this.#endAt(at - 1), this.#endAt(at));
  }

  #endAt(at: number): number {
    return at < 0 ? 0 : this.#index.getUint32(at * entryBytes + idBytes, true);
  }
}

/** Whether a record for all keys of the shard leaves nothing for which a copy is needed. */
export function supersedes({ ackedBelow }: Pick<SessionRecord, 'ackedBelow'>, copy: SessionRecord): boolean {
  return ackedBelow >= findSequenceEnd(copy);
}

export function findCopies(archives: readonly SessionArchive[], sessionId: number): readonly SessionCopy[] {
  let copies = noCopies;
  for (const archive of archives) {
    const at = archive.find(sessionId);
    if (at !== -1) copies = [...copies, { record: archive.recordAt(at), archive }];
  }
  return copies;
}

/** Returns the watermark of a copy for the keys of a write. Without keys, it always applies. */
export function findCopyWatermark({ record, archive }: SessionCopy, keys?: WriteKeys): number {
  const { startKey, endKey } = archive.packed;
  const spans = archive.predatesMerge ? (keys?.encodedSpans() ?? []) : [];
  const applies = spans.length === 0 || spans.some((one) => rangesOverlap(one.startKey, one.endKey, startKey, endKey));
  return applies ? findWatermark(record, keys) : 0;
}

/** Appends archives with the records that sessions had while the shard had the keys of `span`. */
export function addArchives(
  archives: readonly SessionArchive[],
  rows: readonly ShardStateRow[],
  span: ShardSpan,
  place: Omit<Place, 'rowId'>,
): readonly SessionArchive[] {
  const all = [...archives];
  let group: PackedSession[] = [];
  let bytes = 0;
  for (const [at, [sessionId, record]] of rows.toSorted(([a], [b]) => a - b).entries()) {
    const encoded = encodeSessionRecord(toCopy(record));
    group.push([sessionId, encoded]);
    bytes += entryBytes + encoded.length;
    if (bytes < sessionArchiveBytesMax && at < rows.length - 1) continue;
    all.push(new SessionArchive(pack(group, span), { ...place, rowId: findNextRowId(all) }));
    group = [];
    bytes = 0;
  }
  return all;
}

/**
 * Drops the superseded copies from a few archives, after `added` copies have been appended. Otherwise more
 * busy clients than the table holds would leave a copy for every write. `seed` spreads the choice.
 */
export function compactArchives(
  archives: readonly SessionArchive[],
  added: number,
  seed: number,
): readonly SessionArchive[] {
  let all = archives;
  let left = added * examinedPerCopy;
  const start = (Math.imul(seed, 0x9e37_79b1) >>> 8) % archives.length;
  for (const archive of [...archives.slice(start), ...archives.slice(0, start)]) {
    if (left <= 0) break;
    left -= archive.count;
    const smaller = archive.dropSuperseded(all);
    if (smaller !== archive) all = all.flatMap((one) => (one === archive ? (smaller ?? []) : one));
  }
  return all;
}

/** Joins the archives of a merge at a log index of the target. Those that a split gave to both count once. */
export function mergeArchives(
  target: readonly SessionArchive[],
  source: readonly SessionArchive[],
  index: number,
): readonly SessionArchive[] {
  const all = target.map((archive) => archive.move({ predatesMerge: true }));
  const distinct = new DistinctArchives();
  for (const archive of target) distinct.add(archive);
  for (const archive of source) {
    if (distinct.add(archive) !== archive) continue;
    all.push(archive.move({ rowId: findNextRowId(all), lastIndex: index, predatesMerge: true }));
  }
  return all;
}

function findNextRowId(archives: readonly SessionArchive[]): number {
  const last = archives.at(-1);
  return last === undefined ? firstRowId : last.rowId + rowIdStep;
}

/** Leaves out what only an active record needs. The table still knows what evictions may have lost. */
function toCopy(record: SessionRecord): SessionRecord {
  const expiredBefore = record.expiredBefore === true || record.droppedBefore || undefined;
  const unused = { droppedIndex: undefined, droppedBound: undefined, idleRank: undefined };
  return { ...record, ...unused, lastIndex: 0, droppedBefore: false, expiredBefore };
}

function pack(sessions: readonly PackedSession[], span: ShardSpan): PackedSessions {
  const index = Buffer.alloc(sessions.length * entryBytes);
  let end = 0;
  for (const [at, [sessionId, record]] of sessions.entries()) {
    end += record.length;
    index.writeDoubleLE(sessionId, at * entryBytes);
    index.writeUInt32LE(end, at * entryBytes + idBytes);
  }
  return toPacked(index, join(sessions.map(([, record]) => record)), span);
}

function toPacked(index: Buffer, records: Buffer, { startKey, endKey }: ShardSpan): PackedSessions {
  let gapStart = 0;
  let gapEnd = 0;
  for (let at = entryBytes; at < index.length; at += entryBytes) {
    const below = index.readDoubleLE(at - entryBytes);
    const above = index.readDoubleLE(at);
    if (above - below > gapEnd - gapStart) [gapStart, gapEnd] = [below, above];
  }
  const checksum = crc32(records, crc32(index));
  return { startKey: Buffer.from(startKey), endKey: Buffer.from(endKey), index, records, checksum, gapStart, gapEnd };
}

/** Unlike Buffer.concat(), it keeps no shared pool in memory for minutes. */
function join(parts: readonly Uint8Array[]): Buffer {
  const joined = Buffer.alloc(parts.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const part of parts) at += asBuffer(part).copy(joined, at);
  return joined;
}
