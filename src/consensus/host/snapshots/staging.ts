import { crc32 } from 'node:zlib';
import { assert } from '../../../base/assert.js';
import type { Disk, DiskFile } from '../../../base/disk.js';
import { hasCode } from '../../../base/thrown.js';
import type { StagedAttachments, StagedSnapshot, StagingFile } from '../host.js';
import { stagedUnwrittenBytesMax, stagedChunkBytesMax, stagedReadBytes, stagedSyncBytes } from '../limits.js';

/*
 * A snapshot staged on disk before it is installed. Layout, little endian:
 *
 *     chunk    length (4) crc32 (4)  then `length` bytes
 *     trailer  0xffffffff (4) chunks (8) crc32 of the 12 bytes before (4)
 *
 * The trailer is written and synced last: a file without a valid trailer is not a snapshot (INV-26).
 *
 * A snapshot may have attachments: files in the same directory whose names begin with its name and a dot. Its
 * trailer then begins with 0xfffffffe, and follows their description:
 *
 *     list     `length` bytes  then length (4) crc32 (4)
 */
const chunkPrefixBytes = 8;
const trailerBytes = 16;
const trailerMagic = 0xffff_ffff;
const attachedTrailerMagic = 0xffff_fffe;

/** A staged file is incomplete, corrupt, or not a staged snapshot. */
export class StagedFileError extends Error {
  override readonly name = 'StagedFileError';
}

/**
 * Writes one staged file, which is complete only after finish() resolves. Chunks are written in the
 * background, and those that arrive during one write are batched into the next.
 */
export class StagedFileWriter implements StagingFile {
  readonly path: string;
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #file: DiskFile;
  #position = 0;
  #waiting: Buffer[] = [];
  /** Bytes received and not yet written. */
  #unwrittenBytes = 0;
  #writing: Promise<void> | null = null;
  /** The background sync in progress, and the position at which the last one began. */
  #syncing: Promise<void> | null = null;
  #syncedPosition = 0;
  #failure: { readonly error: unknown } | null = null;
  #chunks = 0;
  #closed = false;
  #hasAttachments = false;

  private constructor(disk: Disk, directory: string, path: string, file: DiskFile) {
    this.#disk = disk;
    this.#directory = directory;
    this.path = path;
    this.#file = file;
  }

  static async create(disk: Disk, directory: string, name: string): Promise<StagedFileWriter> {
    const path = `${directory}/${name}`;
    await disk.makeDirectory(directory);
    return new StagedFileWriter(disk, directory, path, await disk.open(path, { create: true }));
  }

  /**
   * Queues a chunk with its checksum. Applies backpressure by resolving only when at most
   * stagedUnwrittenBytesMax bytes are queued. Rejects with the first disk error, which may belong to an
   * earlier chunk.
   */
  async write(chunk: Buffer, checksum = crc32(chunk)): Promise<void> {
    if (chunk.length > stagedChunkBytesMax) throw new StagedFileError('a snapshot chunk is too large');
    this.#put([encodeChunkPrefix(chunk.length, checksum), chunk]);
    this.#chunks++;
    while (this.#unwrittenBytes > stagedUnwrittenBytesMax && this.#writing !== null) await this.#writing;
    this.#checkDisk();
  }

  attach(): string {
    this.#hasAttachments = true;
    return toAttachmentPrefix(this.path);
  }

  /** Completes the file. Resolves once its content, its name and the names of its attachments are on disk. */
  async finish(list?: Buffer): Promise<StagedSnapshot> {
    assert(this.#hasAttachments === (list !== undefined), 'attachments have a list');
    if (list !== undefined) this.#put([list, encodeChunkPrefix(list.length, crc32(list))]);
    const trailer = Buffer.allocUnsafe(trailerBytes);
    trailer.writeUInt32LE(list === undefined ? trailerMagic : attachedTrailerMagic, 0);
    trailer.writeDoubleLE(this.#chunks, 4);
    trailer.writeUInt32LE(crc32(trailer.subarray(0, 12)), 12);
    this.#put([trailer]);
    await this.#untilIdle();
    this.#checkDisk();
    await this.#file.datasync();
    await this.#close();
    await this.#disk.syncDirectory(this.#directory);
    const attachments = list && { pathPrefix: toAttachmentPrefix(this.path), list, isReopened: false };
    return stagedSnapshot(this.#disk, this.path, this.#chunks, attachments);
  }

  /** Closes and deletes the file, even if it is finished. */
  async abort(): Promise<void> {
    this.#waiting = [];
    await this.#untilIdle();
    await this.#close();
    await removeStagedFiles(this.#disk, this.path, this.#hasAttachments);
  }

  async #untilIdle(): Promise<void> {
    while (this.#writing !== null) await this.#writing;
    await this.#syncing;
  }

  /** Closes the file at most once, because its descriptor may be reused afterwards. */
  async #close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    await this.#file.close();
  }

  #put(buffers: readonly Buffer[]): void {
    if (this.#failure !== null) return;
    for (const buffer of buffers) {
      this.#waiting.push(buffer);
      this.#unwrittenBytes += buffer.length;
    }
    this.#writing ??= this.#writeWaiting();
  }

  #checkDisk(): void {
    if (this.#failure !== null) throw this.#failure.error;
  }

  /** Writes the queued buffers. It never rejects; the next write() or finish() reports the error. */
  async #writeWaiting(): Promise<void> {
    try {
      while (this.#waiting.length > 0) {
        const buffers = this.#waiting;
        this.#waiting = [];
        await this.#file.write(buffers, this.#position);
        for (const { length } of buffers) {
          this.#position += length;
          this.#unwrittenBytes -= length;
        }
        if (this.#position - this.#syncedPosition >= stagedSyncBytes) this.#syncing ??= this.#syncWritten();
      }
    } catch (error) {
      this.#failure = { error };
      this.#waiting = [];
    }
    this.#writing = null;
  }

  /**
   * Syncs while further chunks arrive, so that little is left for finish(). It never rejects. The error is
   * kept, because the kernel may not report it again to a later sync.
   */
  async #syncWritten(): Promise<void> {
    this.#syncedPosition = this.#position;
    await this.#file.datasync().catch((error: unknown) => (this.#failure ??= { error }));
    this.#syncing = null;
  }
}

function encodeChunkPrefix(length: number, checksum: number): Buffer {
  const prefix = Buffer.allocUnsafe(chunkPrefixBytes);
  prefix.writeUInt32LE(length, 0);
  prefix.writeUInt32LE(checksum, 4);
  return prefix;
}

function toAttachmentPrefix(path: string): string {
  return `${path}.`;
}

export function removeStagedFiles(disk: Disk, path: string, hasAttachments: boolean): Promise<void> {
  return hasAttachments ? removeAttachments(disk, path).finally(() => disk.unlink(path)) : disk.unlink(path);
}

async function removeAttachments(disk: Disk, path: string): Promise<void> {
  const directory = path.slice(0, path.lastIndexOf('/'));
  for (const name of await disk.list(directory)) {
    const other = `${directory}/${name}`;
    if (other.startsWith(toAttachmentPrefix(path))) await disk.unlink(other);
  }
}

/**
 * Reopens a staged file after a crash during its installation.
 * @throws StagedFileError
 */
export async function openStagedSnapshot(disk: Disk, path: string): Promise<StagedSnapshot> {
  const file = await disk.open(path, { create: false }).catch((error: unknown) => {
    throw hasCode(error, 'ENOENT') ? new StagedFileError(`${path} does not exist`, { cause: error }) : error;
  });
  try {
    const size = await file.size();
    const trailer = await file.read(Math.max(0, size - trailerBytes), trailerBytes);
    const magic = trailer.length === trailerBytes ? trailer.readUInt32LE(0) : 0;
    if (magic !== trailerMagic && magic !== attachedTrailerMagic) {
      throw new StagedFileError(`${path} has no trailer`);
    }
    if (trailer.readUInt32LE(12) !== crc32(trailer.subarray(0, 12))) {
      throw new StagedFileError(`${path} has a corrupt trailer`);
    }
    const list = magic === attachedTrailerMagic ? await readList(file, size - trailerBytes, path) : undefined;
    const attachments = list && { pathPrefix: toAttachmentPrefix(path), list, isReopened: true };
    return stagedSnapshot(disk, path, trailer.readDoubleLE(4), attachments);
  } finally {
    await file.close();
  }
}

/** Reads the description of the attachments, which ends at `end`. */
async function readList(file: DiskFile, end: number, path: string): Promise<Buffer> {
  const listEnd = end - chunkPrefixBytes;
  const suffix = listEnd < 0 ? null : await file.read(listEnd, chunkPrefixBytes);
  if (suffix !== null && suffix.readUInt32LE(0) <= listEnd) {
    const length = suffix.readUInt32LE(0);
    const list = await file.read(listEnd - length, length);
    if (crc32(list) === suffix.readUInt32LE(4)) return list;
  }
  throw new StagedFileError(`${path} has a corrupt list of attachments`);
}

function stagedSnapshot(disk: Disk, path: string, chunks: number, attachments?: StagedAttachments): StagedSnapshot {
  return { path, attachments, read: (isBorrowed = false) => readChunks(disk, path, chunks, isBorrowed) };
}

/** Yields the chunks in order. It reads in blocks and prefetches the next block. */
async function* readChunks(disk: Disk, path: string, chunks: number, isBorrowed: boolean): AsyncIterable<Buffer> {
  const file = await disk.open(path, { create: false });
  let ahead: Promise<Buffer> | null = null;
  /** Two blocks take turns: the consumer has one while the other is read. */
  const blocks: Buffer[] = [];
  let reads = 0;
  const read = (position: number, length: number): Promise<Buffer> => {
    if (!isBorrowed || length > stagedReadBytes) return file.read(position, length);
    return file.read(position, length, (blocks[reads++ % 2] ??= Buffer.allocUnsafeSlow(stagedReadBytes)));
  };
  try {
    let position = 0;
    let left = chunks;
    let length = stagedReadBytes;
    while (left > 0) {
      const block: Buffer = await (ahead ?? read(position, length));
      const { found, used, wanted: requested } = parseCompleteChunks(block, left, path);
      if (found.length === 0 && block.length < length) throw new StagedFileError(`${path} is truncated`);
      left -= found.length;
      position += used;
      length = Math.max(stagedReadBytes, requested);
      ahead = left === 0 ? null : read(position, length);
      // A read error is thrown when the block is awaited.
      ahead?.catch(() => undefined);
      yield* found;
    }
  } finally {
    await ahead?.catch(() => undefined);
    await file.close();
  }
}

/** Returns the verified complete chunks in a block, and the block size needed for the next chunk. */
function parseCompleteChunks(
  block: Buffer,
  limit: number,
  path: string,
): { found: Buffer[]; used: number; wanted: number } {
  const found: Buffer[] = [];
  let used = 0;
  while (found.length < limit && used + chunkPrefixBytes <= block.length) {
    const length = block.readUInt32LE(used);
    if (length > stagedChunkBytesMax) throw new StagedFileError(`${path} has an invalid chunk length`);
    const start = used + chunkPrefixBytes;
    if (start + length > block.length) return { found, used, wanted: chunkPrefixBytes + length };
    const chunk = block.subarray(start, start + length);
    if (crc32(chunk) !== block.readUInt32LE(used + 4)) throw new StagedFileError(`${path} has a corrupt chunk`);
    found.push(chunk);
    used = start + length;
  }
  return { found, used, wanted: chunkPrefixBytes };
}
