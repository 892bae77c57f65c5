import { formatKey } from '../../model/text_form/keys.js';
import { SkerryError } from '../errors.js';
import type { ClientMutation } from '../core/mutations.js';
import type { KeyCodec } from './key_codec.js';

/**
 * Adds what the store cannot know to the error of a failed counter operation: the key as the caller wrote it.
 * Any other error is returned unchanged.
 */
export function explainCounterError(error: unknown, keys: KeyCodec, mutations: readonly ClientMutation[]): unknown {
  if (!(error instanceof SkerryError)) return error;
  const { reason, field, key } = error.details;
  const counters = mutations.filter((mutation) => mutation.type === 'fold');
  if (reason === 'MALFORMED' && field === 'op' && mutations.some((one) => 'keepExpiry' in one && one.keepExpiry)) {
    const message = 'the store does not support keepExpiry: upgrade the cluster, and see `skerry cluster version`';
    return new SkerryError('FAILED_PRECONDITION', message, { cause: error, details: { reason: 'VERSION_TOO_LOW' } });
  }
  if (counters.length === 0 || (reason !== 'NOT_A_COUNTER' && reason !== 'COUNTER_OVERFLOW')) return error;
  // Stores of earlier releases do not report the key, so it can be any of the write's counters.
  const suspects = key instanceof Uint8Array ? [key] : counters.map((counter) => counter.key);
  const named = suspects.map((suspect) => keys.decode(Buffer.from(suspect)));
  const details = { ...error.details, key: named.length === 1 ? named[0] : undefined };
  const message = `cannot update the counter at ${suspects.map((suspect) => formatKey(Buffer.from(suspect))).join(' or ')}: ${error.message}`;
  return new SkerryError(error.code, message, { cause: error.cause, details });
}
