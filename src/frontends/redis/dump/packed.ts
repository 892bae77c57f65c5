import { badFormat, PayloadCursor } from './payload_cursor.js';

/**
 * The compact encodings in which Redis stores a small collection, or one node of a large one, as a single
 * string. The decoders yield the items in order, with integers as decimal text, and throw a RedisError if the
 * string is corrupt.
 */
export type PackedItems = Generator<Buffer, void, undefined>;

const terminator = 0xff;
/** The item count in the header of a listpack or ziplist that has too many items for that field. */
const unknownCount = 0xffff;

/** An intset is `item size u32 ‖ count u32 ‖ items`, all little-endian. */
export function* decodeIntset(packed: Buffer): PackedItems {
  const cursor = new PayloadCursor(packed);
  const [size, count] = [cursor.readBytes(4).readUInt32LE(), cursor.readBytes(4).readUInt32LE()];
  if (size !== 2 && size !== 4 && size !== 8) throw badFormat();
  for (let at = 0; at < count; at++) yield cursor.readIntegerText(size);
  cursor.expectEnd();
}

/** The sizes of the integers in a ziplist, by their encoding byte. */
const ziplistIntegers: Readonly<Record<number, number>> = { 0xfe: 1, 0xc0: 2, 0xf0: 3, 0xd0: 4, 0xe0: 8 };

/**
 * A ziplist, which Redis used until version 6, is `bytes u32 ‖ offset of the last item u32 ‖ count u16 ‖
 * items ‖ ff`. Each item begins with the size of the previous one.
 */
export function* decodeZiplist(packed: Buffer): PackedItems {
  const cursor = new PayloadCursor(packed);
  const header = cursor.readBytes(10);
  let count = 0;
  for (let previous = cursor.readByte(); previous !== terminator; previous = cursor.readByte()) {
    count++;
    if (previous === 0xfe) cursor.readBytes(4);
    yield readZiplistItem(cursor);
  }
  cursor.expectEnd();
  checkHeader(header, packed.length, count);
}

function readZiplistItem(cursor: PayloadCursor): Buffer {
  const first = cursor.readByte();
  if (first < 0x40) return cursor.readBytes(first);
  if (first < 0x80) return cursor.readBytes(((first & 0x3f) << 8) | cursor.readByte());
  if (first < 0xc0) return cursor.readBytes(cursor.readBytes(4).readUInt32BE());
  if (first >= 0xf1 && first <= 0xfd) return Buffer.from(String(first - 0xf1));
  const size = ziplistIntegers[first];
  if (size === undefined) throw badFormat();
  return cursor.readIntegerText(size);
}

/** The sizes of the integers in a listpack, by their encoding byte. */
const listpackIntegers: Readonly<Record<number, number>> = { 0xf1: 2, 0xf2: 3, 0xf3: 4, 0xf4: 8 };
const listpackHeaderBytes = 6;

/** A listpack is `bytes u32 ‖ count u16 ‖ items ‖ ff`. Each item ends with its size, in 7-bit groups. */
export function* decodeListpack(packed: Buffer): PackedItems {
  const cursor = new PayloadCursor(packed);
  const header = cursor.readBytes(listpackHeaderBytes);
  let count = 0;
  for (let first = cursor.readByte(); first !== terminator; first = cursor.readByte()) {
    count++;
    const begin = cursor.position - 1;
    const item = readListpackItem(cursor, first);
    // Depending on their version, servers write some sizes with a leading zero group.
    const size = cursor.position - begin;
    let written = cursor.readByte();
    while (written < size) written = written * 128 + (cursor.readByte() & 0x7f);
    if (written !== size) throw badFormat();
    yield item;
  }
  cursor.expectEnd();
  checkHeader(header, packed.length, count);
}

function readListpackItem(cursor: PayloadCursor, first: number): Buffer {
  if (first < 0x80) return Buffer.from(String(first));
  if (first < 0xc0) return cursor.readBytes(first & 0x3f);
  // The shifts extend the sign of a 13-bit integer.
  if (first < 0xe0) return Buffer.from(String((((first << 8) | cursor.readByte()) << 19) >> 19));
  if (first < 0xf0) return cursor.readBytes(((first & 0x0f) << 8) | cursor.readByte());
  if (first === 0xf0) return cursor.readBytes(cursor.readBytes(4).readUInt32LE());
  const size = listpackIntegers[first];
  if (size === undefined) throw badFormat();
  return cursor.readIntegerText(size);
}

/** Both headers begin with the total size and end with the item count. */
function checkHeader(header: Buffer, bytes: number, count: number): void {
  const declared = header.readUInt16LE(header.length - 2);
  if (header.readUInt32LE() !== bytes || (declared !== count && declared !== unknownCount)) throw badFormat();
}

/**
 * Returns the next item of a group that must be complete.
 * @throws RedisError if there is none
 */
export function nextItem(items: Iterator<Buffer>): Buffer {
  const next = items.next();
  if (next.done === true) throw badFormat();
  return next.value;
}

/** Encodes a listpack. The result is complete after finish(). */
export class ListpackWriter {
  readonly #parts: Buffer[] = [];
  #count = 0;
  /** The size of the items so far. */
  bytes = 0;

  addInteger(value: number | bigint): void {
    if (value >= 0 && value < 0x80) {
      this.#add(Buffer.of(Number(value)));
      return;
    }
    const encoded = Buffer.allocUnsafe(9);
    encoded.writeBigInt64LE(BigInt(value), 1);
    const size = [2, 3, 4].find((bytes) => Math.abs(Number(value)) < 2 ** (8 * bytes - 1)) ?? 8;
    encoded[0] = size === 8 ? 0xf4 : 0xef + size;
    this.#add(encoded.subarray(0, 1 + size));
  }

  addString(text: Buffer): void {
    const { length } = text;
    if (length < 2 ** 6) this.#add(Buffer.of(0x80 | length), text);
    else if (length < 2 ** 12) this.#add(Buffer.of(0xe0 | (length >>> 8), length & 0xff), text);
    else this.#add(Buffer.of(0xf0, length, length >>> 8, length >>> 16, length >>> 24), text);
  }

  /** Appends the items of another writer. */
  addAll(other: ListpackWriter): void {
    for (const part of other.#parts) this.#parts.push(part);
    this.#count += other.#count;
    this.bytes += other.bytes;
  }

  finish(): Buffer {
    const header = Buffer.allocUnsafe(listpackHeaderBytes);
    header.writeUInt32LE(listpackHeaderBytes + this.bytes + 1);
    header.writeUInt16LE(Math.min(this.#count, unknownCount), 4);
    return Buffer.concat([header, ...this.#parts, Buffer.of(terminator)]);
  }

  #add(...parts: readonly Buffer[]): void {
    const size = parts.reduce((sum, { length }) => sum + length, 0);
    const groups = [size & 0x7f];
    for (let rest = size >>> 7; rest > 0; rest >>>= 7) groups.unshift(rest & 0x7f);
    // Redis 7 expects a leading zero group if there are several groups and all their bits are set.
    if (groups.length > 1 && size === 128 ** groups.length - 1) groups.unshift(0);
    this.#parts.push(...parts, Buffer.from(groups.map((group, at) => (at === 0 ? group : group | 0x80))));
    this.#count++;
    this.bytes += size + groups.length;
  }
}
