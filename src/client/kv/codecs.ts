import { types } from 'node:util';
import { deserialize, serialize } from 'node:v8';

/** Converts values to and from bytes. The tag is stored with each value, so readers can select the codec. */
export interface Codec<T> {
  /** Tags 0 to 4 belong to `codecs`, and 5 to 15 are reserved. Custom codecs use 16 to 255. */
  readonly tag: number;
  encode(value: T): Uint8Array;
  decode(bytes: Buffer): T;
}

const bytes: Codec<Uint8Array> = {
  tag: 0,
  encode: (value) => {
    if (value instanceof Uint8Array) return value;
    throw new TypeError('not a Uint8Array');
  },
  decode: (stored) => stored,
};

const json: Codec<unknown> = {
  tag: 1,
  encode: (value) => {
    const text: unknown = JSON.stringify(value);
    if (typeof text !== 'string') throw new TypeError(`JSON cannot represent a value of type ${typeof value}`);
    rejectLossyJson(value);
    return Buffer.from(text, 'utf8');
  },
  decode: (stored) => decodeJson(stored, 0),
};

export function decodeJson(bytes: Buffer, at: number): unknown {
  return JSON.parse(bytes.toString('utf8', at));
}

/**
 * Throws for values that JSON.stringify would silently change. A separate pass adds a fifth to the encoding
 * time, whereas a replacer function would double it.
 */
function rejectLossyJson(value: unknown): void {
  if (typeof value === 'number' && !Number.isFinite(value))
    throw new TypeError(`JSON cannot represent ${value}: use codecs.v8`);
  if (typeof value !== 'object' || value === null) return;
  // An object with toJSON() controls its own encoding. Buffers and dates are still checked.
  if ('toJSON' in value && !Buffer.isBuffer(value) && !types.isDate(value)) return;
  if (Array.isArray(value)) {
    for (const item of value) rejectLossyJson(item);
    return;
  }
  if (Object.getPrototypeOf(value) !== Object.prototype) {
    if (ArrayBuffer.isView(value) || types.isAnyArrayBuffer(value)) {
      throw new TypeError('JSON cannot represent bytes: use codecs.bytes, or codecs.v8 for bytes within a value');
    }
    if (types.isMap(value) || types.isSet(value))
      throw new TypeError('JSON cannot represent a Map or Set: use codecs.v8');
    if ('then' in value && typeof value.then === 'function') {
      throw new TypeError('the value contains a promise: await it, or use Promise.all() for an array of promises');
    }
    if (Symbol.asyncIterator in value || (Symbol.iterator in value && 'next' in value)) {
      throw new TypeError('JSON cannot represent an iterator: collect its items in an array');
    }
    if (types.isDate(value)) rejectLossyJson(value.getTime());
  }
  for (const item of Object.values(value)) rejectLossyJson(item);
}

const text: Codec<string> = {
  tag: 2,
  encode: (value) => {
    if (typeof value === 'string') return Buffer.from(value, 'utf8');
    throw new TypeError('not a string');
  },
  decode: (stored) => stored.toString('utf8'),
};

const v8: Codec<unknown> = {
  tag: 3,
  encode: serialize,
  decode: (stored): unknown => deserialize(toLocalV8Format(stored)),
};

/** The offset of the format version in V8's output, which starts with the byte ff. */
const formatOffset = 1;
const localV8Format = serialize(null)[formatOffset];

/** Format 16 differs from 15 only for buffers above 4 GiB, so a Node.js that supports 15 can read it. */
function toLocalV8Format(stored: Buffer): Buffer {
  if (localV8Format !== 15 || stored[formatOffset] !== 16) return stored;
  const copy = Buffer.from(stored);
  copy[formatOffset] = localV8Format;
  return copy;
}

const counter: Codec<bigint> = {
  tag: 4,
  encode: (value) => {
    const stored = Buffer.alloc(8);
    stored.writeBigInt64BE(value);
    return stored;
  },
  decode: (stored) => stored.readBigInt64BE(),
};

/** The built-in codecs, which every client can decode. */
export const codecs = {
  /** Values that JSON can represent. This is the default codec. */
  json,
  /** A Uint8Array, stored unchanged and returned as a Buffer. */
  bytes,
  /** A string, stored as UTF-8. */
  text,
  /**
   * Anything that structuredClone supports, including Map, Set, Date, bigint and cycles. Only Node.js clients
   * can read it.
   */
  v8,
  /** A signed 64-bit bigint, in the format that increment() uses. */
  counter,
} as const;
