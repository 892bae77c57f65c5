import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { crc32 } from 'node:zlib';
import { isSystemError } from '../../base/thrown.js';
import { sizeSaveIntervalMs, sizeSaveShare } from '../limits.js';
import type { SavedBucket, SizeMap } from '../size_map.js';

/**
 * Keeps the size map in a file beside RocksDB's, so that a restarted store knows its sizes without reading
 * its rows. The file is a cache. It is not synced, its figures are verified by later counts, and if it cannot
 * be read or written the rows are counted instead. Releases that do not know the file ignore it.
 *
 *   file     crc32 u32 of the rest ‖ format u8 ‖ bucket…
 *   bucket   keys f64 ‖ bytes f64 ‖ complete u8 ‖ length u16 ‖ start
 */
export const savedSizesName = 'SIZES';
const format = 1;
const checksumBytes = 4;
const headerBytes = checksumBytes + 1;
const bucketHeaderBytes = 19;

/** Returns no buckets if there is no intact file. */
export function readSavedSizes(directory: string): SavedBucket[] {
  let file: Buffer;
  try {
    file = readFileSync(`${directory}/${savedSizesName}`);
  } catch (error) {
    if (isSystemError(error)) return [];
    throw error;
  }
  if (file[checksumBytes] !== format || file.readUInt32LE(0) !== crc32(file.subarray(checksumBytes))) return [];
  const buckets: SavedBucket[] = [];
  for (let at = headerBytes; at < file.length;) {
    const end = at + bucketHeaderBytes + file.readUInt16LE(at + 17);
    buckets.push({
      keys: file.readDoubleLE(at),
      bytes: file.readDoubleLE(at + 8),
      complete: file[at + 16] === 1,
      start: file.subarray(at + bucketHeaderBytes, end),
    });
    at = end;
  }
  return buckets;
}

function encodeBuckets(buckets: readonly SavedBucket[]): Buffer {
  const file = Buffer.alloc(buckets.reduce((sum, { start }) => sum + bucketHeaderBytes + start.length, headerBytes));
  let at = file.writeUInt8(format, checksumBytes);
  for (const { keys, bytes, complete, start } of buckets) {
    at = file.writeDoubleLE(keys, at);
    at = file.writeDoubleLE(bytes, at);
    at = file.writeUInt8(Number(complete), at);
    at = file.writeUInt16LE(start.length, at);
    at += start.copy(file, at);
  }
  file.writeUInt32LE(crc32(file.subarray(checksumBytes)));
  return file;
}

export class SizeSaver {
  readonly #sizes: Pick<SizeMap, 'save' | 'changeCount'>;
  readonly #path: string;
  readonly #nowMs: () => number;
  #savedChangeCount = 0;
  #dueAtMs: number;

  constructor(sizes: Pick<SizeMap, 'save' | 'changeCount'>, directory: string, nowMs: () => number) {
    this.#sizes = sizes;
    this.#path = `${directory}/${savedSizesName}`;
    this.#nowMs = nowMs;
    this.#dueAtMs = nowMs() + sizeSaveIntervalMs;
  }

  saveIfDue(): void {
    if (this.#nowMs() >= this.#dueAtMs) this.save();
  }

  /** Replaces the file if the sizes have changed. */
  save(): void {
    const { changeCount } = this.#sizes;
    if (changeCount === this.#savedChangeCount) return;
    const beganMs = this.#nowMs();
    try {
      writeFileSync(`${this.#path}.new`, encodeBuckets(this.#sizes.save()));
      renameSync(`${this.#path}.new`, this.#path);
      this.#savedChangeCount = changeCount;
    } catch (error) {
      // A full disk must not stop the engine. The former file remains, and the next save tries again.
      if (!isSystemError(error)) throw error;
    }
    this.#dueAtMs = beganMs + Math.max(sizeSaveIntervalMs, (this.#nowMs() - beganMs) / sizeSaveShare);
  }
}
