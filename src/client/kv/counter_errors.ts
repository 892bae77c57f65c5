import { formatKey } from '../../model/text_form/keys.js';
import { SkerryError } from '../errors.js';
import type { KeyCodec } from './key_codec.js';

/**
 * Adds what the store cannot know to the error of a failed counter operation: the key as the caller wrote it.
 * Any other error is returned unchanged.
 */
export function explainCounterError(error: unknown, keys: KeyCodec): unknown {
  if (!(error instanceof SkerryError)) return error;
  const { reason, key } = error.details;
  if (!(key instanceof Uint8Array) || (reason !== 'NOT_A_COUNTER' && reason !== 'COUNTER_OVERFLOW')) return error;
  const details = { ...error.details, key: keys.decode(Buffer.from(key)) };
  const message = `cannot update the counter at ${formatKey(Buffer.from(key))}: ${error.message}`;
  return new SkerryError(error.code, message, { cause: error.cause, details });
}
