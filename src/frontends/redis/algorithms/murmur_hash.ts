/** The multiplier of MurmurHash64A, as two halves. */
const multiplierHigh = 0xc6a4a793;
const multiplierLow = 0x5bd1e995;

/** A 64-bit integer as two signed halves, because BigInt allocates for every operation. */
export interface Halves {
  high: number;
  low: number;
}

/** Computes Austin Appleby's MurmurHash64A, reading the input as little-endian. */
export function murmurHash64(bytes: Buffer, seed: number): Halves {
  const hash = { high: 0, low: bytes.length };
  multiply(hash);
  hash.low ^= seed;
  const block = { high: 0, low: 0 };
  let at = 0;
  for (; at + 8 <= bytes.length; at += 8) {
    block.low = bytes.readInt32LE(at);
    block.high = bytes.readInt32LE(at + 4);
    multiply(block);
    mixDown(block);
    multiply(block);
    hash.high ^= block.high;
    hash.low ^= block.low;
    multiply(hash);
  }
  const rest = bytes.length - at;
  if (rest > 0) {
    hash.low ^= bytes.readUIntLE(at, Math.min(rest, 4));
    if (rest > 4) hash.high ^= bytes.readUIntLE(at + 4, rest - 4);
    multiply(hash);
  }
  mixDown(hash);
  multiply(hash);
  mixDown(hash);
  return hash;
}

/** value ^= value >> 47 */
function mixDown(value: Halves): void {
  value.low ^= value.high >>> 15;
}

/** Multiplies by the multiplier, modulo 2^64. */
function multiply(value: Halves): void {
  const { high, low } = value;
  // The product of the low halves is computed in two parts, each of which is exact in a double.
  const lower = Math.floor(((low & 0xffff) * multiplierLow) / 0x10000);
  const carry = Math.floor(((low >>> 16) * multiplierLow + lower) / 0x10000);
  value.high = (carry + Math.imul(high, multiplierLow) + Math.imul(low, multiplierHigh)) | 0;
  value.low = Math.imul(low, multiplierLow);
}
