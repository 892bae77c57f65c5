import { rateHeadroom, rateReserveShare } from '../limits.js';

/** The recent requests to one keyspace on one store. */
export interface RateDemand {
  readonly admittedPerSecond: number;
  readonly throttledPerSecond: number;
}

/**
 * Divides a rate limit among stores by max-min fairness. The shares are parallel to `demands`, and their sum
 * is the limit. Rejected requests are retried, so their number does not say how much a throttled store
 * needs. Its demand counts as unbounded.
 */
export function divideRate(limit: number, demands: readonly RateDemand[]): number[] {
  const wanted = demands
    .map(({ admittedPerSecond, throttledPerSecond }, at) => ({
      at,
      rate: throttledPerSecond > 0 ? limit : admittedPerSecond * rateHeadroom,
    }))
    .sort((a, b) => a.rate - b.rate);
  const shares = demands.map(() => 0);
  let left = limit * (1 - rateReserveShare);
  for (const [served, { at, rate }] of wanted.entries()) {
    const share = Math.min(rate, left / (wanted.length - served));
    shares[at] = share;
    left -= share;
  }
  const spare = (left + limit * rateReserveShare) / demands.length;
  return shares.map((share) => share + spare);
}
