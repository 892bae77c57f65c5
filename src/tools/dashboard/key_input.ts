import { parseKey } from '../../model/text_form/keys.js';
import { toHex } from '../../model/text_form/literals.js';

/**
 * Converts search input to a key prefix in hex. The text form never has spaces at its ends, so those that
 * come with a pasted key are dropped. A tuple finds itself as well as the longer tuples.
 */
export function prefixOf(typed: string): string {
  return toHex(parseKey(typed.trim()));
}
