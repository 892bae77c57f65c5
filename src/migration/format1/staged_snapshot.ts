import { crc32 } from 'node:zlib';
import type { StagedSnapshot } from '../../consensus/host/host.js';
import { stagedChunkBytesMax } from '../../consensus/host/limits.js';
import { StagedFileError } from '../../consensus/host/snapshots/staging.js';
import { openReadOnly } from '../../consensus/log/node_disk.js';

/*
 * A staged snapshot in directory format 1. The chunks are packed rows, as today. Layout, little endian:
 *
 *     header   magic (4) version (4) length (4) crc32 (4)  then `length` bytes of JSON
 *     chunk    length (4) crc32 (4)                        then `length` bytes
 *     trailer  0xffffffff (4) and 20 more bytes
 */
const headerBytes = 16;
const chunkPrefixBytes = 8;
const trailerMagic = 0xffff_ffff;

export function format1StagedSnapshot(path: string): StagedSnapshot {
  return { path, read: () => readChunks(path) };
}

/** @throws StagedFileError */
async function* readChunks(path: string): AsyncIterable<Buffer> {
  const file = await openReadOnly(path);
  let position = 0;
  const read = async (length: number): Promise<Buffer> => {
    const bytes = length > stagedChunkBytesMax ? null : await file.read(position, length);
    if (bytes?.length !== length) throw new StagedFileError(`${path} is truncated or corrupt`);
    position += length;
    return bytes;
  };
  try {
    await read((await read(headerBytes)).readUInt32LE(8));
    for (;;) {
      const prefix = await read(chunkPrefixBytes);
      if (prefix.readUInt32LE(0) === trailerMagic) return;
      const chunk = await read(prefix.readUInt32LE(0));
      if (crc32(chunk) !== prefix.readUInt32LE(4)) throw new StagedFileError(`${path} has a corrupt chunk`);
      yield chunk;
    }
  } finally {
    await file.close();
  }
}
