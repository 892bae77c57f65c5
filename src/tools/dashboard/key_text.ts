import { formatKey } from '../../model/text_form/keys.js';
import { decodeUtf8, fromHex } from '../../model/text_form/literals.js';
import { codecTags, formatValue } from '../../model/text_form/values.js';
import type { KeyText } from '../../model/dashboard_responses.js';

/** Formats the keys and values of responses, which may be truncated, as the command line does. */

/** The first two bytes of a key in a hash keyspace are its token, and each slot has four tokens. */
const tokensPerSlot = 4;

/** Formats a key or range boundary. */
export function keyText(key: KeyText, isHash: boolean): string {
  if (key.hex === '') return isHash ? 'slot 0' : 'first key';
  const found = fromHex(key.hex);
  if (isHash) {
    const token = (found[0] ?? 0) * 256 + (found[1] ?? 0);
    const slot = Math.floor(token / tokensPerSlot);
    return found.length <= 2 && token % tokensPerSlot === 0 ? `slot ${slot}` : `slot ${slot}, in it`;
  }
  return key.isCut ? `${formatKey(dropPartialCharacter(found))}…` : formatKey(found);
}

export function valueText(value: KeyText, tag: number): string {
  const found = fromHex(value.hex);
  if (!value.isCut) return formatValue(found, tag);
  // The start of a JSON value is not JSON, but it is readable as text.
  const isText = tag === codecTags.json || tag === codecTags.text;
  return `${formatValue(dropPartialCharacter(found), isText ? codecTags.bytes : tag)}…`;
}

/** Removes the first bytes of a character from the end of UTF-8 text. Other bytes are returned unchanged. */
function dropPartialCharacter(bytes: Uint8Array): Uint8Array {
  const starts = [0, 1, 2, 3].map((dropped) => bytes.subarray(0, bytes.length - dropped));
  return starts.find((start) => decodeUtf8(start) !== null) ?? bytes;
}
