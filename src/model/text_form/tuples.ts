import {
  decodeUtf8,
  encodeUtf8,
  formatBytes,
  formatString,
  fromHex,
  parseBytes,
  parseString,
  toHex,
} from './literals.js';

/**
 * Converts between the parts of a tuple as text and as bytes. src/client/kv/key_codec.ts defines the
 * encoding.
 *
 * A shard boundary or a prefix can end anywhere within a tuple. Its last part is then `"ab"...` for the start
 * of a string, `...0x03c0` for any other bytes, or `...` if it ends just before a part.
 */

export const tupleMark = 0xf9;
export const partSeparator = 1;
const codes = { bytes: 1, string: 2, number: 3, bigint: 4, false: 5, true: 6 } as const;
const bigintZero = 0x80;
const bigintBytesMax = 127;

/** Formats the bytes after the tuple mark. The result is exact only if encodeParts() reproduces them. */
export function formatParts(bytes: Uint8Array): string {
  const parts: string[] = [];
  for (let at = 0; at <= bytes.length;) {
    const rest = bytes.subarray(at);
    const part = readPart(rest);
    if (part === null) return [...parts, formatIncomplete(rest)].join(', ');
    parts.push(part.text);
    at += part.length + 1;
  }
  return parts.join(', ');
}

/** Returns the offset at which each complete part of a key ends. It is empty if the key is not a tuple. */
export function findPartEnds(key: Uint8Array): number[] {
  const ends: number[] = [];
  for (let at = 0; key[at] === (at === 0 ? tupleMark : partSeparator);) {
    const part = readPart(key.subarray(at + 1));
    if (part === null) break;
    at += 1 + part.length;
    ends.push(at);
  }
  return ends;
}

function formatIncomplete(bytes: Uint8Array): string {
  const text = bytes[0] === codes.string && !bytes.includes(0) ? decodeUtf8(bytes.subarray(1)) : null;
  if (text !== null) return `${formatString(text)}...`;
  return bytes.length === 0 ? '...' : `...${formatBytes(bytes)}`;
}

/** Returns null if the bytes do not begin with a complete part. */
function readPart(bytes: Uint8Array): { readonly text: string; readonly length: number } | null {
  switch (bytes[0]) {
    case codes.bytes:
    case codes.string: {
      const end = bytes.findIndex((byte, at) => byte === 0 && bytes[at + 1] !== 0xff);
      if (end === -1) return null;
      const content = bytes.subarray(1, end).filter((_, at) => bytes[at] !== 0);
      if (bytes[0] === codes.bytes) return { text: formatBytes(content), length: end + 1 };
      const text = decodeUtf8(content);
      return text === null ? null : { text: formatString(text), length: end + 1 };
    }
    case codes.number: {
      if (bytes.length < 9) return null;
      const bits = flipNumber(bytes.subarray(1, 9), (bytes[1] ?? 0) < 0x80);
      return { text: String(new DataView(bits.buffer).getFloat64(0)), length: 9 };
    }
    case codes.bigint: {
      const size = (bytes[1] ?? bigintZero) - bigintZero;
      const length = 2 + Math.abs(size);
      if (bytes.length < length) return null;
      const magnitude = bytes.subarray(2, length).map((byte) => (size < 0 ? ~byte : byte));
      return { text: `${size < 0 ? '-' : ''}${BigInt(`0x0${toHex(magnitude)}`)}n`, length };
    }
    case codes.false:
      return { text: 'false', length: 1 };
    case codes.true:
      return { text: 'true', length: 1 };
    default:
      return null;
  }
}

/** The encoding inverts the sign bit, or all bits of a negative number. */
function flipNumber(bits: Uint8Array, isNegative: boolean): Uint8Array {
  return Uint8Array.from(bits, (byte, at) => (isNegative ? ~byte : at === 0 ? byte ^ 0x80 : byte));
}

export interface EncodedTuple {
  readonly bytes: Uint8Array;
  /** False if the last part has an ellipsis. */
  readonly isComplete: boolean;
}

/** Encodes parts that are separated by commas. Returns null if the text is not such a list. */
export function encodeParts(text: string): EncodedTuple | null {
  const token = /\s*((?:"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*')(?:\.\.\.)?|[^\s,"']+)\s*(,|$)/y;
  const bytes = [tupleMark];
  for (;;) {
    const [, literal = '', comma] = token.exec(text) ?? [];
    const isComplete = !literal.startsWith('...') && !literal.endsWith('...');
    const part = isComplete ? encodePart(literal) : encodeIncomplete(literal);
    if (part === null || (comma === ',' && !isComplete)) return null;
    for (const byte of part) bytes.push(byte);
    if (comma !== ',') return { bytes: Uint8Array.from(bytes), isComplete };
    bytes.push(partSeparator);
  }
}

function encodeIncomplete(literal: string): Iterable<number> | null {
  if (literal.startsWith('...')) return literal === '...' ? [] : parseBytes(literal.slice(3));
  const text = parseString(literal.slice(0, -3));
  return text === null ? null : [codes.string, ...escapeZeros(encodeUtf8(text))];
}

function encodePart(literal: string): number[] | null {
  if (literal === 'true' || literal === 'false') return [codes[literal]];
  if (/^-?\d+n$/.test(literal)) return encodeBigint(BigInt(literal.slice(0, -1)));
  if (/^-?((0|[1-9]\d*)(\.\d+)?([eE][-+]?\d+)?|Infinity)$/.test(literal)) {
    const number = Number(literal);
    const bits = new DataView(new ArrayBuffer(8));
    // -0 is the same key as 0.
    bits.setFloat64(0, number === 0 ? 0 : number);
    return [codes.number, ...flipNumber(new Uint8Array(bits.buffer), number < 0)];
  }
  const bytes = parseBytes(literal);
  if (bytes !== null) return [codes.bytes, ...escapeZeros(bytes), 0];
  const text = parseString(literal);
  return text === null ? null : [codes.string, ...escapeZeros(encodeUtf8(text)), 0];
}

function encodeBigint(value: bigint): number[] | null {
  const digits = value === 0n ? '' : (value < 0n ? -value : value).toString(16);
  const magnitude = fromHex(digits.length % 2 === 0 ? digits : `0${digits}`);
  if (magnitude.length > bigintBytesMax) return null;
  if (value >= 0n) return [codes.bigint, bigintZero + magnitude.length, ...magnitude];
  return [codes.bigint, bigintZero - magnitude.length, ...magnitude.map((byte) => ~byte)];
}

function escapeZeros(bytes: Uint8Array): number[] {
  return [...bytes].flatMap((byte) => (byte === 0 ? [0, 0xff] : [byte]));
}
