import { DenoKvError } from '../data/values.js';

export type KvKeyPart = Uint8Array | string | number | bigint | boolean;
export type KvKey = readonly KvKeyPart[];

/**
 * Deno's order-preserving key encoding. The parts are concatenated, each prefixed with a type code.
 *
 *     bytes    01, the bytes with 00 escaped as 00 ff, 00
 *     string   02, its UTF-8 with the same escaping and terminator
 *     bigint   14 + n, then its n bytes, big-endian; if negative, 14 - n and inverted bits;
 *              above 8 bytes, 1d and n (if negative, 0b and inverted n)
 *     number   21, IEEE 754, big-endian, with the sign bit inverted; if negative, all bits inverted
 *     boolean  26 for false, 27 for true
 */
const codes = {
  bytes: 0x01,
  string: 0x02,
  zero: 0x14,
  large: 0x1d,
  largeNegative: 0x0b,
  number: 0x21,
  no: 0x26,
  yes: 0x27,
};
const smallBytesMax = 8;
const largeBytesMax = 0xff;

export function encodeKey(key: KvKey): Buffer {
  if (!Array.isArray(key)) throw new DenoKvError('a key must be an array');
  return Buffer.concat(key.map(encodePart));
}

function encodePart(part: KvKeyPart): Buffer {
  switch (typeof part) {
    case 'string':
      return escapeBytes(codes.string, Buffer.from(part, 'utf8'));
    case 'number':
      return encodeNumber(part);
    case 'bigint':
      return encodeBigint(part);
    case 'boolean':
      return Buffer.of(part ? codes.yes : codes.no);
    default:
      if ((part as unknown) instanceof Uint8Array) return escapeBytes(codes.bytes, part);
      throw new DenoKvError('a key part must be a Uint8Array, a string, a number, a bigint or a boolean');
  }
}

function escapeBytes(code: number, bytes: Uint8Array): Buffer {
  const out = [code];
  for (const byte of bytes) {
    out.push(byte);
    if (byte === 0) out.push(0xff);
  }
  return Buffer.from([...out, 0]);
}

function encodeNumber(part: number): Buffer {
  const out = Buffer.alloc(9);
  out[0] = codes.number;
  out.writeDoubleBE(part, 1);
  if (((out[1] ?? 0) & 0x80) === 0) out[1] = (out[1] ?? 0) ^ 0x80;
  else invert(out.subarray(1));
  return out;
}

function encodeBigint(part: bigint): Buffer {
  const isNegative = part < 0n;
  const digits = part === 0n ? '' : (isNegative ? -part : part).toString(16);
  const bytes = Buffer.from(digits.padStart(digits.length + (digits.length % 2), '0'), 'hex');
  if (bytes.length > largeBytesMax) throw new DenoKvError(`a bigint in a key can have at most ${largeBytesMax} bytes`);
  const isSmall = bytes.length <= smallBytesMax;
  const body = isSmall ? bytes : Buffer.concat([Buffer.of(bytes.length), bytes]);
  if (isNegative) invert(body);
  const small = isNegative ? codes.zero - bytes.length : codes.zero + bytes.length;
  return Buffer.concat([Buffer.of(isSmall ? small : isNegative ? codes.largeNegative : codes.large), body]);
}

function invert(bytes: Buffer): void {
  for (const [at, byte] of bytes.entries()) bytes[at] = ~byte;
}

/** @throws DenoKvError if the bytes are not a Deno key, for example because another client wrote them */
export function decodeKey(bytes: Buffer): KvKeyPart[] {
  const parts: KvKeyPart[] = [];
  for (let at = 0; at < bytes.length;) {
    const [part, next] = decodePart(bytes, at);
    parts.push(part);
    at = next;
  }
  return parts;
}

/** Returns the part at `at` and the offset after it. */
function decodePart(bytes: Buffer, at: number): [KvKeyPart, number] {
  const code = bytes[at] ?? 0;
  switch (code) {
    case codes.bytes:
    case codes.string: {
      const [content, next] = unescapeBytes(bytes, at + 1);
      return [code === codes.string ? content.toString('utf8') : new Uint8Array(content), next];
    }
    case codes.number: {
      const number = copyBytes(bytes, at + 1, 8);
      if (((number[0] ?? 0) & 0x80) === 0) invert(number);
      else number[0] = (number[0] ?? 0) ^ 0x80;
      return [number.readDoubleBE(), at + 9];
    }
    case codes.no:
    case codes.yes:
      return [code === codes.yes, at + 1];
    default:
      if (code >= codes.largeNegative && code <= codes.large) return decodeBigint(bytes, at);
      throw undecodableKeyError();
  }
}

function decodeBigint(bytes: Buffer, at: number): [bigint, number] {
  const code = bytes[at] ?? 0;
  const isNegative = code < codes.zero;
  const isLarge = code === codes.large || code === codes.largeNegative;
  const start = isLarge ? at + 2 : at + 1;
  const named = bytes[at + 1] ?? 0;
  const length = isLarge ? (isNegative ? 0xff - named : named) : Math.abs(code - codes.zero);
  const digits = copyBytes(bytes, start, length);
  if (isNegative) invert(digits);
  const value = length === 0 ? 0n : BigInt(`0x${digits.toString('hex')}`);
  return [isNegative ? -value : value, start + length];
}

/** Returns a copy of the bytes. */
function copyBytes(bytes: Buffer, at: number, length: number): Buffer {
  if (at + length > bytes.length) throw undecodableKeyError();
  return Buffer.from(bytes.subarray(at, at + length));
}

function unescapeBytes(bytes: Buffer, start: number): [Buffer, number] {
  const out: number[] = [];
  for (let at = start; at < bytes.length; at++) {
    const byte = bytes[at] ?? 0;
    if (byte === 0 && bytes[at + 1] !== 0xff) return [Buffer.from(out), at + 1];
    out.push(byte);
    if (byte === 0) at++;
  }
  throw undecodableKeyError();
}

function undecodableKeyError(): DenoKvError {
  return new DenoKvError('this keyspace contains a key that is not a valid Deno KV key');
}
