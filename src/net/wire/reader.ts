import { assert } from '../../base/assert.js';
import { frameItemsMax, varintBytesMax } from './limits.js';
import { WireError } from './wire_error.js';

/** Wire types of the protobuf encoding that proto3 uses. Groups (3 and 4) are rejected. */
const wireVarint = 0;
const wireFixed64 = 1;
const wireBytes = 2;
const wireFixed32 = 5;

const twoTo28 = 2 ** 28;

/** The value of an absent bytes field. */
export const emptyBytes: Buffer = Buffer.alloc(0);

/**
 * Reads one protobuf message, and the messages nested in it, from a buffer. Every byte string that it returns
 * is a view of that buffer: copy those that you keep for long.
 *
 * The methods throw WireError when the bytes end early or a number exceeds 2^53 - 1.
 */
export class Reader {
  readonly buffer: Buffer;
  /** Position of the next byte. */
  pos = 0;
  /** End of the message that is being read. */
  end: number;
  #itemsLeft = frameItemsMax;

  constructor(buffer: Buffer) {
    this.buffer = buffer;
    this.end = buffer.length;
  }

  /** True while the current message has more fields. */
  more(): boolean {
    return this.pos < this.end;
  }

  /** The next field's tag: field number times 8 plus wire type. Never 0. */
  tag(): number {
    const tag = this.varint();
    if (tag < 8 || tag > 0xffff_ffff) throw new WireError(`bad tag ${tag} at byte ${this.pos}`);
    return tag;
  }

  /** An unsigned number below 2^53. */
  varint(): number {
    const { buffer, end } = this;
    let pos = this.pos;
    if (pos >= end) throw new WireError('the message ends inside a number');
    let byte = buffer[pos++] ?? 0;
    if (byte < 0x80) {
      this.pos = pos;
      return byte;
    }
    let value = byte & 0x7f;
    for (let shift = 7; shift < 28; shift += 7) {
      if (pos >= end) throw new WireError('the message ends inside a number');
      byte = buffer[pos++] ?? 0;
      value |= (byte & 0x7f) << shift;
      if (byte < 0x80) {
        this.pos = pos;
        return value;
      }
    }
    return this.#longVarint(pos, value);
  }

  /** Reads a varint from its fifth byte on, where it no longer fits in 32-bit arithmetic. */
  #longVarint(from: number, low: number): number {
    let pos = from;
    let value = low;
    let factor = twoTo28;
    for (let read = 4; read < varintBytesMax; read++) {
      if (pos >= this.end) throw new WireError('the message ends inside a number');
      const byte = this.buffer[pos++] ?? 0;
      value += (byte & 0x7f) * factor;
      if (value > Number.MAX_SAFE_INTEGER) throw new WireError('a number exceeds 2^53 - 1');
      if (byte < 0x80) {
        this.pos = pos;
        return value;
      }
      factor *= 128;
    }
    throw new WireError('a number takes more than ten bytes');
  }

  /** Accepts every number that skip() accepts, and returns 0 for one above 2^53 - 1. */
  varintOrZero(): number {
    const from = this.pos;
    this.#skipVarint();
    let value = 0;
    for (let at = this.pos - 1; at >= from; at--) value = value * 128 + ((this.buffer[at] ?? 0) & 0x7f);
    return Number.isSafeInteger(value) ? value : 0;
  }

  /** An unsigned number below 2^32. */
  uint32(): number {
    const value = this.varint();
    if (value > 0xffff_ffff) throw new WireError('a 32-bit number exceeds 2^32 - 1');
    return value;
  }

  bool(): boolean {
    return this.varint() !== 0;
  }

  /** A length-delimited field, as a view. */
  bytes(): Buffer {
    const length = this.#length();
    const start = this.pos;
    this.pos = start + length;
    return this.buffer.subarray(start, this.pos);
  }

  /** Reads a nested message with `read`, during which more() stops at its end. It counts as one element. */
  nested<T>(read: (reader: Reader) => T): T {
    this.countItem();
    const length = this.#length();
    const outerEnd = this.end;
    this.end = this.pos + length;
    const value = read(this);
    assert(this.pos === this.end && this.end <= outerEnd, 'a nested message is read to its end');
    this.end = outerEnd;
    return value;
  }

  /** Counts an element of a repeated field against the frame's limit. */
  countItem(): void {
    this.#itemsLeft--;
    if (this.#itemsLeft < 0) throw new WireError(`a frame holds more than ${frameItemsMax} elements`);
  }

  /** Appends the numbers of a packed or unpacked repeated field. Returns false for any other wire type. */
  numbers(tag: number, into: number[]): boolean {
    if ((tag & 7) === wireVarint) {
      this.countItem();
      into.push(this.varint());
      return true;
    }
    if ((tag & 7) !== wireBytes) return false;
    const end = this.#length() + this.pos;
    while (this.pos < end) {
      this.countItem();
      into.push(this.varint());
    }
    if (this.pos > end) throw new WireError('a number extends past the end of its list');
    return true;
  }

  /** Skips a field that this version does not know. */
  skip(tag: number): void {
    switch (tag & 7) {
      case wireVarint:
        this.#skipVarint();
        return;
      case wireFixed64:
        this.#advance(8);
        return;
      case wireBytes:
        this.#advance(this.#length());
        return;
      case wireFixed32:
        this.#advance(4);
        return;
      default:
        throw new WireError(`bad wire type ${tag & 7}`);
    }
  }

  /** An unknown field may be negative or above 2^53, which is valid because its value is not used. */
  #skipVarint(): void {
    for (let read = 0; read < varintBytesMax; read++) {
      if (this.pos >= this.end) throw new WireError('the message ends inside a number');
      if ((this.buffer[this.pos++] ?? 0) < 0x80) return;
    }
    throw new WireError('a number takes more than ten bytes');
  }

  #advance(count: number): void {
    if (count > this.end - this.pos) throw new WireError('the message ends inside a field');
    this.pos += count;
  }

  #length(): number {
    const length = this.varint();
    if (length > this.end - this.pos) throw new WireError('the message ends inside a field');
    return length;
  }
}
