import { crc32 } from 'node:zlib';

/**
 * Continues a CRC-32 over data that may be empty. An empty buffer can have a null address, for example after
 * its `buffer` property has been read, and zlib then returns 0 instead of the checksum so far.
 */
export function continueCrc32(data: Uint8Array, checksum: number): number {
  return data.length === 0 ? checksum : crc32(data, checksum);
}
