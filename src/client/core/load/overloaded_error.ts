import { SkerryError } from '../../errors.js';

/** Omits the stack trace, which would show only the router and costs 30 times as much as the rest. */
export function withoutStack(make: () => SkerryError): SkerryError {
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 0;
  try {
    return make();
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
}

/**
 * The error for a call that is not started, because too many others are queued. The limit
 * `waitingMarginMs` stands for load shedding.
 */
export function overloadedError(limit: 'waitingBytesMax' | 'waitingMarginMs'): SkerryError {
  const message =
    limit === 'waitingMarginMs'
      ? 'calls keep arriving faster than they are served, so this one was refused: make fewer at a time, or retry later'
      : 'too many operations are queued in this client; await some of them';
  return withoutStack(() => new SkerryError('CLIENT_OVERLOADED', message, { retryable: true, details: { limit } }));
}
