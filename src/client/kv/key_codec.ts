import { keyBytesMax } from '../../base/limits.js';
import { lockTag, queueTag, waiterTag } from '../../net/wire/client_rows.js';
import { checkDeletionRange, checkRange } from '../core/arguments.js';
import { invalidArgument, nullOn, SkerryError } from '../errors.js';
import { findOrigin, withOrigin } from './origin.js';

/** A part of a tuple key. A number may be fractional or infinite, but not NaN. A bigint has at most 127 bytes. */
export type KeyPart = string | number | bigint | boolean | Uint8Array;
/**
 * A string, bytes or a tuple. `'a'`, its UTF-8 bytes and `['a']` are three different keys. Bytes are returned
 * as Buffers.
 */
export type Key = string | Uint8Array | readonly KeyPart[];

/** Selects keys by prefix and by the bounds [start, end). Omit a bound to leave that side open. */
export interface KeyRange {
  /**
   * A string or byte prefix matches the keys of the same kind that begin with it, including itself. A tuple
   * prefix matches only longer tuples, so `['user']` matches `['user', 7]` but not `['user']`.
   */
  readonly prefix?: Key | undefined;
  readonly start?: Key | undefined;
  readonly end?: Key | undefined;
  /** Allows a scan of a whole hash keyspace to find the keys with a prefix. See UserKeyRange. */
  readonly fullScan?: boolean | undefined;
}

/** A range of encoded keys, in the form that the byte-level client accepts. */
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
 * The order-preserving key encoding, which docs/internals/protocol.md defines and clients/vectors.json tests.
 *
 * The order of the types follows existing tuple encodings, and the escaping of zero bytes follows
 * FoundationDB. Numbers are encoded differently, because in FoundationDB's encoding 1.5 sorts after 2 and 2n
 * is decoded as 2.
 */
const bytesTag = 0xf8;
const tupleTag = 0xf9;
const separator = 1;
const bytesCode = 1;
const stringCode = 2;
const numberCode = 3;
const bigintCode = 4;
const falseCode = 5;
const trueCode = 6;
const bigintZero = 0x80;
const bigintBytesMax = 127;

/** The extra bytes hold a separator, a type code and a number, which are written before the length check. */
const scratch = Buffer.alloc(keyBytesMax + 16);
/** Up to this length, a loop copies a key faster than a call into the runtime does. */
const copyLoopBytesMax = 64;
const numberBits = new DataView(new ArrayBuffer(8));
const noBytes = Buffer.alloc(0);
const loneSurrogate = /\p{Surrogate}/u;

/**
 * Encodes the keys of a keyspace or a subspace. A subspace consists of the tuples with a common prefix, which
 * is added on encoding and removed on decoding.
 */
export class KeyCodec {
  /** Empty for a whole keyspace. For a subspace, its encoded tuple prefix with a trailing separator. */
  readonly #root: Buffer;

  /** See `flat`. */
  readonly isFlat: boolean;

  /** False for a whole keyspace, and for the result of at() without parts, which selects as much as its parent. */
  readonly isNarrowed: boolean;

  private constructor(root: Buffer, { isFlat = false, isNarrowed = true } = {}) {
    this.#root = root;
    this.isFlat = isFlat;
    this.isNarrowed = isNarrowed;
  }

  static readonly whole: KeyCodec = new KeyCodec(noBytes, { isNarrowed: false });

  /** This subspace without its nested ones: has() is true only for keys of one part. */
  get flat(): KeyCodec {
    return new KeyCodec(this.#root, { isFlat: true });
  }

  /** The codec for the names of this subspace's locks. */
  get locks(): KeyCodec {
    return new KeyCodec(retagRoot(this.#root, lockTag));
  }

  /** The codec for a lock's wait queue. A hash tag keeps the queue in one shard of a hash keyspace. */
  waitQueue(name: Key): KeyCodec {
    return new KeyCodec(retagRoot(this.#root, waiterTag)).at(['{', ...toParts(name), '}']);
  }

  /**
   * Returns the prefix of the keys of a message queue in this subspace. A hash tag keeps them in one shard,
   * and therefore in order, in a hash keyspace.
   */
  queuePrefix(name: Key): Buffer {
    // Encoding the name by itself validates it.
    const whole = KeyCodec.whole.decode(this.#encode(toParts(name)));
    return KeyCodec.#queues.at([...toParts(whole), '}']).#root;
  }

  /** The codec for the names of this subspace's queues, each of which is followed by the end of its hash tag. */
  get queues(): KeyCodec {
    return new KeyCodec(Buffer.concat([KeyCodec.#queues.#root, this.#root.subarray(1)]));
  }

  /** Whether the bytes begin and end like a result of queuePrefix(). */
  static isQueuePrefix(bytes: Buffer): boolean {
    const end = Buffer.of(separator, stringCode, '}'.charCodeAt(0), 0, separator);
    return bytes[0] === queueTag && bytes.subarray(-end.length).equals(end);
  }

  static get #queues(): KeyCodec {
    return new KeyCodec(Buffer.of(queueTag)).at(['{']);
  }

  /** Returns the encoded prefixes that a grant on `prefix` must cover: entries, locks and both kinds of queue. */
  static grantPrefixes(prefix: string | readonly KeyPart[]): Buffer[] {
    const { whole } = KeyCodec;
    const waiters = new KeyCodec(Buffer.of(waiterTag));
    const entries = whole.encodePrefix(prefix);
    const prefixes = [
      entries,
      whole.locks.encodePrefix(prefix),
      waiters.at(['{']).encodePrefix(prefix),
      KeyCodec.#queues.encodePrefix(prefix),
    ];
    // A tuple prefix also covers the wait queues of the subspace with that prefix.
    return typeof prefix === 'string' ? prefixes : [...prefixes, retagRoot(entries, waiterTag)];
  }

  /** Decodes a result of grantPrefixes() to its tuple or string. Returns null for a lock or queue prefix. */
  static decodeGrantPrefix(prefix: Buffer): Key | null {
    const tag = prefix[0] ?? 0;
    if (tag >= lockTag) return null;
    return KeyCodec.whole.decode(tag === tupleTag ? prefix.subarray(0, -1) : prefix);
  }

  /** Whether a key found in one of this codec's ranges belongs to it, and is not the key of a lock or queue. */
  has(encoded: Buffer): boolean {
    if (this.isFlat) return this.#findFirstPartEnd(encoded) === encoded.length;
    return this.#root.length > 0 || (encoded[0] ?? 0) < lockTag;
  }

  /** Returns a position from which an ordered scan that has reached this key finds no more of its nested subspace. */
  skipNested(encoded: Buffer, reverse: boolean): Buffer {
    const end = this.#findFirstPartEnd(encoded);
    if (end === null || encoded[end] !== separator) return encoded;
    return Buffer.concat([encoded.subarray(0, end), Buffer.of(reverse ? separator : separator + 1)]);
  }

  /** Returns null if another program has written the key in its own encoding. */
  #findFirstPartEnd(encoded: Buffer): number | null {
    try {
      return new PartReader(encoded, this.#root.length).skipPart();
    } catch (error) {
      return nullOn('UNREADABLE')(error);
    }
  }

  /** The bound below which has() is true, or undefined if all keys in this codec's ranges belong to it. */
  get ownKeysEnd(): Buffer | undefined {
    return this.#root.length > 0 ? undefined : Buffer.of(lockTag);
  }

  /** The subspace of the keys that begin with these parts. */
  at(parts: readonly KeyPart[]): KeyCodec {
    return new KeyCodec(copyScratch(this.#write(parts)), { isNarrowed: parts.length > 0 });
  }

  /**
   * Encodes the key of a read. A key of another view is relative to this one, unless this one also contains its
   * entry, so that the key could mean either of the two.
   * @throws SkerryError INVALID_ARGUMENT
   */
  encode(key: Key): Buffer {
    const encoded = this.#encode(key);
    const other = this.#findOtherMeaning(key, encoded);
    if (other !== null && other.subarray(0, this.#root.length).equals(this.#root) && this.has(other)) {
      throw otherViewError();
    }
    return encoded;
  }

  /** Encodes the key of a write, which refuses every key of another view. @throws SkerryError INVALID_ARGUMENT */
  encodeTarget(key: Key): Buffer {
    const encoded = this.#encode(key);
    if (this.#findOtherMeaning(key, encoded) !== null) throw otherViewError();
    return encoded;
  }

  /** Returns the full key of the entry with which a read has returned `key`, if that is not `encoded`. */
  #findOtherMeaning(key: Key, encoded: Buffer): Buffer | null {
    const origin = findOrigin(key);
    if (origin === null || origin === this) return null;
    const full = origin.encode(key);
    return full.equals(encoded) ? null : full;
  }

  /** Returns a valid key as a read of this view returns it. The caller's own array or buffer is left alone. */
  adopt(key: Key): Key {
    if (findOrigin(key) === this) return key;
    return this.#withOrigin(copyKey(this.#root.length > 0 ? toParts(key) : key));
  }

  /** Like decode(), for a key that the application gets. */
  decodeForCaller(encoded: Buffer): Key {
    return this.#withOrigin(this.decode(encoded));
  }

  #withOrigin(key: Key): Key {
    return typeof key === 'string' ? key : withOrigin(this, key);
  }

  #encode(key: Key): Buffer {
    if (this.#root.length > 0) return this.#tuple(toParts(key));
    if (typeof key === 'string') return Buffer.from(requireWellFormed(key), 'utf8');
    if (key instanceof Uint8Array) return Buffer.concat([Buffer.of(bytesTag), key]);
    return this.#tuple(key);
  }

  #tuple(parts: readonly KeyPart[]): Buffer {
    const end = this.#write(parts);
    if (parts.length === 0) throw invalidArgument('key', 'KEY_EMPTY', 'a tuple must have at least one part');
    return copyScratch(end - 1);
  }

  /**
   * Writes the subspace prefix and the parts to `scratch`, each followed by a separator. Returns the end
   * offset.
   */
  #write(parts: readonly KeyPart[]): number {
    const isTuple: boolean = Array.isArray(parts);
    if (!isTuple)
      throw invalidArgument('key', 'WRONG_TYPE', 'a key must be a string, a Uint8Array or an array of parts');
    scratch[0] = tupleTag;
    let at = this.#root.length === 0 ? 1 : this.#root.copy(scratch);
    for (const part of parts) {
      at = writePart(part, at);
      if (at > keyBytesMax) throw keyTooLargeError();
      scratch[at++] = separator;
    }
    return at;
  }

  encodeRange(range: KeyRange): EncodedRange {
    checkRange(range);
    const { prefix, start, end, ...rest } = range;
    // The added end excludes lock keys. A prefix alone gets none, because a hash keyspace does not support
    // bounds. In that case has() filters them out.
    const last = start !== undefined && this.#root.length === 0 ? { end: Buffer.of(lockTag) } : {};
    return {
      ...rest,
      prefix: prefix === undefined ? this.#root : this.encodePrefix(prefix),
      ...(start === undefined ? {} : { start: this.encode(start) }),
      ...(end === undefined ? last : { end: this.encode(end) }),
    };
  }

  /** Encodes the range of a deletion. @throws SkerryError INVALID_ARGUMENT */
  encodeTargetRange(range: KeyRange): EncodedRange {
    checkDeletionRange(range);
    for (const key of [range.prefix, range.start, range.end]) {
      if (key !== undefined && findOrigin(key) !== null) this.encodeTarget(key);
    }
    return this.encodeRange(range);
  }

  encodePrefix(prefix: Key): Buffer {
    // A prefix obeys the rule of encode() for the keys of other views.
    if (findOrigin(prefix) !== null) this.encode(prefix);
    if (prefix === '')
      throw invalidArgument('prefix', 'KEY_EMPTY', 'prefix must not be empty: omit it to select all keys');
    if (typeof prefix !== 'string' && !(prefix instanceof Uint8Array)) return copyScratch(this.#write(prefix));
    const encoded = this.encode(prefix);
    // In a subspace, a string is a tuple part. Dropping its terminator makes it match longer strings.
    return this.#root.length > 0 ? encoded.subarray(0, -1) : encoded;
  }

  /**
   * Decodes a key. The result shares no memory with `encoded`.
   * @throws SkerryError UNREADABLE if the key was not written in this encoding
   */
  decode(encoded: Buffer): Key {
    if (this.#root.length > 0) return new PartReader(encoded, this.#root.length).readRemaining();
    if (encoded[0] === tupleTag) return new PartReader(encoded, 1).readRemaining();
    return encoded[0] === bytesTag ? Buffer.from(encoded.subarray(1)) : decodeText(encoded, encoded);
  }
}

/** Returns the same subspace prefix with a different leading byte. */
function retagRoot(root: Buffer, tag: number): Buffer {
  return Buffer.concat([Buffer.of(tag), root.subarray(1)]);
}

/** Returns a key that stays the same if the caller reuses its array or its buffers for the next call. */
export function copyKey(key: Key): Key {
  const copyBytes = <T>(part: T): T | Buffer => (part instanceof Uint8Array ? Buffer.from(part) : part);
  return Array.isArray(key) ? (key as readonly KeyPart[]).map(copyBytes) : copyBytes(key);
}

/** In a subspace every key is a tuple. */
export function toParts(key: Key): readonly KeyPart[] {
  return typeof key === 'string' || key instanceof Uint8Array ? [key] : key;
}

function copyScratch(end: number): Buffer {
  if (end > copyLoopBytesMax) return Buffer.from(scratch.subarray(0, end));
  const key = Buffer.allocUnsafe(end);
  for (let i = 0; i < end; i++) key[i] = scratch[i] ?? 0;
  return key;
}

/** Returns the end offset of the part. Bytes that do not fit are dropped, and the caller rejects the key. */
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
  if (text.length > keyBytesMax) throw keyTooLargeError();
  let at = start;
  for (let i = 0; i < text.length; i++) {
    const unit = text.charCodeAt(i);
    if (unit === 0 || unit > 0x7f) return writeEscaped(Buffer.from(requireWellFormed(text), 'utf8'), start);
    scratch[at++] = unit;
  }
  scratch[at++] = 0;
  return at;
}

function writeEscaped(bytes: Uint8Array, start: number): number {
  if (bytes.length > keyBytesMax) throw keyTooLargeError();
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

  readRemaining(): KeyPart[] {
    const parts = [this.#part()];
    while (this.#at < this.#bytes.length) {
      if (this.#bytes[this.#at++] !== separator) throw undecodableKeyError(this.#bytes);
      parts.push(this.#part());
    }
    return parts;
  }

  /** Returns the end offset of the part. */
  skipPart(): number {
    this.#part();
    return this.#at;
  }

  #part(): KeyPart {
    switch (this.#bytes[this.#at++]) {
      case bytesCode:
        return Buffer.from(this.#readEscaped());
      case stringCode:
        return this.#text();
      case numberCode:
        return this.#number();
      case bigintCode:
        return this.#bigint();
      case falseCode:
        return false;
      case trueCode:
        return true;
      default:
        throw undecodableKeyError(this.#bytes);
    }
  }

  /** Most parts are short ASCII strings, which are decoded without creating a view. */
  #text(): string {
    const bytes = this.#bytes;
    let end = this.#at;
    while ((bytes[end] ?? 0) > 0 && (bytes[end] ?? 0) < 0x80) end++;
    if (bytes[end] !== 0 || bytes[end + 1] === 0xff) return decodeText(this.#readEscaped(), bytes);
    const text = bytes.toString('latin1', this.#at, end);
    this.#at = end + 1;
    return text;
  }

  #number(): number {
    const at = this.#at;
    if (at + 8 > this.#bytes.length) throw undecodableKeyError(this.#bytes);
    this.#at += 8;
    const high = this.#bytes.readInt32BE(at);
    const low = this.#bytes.readInt32BE(at + 4);
    const isNegative = high >= 0;
    numberBits.setInt32(0, isNegative ? ~high : high ^ (1 << 31));
    numberBits.setInt32(4, isNegative ? ~low : low);
    return numberBits.getFloat64(0);
  }

  #take(length: number): Buffer {
    const slice = this.#bytes.subarray(this.#at, this.#at + length);
    if (slice.length < length) throw undecodableKeyError(this.#bytes);
    this.#at += length;
    return slice;
  }

  #readEscaped(): Buffer {
    const pieces: Buffer[] = [];
    for (;;) {
      const zero = this.#bytes.indexOf(0, this.#at);
      if (zero === -1) throw undecodableKeyError(this.#bytes);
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

function decodeText(bytes: Buffer, key: Buffer): string {
  const text = bytes.toString('utf8');
  // Invalid UTF-8 decodes to U+FFFD, but a valid key can also contain that character.
  if (text.includes('\ufffd') && !Buffer.from(text, 'utf8').equals(bytes)) throw undecodableKeyError(key);
  return text;
}

function requireWellFormed(text: string): string {
  if (!loneSurrogate.test(text)) return text;
  throw invalidArgument('key', 'NOT_UNICODE', 'a string in a key contains an unpaired surrogate: use a Uint8Array');
}

function otherViewError(): SkerryError {
  const message =
    'the key was read through a view with another prefix, and would name another entry here: use the view of ' +
    'its entry, or view.in(write) in an atomic write or transaction; to mean the other entry, copy the key ' +
    'with [...entry.key]';
  return invalidArgument('key', 'OTHER_VIEW', message);
}

function keyTooLargeError(): SkerryError {
  return invalidArgument(
    'key',
    'KEY_TOO_LARGE',
    `the encoded tuple exceeds the key size limit of ${keyBytesMax} bytes`,
  );
}

function undecodableKeyError(key: Buffer): SkerryError {
  // The key is kept out of the message, because messages end up in logs.
  const message = 'a key (details.key) was written by another program: read it through kv.raw';
  return new SkerryError('UNREADABLE', message, { details: { key: Buffer.from(key) } });
}
