import { expiresAtMsMax } from '../../../base/limits.js';
import { lineError } from './source_record.js';

export type ExpiryUnit = 's' | 'ms';

/**
 * In milliseconds this is 1973, and in seconds it is the year 5138. A smaller number is unlikely to be in
 * milliseconds.
 */
const plausibleMsMin = 1e11;
const isoTime = /^(\d{4}-\d\d-\d\d)[T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[-+]\d\d:?\d\d)$/;

/**
 * Converts the `expiresAt` of a record to milliseconds since the Unix epoch, or to undefined if the record
 * does not expire. `unit` is what the user specified.
 * @throws CommandError if the time is ambiguous
 */
export function parseExpiryTime(given: unknown, unit: ExpiryUnit | undefined, line: number): number | undefined {
  const field = typeof given === 'string' ? given.trim() : given;
  if (field === undefined || field === null || field === '') return undefined;
  const reject = (problem: string): Error => lineError(line, `expiresAt ${JSON.stringify(field)} ${problem}`);
  let ms: number;
  if (typeof field === 'number' || (typeof field === 'string' && /^-?\d+(\.\d+)?$/.test(field))) {
    const number = Number(field);
    if (number <= 0) throw reject('is not a time: for a record that never expires, use null or leave it empty');
    if (unit === undefined && number < plausibleMsMin) {
      throw reject('is too small for milliseconds since 1970: if it is in seconds, pass --expires-unit s');
    }
    ms = Math.ceil(unit === 's' ? number * 1000 : number);
  } else {
    ms = typeof field === 'string' ? parseIsoTime(field) : NaN;
    if (Number.isNaN(ms)) {
      throw reject('must be milliseconds since 1970, or a time with its zone, such as 2030-01-31T12:00:00Z');
    }
  }
  if (ms > expiresAtMsMax) throw reject('is after the year 2200: check its unit, or use null for no expiry');
  return ms;
}

function parseIsoTime(text: string): number {
  const day = isoTime.exec(text)?.[1];
  // Date.parse() would turn 30 February into a day in March.
  const exists = day !== undefined && new Date(day).getUTCDate() === Number(day.slice(-2));
  return exists ? Date.parse(text.replace(' ', 'T')) : NaN;
}
