import { withoutStack } from '../../core/load/overloaded_error.js';
import { hasErrorCode, SkerryError } from '../../errors.js';

/** Handles the failure of a transaction whose callback is the collection's own, which the caller cannot shorten. */
export function rethrowWithoutCallback(error: unknown): never {
  if (!hasErrorCode(error, 'DEADLINE_EXCEEDED') || error.details['reason'] !== 'CALLBACK_TIMEOUT') throw error;
  const message =
    'the operation on the collection did not finish in time, so its transaction wrote nothing: ' +
    'make fewer concurrent calls, or raise timeoutMs';
  const details = { operation: 'transaction' };
  throw withoutStack(() => new SkerryError('DEADLINE_EXCEEDED', message, { retryable: true, details }));
}
