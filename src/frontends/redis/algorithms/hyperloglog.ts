import { RedisError } from '../protocol/reply.js';
import { murmurHash64 } from './murmur_hash.js';

/**
 * HyperLogLog with the parameters and the string format of Redis, so that values can move between the two:
 *
 *   "HYLL" ‖ encoding u8 ‖ 3 unused bytes ‖ cached cardinality u64, little-endian ‖ registers
 *
 * The top bit of the cached cardinality is set if it is stale. The dense encoding packs each register into 6
 * bits, least significant first. The sparse encoding is a sequence of runs:
 *
 *   00nnnnnn             n + 1 zeros
 *   01nnnnnn nnnnnnnn    n + 1 zeros
 *   1vvvvvnn             n + 1 registers with the value v + 1
 */
const magic = Buffer.from('HYLL');
const encodingAt = 4;
const cacheAt = 8;
const headerBytes = 16;
const staleBit = 0x80;
const [dense, sparse] = [0, 1];

const indexBits = 14;
const registerCount = 2 ** indexBits;
/** The hash bits that remain after the index. */
const rankBits = 64 - indexBits;
const denseBytes = headerBytes + (registerCount * 6) / 8;
const sparseValueMax = 32;
/** The default of the Redis setting hll-sparse-max-bytes. */
const sparseBytesMax = 3_000;
const hashSeed = 0xadc83b19;

/** @throws RedisError WRONGTYPE unless the string has the header of a HyperLogLog */
function checkHeader(value: Buffer): void {
  const hasMagic = value.length >= headerBytes && magic.equals(value.subarray(0, magic.length));
  const encoding = value[encodingAt];
  if (hasMagic && (encoding === sparse || (encoding === dense && value.length === denseBytes))) return;
  throw new RedisError('WRONGTYPE Key is not a valid HyperLogLog string value.');
}

/**
 * Returns the cardinality that Redis has cached in a value, or null if it is stale.
 * @throws RedisError WRONGTYPE
 */
export function readCachedCount(value: Buffer): bigint | null {
  checkHeader(value);
  const cached = value.readBigInt64LE(cacheAt);
  return cached < 0n ? null : cached;
}

/** The decoded registers of a HyperLogLog. A new one is empty. */
export class HyperLogLog {
  readonly #registers = new Uint8Array(registerCount);
  /** As in Redis, a value never returns from the dense encoding to the sparse one. */
  #isDense = false;

  /** Returns true if a register has changed. */
  add(element: Buffer): boolean {
    const { high, low } = murmurHash64(element, hashSeed);
    // The rank is the position of the lowest one after the index bits.
    const rest = low >>> indexBits;
    const lowest = (bits: number): number => 32 - Math.clz32(bits & -bits);
    const rank = rest !== 0 ? lowest(rest) : high !== 0 ? 32 - indexBits + lowest(high) : rankBits + 1;
    return this.#raise(low & (registerCount - 1), rank);
  }

  /**
   * Forms the union with an encoded value.
   * @throws RedisError WRONGTYPE, INVALIDOBJ
   */
  merge(value: Buffer): void {
    checkHeader(value);
    if (value[encodingAt] === dense) this.#mergeDense(value);
    else this.#mergeSparse(value);
  }

  /**
   * Estimates the cardinality with the improved estimator of Otmar Ertl, "New cardinality estimation
   * algorithms for HyperLogLog sketches" (2017).
   */
  count(): number {
    const histogram = new Uint16Array(64);
    for (let at = 0; at < registerCount; at++) {
      const rank = this.#registers[at] ?? 0;
      histogram[rank] = (histogram[rank] ?? 0) + 1;
    }
    let sum = registerCount * tau(1 - (histogram[rankBits + 1] ?? 0) / registerCount);
    for (let rank = rankBits; rank >= 1; rank--) sum = (sum + (histogram[rank] ?? 0)) / 2;
    sum += registerCount * sigma((histogram[0] ?? 0) / registerCount);
    // Only a crafted value has so many saturated registers that the estimate leaves the range of an integer.
    return Math.min(Math.round(((0.5 / Math.LN2) * registerCount ** 2) / sum), Number.MAX_SAFE_INTEGER);
  }

  /** Encodes the registers. Like Redis, it keeps the cached cardinality of `previous` and marks it stale. */
  encode(previous: Buffer | null): Buffer {
    const value = (this.#isDense ? null : this.#encodeSparse()) ?? this.#encodeDense();
    magic.copy(value);
    previous?.copy(value, cacheAt, cacheAt, headerBytes);
    value[headerBytes - 1] = (value[headerBytes - 1] ?? 0) | staleBit;
    return value;
  }

  #raise(index: number, rank: number): boolean {
    if (rank <= (this.#registers[index] ?? 0)) return false;
    this.#registers[index] = rank;
    return true;
  }

  /** Three bytes hold four registers. */
  #mergeDense(value: Buffer): void {
    this.#isDense = true;
    let index = 0;
    for (let at = headerBytes; index < registerCount; at += 3) {
      const group = value.readUIntLE(at, 3);
      for (let shift = 0; shift < 24; shift += 6) this.#raise(index++, (group >>> shift) & 0x3f);
    }
  }

  #mergeSparse(value: Buffer): void {
    let [index, at] = [0, headerBytes];
    while (at < value.length && index < registerCount) {
      const code = value[at++] ?? 0;
      if (code < 0x40) index += code + 1;
      else if (code < 0x80) index += (((code & 0x3f) << 8) | (value[at++] ?? 0)) + 1;
      else for (let left = code & 3; left >= 0; left--) this.#raise(index++, ((code >>> 2) & 0x1f) + 1);
    }
    if (index !== registerCount || at !== value.length)
      throw new RedisError('INVALIDOBJ Corrupted HLL object detected');
  }

  #encodeDense(): Buffer {
    const value = Buffer.alloc(denseBytes);
    value[encodingAt] = dense;
    let index = 0;
    for (let at = headerBytes; index < registerCount; at += 3) {
      let group = 0;
      for (let shift = 0; shift < 24; shift += 6) group |= (this.#registers[index++] ?? 0) << shift;
      value.writeUIntLE(group, at, 3);
    }
    return value;
  }

  /** Returns null if the registers need the dense encoding. */
  #encodeSparse(): Buffer | null {
    const registers = this.#registers;
    const value = Buffer.alloc(sparseBytesMax + 2);
    value[encodingAt] = sparse;
    let at = headerBytes;
    for (let index = 0; index < registerCount;) {
      const rank = registers[index] ?? 0;
      let run = 1;
      while (registers[index + run] === rank && (rank === 0 || run < 4)) run++;
      index += run;
      if (rank > 0) value[at++] = 0x80 | ((rank - 1) << 2) | (run - 1);
      else if (run <= 64) value[at++] = run - 1;
      else at = value.writeUInt16BE(0x4000 | (run - 1), at);
      if (rank > sparseValueMax || at > sparseBytesMax) return null;
    }
    return value.subarray(0, at);
  }
}

/** The correction for empty registers: x + Σ x^(2^k) 2^(k-1), for k from 1. */
function sigma(share: number): number {
  if (share === 1) return Infinity;
  let power = share;
  let sum = share;
  for (let weight = 1; ; weight *= 2) {
    power *= power;
    const next = sum + power * weight;
    if (next === sum) return sum;
    sum = next;
  }
}

/** The correction for saturated registers: (1 - x - Σ (1 - x^(2^-k))² 2^-k) / 3, for k from 1. */
function tau(share: number): number {
  if (share === 0 || share === 1) return 0;
  let root = share;
  let sum = 1 - share;
  for (let weight = 0.5; ; weight /= 2) {
    root = Math.sqrt(root);
    const next = sum - (1 - root) ** 2 * weight;
    if (next === sum) return sum / 3;
    sum = next;
  }
}
