import { expiresAtMsMax } from '../../../base/limits.js';
import { databases } from '../data/rows.js';
import { RedisError, syntaxError } from '../protocol/reply.js';

const int64Min = -(2n ** 63n);
export const int64Max: bigint = 2n ** 63n - 1n;
const int64Text = /^(0|-?[1-9]\d{0,18})$/;
const notAFloat = 'ERR value is not a valid float';

/** Clamps a value to the range of a signed 64-bit integer. */
export function int64Within(value: bigint): bigint {
  return value < int64Min ? int64Min : value > int64Max ? int64Max : value;
}

export function isInt64(value: bigint): boolean {
  return int64Within(value) === value;
}

/**
 * Parses a signed 64-bit integer as Redis does: no spaces, plus sign or leading zeros.
 * @throws RedisError with the message `problem` if the text is invalid
 */
export function parseInt64Argument(text: Buffer, problem = 'ERR value is not an integer or out of range'): bigint {
  const digits = text.toString('latin1');
  const value = int64Text.test(digits) ? BigInt(digits) : null;
  if (value !== null && isInt64(value)) return value;
  throw new RedisError(problem);
}

/** @throws RedisError if the sum overflows 64 bits */
export function sumOfInt64(value: bigint, by: bigint): bigint {
  if (isInt64(value + by)) return value + by;
  throw new RedisError('ERR increment or decrement would overflow');
}

/** Parses a 64-bit integer and clamps it to the range of safe integers. */
export function parseIntegerArgument(text: Buffer): number {
  const value = parseInt64Argument(text);
  const max = BigInt(Number.MAX_SAFE_INTEGER);
  return Number(value > max ? max : value < -max ? -max : value);
}

/**
 * Parses an integer that must be at least `from`.
 * @throws RedisError with the message `problem` otherwise
 */
export function integerWithin(text: Buffer, from: number, problem: string): number {
  const digits = text.toString('latin1');
  const value = int64Text.test(digits) && isInt64(BigInt(digits)) ? Number(digits) : NaN;
  if (value >= from) return Math.min(value, Number.MAX_SAFE_INTEGER);
  throw new RedisError(problem);
}

/** Parses an integer whose sign gives a direction, so that it must have a 64-bit negation. */
export function parseSignedCount(text: Buffer): bigint {
  const value = parseInt64Argument(text);
  if (value !== int64Min) return value;
  throw new RedisError(`ERR value is out of range, value must between ${-int64Max} and ${int64Max}`);
}

/** @throws RedisError unless the text is the index of a database */
export function parseDatabase(text: Buffer): number {
  const index = parseIntegerArgument(text);
  if (index >= 0 && index < databases) return index;
  if (index !== (index | 0)) {
    throw new RedisError('ERR value is out of range, value must between -2147483648 and 2147483647');
  }
  throw new RedisError('ERR DB index is out of range');
}

/** Parses a non-negative element count. */
export function parseCount(text: Buffer): number {
  return integerWithin(text, 0, 'ERR value is out of range, must be positive');
}

/** Parses an inclusive index range. Negative indexes count from the end. */
export function parseIndexRange(
  start: Buffer,
  end: Buffer,
): (length: number) => { readonly from: number; readonly count: number } {
  const [first, last] = [parseIntegerArgument(start), parseIntegerArgument(end)];
  return (length) => {
    const from = Math.max(first < 0 ? first + length : first, 0);
    const to = Math.min(last < 0 ? last + length : last, length - 1);
    return from > to ? { from: 0, count: 0 } : { from, count: to - from + 1 };
  };
}

/**
 * With `mayOverflow`, a number beyond the range of a double counts as infinite.
 * @throws RedisError with the message `problem` if the text is not a float, or is NaN
 */
export function parseFloatArgument(text: Buffer, problem = notAFloat, mayOverflow = false): number {
  const written = text.toString('latin1').toLowerCase();
  const infinite = /^([+-]?)inf(inity)?$/.exec(written);
  if (infinite !== null) return infinite[1] === '-' ? -Infinity : Infinity;
  const value = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/.test(written) ? Number(written) : NaN;
  if (Number.isFinite(value) || (mayOverflow && !Number.isNaN(value))) return value;
  throw new RedisError(problem);
}

/** @throws RedisError if the text is not a float, or is too large or too close to 0 for a double */
export function parseScore(text: Buffer): number {
  const score = parseFloatArgument(text);
  if (score === 0 && /^[^e]*[1-9]/i.test(text.toString('latin1'))) throw new RedisError(notAFloat);
  return score;
}

/** Redis rejects longer numbers too. */
const decimalCharactersMax = 5 * 1024 - 1;
const decimalPlacesMax = 17;
/** The 80-bit floats of Redis end just above 10^4932. */
const wholeDigitsMax = 4_932;
/** They have no bit below 2^-16445, and none that far above 1. */
const binaryExponentMax = 16_445;

const notFinite = 'ERR increment would produce NaN or Infinity';

/** An exact decimal number with the value `units` × 10^-`places`. */
interface Decimal {
  readonly units: bigint;
  readonly places: number;
}

/**
 * Adds two decimal numbers exactly and rounds the sum to 17 decimal places. Redis uses 80-bit floats instead.
 * In both, 0.1 + 0.2 gives 0.3. A tie goes to the even digit, so that adding x and then -x to 0 gives 0.
 * @throws RedisError unless both are finite numbers
 */
export function sumOfDecimals(one: Buffer, other: Buffer): Buffer {
  const [a, b] = [parseDecimal(one), parseDecimal(other)];
  if (a === null || b === null) throw new RedisError(notFinite);
  const places = Math.max(a.places, b.places, decimalPlacesMax);
  const sum = a.units * 10n ** BigInt(places - a.places) + b.units * 10n ** BigInt(places - b.places);
  const excess = 10n ** BigInt(places - decimalPlacesMax);
  const size = divideToNearest(sum < 0n ? -sum : sum, excess);
  const digits = String(size).padStart(decimalPlacesMax + 1, '0');
  if (digits.length > wholeDigitsMax + decimalPlacesMax) throw new RedisError(notFinite);
  const fraction = digits.slice(-decimalPlacesMax).replace(/0+$/, '');
  const sign = sum < 0n && size > 0n ? '-' : '';
  return Buffer.from(sign + digits.slice(0, -decimalPlacesMax) + (fraction === '' ? '' : `.${fraction}`));
}

function divideToNearest(dividend: bigint, divisor: bigint): bigint {
  const [quotient, twiceRest] = [dividend / divisor, 2n * (dividend % divisor)];
  return twiceRest > divisor || (twiceRest === divisor && quotient % 2n === 1n) ? quotient + 1n : quotient;
}

/**
 * Parses a hexadecimal float such as 0x1.8p3, which Valkey accepts in timeouts and increments but not in
 * scores. Returns null if the text has another form or is out of range.
 */
export function parseHexadecimal(text: Buffer): Decimal | null {
  if (text.length > decimalCharactersMax) return null;
  const match = /^([+-]?)0x(?=\.?[\da-f])([\da-f]*)(?:\.([\da-f]*))?(?:p([+-]?\d+))?$/i.exec(text.toString('latin1'));
  if (match === null) return null;
  const [, sign, whole = '', fraction = '', power = '0'] = match;
  const exponent = Number(power) - 4 * fraction.length;
  if (Math.abs(exponent) > binaryExponentMax) return null;
  const places = Math.max(-exponent, 0);
  // 2^-n is 5^n × 10^-n.
  const size = BigInt(`0x${whole}${fraction}`) * (exponent < 0 ? 5n : 2n) ** BigInt(Math.abs(exponent));
  if (String(size).length - places > wholeDigitsMax) return null;
  return { units: sign === '-' ? -size : size, places };
}

/**
 * Returns null for an infinity.
 * @throws RedisError with the message `problem` if the text is not a float, or is too large
 */
export function parseDecimal(text: Buffer, problem = notAFloat): Decimal | null {
  if (text.length > decimalCharactersMax) throw new RedisError(problem);
  const hexadecimal = parseHexadecimal(text);
  if (hexadecimal !== null) return hexadecimal;
  const value = parseFloatArgument(text, problem, true);
  if (/inf/i.test(text.toString('latin1'))) return null;
  if (value === 0) return { units: 0n, places: 0 };
  const [number = '', exponent = '0'] = text.toString('latin1').toLowerCase().split('e');
  const [whole = '', fraction = ''] = number.replace('+', '').split('.');
  const units = BigInt(whole + fraction);
  const places = fraction.length - Number(exponent);
  if (String(units < 0n ? -units : units).length - places > wholeDigitsMax) throw new RedisError(problem);
  return places >= 0 ? { units, places } : { units: units * 10n ** BigInt(-places), places: 0 };
}

/** The unit of each expiry option, and whether its time is relative to now. */
const units: Readonly<Record<string, { readonly ms: number; readonly isLength: boolean }>> = {
  EX: { ms: 1000, isLength: true },
  PX: { ms: 1, isLength: true },
  EXAT: { ms: 1000, isLength: false },
  PXAT: { ms: 1, isLength: false },
};

/**
 * Converts an expiry option of SET or GETEX to milliseconds since the Unix epoch. `name` is the command name
 * for error messages.
 * @throws RedisError
 */
export function expiryOption(option: string, text: Buffer, nowMs: number, name: string): number {
  const unit = units[option];
  if (unit === undefined) throw syntaxError();
  const given = parseIntegerArgument(text);
  if (given <= 0) throw invalidExpiry(name);
  return computeAbsoluteExpiry(given, unit.ms, unit.isLength ? nowMs : 0, name);
}

/**
 * A time after the latest one that a store accepts, the year 2200, is moved to that one.
 * @throws RedisError if the time overflows a 64-bit integer
 */
export function computeAbsoluteExpiry(given: number, unitMs: number, fromMs: number, name: string): number {
  const expiresAtMs = fromMs + given * unitMs;
  // parseIntegerArgument() clamps to the safe integers. Only an absolute time in milliseconds cannot
  // overflow.
  const isClamped =
    unitMs > 1 ? Math.abs(given) >= Number.MAX_SAFE_INTEGER : given >= Number.MAX_SAFE_INTEGER && fromMs > 0;
  if (isClamped) throw invalidExpiry(name);
  // 0 would mean that the key never expires.
  return Math.min(Math.max(expiresAtMs, 1), expiresAtMsMax);
}

function invalidExpiry(name: string): RedisError {
  return new RedisError(`ERR invalid expire time in '${name}' command`);
}
