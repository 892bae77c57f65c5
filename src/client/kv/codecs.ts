import { types } from 'node:util';
import { deserialize, serialize } from 'node:v8';
import { toJsonData } from './values/json_data.js';
import { describeType, Refusal } from './values/refusal.js';
import { checkV8Data } from './values/v8_data.js';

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
    if (types.isUint8Array(value)) return value;
    throw new Refusal(`${describeType(value)}, not a Uint8Array`, 'convert it, or use another codec');
  },
  decode: (stored) => stored,
};

const json: Codec<unknown> = {
  tag: 1,
  encode: (value) => Buffer.from(JSON.stringify(toJsonData(value)), 'utf8'),
  decode: (stored) => decodeJson(stored, 0),
};

export function decodeJson(bytes: Buffer, at: number): unknown {
  return JSON.parse(bytes.toString('utf8', at));
}

const text: Codec<string> = {
  tag: 2,
  encode: (value) => {
    if (typeof value !== 'string') {
      throw new Refusal(`${describeType(value)}, not a string`, 'convert it, or use another codec');
    }
    if (value.isWellFormed()) return Buffer.from(value, 'utf8');
    const remedy = 'call toWellFormed(), or use codecs.json';
    throw new Refusal('a string with half of a surrogate pair, which UTF-8 cannot represent', remedy);
  },
  decode: (stored) => stored.toString('utf8'),
};

const v8: Codec<unknown> = {
  tag: 3,
  encode: (value) => {
    checkV8Data(value);
    return serialize(value);
  },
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
    if (typeof value !== 'bigint')
      throw new Refusal(`${describeType(value)}, not a bigint`, 'convert it with BigInt()');
    if (BigInt.asIntN(64, value) !== value) throw new Refusal('a bigint of more than 64 bits', 'use codecs.v8');
    const stored = Buffer.alloc(8);
    stored.writeBigInt64BE(value);
    return stored;
  },
  decode: (stored) => stored.readBigInt64BE(),
};

/** The built-in codecs, which every client can decode. Each stores a value completely, or refuses it. */
export const codecs = {
  /** The default: strings, finite numbers, booleans, arrays, plain objects, and the results of toJSON(). */
  json,
  /** A Uint8Array, stored unchanged and returned as a Buffer. */
  bytes,
  /** A string, stored as UTF-8. */
  text,
  /**
   * Plain data, and also Map, Set, Date, RegExp, bigint, bytes, standard errors and cycles. Only Node.js clients
   * can read it.
   */
  v8,
  /** A signed 64-bit bigint, in the format that increment() uses. */
  counter,
} as const;
