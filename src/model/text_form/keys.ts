import {
  decodeUtf8,
  encodeUtf8,
  formatBytes,
  formatString,
  isPrintable,
  parseBytes,
  parseString,
  splitCall,
  toHex,
} from './literals.js';
import { type EncodedTuple, encodeParts, formatParts, partSeparator, tupleMark } from './tuples.js';

/**
 * The text form of keys. parseKey() is the inverse of formatKey() for all bytes.
 *
 *     user/7            a string
 *     ["user", 7]       a tuple, which can also be written as tuple("user", 7)
 *     text("a\nb")      a string that is not printable, or that looks like another form
 *     bytes(0x6162)     a Uint8Array
 *     raw(0xff00)       the stored bytes of any other key
 *
 * Any text that is not exactly one of the other forms is a string. The forms have names, because keys such as
 * 0xabcd are common and must remain strings.
 */

const bytesMark = 0xf8;

export function formatKey(key: Uint8Array): string {
  if (key[0] === bytesMark) return `bytes(${formatBytes(key.subarray(1))})`;
  if (key[0] === tupleMark) {
    const parts = formatParts(key.subarray(1));
    const again = encodeParts(parts);
    if (again !== null && toHex(again.bytes) === toHex(key)) return `[${parts}]`;
  }
  const text = decodeUtf8(key);
  if (text === null) return `raw(${formatBytes(key)})`;
  const isPlain = isPrintable(text) && !/^$|^[[\s]|\s$/.test(text) && splitCall(text)[0] === '';
  return isPlain ? text : `text(${formatString(text)})`;
}

/** Returns the stored bytes of a key. */
export function parseKey(text: string): Uint8Array {
  return parseTuple(text)?.bytes ?? parseCall(text) ?? encodeUtf8(text);
}

/** Like parseKey(), but a tuple selects only longer tuples, as a prefix does in the client. */
export function parseKeyPrefix(text: string): Uint8Array {
  const tuple = parseTuple(text);
  return tuple?.isComplete === true ? Uint8Array.from([...tuple.bytes, partSeparator]) : parseKey(text);
}

/** The inverse of parseKeyPrefix(). */
export function formatKeyPrefix(prefix: Uint8Array): string {
  const forms = [formatKey(prefix.subarray(0, -1)), formatKey(prefix)];
  return forms.find((text) => toHex(parseKeyPrefix(text)) === toHex(prefix)) ?? `raw(${formatBytes(prefix)})`;
}

export function isTupleText(text: string): boolean {
  return parseTuple(text) !== null;
}

function parseTuple(text: string): EncodedTuple | null {
  if (text.startsWith('[') && text.endsWith(']')) return encodeParts(text.slice(1, -1));
  const [name, argument] = splitCall(text);
  return name === 'tuple' ? encodeParts(argument) : null;
}

function parseCall(text: string): Uint8Array | null {
  const [name, argument] = splitCall(text);
  if (name === 'text') {
    const string = parseString(argument);
    return string === null ? null : encodeUtf8(string);
  }
  const bytes = parseBytes(argument);
  if (bytes === null) return null;
  return name === 'bytes' ? Uint8Array.from([bytesMark, ...bytes]) : name === 'raw' ? bytes : null;
}
