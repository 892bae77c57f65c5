import { formatKey } from '../../model/text_form/keys.js';
import { hasErrorCode, invalidArgument, SkerryError } from '../errors.js';

export interface UnreadableOptions {
  /**
   * Receives the UNREADABLE error of each entry whose key or value cannot be decoded, or which the schema
   * rejects. That entry is then skipped. Without this function, the iteration fails with the error.
   */
  readonly onUnreadable?: ((error: SkerryError) => void) | undefined;
}

/** @throws SkerryError INVALID_ARGUMENT */
export function checkOnUnreadable({ onUnreadable }: UnreadableOptions): void {
  const isValid: boolean = onUnreadable === undefined || typeof onUnreadable === 'function';
  if (!isValid) throw invalidArgument('onUnreadable', 'WRONG_TYPE', 'onUnreadable must be a function');
}

/** Returns the error of a value with the key of its entry. `encoded` is that key as the stores have it. */
export function nameUnreadableKey(error: SkerryError, key: unknown, encoded: Buffer): SkerryError {
  const message = `cannot read the entry ${formatKey(encoded)}: ${error.message}`;
  return new SkerryError(error.code, message, { cause: error.cause, details: { ...error.details, key } });
}

/** Returns the error that ends an iteration. `cursor` is the position after the entry, if there is one. */
export function explainHowToSkip(error: SkerryError, cursor?: string): SkerryError {
  const orResume = cursor === undefined ? '' : ', or continue after details.cursor';
  const details = cursor === undefined ? error.details : { ...error.details, cursor };
  return new SkerryError(error.code, `${error.message}; to skip it, pass onUnreadable${orResume}`, {
    cause: error.cause,
    details,
  });
}

/** Decodes the items. Those that are unreadable are passed to `onUnreadable` and left out. */
export function decodeReadable<Item, Decoded>(
  items: readonly Item[],
  decode: (item: Item) => Decoded | null,
  onUnreadable: (error: SkerryError) => void,
): Decoded[] {
  const all: Decoded[] = [];
  for (const item of items) {
    try {
      const decoded = decode(item);
      if (decoded !== null) all.push(decoded);
    } catch (error) {
      if (!hasErrorCode(error, 'UNREADABLE')) throw error;
      onUnreadable(error);
    }
  }
  return all;
}
