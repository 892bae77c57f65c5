import { types } from 'node:util';
import { deserialize, serialize } from 'node:v8';

/** How values become bytes. The store keeps the tag beside the value, so that every reader knows. */
export interface Codec<T> {
  /** 0 to 4 are those of `codecs`, up to 15 are kept for more of them. Your own have 16 to 255. */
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
    refuseLosses(value);
    return Buffer.from(text, 'utf8');
  },
  decode: (stored): unknown => JSON.parse(stored.toString('utf8')),
};

/**
 * Throws for what JSON.stringify turns into something else without a word. A walk after it costs a fifth of
 * the encoding, a replacer as much again as all of it.
 */
function refuseLosses(value: unknown): void {
  if (typeof value === 'number' && !Number.isFinite(value))
    throw new TypeError(`JSON cannot represent ${value}: use codecs.v8`);
  if (typeof value !== 'object' || value === null) return;
  // It says itself what is kept of it, but for these two.
  if ('toJSON' in value && !Buffer.isBuffer(value) && !types.isDate(value)) return;
  if (Array.isArray(value)) {
    for (const item of value) refuseLosses(item);
    return;
  }
  if (Object.getPrototypeOf(value) !== Object.prototype) {
    if (ArrayBuffer.isView(value) || types.isAnyArrayBuffer(value)) {
      throw new TypeError('JSON cannot represent bytes: use codecs.bytes, or codecs.v8 for bytes within a value');
    }
    if (types.isMap(value) || types.isSet(value))
      throw new TypeError('JSON cannot represent a Map or Set: use codecs.v8');
    if (types.isDate(value)) refuseLosses(value.getTime());
  }
  for (const item of Object.values(value)) refuseLosses(item);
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
  decode: (stored): unknown => deserialize(asFormatOfHere(stored)),
};

/** V8 writes ff and the version of its format first. */
const formatAt = 1;
const formatOfHere = serialize(null)[formatAt];

/** Format 16 differs from 15 only in buffers above 4 GiB, so a Node.js that knows 15 can read it. */
function asFormatOfHere(stored: Buffer): Buffer {
  if (formatOfHere !== 15 || stored[formatAt] !== 16) return stored;
  const copy = Buffer.from(stored);
  copy[formatAt] = formatOfHere;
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

/** The codecs that every client knows. */
export const codecs = {
  /** What JSON.stringify keeps; the default. */
  json,
  /** A Uint8Array as it is; comes back as a Buffer. */
  bytes,
  /** A string in UTF-8. */
  text,
  /** All that structuredClone takes: Map, Set, Date, bigint and cycles. Only Node.js reads it. */
  v8,
  /** A bigint of 64 bits, as increment() keeps it. */
  counter,
} as const;
