/**
 * Operations on a string as an array of bits. Bit 0 is the most significant bit of the first byte, and the
 * bits past the end of the string are zero.
 */

const onesInByte = Uint8Array.from({ length: 256 }, (_, byte) => byte.toString(2).replaceAll('0', '').length);

export function getBit(bytes: Buffer, at: number): number {
  return ((bytes[at >>> 3] ?? 0) >>> (7 - (at & 7))) & 1;
}

/** The bit must be within the string. */
export function setBit(bytes: Buffer, at: number, bit: number): void {
  const mask = 0x80 >>> (at & 7);
  bytes[at >>> 3] = ((bytes[at >>> 3] ?? 0) & ~mask) | (bit === 1 ? mask : 0);
}

/** Counts the ones from bit `from` up to but excluding bit `end`. */
export function countOnes(bytes: Buffer, from: number, end: number): number {
  let count = 0;
  let at = from;
  for (; at < end && at % 8 !== 0; at++) count += getBit(bytes, at);
  for (; at + 8 <= end; at += 8) count += onesInByte[bytes[at >>> 3] ?? 0] ?? 0;
  for (; at < end; at++) count += getBit(bytes, at);
  return count;
}

/** Returns the first position of `bit` from bit `from` up to but excluding bit `end`, or -1. */
export function findBit(bytes: Buffer, bit: number, from: number, end: number): number {
  const skipped = bit === 1 ? 0 : 0xff;
  for (let at = from; at < end;) {
    if (bytes[at >>> 3] === skipped) at = (at | 7) + 1;
    else if (getBit(bytes, at) === bit) return at;
    else at++;
  }
  return -1;
}

/** Reads an unsigned big-endian integer of `width` bits. */
export function readBits(bytes: Buffer, from: number, width: number): bigint {
  let value = 0n;
  for (let at = from; at < from + width; at++) value = 2n * value + BigInt(getBit(bytes, at));
  return value;
}

/** Writes the lowest `width` bits of a value, in two's complement. They must be within the string. */
export function writeBits(bytes: Buffer, from: number, width: number, value: bigint): void {
  for (let at = 0; at < width; at++) setBit(bytes, from + width - 1 - at, Number((value >> BigInt(at)) & 1n));
}

export type BitOperation = 'AND' | 'OR' | 'XOR';

/** Combines `source` into `target`, which must be at least as long. */
export function combineBits(operation: BitOperation, target: Buffer, source: Buffer): void {
  const { length } = source;
  if (operation === 'OR') for (let at = 0; at < length; at++) target[at] = (target[at] ?? 0) | (source[at] ?? 0);
  else if (operation === 'XOR') for (let at = 0; at < length; at++) target[at] = (target[at] ?? 0) ^ (source[at] ?? 0);
  else {
    for (let at = 0; at < length; at++) target[at] = (target[at] ?? 0) & (source[at] ?? 0);
    target.fill(0, length);
  }
}
