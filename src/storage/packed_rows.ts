import { assert, must } from '../base/assert.js';
import { isBelow, keyAfter } from '../model/encoded_key.js';
import { EngineError, type LoadTarget, type RangePage, type Row } from './engine.js';
import { packedRowBytesMax, partialRowGrowthMax } from './limits.js';

/**
 * The packed row format, version 1, for moving a range between engines. The stream consists of rows followed
 * by a closing count. It can be split into chunks at any byte, so a value may be larger than a chunk.
 * Integers are big-endian.
 *
 *   tag u8 ‖ key length u32 ‖ value length u32 ‖ key ‖ value
 *     endTag          the last row; its key is the number of preceding rows (u64), and it has no value
 *     any other tag   identifies the row's range, which determines the prefix of its engine key
 *
 * The storage thread does the packing and unpacking, so the event loop handles only chunks. Incoming bytes
 * are untrusted and fully validated.
 */
export const endTag = 3;

/** The size of a row's header. */
export const headBytes = 9;
const countBytes = 8;

/** Creates the error for malformed packed rows, or for rows outside their ranges. */
function malformedRowsError(message: string): EngineError {
  return new EngineError('corruption', message);
}

/** Returns the packed size of the rows, omitting the first `skip` bytes of each key. */
export function packedBytes(rows: readonly Row[], skip: number): number {
  let bytes = 0;
  for (const { key, value } of rows) bytes += headBytes + key.length - skip + value.length;
  return bytes;
}

/** Writes the rows to `out` at offset `at` and returns the end offset. */
export function packRows(out: Buffer, at: number, rows: readonly Row[], tag: number, skip: number): number {
  assert(tag !== endTag && skip <= headBytes, 'the row tag and the omitted prefix are valid');
  for (const { key, value } of rows) {
    const keyLength = key.length - skip;
    // The header overwrites the omitted prefix. Copying a part of the key would allocate a view of it.
    out.set(key, at + headBytes - skip);
    out[at] = tag;
    out.writeUInt32BE(keyLength, at + 1);
    out.writeUInt32BE(value.length, at + 5);
    at += headBytes + keyLength;
    out.set(value, at);
    at += value.length;
  }
  return at;
}

export function packedEnd(rows: number): Buffer {
  const out = Buffer.alloc(headBytes + countBytes);
  out[0] = endTag;
  out.writeUInt32BE(countBytes, 1);
  out.writeBigUInt64BE(BigInt(rows), headBytes);
  return out;
}

/** Receives the row at `at`, whose key and value follow its header. It may overwrite the row's bytes. */
export type RowHandler = (tag: number, bytes: Buffer, at: number, keyLength: number, valueLength: number) => void;

/** Parses rows from chunks that may be split at any byte. It copies an incomplete row, and keeps no chunk. */
export class RowUnpacker {
  readonly #take: RowHandler;
  /** The memory of an incomplete row, and the bytes that it has. */
  #partial: Buffer | null = null;
  #partialBytes = 0;
  #rows = 0;
  #ended = false;

  constructor(take: RowHandler) {
    this.#take = take;
  }

  /** @throws EngineError `corruption` on malformed bytes */
  push(chunk: Buffer): void {
    let at = this.#partial === null ? 0 : this.#complete(chunk, 0);
    while (chunk.length - at >= headBytes) {
      const length = rowBytes(chunk, at);
      if (chunk.length - at < length) break;
      this.#row(chunk, at);
      at += length;
    }
    if (at === chunk.length) return;
    this.#partial = Buffer.allocUnsafe(headBytes);
    this.#partialBytes = 0;
    this.#complete(chunk, at);
  }

  /**
   * Returns the number of rows.
   * @throws EngineError `corruption` if the closing count is missing or wrong
   */
  finish(): number {
    if (!this.#ended || this.#partial !== null) throw malformedRowsError('the packed rows are truncated');
    return this.#rows;
  }

  /** Continues the incomplete row with the bytes from `at`. Returns the position of the first unused byte. */
  #complete(chunk: Buffer, at: number): number {
    while (this.#partial !== null) {
      const partial: Buffer = this.#partial;
      const copied = chunk.copy(partial, this.#partialBytes, at);
      this.#partialBytes += copied;
      at += copied;
      if (this.#partialBytes < partial.length) break;
      const length = rowBytes(partial, 0);
      const arrived = partial.length + chunk.length - at;
      // Until the whole row is justified, little is allocated, so that little must be copied again.
      const capacity = length <= partialRowGrowthMax * arrived ? length : 2 * arrived;
      this.#partial = length > partial.length ? Buffer.allocUnsafe(capacity) : null;
      if (this.#partial === null) this.#row(partial, 0);
      else partial.copy(this.#partial);
    }
    return at;
  }

  #row(bytes: Buffer, at: number): void {
    if (this.#ended) throw malformedRowsError('the packed rows continue after their end marker');
    const tag = bytes[at] ?? 0;
    const keyLength = readLength(bytes, at + 1);
    if (tag !== endTag) {
      this.#take(tag, bytes, at, keyLength, readLength(bytes, at + 5));
      this.#rows++;
      return;
    }
    if (keyLength !== countBytes || Number(bytes.readBigUInt64BE(at + headBytes)) !== this.#rows) {
      throw malformedRowsError(`the count of packed rows is not ${this.#rows}`);
    }
    this.#ended = true;
  }
}

/** readUInt32BE() validates its argument, which costs more than the rest of a small row's parsing. */
function readLength(bytes: Buffer, at: number): number {
  const low = ((bytes[at + 1] ?? 0) << 16) | ((bytes[at + 2] ?? 0) << 8) | (bytes[at + 3] ?? 0);
  return (bytes[at] ?? 0) * 0x100_0000 + low;
}

function rowBytes(bytes: Buffer, at: number): number {
  const length = headBytes + readLength(bytes, at + 1) + readLength(bytes, at + 5);
  if (length > packedRowBytesMax) throw malformedRowsError(`a packed row of ${length} bytes is too large`);
  return length;
}

/** Returns a parser that adds each row's target prefix and validates its key. It modifies the chunks. */
export function rowLoader(targets: readonly LoadTarget[], put: (key: Buffer, value: Buffer) => void): RowUnpacker {
  return new RowUnpacker(rowWriter(targets, put));
}

/** Returns the row handler of rowLoader(). */
export function rowWriter(targets: readonly LoadTarget[], put: (key: Buffer, value: Buffer) => void): RowHandler {
  const byTag = new Map(targets.map((target) => [target.tag, target]));
  for (const { prefix, tag } of targets) {
    assert(prefix.length <= headBytes && tag !== endTag, 'the load target is valid');
  }
  return (tag, bytes, at, keyLength, valueLength) => {
    const target = byTag.get(tag);
    if (target === undefined) throw malformedRowsError('a packed row has an unknown tag');
    const { prefix, start, end } = target;
    const keyAt = at + headBytes;
    // The header is already parsed, so write the prefix over its end to avoid copying the key.
    bytes.set(prefix, keyAt - prefix.length);
    const key = bytes.subarray(keyAt - prefix.length, keyAt + keyLength);
    const fits = target.keyBytes === undefined || target.keyBytes === keyLength;
    if (!fits || isBelow(key, start) || !isBelow(key, end)) {
      throw malformedRowsError('a packed row lies outside of its range');
    }
    put(key, bytes.subarray(keyAt + keyLength, keyAt + keyLength + valueLength));
  };
}

/** Splits a page of packed rows into chunks of equal size, each at most `chunkBytes`. */
export function cutChunks(bytes: Buffer, chunkBytes: number): Buffer[] {
  const chunks: Buffer[] = [];
  const size = Math.ceil(bytes.length / Math.ceil(bytes.length / chunkBytes));
  for (let at = 0; at < bytes.length; at += size) chunks.push(bytes.subarray(at, at + size));
  return chunks;
}

/** Returns the start key of the next page, or null if this was the last page. */
export function nextStart(page: RangePage): Buffer | null {
  return page.more ? keyAfter(must(page.rows.at(-1), 'a row').key) : null;
}
