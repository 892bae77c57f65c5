import type { KeyText } from './answers.js';

/**
 * Formats keys for display. Keys are arbitrary user bytes, and a split key may be cut anywhere. A key that
 * src/client/kv encoded from a tuple is shown as that tuple. Other non-text bytes are shown as \xNN.
 */

export const tupleMark = 0xf9;
export const separator = 1;
/** The first two bytes of a key in a hash keyspace are its token, and each slot has four tokens. */
const tokensPerSlot = 4;

/** Formats a key or range boundary. */
export function keyText(key: KeyText, isHash: boolean): string {
  if (key.hex === '') return isHash ? 'slot 0' : 'first key';
  const found = bytesOf(key);
  const more = key.isCut ? '…' : '';
  if (isHash) {
    const token = (found[0] ?? 0) * 256 + (found[1] ?? 0);
    const slot = Math.floor(token / tokensPerSlot);
    return found.length <= 2 && token % tokensPerSlot === 0 ? `slot ${slot}` : `slot ${slot}, in it`;
  }
  return (found[0] === tupleMark ? tupleText(found.subarray(1)) : printable(found)) + more;
}

export function bytesOf({ hex: digits }: Pick<KeyText, 'hex'>): Uint8Array {
  return Uint8Array.from(digits.match(/../g) ?? [], (pair) => parseInt(pair, 16));
}

/** Decodes UTF-8 text. Falls back to escapes if it is invalid or could affect how nearby text renders. */
export function printable(found: Uint8Array, isCut = false): string {
  try {
    const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(found, { stream: isCut });
    if (!/[\p{C}\p{Zl}\p{Zp}]/u.test(text)) return text;
  } catch (error) {
    if (!(error instanceof TypeError)) throw error;
  }
  return [...found]
    .map((byte) => (byte >= 0x20 && byte < 0x7f && byte !== 0x5c ? String.fromCharCode(byte) : `\\x${hex(byte)}`))
    .join('');
}

export function hex(byte: number): string {
  return byte.toString(16).padStart(2, '0');
}

function tupleText(found: Uint8Array): string {
  const parts: string[] = [];
  let at = 0;
  while (at < found.length) {
    const [text, next] = partAt(found, at);
    parts.push(text);
    if (next === null) return `[${parts.join(', ')}…`;
    at = next;
    if (found[at] === separator) at++;
  }
  return `[${parts.join(', ')}]`;
}

/** Returns one tuple part and the offset of the next, which is null if the key is cut within the part. */
function partAt(found: Uint8Array, start: number): [text: string, next: number | null] {
  switch (found[start]) {
    case 1: {
      const [content, next] = contentAt(found, start + 1);
      return [`0x${[...content].map(hex).join('')}`, next];
    }
    case 2: {
      const [content, next] = contentAt(found, start + 1);
      return [`'${printable(content)}${next === null ? '' : "'"}`, next];
    }
    case 3: {
      const next = start + 9;
      return next > found.length ? ['', null] : [String(numberAt(found, start + 1)), next];
    }
    case 4: {
      const mark = (found[start + 1] ?? 0x80) - 0x80;
      const next = start + 2 + Math.abs(mark);
      return next > found.length ? ['', null] : [`${bigintOf(found.subarray(start + 2, next), mark < 0)}n`, next];
    }
    case 5:
      return ['false', start + 1];
    case 6:
      return ['true', start + 1];
    default:
      return [printable(found.subarray(start)), null];
  }
}

/** Reads bytes up to the terminator 00. The sequence 00 ff is an escaped 00. */
function contentAt(found: Uint8Array, start: number): [content: Uint8Array, next: number | null] {
  const content: number[] = [];
  for (let at = start; at < found.length; at++) {
    const byte = found[at] ?? 0;
    if (byte === 0 && found[at + 1] !== 0xff) return [Uint8Array.from(content), at + 1];
    content.push(byte);
    if (byte === 0) at++;
  }
  return [Uint8Array.from(content), null];
}

/** The encoding inverts the sign bit, or all bits of a negative number. */
function numberAt(found: Uint8Array, at: number): number {
  const own = Uint8Array.from(found.subarray(at, at + 8));
  const isPositive = (own[0] ?? 0) >= 0x80;
  own.forEach((byte, i) => (own[i] = isPositive ? (i === 0 ? byte ^ 0x80 : byte) : byte ^ 0xff));
  return new DataView(own.buffer).getFloat64(0);
}

function bigintOf(found: Uint8Array, isNegative: boolean): bigint {
  const size = found.reduce((sum, byte) => sum * 256n + BigInt(isNegative ? byte ^ 0xff : byte), 0n);
  return isNegative ? -size : size;
}
