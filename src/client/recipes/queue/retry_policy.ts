import { backoffMs } from '../../../base/backoff.js';
import { errorMessage } from '../../../base/thrown.js';
import type { KeyspaceClient } from '../../core/keyspace_client.js';
import { invalidArgument } from '../../errors.js';
import { failureTextMax, messageDelayMsMax, redeliveryDelays } from './limits.js';
import { decodeMessage, encodeMessage, type StoredMessage } from './message_codec.js';
import type { MessageFormat } from './queue_consumer.js';
import type { QueueLayout } from './queue_layout.js';
import { type Duration, toMs } from '../../core/time_values.js';

interface RetryPolicy {
  readonly maxAttempts: number;
  /** The delay after each failed attempt. The last one repeats. If it is absent, the backoff is exponential. */
  readonly backoff: readonly number[] | undefined;
  /** The queue for messages without attempts left, or null to discard them. */
  readonly deadLetters: QueueLayout | null;
}

/** Returns the format of native messages with a consumer's retry policy. */
export function withRetryPolicy(policy: RetryPolicy, client: KeyspaceClient): MessageFormat<StoredMessage> {
  const { maxAttempts, backoff, deadLetters } = policy;
  return {
    decode: decodeMessage,
    encode: encodeMessage,
    retry: (message, error) => {
      const { failures } = message;
      if (failures + 1 >= maxAttempts) return null;
      const delayMs =
        backoff?.[failures] ?? backoff?.at(-1) ?? backoffMs(failures, redeliveryDelays, client.runtime.random());
      return { message: { ...message, failures: failures + 1, lastError: describe(error) }, delayMs };
    },
    deadLetter: (message, error, id) => {
      const value = encodeMessage({ ...message, failures: 0, lastError: describe(error) }, false);
      return deadLetters?.enqueue(id, client.clusterTimeMs(), value) ?? [];
    },
  };
}

function describe(error: unknown): string {
  return errorMessage(error).slice(0, failureTextMax) || 'an error without a message';
}

/** @throws SkerryError INVALID_ARGUMENT */
export function validateDelay(delay: Duration, field: string): number {
  const delayMs = toMs(delay, field);
  if (typeof delayMs === 'number' && delayMs >= 0 && delayMs <= messageDelayMsMax) return delayMs;
  throw invalidArgument(field, 'OUT_OF_RANGE', `${field} must be from 0 to ${messageDelayMsMax} milliseconds`);
}

/** @throws SkerryError INVALID_ARGUMENT */
export function validateBackoff(backoff: readonly Duration[]): number[] {
  const isList: boolean = Array.isArray(backoff);
  if (isList && backoff.length > 0) return backoff.map((delay) => validateDelay(delay, 'backoff'));
  throw invalidArgument('backoff', 'WRONG_TYPE', 'backoff must be a non-empty array of delays in milliseconds');
}
