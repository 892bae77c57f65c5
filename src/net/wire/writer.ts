import { assert } from '../../base/assert.js';

const twoTo31 = 2 ** 31;

/** Bytes that a number takes as a varint. */
export function varintSize(value: number): number {
  if (value < 0x80) return 1;
  if (value < 0x4000) return 2;
  if (value < 0x20_0000) return 3;
  if (value < 0x1000_0000) return 4;
  if (value < 2 ** 35) return 5;
  if (value < 2 ** 42) return 6;
  if (value < 2 ** 49) return 7;
  return 8;
}

/** Bytes of a number's field with a one-byte tag; zero is not written. */
export function numberFieldSize(value: number): number {
  return value === 0 ? 0 : 1 + varintSize(value);
}

/** Bytes of a length-delimited field with a one-byte tag, present even when it is empty. */
export function bytesFieldSize(length: number): number {
  return 1 + varintSize(length) + length;
}

/** Bytes of a plain proto3 bytes field: nothing when it is empty. */
export function plainBytesFieldSize(value: Buffer): number {
  return value.length === 0 ? 0 : bytesFieldSize(value.length);
}

/** Bytes of an `optional bytes` field: nothing when it is null. */
export function optionalBytesFieldSize(value: Buffer | null): number {
  return value === null ? 0 : bytesFieldSize(value.length);
}

/** Bytes of a packed field: nothing when there are no numbers. */
export function numbersFieldSize(values: readonly number[]): number {
  return values.length === 0 ? 0 : bytesFieldSize(varintsSize(values));
}

function varintsSize(values: readonly number[]): number {
  let size = 0;
  for (const value of values) size += varintSize(value);
  return size;
}

/**
 * Fills a buffer whose size was computed in advance, so each frame needs one allocation. The field methods
 * write one-byte tags, which cover field numbers up to 15. Write a larger tag with varint().
 */
export class Writer {
  readonly #buffer: Buffer;
  #pos = 0;

  constructor(sizeBytes: number) {
    this.#buffer = Buffer.allocUnsafe(sizeBytes);
  }

  varint(value: number): void {
    assert(Number.isSafeInteger(value) && value >= 0, 'numbers on the wire are in [0, 2^53)');
    const buffer = this.#buffer;
    let pos = this.#pos;
    let rest = value;
    while (rest >= twoTo31) {
      buffer[pos++] = (rest % 128) | 0x80;
      rest = Math.floor(rest / 128);
    }
    while (rest >= 0x80) {
      buffer[pos++] = (rest & 0x7f) | 0x80;
      rest >>>= 7;
    }
    buffer[pos++] = rest;
    this.#pos = pos;
  }

  tag(tag: number): void {
    this.#buffer[this.#pos++] = tag;
  }

  /** Writes a varint field, or nothing if the value is zero. */
  numberField(tag: number, value: number): void {
    if (value === 0) return;
    this.tag(tag);
    this.varint(value);
  }

  boolField(tag: number, value: boolean): void {
    if (value) this.numberField(tag, 1);
  }

  /** Writes a packed field of numbers, or nothing if the list is empty. */
  numbersField(tag: number, values: readonly number[]): void {
    if (values.length === 0) return;
    this.messageHeader(tag, varintsSize(values));
    for (const value of values) this.varint(value);
  }

  /** Writes a length-delimited field, even if it is empty. */
  bytesField(tag: number, value: Uint8Array): void {
    this.tag(tag);
    this.varint(value.length);
    this.raw(value);
  }

  /** Writes a plain proto3 bytes field, or nothing if it is empty. */
  plainBytesField(tag: number, value: Buffer): void {
    if (value.length !== 0) this.bytesField(tag, value);
  }

  /** Writes an `optional bytes` field, or nothing if it is null. */
  optionalBytesField(tag: number, value: Buffer | null): void {
    if (value !== null) this.bytesField(tag, value);
  }

  /** Writes the tag and length of a nested message. The caller then writes its fields. */
  messageHeader(tag: number, sizeBytes: number): void {
    this.tag(tag);
    this.varint(sizeBytes);
  }

  /** Writes raw bytes, without a tag or a length. */
  raw(value: Uint8Array): void {
    this.#buffer.set(value, this.#pos);
    this.#pos += value.length;
  }

  /** Returns the buffer. The bytes written must match the size that was computed in advance. */
  finish(): Buffer {
    assert(this.#pos === this.#buffer.length, () => `wrote ${this.#pos} bytes of ${this.#buffer.length}`);
    return this.#buffer;
  }
}
