import { crc32 } from 'node:zlib';
import type { Addon } from './addon.js';

const blockBytes = 16;
/** Below this size, the additional calls cost more than they save. */
const foldedBytesMin = 4_096;

/** Returns a function with the same results as crc32() of zlib, which is several times slower in Node.js. */
export function createFastCrc32(addon: Pick<Addon, 'foldCrc'>): (bytes: Buffer) => number {
  return (bytes) => {
    const folded = bytes.length < foldedBytesMin ? undefined : addon.foldCrc(bytes);
    if (folded === undefined) return crc32(bytes);
    // The folded block includes the initial value, so zlib must begin with zero, which it takes inverted.
    const sum = crc32(folded, 0xffff_ffff);
    const restBytes = bytes.length % blockBytes;
    return restBytes === 0 ? sum : crc32(bytes.subarray(-restBytes), sum);
  };
}
