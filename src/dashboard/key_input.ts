import { hex, separator, tupleMark } from './key_text.js';

/**
 * Converts search input to a key prefix in hex. The input is text, a tuple in JSON, or bytes as 0x followed
 * by hex digits. Tuples are encoded as in src/client/kv/key_codec.ts.
 */
export function prefixOf(typed: string): string {
  if (/^0x([0-9a-f]{2})+$/i.test(typed)) return typed.slice(2).toLowerCase();
  const parts = tupleOf(typed);
  const found = parts === null ? [...utf8(typed)] : parts.flatMap((part) => [separator, ...partBytes(part)]);
  if (parts !== null) found[0] = tupleMark;
  return found.map(hex).join('');
}

type Part = string | number | boolean;

function tupleOf(typed: string): readonly Part[] | null {
  try {
    const parsed: unknown = JSON.parse(typed);
    return Array.isArray(parsed) && parsed.length > 0 && parsed.every(isPart) ? parsed : null;
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    return null;
  }
}

function isPart(value: unknown): value is Part {
  return typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean';
}

function partBytes(part: Part): number[] {
  if (typeof part === 'boolean') return [part ? 6 : 5];
  if (typeof part === 'string') return [2, ...[...utf8(part)].flatMap((byte) => (byte === 0 ? [0, 0xff] : [byte])), 0];
  const number = new DataView(new ArrayBuffer(8));
  // -0 is the same key as 0.
  number.setFloat64(0, part === 0 ? 0 : part);
  return [3, ...new Uint8Array(number.buffer).map((byte, at) => (part < 0 ? ~byte : at === 0 ? byte ^ 0x80 : byte))];
}

function utf8(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}
