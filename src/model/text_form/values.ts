import {
  decodeUtf8,
  encodeUtf8,
  escapeUnprintable,
  formatBytes,
  formatString,
  isPrintable,
  parseBytes,
  parseJson,
  parseString,
  splitCall,
} from './literals.js';

/**
 * The text form of values, which is always one line.
 *
 *     hello   {"a":1}   5        printable bytes or text, JSON, a counter
 *     text("a\nb")               UTF-8 that is not printable, or that looks like another form
 *     bytes(0x00ff)              any other bytes
 *     v8(Set(1) { 2 }, 0xff0f)   the V8 codec; the description is optional
 *     codec(16, 0x00ff)          the stored bytes of a custom codec, or bytes that their codec cannot read
 *
 * Only the last two forms name their codec.
 */

/** The tags of the built-in codecs, as in src/client/kv/codecs.ts. */
export const codecTags = { bytes: 0, json: 1, text: 2, v8: 3, counter: 4 } as const;
export const codecTagMax = 255;

/** `description` says what a value of the V8 codec contains. Only Node.js can decode one. */
export function formatValue(value: Uint8Array, tag: number, description: string | null = null): string {
  if (tag === codecTags.v8) return `v8(${description === null ? '' : `${description}, `}${formatBytes(value)})`;
  if (tag === codecTags.counter && value.length === 8) {
    return String(new DataView(value.buffer, value.byteOffset).getBigInt64(0));
  }
  const text = decodeUtf8(value);
  if (tag === codecTags.json && text !== null && parseJson(text) !== undefined) {
    // JSON has line breaks and tabs only between its tokens, and other unprintable characters only in
    // strings.
    return escapeUnprintable(text.replace(/[\t\n\r]+/g, ' '));
  }
  if (tag === codecTags.bytes && text === null) return `bytes(${formatBytes(value)})`;
  if (text !== null && (tag === codecTags.bytes || tag === codecTags.text)) {
    return isPrintable(text) && splitCall(text)[0] === '' ? text : `text(${formatString(text)})`;
  }
  return `codec(${tag}, ${text !== null && isPrintable(text) ? formatString(text) : formatBytes(value)})`;
}

export interface ParsedValue {
  /** The stored bytes if there is a tag. Otherwise the content, which a codec still has to accept. */
  readonly bytes: Uint8Array;
  readonly tag?: number;
  /** The description in `v8(...)`. */
  readonly description?: string;
}

export function parseValue(text: string): ParsedValue {
  return parseCall(text) ?? { bytes: encodeUtf8(text) };
}

function parseCall(text: string): ParsedValue | null {
  const [name, argument] = splitCall(text);
  const withFields = (bytes: Uint8Array | null, fields: Omit<ParsedValue, 'bytes'> = {}): ParsedValue | null =>
    bytes === null ? null : { bytes, ...fields };
  switch (name) {
    case 'text':
      return withFields(parseStringBytes(argument));
    case 'bytes':
      return withFields(parseBytes(argument));
    case 'v8': {
      const comma = argument.lastIndexOf(',');
      const description = comma === -1 ? {} : { description: argument.slice(0, comma) };
      return withFields(parseBytes(argument.slice(comma + 1).trim()), { tag: codecTags.v8, ...description });
    }
    case 'codec': {
      const [head, tag] = /^(\d+), */.exec(argument) ?? [];
      if (head === undefined || Number(tag) > codecTagMax) return null;
      const literal = argument.slice(head.length);
      return withFields(parseBytes(literal) ?? parseStringBytes(literal), { tag: Number(tag) });
    }
    default:
      return null;
  }
}

function parseStringBytes(literal: string): Uint8Array | null {
  const text = parseString(literal);
  return text === null ? null : encodeUtf8(text);
}
