import { createHash } from 'node:crypto';
import { promisify } from 'node:util';
import { brotliCompress, brotliDecompress, constants } from 'node:zlib';
import { errorMessage } from '../../base/thrown.js';
import { packedBytes, packRows, RowUnpacker } from '../../storage/packed_rows.js';
import { BackupError, type BackupTarget } from './backup_target.js';
import { chunkName, type Chunk } from './manifest.js';

/** These settings use half the CPU of gzip's fastest level, and a thirtieth for incompressible data. */
const compression = {
  params: { [constants.BROTLI_PARAM_QUALITY]: 1, [constants.BROTLI_PARAM_LGWIN]: 18 },
  chunkSize: 1024 * 1024,
};

/** Stores the content of a chunk. */
export type StoreChunk = (sha256: string, content: Buffer) => Promise<void>;

export async function writeChunk(
  target: BackupTarget,
  sha256: string,
  content: Buffer,
  nameChunk = chunkName,
): Promise<void> {
  await target.put(nameChunk(sha256), await promisify(brotliCompress)(content, compression));
}

/** An entry as it is stored in a chunk. */
export interface SavedEntry {
  /** The encoded key. */
  readonly key: Buffer;
  /** See src/net/wire/row_codec.ts. */
  readonly row: Buffer;
}

/** Serializes entries to the content of a chunk. */
export function packEntries(entries: readonly SavedEntry[]): Buffer {
  const rows = entries.map(({ key, row }) => ({ key, value: row }));
  const content = Buffer.alloc(packedBytes(rows, 0));
  packRows(content, 0, rows, entryTag, 0);
  return content;
}

/** Returns the content of a chunk with its description for a manifest. `start` is an encoded key. */
export function packChunk(
  entries: readonly SavedEntry[],
  start: Buffer = Buffer.alloc(0),
): { chunk: Chunk; content: Buffer } {
  const content = packEntries(entries);
  const sha256 = createHash('sha256').update(content).digest('hex');
  return {
    chunk: { start: start.toString('base64'), sha256, entries: entries.length, bytes: content.length },
    content,
  };
}

/** Reads a chunk's file, and verifies its checksum. @throws BackupError DAMAGED */
export async function readChunkContent(target: BackupTarget, sha256: string, nameChunk = chunkName): Promise<Buffer> {
  const name = nameChunk(sha256);
  const file = await target.get(name);
  if (file === null) throw new BackupError('DAMAGED', `${name} is missing`);
  try {
    const content = await promisify(brotliDecompress)(file);
    const actual = createHash('sha256').update(content).digest('hex');
    if (actual !== sha256) throw new Error(`its SHA-256 is ${actual}`);
    return content;
  } catch (error) {
    throw new BackupError('DAMAGED', `${name} is corrupt: ${errorMessage(error)}`, error);
  }
}

/** Reads a chunk, and verifies its checksum and entry count. @throws BackupError DAMAGED */
export async function readChunk(
  target: BackupTarget,
  { sha256, entries }: Chunk,
  nameChunk = chunkName,
): Promise<SavedEntry[]> {
  const found: SavedEntry[] = [];
  const unpacker = new RowUnpacker((_tag, bytes, at, keyLength, valueLength) => {
    const keyAt = at + rowHeadBytes;
    const rowAt = keyAt + keyLength;
    found.push({ key: bytes.subarray(keyAt, rowAt), row: bytes.subarray(rowAt, rowAt + valueLength) });
  });
  unpacker.push(await readChunkContent(target, sha256, nameChunk));
  if (found.length === entries) return found;
  throw new BackupError('DAMAGED', `${nameChunk(sha256)} is corrupt: it has ${found.length} entries, not ${entries}`);
}

/** The tag with which stores pack entries. */
const entryTag = 2;
/** The header size of a packed row (src/storage/packed_rows.ts): a tag and two lengths. */
const rowHeadBytes = 9;
