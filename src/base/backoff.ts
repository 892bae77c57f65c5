/** The initial and maximum delay of an exponential backoff, in milliseconds. */
export interface DelayBounds {
  readonly firstMs: number;
  readonly maxMs: number;
}

/**
 * Returns the delay before retry number `attempt` (from 0), in milliseconds. It doubles up to the maximum.
 * The upper half is jitter, so that callers that failed together do not retry together. `random` is
 * in [0, 1).
 */
export function backoffMs(attempt: number, { firstMs, maxMs }: DelayBounds, random: number): number {
  const ceiling = Math.min(maxMs, firstMs * 2 ** Math.min(attempt, 30));
  return ceiling / 2 + (ceiling / 2) * random;
}
