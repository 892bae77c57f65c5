import type { KeySpan } from '../../model/encoded_key.js';
import { type StoreChunk, packChunk, type SavedEntry } from './chunk.js';
import { changeChunkBytesMax } from './limits.js';
import type { ChangeSet, Chunk } from './manifest.js';

/**
 * Changes are stored in chunks, like entries. Each record begins with the revision of its write, because a
 * touch does not change the revision in the row.
 *
 *     change           key: the encoded key    row: revision u64 ‖ the new row, or nothing for a deletion
 *     range deletion   key: the start key      row: revision u64 ‖ the end key
 *
 * The changes of one key are in the order of their revisions. There is no order between keys.
 */
const revisionBytes = 8;
/** The memory that a buffered change takes in addition to its key and row. */
export const changeOverheadBytes = 200;

export interface SavedChange {
  /** The encoded key. */
  readonly key: Buffer;
  readonly revision: number;
  /** Null if the key was deleted. */
  readonly row: Buffer | null;
}

export interface ArchivedRangeDeletion extends KeySpan {
  readonly revision: number;
}

export function decodeChange({ key, row }: SavedEntry): SavedChange {
  const revision = Number(row.readBigUInt64BE(0));
  return { key, revision, row: row.length === revisionBytes ? null : row.subarray(revisionBytes) };
}

export function decodeRangeDeletion(entry: SavedEntry): ArchivedRangeDeletion {
  const { key, revision, row } = decodeChange(entry);
  // The keys are copied, so that they do not keep the whole chunk in memory.
  return { startKey: Buffer.from(key), endKey: Buffer.from(row ?? []), revision };
}

/** Writes a stream of changes as chunks, in bounded memory. Await each call before the next one. */
export class ChangeSetWriter {
  readonly #keys: RecordWriter;
  readonly #ranges: RecordWriter;

  constructor(storeChunk: StoreChunk) {
    this.#keys = new RecordWriter(storeChunk);
    this.#ranges = new RecordWriter(storeChunk);
  }

  async add(changes: readonly (SavedChange | ArchivedRangeDeletion)[]): Promise<void> {
    for (const change of changes) {
      const writer = 'key' in change ? this.#keys : this.#ranges;
      if ('key' in change) writer.add(change.key, change.revision, change.row);
      else writer.add(change.startKey, change.revision, change.endKey);
      if (writer.isFull) await writer.flush();
    }
  }

  async finish(): Promise<ChangeSet> {
    await this.#keys.flush();
    await this.#ranges.flush();
    return { keys: this.#keys.chunks, ranges: this.#ranges.chunks };
  }
}

class RecordWriter {
  readonly chunks: Chunk[] = [];
  readonly #storeChunk: StoreChunk;
  #records: SavedEntry[] = [];
  #bytes = 0;

  constructor(storeChunk: StoreChunk) {
    this.#storeChunk = storeChunk;
  }

  get isFull(): boolean {
    return this.#bytes >= changeChunkBytesMax;
  }

  add(key: Buffer, revision: number, payload: Buffer | null): void {
    const row = Buffer.allocUnsafe(revisionBytes + (payload?.length ?? 0));
    row.writeBigUInt64BE(BigInt(revision));
    payload?.copy(row, revisionBytes);
    this.#records.push({ key: Buffer.from(key), row });
    this.#bytes += key.length + row.length;
  }

  async flush(): Promise<void> {
    if (this.#records.length === 0) return;
    const { chunk, content } = packChunk(this.#records);
    this.#records = [];
    this.#bytes = 0;
    await this.#storeChunk(chunk.sha256, content);
    this.chunks.push(chunk);
  }
}
