import { decompressedBytesMax } from '../limits.js';
import { RedisError } from '../protocol/reply.js';
import { decompressLzf } from './lzf.js';
import { badFormat, PayloadCursor } from './payload_cursor.js';

/**
 * The lengths and strings of the RDB format. The first byte selects the form:
 *
 *   00nnnnnn, 01nnnnnn ‖ u8, 80 ‖ u32, 81 ‖ u64    a big-endian length. In a string, the bytes follow it
 *   c0 ‖ i8, c1 ‖ i16, c2 ‖ i32                    a string that is a little-endian integer
 *   c3 ‖ compressed length ‖ length ‖ bytes        a string that is compressed with LZF
 */
const length32 = 0x80;
const length64 = 0x81;
const firstInteger = 0xc0;
const compressed = 0xc3;
const chunkBytes = 65_536;

/** Decodes the body of a payload. Its methods throw a RedisError if the data is corrupt. */
export class RdbReader extends PayloadCursor {
  /** Reads a length or another unsigned integer. It is exact up to 2^53. */
  readLength(): number {
    return Number(this.#lengthAfter(this.readByte()));
  }

  readBigLength(): bigint {
    return BigInt(this.#lengthAfter(this.readByte()));
  }

  /** Reads a time in milliseconds since the Unix epoch. */
  readTime(): number {
    return Number(this.readBytes(8).readBigInt64LE());
  }

  /** Reads a count, and then begins to read as many items with `read`, one for each step of the iteration. */
  *readEach<T>(read: () => T): Generator<T, void, undefined> {
    for (let left = this.readLength(); left > 0; left--) yield read();
  }

  readString(): Buffer {
    const first = this.readByte();
    if (first >= firstInteger && first < compressed) return this.readIntegerText(2 ** (first - firstInteger));
    if (first !== compressed) return this.readBytes(Number(this.#lengthAfter(first)));
    const [compressedLength, length] = [this.readLength(), this.readLength()];
    const data = this.readBytes(compressedLength);
    if (length <= decompressedBytesMax) return decompressLzf(data, length);
    throw new RedisError(
      `ERR the payload contains a string of ${length} bytes; at most ${decompressedBytesMax} can be decompressed`,
    );
  }

  #lengthAfter(first: number): number | bigint {
    if (first < 0x40) return first;
    if (first < length32) return ((first & 0x3f) << 8) | this.readByte();
    if (first === length32) return this.readBytes(4).readUInt32BE();
    if (first === length64) return this.readBytes(8).readBigUInt64BE();
    throw badFormat();
  }
}

/** Encodes the body of a payload. It does not compress strings, which is optional in the format. */
export class RdbWriter {
  readonly #parts: Buffer[] = [];
  /** Small items are copied into a chunk, so that a large collection does not need a Buffer for each. */
  #chunk = Buffer.allocUnsafe(256);
  #used = 0;

  writeByte(byte: number): void {
    this.#reserve(1);
    this.#chunk[this.#used++] = byte;
  }

  writeBytes(bytes: Buffer): void {
    this.#reserve(bytes.length);
    this.#used += bytes.copy(this.#chunk, this.#used);
  }

  writeLength(length: number | bigint): void {
    this.#reserve(9);
    const [chunk, at] = [this.#chunk, this.#used];
    if (length < 2 ** 6) this.#used = chunk.writeUInt8(Number(length), at);
    else if (length < 2 ** 14) this.#used = chunk.writeUInt16BE(0x4000 | Number(length), at);
    else if (length < 2 ** 32) this.#used = chunk.writeUInt32BE(Number(length), chunk.writeUInt8(length32, at));
    else this.#used = chunk.writeBigUInt64BE(BigInt(length), chunk.writeUInt8(length64, at));
  }

  writeTime(ms: number): void {
    this.#reserve(8);
    this.#used = this.#chunk.writeBigInt64LE(BigInt.asIntN(64, BigInt(Math.floor(ms))), this.#used);
  }

  writeDouble(value: number): void {
    this.#reserve(8);
    this.#used = this.#chunk.writeDoubleLE(value, this.#used);
  }

  writeString(text: Buffer): void {
    this.writeLength(text.length);
    this.writeBytes(text);
  }

  /** Returns everything that was written, in parts. */
  finish(): Buffer[] {
    return [...this.#parts, this.#chunk.subarray(0, this.#used)];
  }

  #reserve(bytes: number): void {
    if (this.#used + bytes <= this.#chunk.length) return;
    this.#parts.push(this.#chunk.subarray(0, this.#used));
    this.#chunk = Buffer.allocUnsafe(Math.max(bytes, chunkBytes));
    this.#used = 0;
  }
}
