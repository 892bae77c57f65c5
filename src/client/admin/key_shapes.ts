import { isTupleText, parseKey, parseKeyPrefix } from '../../model/text_form/keys.js';
import { type AdminKey, encodeAdminKey } from '../keyspace_policy.js';
import { type Position, rejectType, rejectValue, type Shape } from './shapes.js';

/**
 * The shapes of keys, which return the stored bytes. A list is a tuple. A string is literal in a program, and
 * is read as on the command line in a file.
 */

export const keyShape: Shape<Buffer> = (value, at) =>
  at.isFile ? Buffer.from(parseKey(toKeyText(value, at))) : encodeAdminKey(toKey(value, at));

/** As in list(), a tuple selects only longer tuples. */
export const prefixShape: Shape<Buffer> = (value, at) =>
  at.isFile ? Buffer.from(parseKeyPrefix(toKeyText(value, at))) : encodeAdminKey(toKey(value, at), true);

/** The codec checks the parts of a tuple. */
function toKey(value: unknown, at: Position): AdminKey {
  if (typeof value === 'string' || value instanceof Uint8Array || Array.isArray(value)) return value as AdminKey;
  return rejectType(value, at, 'a string, a tuple or a Uint8Array');
}

function toKeyText(value: unknown, at: Position): string {
  if (value === '') rejectValue(at, "is empty: the keyspace's own settings apply to all keys");
  if (typeof value === 'string') {
    // As text, a mistyped tuple would silently select none of the intended keys.
    if (!value.startsWith('[') || isTupleText(value)) return value;
    rejectValue(at, `looks like a tuple, but is none: write ["tenant", "acme"], or text as in 'text("[a")'`);
  }
  if (!Array.isArray(value) || value.length === 0 || value.some((part) => typeof part === 'object'))
    rejectType(value, at, 'text, or a list of texts, numbers and booleans: put a number in quotes');
  // YAML rounds a large integer, which would then select other keys.
  if (value.some((part) => Number.isInteger(part) && !Number.isSafeInteger(part)))
    rejectValue(at, `has too large a number: write the tuple as text, as in '["id", 9007199254740993n]'`);
  const tuple = JSON.stringify(value);
  return isTupleText(tuple) ? tuple : rejectValue(at, 'is not a valid tuple');
}
