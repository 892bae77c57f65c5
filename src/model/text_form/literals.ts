/**
 * The string and byte literals of the text form of keys and values (docs/command_line.md).
 *
 * The client, the command line and the dashboard share this directory. Browsers load it without bundling, so
 * its files import only each other and do not use Buffer.
 */

const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
const encoder = new TextEncoder();

/** Characters that are invisible or that affect nearby text. The joiners are part of emoji and of scripts. */
const unprintable = /(?![\u200c\u200d])[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;

/** Returns null if the bytes are not valid UTF-8. */
export function decodeUtf8(bytes: Uint8Array): string | null {
  try {
    return decoder.decode(bytes);
  } catch (error) {
    if (error instanceof TypeError) return null;
    throw error;
  }
}

export function encodeUtf8(text: string): Uint8Array {
  return encoder.encode(text);
}

export function isPrintable(text: string): boolean {
  return text.search(unprintable) === -1;
}

/** Replaces unprintable characters with the escapes of JSON. */
export function escapeUnprintable(text: string): string {
  const escape = (unit: string): string => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`;
  return text.replace(unprintable, (character) => character.split('').map(escape).join(''));
}

export function formatString(text: string): string {
  return escapeUnprintable(JSON.stringify(text));
}

/** Parses a JSON string, which may also be in single quotes. Returns null for any other text. */
export function parseString(literal: string): string | null {
  const requote = (piece: string): string => (piece === '"' ? '\\"' : piece === "\\'" ? "'" : piece);
  const json = /^'.*'$/s.test(literal) ? `"${literal.slice(1, -1).replace(/\\.|"/gs, requote)}"` : literal;
  const parsed = parseJson(json);
  return typeof parsed === 'string' && !/\p{Surrogate}/u.test(parsed) ? parsed : null;
}

/** Returns undefined if the text is not JSON. */
export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

const digits = encodeUtf8('0123456789abcdef');

export function toHex(bytes: Uint8Array): string {
  const text = new Uint8Array(2 * bytes.length);
  bytes.forEach((byte, at) => {
    text[2 * at] = digits[byte >> 4] ?? 0;
    text[2 * at + 1] = digits[byte & 15] ?? 0;
  });
  return decoder.decode(text);
}

/** The text must be an even number of hexadecimal digits. */
export function fromHex(hex: string): Uint8Array {
  return new Uint8Array(hex.length / 2).map((_, at) => Number.parseInt(hex.slice(2 * at, 2 * at + 2), 16));
}

export function formatBytes(bytes: Uint8Array): string {
  return `0x${toHex(bytes)}`;
}

/** Parses `0x` and pairs of hexadecimal digits. Returns null for any other text. */
export function parseBytes(literal: string): Uint8Array | null {
  return /^0x[0-9a-fA-F]*$/.test(literal) && literal.length % 2 === 0 ? fromHex(literal.slice(2)) : null;
}

/** Splits `name(argument)`. Both results are empty if the text has another shape. */
export function splitCall(text: string): [name: string, argument: string] {
  const name = /^(text|bytes|raw|tuple|v8|codec)\(/.exec(text)?.[1];
  return name !== undefined && text.endsWith(')') ? [name, text.slice(name.length + 1, -1)] : ['', ''];
}
