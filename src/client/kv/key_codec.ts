import { keyBytesMax } from '../../base/limits.js';
import { checkRange } from '../arguments.js';
import { invalidArgument, SkerryError } from '../errors.js';

/** A part of a tuple. Numbers may be fractions and infinite, not NaN; a bigint has at most 127 bytes. */
export type KeyPart = string | number | bigint | boolean | Uint8Array;
/** A string, bytes or a tuple: `'a'`, its bytes and `['a']` are three keys. Bytes come back as Buffers. */
export type Key = string | Uint8Array | readonly KeyPart[];

/** The keys with a prefix, from `start` on, below `end`. To leave a side open, omit its bound. */
export interface KeyRange {
  /**
   * A string or bytes: the keys of this kind that begin with it, itself included. A tuple: the longer tuples
   * that begin with its parts, so `['user']` finds `['user', 7]` and not `['user']`.
   */
  readonly prefix?: Key | undefined;
  readonly start?: Key | undefined;
  readonly end?: Key | undefined;
  /** In a hash keyspace: allows reading all of it for a prefix. See UserKeyRange. */
  readonly fullScan?: boolean | undefined;
}

/** A range of encoded keys, as the byte-level client takes it. */
export interface EncodedRange {
  prefix: Buffer;
  start?: Buffer;
  end?: Buffer;
  fullScan?: boolean | undefined;
}

export function isInRange(key: Buffer, { prefix, start, end }: EncodedRange): boolean {
  const hasPrefix = key.subarray(0, prefix.length).equals(prefix);
  return hasPrefix && (start === undefined || key.compare(start) >= 0) && (end === undefined || key.compare(end) < 0);
}

/**
 * Keys as bytes that sort as the keys do:
 *
 *     string   its UTF-8, so that every other client finds it
 *     bytes    f8, the bytes
 *     tuple    f9, the parts, with 01 between them
 *     lock     fa, the tuple that it is named by (locks/lock.ts)
 *     place    fb, the same of those who wait for it
 *
 * Only the first three are keys of users, and their ranges end before the others. UTF-8 has no byte above f4,
 * so strings come first, then bytes, then tuples. Tuples are compared part by part; one that ends sorts
 * before its continuations. The types of parts sort in this order:
 *
 *     bytes    01, the bytes with 00 as 00 ff, 00
 *     string   02, its UTF-8 with 00 as 00 ff, 00    (so strings sort by code points)
 *     number   03, IEEE 754 in 8 bytes, big endian; the sign bit inverted, of a negative number all bits
 *     bigint   04, 80 + n, its n bytes, big endian; of a negative one 80 - n, and the bits inverted
 *     false    05
 *     true     06
 *
 * The order of types and FoundationDB's way with zero bytes are known from elsewhere. The numbers are not:
 * there 1.5 sorts after 2, and 2n comes back as 2.
 */
const bytesMark = 0xf8;
const tupleMark = 0xf9;
const lockMark = 0xfa;
const placeMark = 0xfb;
const separator = 1;
const bytesCode = 1;
const stringCode = 2;
const numberCode = 3;
const bigintCode = 4;
const falseCode = 5;
const trueCode = 6;
const bigintZero = 0x80;
const bigintBytesMax = 127;

/** Has room for a separator, a code and a number behind the longest key, where the length is checked. */
const scratch = Buffer.alloc(keyBytesMax + 16);
const noBytes = Buffer.alloc(0);
const loneSurrogate = /\p{Surrogate}/u;

/** The keys of a keyspace, or of a subspace: the tuples that begin with some parts, without these. */
export class KeyCodec {
  /** Empty for a whole keyspace; else a tuple's bytes with the separator that follows them. */
  readonly #root: Buffer;

  private constructor(root: Buffer) {
    this.#root = root;
  }

  static readonly whole: KeyCodec = new KeyCodec(noBytes);

  /** The locks that are named by the tuples of this subspace. */
  get locks(): KeyCodec {
    return new KeyCodec(rootBehind(this.#root, lockMark));
  }

  /** The places of those who wait for a lock. Their hash tag keeps them together in a hash keyspace. */
  placesFor(name: Key): KeyCodec {
    return new KeyCodec(rootBehind(this.#root, placeMark)).at(['{', ...partsOf(name), '}']);
  }

  /** How the keys of a prefix begin: entries, locks, and places in line for these. Users need them all. */
  static reachOf(prefix: string | readonly KeyPart[]): Buffer[] {
    const { whole } = KeyCodec;
    const places = new KeyCodec(Buffer.of(placeMark));
    const entries = whole.#encodePrefix(prefix);
    const reach = [entries, whole.locks.#encodePrefix(prefix), places.at(['{']).#encodePrefix(prefix)];
    // Those of a subspace.
    return typeof prefix === 'string' ? reach : [...reach, rootBehind(entries, placeMark)];
  }

  /** The tuple or string of a prefix that reachOf() has made; null: it stands for locks. */
  static prefixOf(reach: Buffer): Key | null {
    const mark = reach[0] ?? 0;
    if (mark >= lockMark) return null;
    return KeyCodec.whole.decode(mark === tupleMark ? reach.subarray(0, -1) : reach);
  }

  /** Whether a key that lies in a range of this codec is one of its keys. */
  has(encoded: Buffer): boolean {
    return this.#root.length > 0 || (encoded[0] ?? 0) < lockMark;
  }

  /** The subspace of the keys that begin with these parts. */
  at(parts: readonly KeyPart[]): KeyCodec {
    return new KeyCodec(written(this.#write(parts)));
  }

  /** @throws SkerryError INVALID_ARGUMENT */
  encode(key: Key): Buffer {
    if (this.#root.length > 0) return this.#tuple(partsOf(key));
    if (typeof key === 'string') return Buffer.from(wellFormed(key), 'utf8');
    if (key instanceof Uint8Array) return Buffer.concat([Buffer.of(bytesMark), key]);
    return this.#tuple(key);
  }

  #tuple(parts: readonly KeyPart[]): Buffer {
    const end = this.#write(parts);
    if (parts.length === 0) throw invalidArgument('key', 'KEY_EMPTY', 'a tuple must have at least one part');
    return written(end - 1);
  }

  /** Puts the subspace and the parts into `scratch`, each with a separator behind it. Returns their end. */
  #write(parts: readonly KeyPart[]): number {
    const isTuple: boolean = Array.isArray(parts);
    if (!isTuple)
      throw invalidArgument('key', 'WRONG_TYPE', 'a key must be a string, a Uint8Array or an array of parts');
    scratch[0] = tupleMark;
    let at = Math.max(1, this.#root.copy(scratch));
    for (const part of parts) {
      at = writePart(part, at);
      if (at > keyBytesMax) throw tooLarge();
      scratch[at++] = separator;
    }
    return at;
  }

  encodeRange(range: KeyRange): EncodedRange {
    checkRange(range);
    const { prefix, start, end, ...rest } = range;
    // A hash keyspace has no order, and takes no bounds: has() finds what is no key there.
    const last = start !== undefined && this.#root.length === 0 ? { end: Buffer.of(lockMark) } : {};
    return {
      ...rest,
      prefix: prefix === undefined ? this.#root : this.#encodePrefix(prefix),
      ...(start === undefined ? {} : { start: this.encode(start) }),
      ...(end === undefined ? last : { end: this.encode(end) }),
    };
  }

  #encodePrefix(prefix: Key): Buffer {
    if (prefix === '')
      throw invalidArgument('prefix', 'KEY_EMPTY', 'prefix must not be empty: omit it to select all keys');
    if (typeof prefix !== 'string' && !(prefix instanceof Uint8Array)) return written(this.#write(prefix));
    const encoded = this.encode(prefix);
    // In a subspace a string is a part. Without its end it is the beginning of longer ones.
    return this.#root.length > 0 ? encoded.subarray(0, -1) : encoded;
  }

  /** @throws SkerryError UNREADABLE: another program wrote this key. */
  decode(encoded: Buffer): Key {
    if (this.#root.length > 0) return new PartReader(encoded, this.#root.length).rest();
    if (encoded[0] === tupleMark) return new PartReader(encoded, 1).rest();
    return encoded[0] === bytesMark ? encoded.subarray(1) : textOf(encoded, encoded);
  }
}

/** Of the same subspace behind another mark. */
function rootBehind(root: Buffer, mark: number): Buffer {
  return Buffer.concat([Buffer.of(mark), root.subarray(1)]);
}

/** In a subspace every key is a tuple. */
function partsOf(key: Key): readonly KeyPart[] {
  return typeof key === 'string' || key instanceof Uint8Array ? [key] : key;
}

function written(end: number): Buffer {
  return Buffer.from(scratch.subarray(0, end));
}

/** Returns where the part ends. What does not fit is dropped, and the caller refuses a key of this length. */
function writePart(part: KeyPart, start: number): number {
  let at = start;
  switch (typeof part) {
    case 'string':
      scratch[at++] = stringCode;
      return writeText(part, at);
    case 'number':
      if (Number.isNaN(part)) throw invalidArgument('key', 'OUT_OF_RANGE', 'a key must not contain NaN');
      scratch[at++] = numberCode;
      scratch.writeDoubleBE(part === 0 ? 0 : part, at); // -0 equals 0, so both are one key
      if (part < 0) invert(scratch, at, 8);
      else scratch[at] = (scratch[at] ?? 0) ^ 0x80;
      return at + 8;
    case 'bigint':
      scratch[at++] = bigintCode;
      return writeBigint(part, at);
    case 'boolean':
      scratch[at++] = part ? trueCode : falseCode;
      return at;
    default: {
      const isBytes: boolean = part instanceof Uint8Array;
      if (!isBytes) {
        const message = 'a key part must be a string, a number, a bigint, a boolean or a Uint8Array';
        throw invalidArgument('key', 'WRONG_TYPE', message);
      }
      scratch[at++] = bytesCode;
      return writeEscaped(part, at);
    }
  }
}

function writeText(text: string, start: number): number {
  if (text.length > keyBytesMax) throw tooLarge();
  let at = start;
  for (let i = 0; i < text.length; i++) {
    const unit = text.charCodeAt(i);
    if (unit === 0 || unit > 0x7f) return writeEscaped(Buffer.from(wellFormed(text), 'utf8'), start);
    scratch[at++] = unit;
  }
  scratch[at++] = 0;
  return at;
}

function writeEscaped(bytes: Uint8Array, start: number): number {
  if (bytes.length > keyBytesMax) throw tooLarge();
  let at = start;
  for (const byte of bytes) {
    scratch[at++] = byte;
    if (byte === 0) scratch[at++] = 0xff;
  }
  scratch[at++] = 0;
  return at;
}

function writeBigint(value: bigint, at: number): number {
  const digits = value === 0n ? '' : (value < 0n ? -value : value).toString(16);
  const length = Math.ceil(digits.length / 2);
  if (length > bigintBytesMax) {
    throw invalidArgument('key', 'OUT_OF_RANGE', `a bigint in a key must have at most ${bigintBytesMax} bytes`);
  }
  scratch[at] = value < 0n ? bigintZero - length : bigintZero + length;
  scratch.write(digits.padStart(length * 2, '0'), at + 1, 'hex');
  if (value < 0n) invert(scratch, at + 1, length);
  return at + 1 + length;
}

function invert(bytes: Buffer, at: number, length: number): void {
  for (let i = at; i < at + length; i++) bytes[i] = ~(bytes[i] ?? 0);
}

class PartReader {
  readonly #bytes: Buffer;
  #at: number;

  constructor(bytes: Buffer, at: number) {
    this.#bytes = bytes;
    this.#at = at;
  }

  rest(): KeyPart[] {
    const parts = [this.#part()];
    while (this.#at < this.#bytes.length) {
      if (this.#bytes[this.#at++] !== separator) throw unreadable(this.#bytes);
      parts.push(this.#part());
    }
    return parts;
  }

  #part(): KeyPart {
    switch (this.#bytes[this.#at++]) {
      case bytesCode:
        return this.#escaped();
      case stringCode:
        return textOf(this.#escaped(), this.#bytes);
      case numberCode: {
        const bytes = Buffer.from(this.#take(8));
        if (((bytes[0] ?? 0) & 0x80) === 0) invert(bytes, 0, 8);
        else bytes[0] = (bytes[0] ?? 0) ^ 0x80;
        return bytes.readDoubleBE();
      }
      case bigintCode:
        return this.#bigint();
      case falseCode:
        return false;
      case trueCode:
        return true;
      default:
        throw unreadable(this.#bytes);
    }
  }

  #take(length: number): Buffer {
    const taken = this.#bytes.subarray(this.#at, this.#at + length);
    if (taken.length < length) throw unreadable(this.#bytes);
    this.#at += length;
    return taken;
  }

  #escaped(): Buffer {
    const pieces: Buffer[] = [];
    for (;;) {
      const zero = this.#bytes.indexOf(0, this.#at);
      if (zero === -1) throw unreadable(this.#bytes);
      const isEnd = this.#bytes[zero + 1] !== 0xff;
      const piece = this.#take(zero - this.#at + (isEnd ? 0 : 1));
      this.#at++;
      if (isEnd) return pieces.length === 0 ? piece : Buffer.concat([...pieces, piece]);
      pieces.push(piece);
    }
  }

  #bigint(): bigint {
    const header = (this.#take(1)[0] ?? 0) - bigintZero;
    if (header === 0) return 0n;
    const bytes = Buffer.from(this.#take(Math.abs(header)));
    if (header < 0) invert(bytes, 0, bytes.length);
    const value = BigInt(`0x${bytes.toString('hex')}`);
    return header < 0 ? -value : value;
  }
}

function textOf(bytes: Buffer, key: Buffer): string {
  const text = bytes.toString('utf8');
  // Bytes that are no UTF-8 become this character. It may also be meant.
  if (text.includes('\ufffd') && !Buffer.from(text, 'utf8').equals(bytes)) throw unreadable(key);
  return text;
}

function wellFormed(text: string): string {
  if (!loneSurrogate.test(text)) return text;
  throw invalidArgument('key', 'NOT_UNICODE', 'a string in a key contains an unpaired surrogate: use a Uint8Array');
}

function tooLarge(): SkerryError {
  return invalidArgument(
    'key',
    'KEY_TOO_LARGE',
    `the encoded tuple exceeds the key size limit of ${keyBytesMax} bytes`,
  );
}

function unreadable(key: Buffer): SkerryError {
  // Messages end up in logs, where keys do not belong.
  const message = 'a key (details.key) was written by another program: read it through kv.raw';
  return new SkerryError('UNREADABLE', message, { details: { key } });
}
