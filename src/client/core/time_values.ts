import { invalidArgument } from '../errors.js';

/**
 * Converts the durations and points in time that callers pass to milliseconds.
 *
 * Temporal values are typed by structure and recognized by their tag. Values of a polyfill or another realm
 * therefore work, and neither the runtime nor the user's TypeScript library needs to have Temporal.
 */

type Unit = 'years' | 'months' | 'weeks' | 'days' | 'hours' | 'minutes' | `${'' | 'milli' | 'micro' | 'nano'}seconds`;

/**
 * A number of milliseconds, or a `Temporal.Duration` without months or years. A day counts as 24 hours, and a
 * fraction of a millisecond in a `Temporal.Duration` is rounded up.
 */
export type Duration =
  number | (Readonly<Record<Unit, number>> & { readonly [Symbol.toStringTag]: 'Temporal.Duration' });

/** A `Date`, a `Temporal.Instant` or a `Temporal.ZonedDateTime`. */
export type PointInTime =
  | Date
  | {
      readonly epochMilliseconds: number;
      readonly [Symbol.toStringTag]: 'Temporal.Instant' | 'Temporal.ZonedDateTime';
    };

/** Unlike instanceof, this also recognizes a value of another realm, as under Jest. */
function readTag(value: unknown): string {
  return Object.prototype.toString.call(value).slice('[object '.length, -1);
}

export function isTemporalDuration(value: unknown): value is Exclude<Duration, number> {
  return typeof value === 'object' && readTag(value) === 'Temporal.Duration';
}

/** Returns NaN for anything that is not a duration of a fixed length. */
export function readDurationMs(value: unknown): number {
  if (typeof value === 'number') return value;
  if (!isTemporalDuration(value) || value.years !== 0 || value.months !== 0) return NaN;
  const hours = (value.weeks * 7 + value.days) * 24 + value.hours;
  const wholeMs = ((hours * 60 + value.minutes) * 60 + value.seconds) * 1000 + value.milliseconds;
  const restNs = BigInt(value.microseconds) * 1000n + BigInt(value.nanoseconds);
  // Rounding away from zero keeps a negative duration invalid.
  return wholeMs + Number((restNs + (restNs < 0n ? -999_999n : 999_999n)) / 1_000_000n);
}

/**
 * Converts a `Temporal.Duration`. Any other value is returned as it is, for the caller's check of the range.
 * @throws SkerryError INVALID_ARGUMENT CALENDAR_DURATION
 */
export function toMs(value: Duration, field: string): number {
  if (!isTemporalDuration(value)) return value;
  const ms = readDurationMs(value);
  if (!Number.isNaN(ms)) return ms;
  const message = `${field} has months or years, whose length varies: use days, as in { days: 30 }`;
  throw invalidArgument(field, 'CALENDAR_DURATION', message);
}

/** Returns the milliseconds since the Unix epoch, or NaN for anything that is not a valid point in time. */
export function readEpochMs(value: unknown): number {
  switch (value instanceof Date ? 'Date' : readTag(value)) {
    case 'Date':
      return (value as Date).getTime();
    case 'Temporal.Instant':
    case 'Temporal.ZonedDateTime':
      return (value as Exclude<PointInTime, Date>).epochMilliseconds;
    default:
      return NaN;
  }
}
