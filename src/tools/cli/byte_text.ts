import { isUtf8 } from 'node:buffer';
import type { KeyEntry } from '../../client/index.js';
import { formatKey } from '../../model/text_form/keys.js';
import { codecTags } from '../../model/text_form/values.js';
import { asBuffer } from '../../net/wire/generated_messages.js';
import { revisionText } from '../../net/wire/row_codec.js';
import { CommandError, exitCodes } from './command_errors.js';
import { formatStoredValue } from './value_codecs.js';

/** The text forms of keys and values, on the command line and in the JSON that the CLI reads and writes. */

const encodingNames = Object.freeze({ utf8: 'valid Unicode', base64: 'base64', hex: 'hex' });
export type ByteEncoding = keyof typeof encodingNames;

/** Errors quote at most this many characters. */
const quotedCharactersMax = 60;

/** Decodes text to bytes. @throws CommandError if the text is not valid in the encoding */
export function textToBytes(text: string, encoding: ByteEncoding): Buffer {
  const bytes = Buffer.from(text, encoding);
  // Node.js silently skips invalid input, so check that the result round-trips.
  const again = bytes.toString(encoding);
  const unpadded = encoding === 'base64' && again.replace(/=+$/, '') === text;
  if (again === (encoding === 'hex' ? text.toLowerCase() : text) || unpadded) return bytes;
  const quoted = text.length > quotedCharactersMax ? `${text.slice(0, quotedCharactersMax)}...` : text;
  throw new CommandError(exitCodes.usage, `${JSON.stringify(quoted)} is not ${encodingNames[encoding]}`);
}

/**
 * Converts keys and values for JSON. They are text if all of them are valid UTF-8. Otherwise all are base64,
 * and the record has "encoding": "base64". `Buffer.from(record.value, record.encoding ?? 'utf8')` restores
 * the bytes.
 */
export function bytesToJson<Name extends string>(
  fields: Readonly<Record<Name, Uint8Array>>,
  base64 = false,
): Record<Name, string> & { readonly encoding?: 'base64' } {
  const entries = Object.entries<Uint8Array>(fields);
  const encoding = !base64 && entries.every(([, bytes]) => isUtf8(bytes)) ? 'utf8' : 'base64';
  const texts = Object.fromEntries(
    entries.map(([name, bytes]) => [name, asBuffer(bytes).toString(encoding)]),
  ) as Record<Name, string>;
  return encoding === 'utf8' ? texts : { ...texts, encoding };
}

/** Like bytesToJson(), and adds the text form of a key that is not text, unless `base64` was requested. */
export function keyToJson(key: Uint8Array, base64 = false): object {
  return { ...bytesToJson({ key }, base64), ...(!base64 && !isUtf8(key) && { keyText: formatKey(key) }) };
}

/** The text forms for a reader of a base64 record. That of arbitrary bytes would be no more readable. */
function describeEntry(entry: KeyEntry): object {
  const { key, value, tag } = entry;
  const isReadable = isUtf8(value) || tag === codecTags.counter || tag === codecTags.v8;
  return { keyText: formatKey(key), ...(isReadable && { valueText: formatStoredValue(entry) }) };
}

/** Converts an entry for JSON, with its revision and everything that `kv import` needs to recreate it. */
export function entryToJson(entry: KeyEntry, base64 = false): object {
  const { key, value, tag, expiresAtMs, revision } = entry;
  const bytes = bytesToJson({ key, value }, base64);
  return {
    ...bytes,
    ...(!base64 && bytes.encoding !== undefined && describeEntry(entry)),
    ...(tag === 0 ? {} : { tag }),
    ...(expiresAtMs === 0 ? {} : { expiresAt: expiresAtMs }),
    revision: revisionText(revision),
  };
}
