import { keyBytesMax } from '../../src/base/limits.js';
import { isTupleText, parseKey, parseKeyPrefix } from '../../src/model/text_form/keys.js';
import { rejectArgument } from '../typed_failure.js';

/** The longest escape in the text form takes six characters for a byte. */
const keyTextMax = 8 * keyBytesMax;

/**
 * Reads a key that a request gives either as stored bytes or in the text form.
 * @throws TypedFailure InvalidArgument
 */
export function readKeyField(name: 'key' | 'prefix' | 'start' | 'end', bytes: Uint8Array, text = ''): Uint8Array {
  if (text === '') return bytes;
  const field = `${name}_text`;
  if (bytes.length > 0)
    rejectArgument(field, 'CONFLICTING_OPTIONS', `the ${name} is given as bytes and as text: omit one`);
  if (text.length > keyTextMax) rejectArgument(field, 'KEY_TOO_LARGE', `a key must not exceed ${keyBytesMax} bytes`);
  if (text.startsWith('[') && !isTupleText(text)) {
    const remedy = 'write a tuple as ["tenant", "acme"], or a string as text("[a")';
    rejectArgument(field, 'MALFORMED', `${field} is not a valid tuple: ${remedy}`);
  }
  return name === 'prefix' ? parseKeyPrefix(text) : parseKey(text);
}
