import { RedisError } from '../protocol/reply.js';

/** The error of Redis for a payload that has a correct checksum but cannot be decoded. */
export function badFormat(): RedisError {
  return new RedisError('ERR Bad data format');
}

/** Reads a part of a payload sequentially. Reading past its end throws badFormat(). */
export class PayloadCursor {
  readonly #bytes: Buffer;
  #at = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  get position(): number {
    return this.#at;
  }

  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length;
  }

  readByte(): number {
    const byte = this.#bytes[this.#at++];
    if (byte === undefined) throw badFormat();
    return byte;
  }

  /** Returns a view of the next bytes. */
  readBytes(length: number): Buffer {
    if (length > this.#bytes.length - this.#at) throw badFormat();
    this.#at += length;
    return this.#bytes.subarray(this.#at - length, this.#at);
  }

  /** Reads a signed little-endian integer and returns it as decimal text, which is how Redis presents it. */
  readIntegerText(length: number): Buffer {
    const bytes = this.readBytes(length);
    return Buffer.from(String(length === 8 ? bytes.readBigInt64LE() : bytes.readIntLE(0, length)));
  }

  expectEnd(): void {
    if (!this.isAtEnd) throw badFormat();
  }
}
