import {
  commandBytesMax,
  expireInMsMax,
  expiresAtMsMax,
  keyBytesMax,
  tokenBytesMax,
  valueBytesMax,
  wholeEntryBytes,
} from '../base/limits.js';
import type { Runtime } from '../base/runtime.js';
import { anyRevision, type Mutation, takesEntry } from '../wire/kv_codec.js';
import { consistencyFollower, consistencyLinearizable, consistencyStale } from './router/consistency.js';
import { invalidArgument, type SkerryError } from './errors.js';
import { timeoutMsMax } from './limits.js';

/** Checks of a caller's arguments. Each throws SkerryError INVALID_ARGUMENT with a stable reason. */

/** A key: a string (taken as UTF-8) or bytes. */
export type KeyLike = string | Uint8Array;
/** A value: a string (taken as UTF-8) or bytes. Results are always Buffers. */
export type ValueLike = string | Uint8Array;

/** How fresh a read is: see the essay in index.ts. */
export type ConsistencyName = 'linearizable' | 'follower' | 'stale';

export interface OperationOptions {
  /** Milliseconds for the whole operation, retries included. */
  readonly timeoutMs?: number | undefined;
  /** A point in time by which the operation must end. With timeoutMs the earlier of both counts. */
  readonly deadline?: Date | undefined;
  /** Aborts the operation. */
  readonly signal?: AbortSignal | undefined;
}

export interface SetOptions extends OperationOptions {
  /** The entry expires after so many milliseconds; absent: never. */
  readonly expireInMs?: number | undefined;
  /** How the value is encoded: a byte that getEntry() gives back. */
  readonly tag?: number | undefined;
}

export interface ReadOptions extends OperationOptions {
  /** Default `linearizable`: it sees every write that was acknowledged before. */
  readonly consistency?: ConsistencyName | undefined;
}

export interface BatchWriteOptions extends OperationOptions {
  /** True: all or nothing. It costs least if all keys are in one shard (have one {hash tag}). */
  readonly atomic?: boolean | undefined;
}

/** Keys with a prefix, or between bounds, or both. */
export interface UserKeyRange {
  /** First key, included. Range keyspaces only. */
  readonly start?: KeyLike | undefined;
  /** End of the range, not included; it must not be empty. Range keyspaces only. */
  readonly end?: KeyLike | undefined;
  /** Only keys that begin with it. */
  readonly prefix?: KeyLike | undefined;
  /**
   * Allows reading all of a hash keyspace, where keys with a prefix may be anywhere, in no order. Not needed
   * if the prefix contains a whole {hash tag}. The default is true in SkerryClient.scan(), otherwise false.
   */
  readonly fullScan?: boolean | undefined;
}

/** In a scan, timeoutMs applies to each page and deadline to the whole scan. */
export interface ScanOptions extends ReadOptions, UserKeyRange {
  /** Rows at most, over all pages. */
  readonly limit?: number | undefined;
  readonly reverse?: boolean | undefined;
  /** Continues after this key, in the order and direction of the scan. It works in hash keyspaces too. */
  readonly after?: KeyLike | undefined;
  /** True: values come back empty. */
  readonly keysOnly?: boolean | undefined;
  /** Rows. */
  readonly pageSize?: number | undefined;
}

export interface WatchOptions {
  /** Milliseconds that a part of the range may be out of reach before the watch fails. Default: for ever. */
  readonly timeoutMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
  /** For a single key: tell only what is newer than this revision, which a read or a write gave. */
  readonly sinceRevision?: number | undefined;
}

/** The options of a caller who names none. */
export const noOptions = Object.freeze({});

const operationOptions = ['timeoutMs', 'deadline', 'signal'] as const;
export const readOptionNames: ReadonlySet<string> = new Set([...operationOptions, 'consistency']);
export const writeOptionNames: ReadonlySet<string> = new Set(operationOptions);
export const setOptionNames: ReadonlySet<string> = new Set([...operationOptions, 'tag', 'expireInMs']);
export const batchWriteOptionNames: ReadonlySet<string> = new Set([...operationOptions, 'atomic']);
export const watchOptionNames: ReadonlySet<string> = new Set(['timeoutMs', 'signal', 'sinceRevision']);
export const rangeOptionNames: ReadonlySet<string> = new Set(['prefix', 'start', 'end', 'fullScan']);
export const scanOptionNames: ReadonlySet<string> = new Set([
  ...readOptionNames,
  ...rangeOptionNames,
  'limit',
  'reverse',
  'after',
  'keysOnly',
  'pageSize',
]);

/** Refuses an unknown option: it is most likely misspelt. */
export function checkOptionNames(options: object, allowed: ReadonlySet<string>): void {
  if (options === noOptions) return;
  checkIsObject(options, `{ ${[...allowed][0] ?? ''} }`);
  for (const name in options) {
    if (!allowed.has(name)) {
      throw invalidArgument(name, 'UNKNOWN_OPTION', `unknown option ${name}; known: ${[...allowed].join(', ')}`);
    }
  }
}

/** Callers without types may give anything, most often nothing. */
export function checkIsObject(value: unknown, wanted: string): void {
  if (typeof value === 'object' && value !== null && !Array.isArray(value)) return;
  const given = Array.isArray(value) ? 'an array' : value === undefined || value === null ? value : `a ${typeof value}`;
  throw invalidArgument('options', 'WRONG_TYPE', `expected an object such as ${wanted}, not ${String(given)}`);
}

function bytesOf(value: unknown, field: string): Buffer {
  if (typeof value === 'string') return Buffer.from(value, 'utf8');
  if (Buffer.isBuffer(value)) return value;
  if (value instanceof Uint8Array) return Buffer.from(value.buffer, value.byteOffset, value.byteLength);
  throw invalidArgument(field, 'WRONG_TYPE', `${field} must be a string or a Uint8Array`);
}

export function keyBytesOf(key: KeyLike, field: string): Buffer {
  const bytes = bytesOf(key, field);
  if (bytes.length <= keyBytesMax) return bytes;
  const message = `${field} has ${bytes.length} bytes; at most ${keyBytesMax} are allowed: use a hash of it`;
  throw invalidArgument(field, 'KEY_TOO_LARGE', message);
}

export function keyOf(key: KeyLike): Buffer {
  const bytes = keyBytesOf(key, 'key');
  if (bytes.length === 0) throw invalidArgument('key', 'KEY_EMPTY', 'a key must have at least one byte');
  return bytes;
}

/** User keys; empty: open. */
export interface KeyBounds {
  readonly start: Buffer;
  readonly end: Buffer;
  readonly prefix: Buffer;
  /** A search for a prefix may read all of a hash keyspace. */
  readonly fullScan: boolean;
}

/** Rejects objects such as a promise or an empty array of bytes, which would pass for the unbounded `{}`. */
export function checkRange(range: object): void {
  checkOptionNames(range, rangeOptionNames);
  if (Object.prototype.toString.call(range) === '[object Object]') return;
  throw invalidArgument('range', 'WRONG_TYPE', 'a range must be a plain object such as { prefix } or { start, end }');
}

/** For reads, null counts as an absent bound. */
export function boundsOf(range: UserKeyRange): KeyBounds {
  const bound = (field: 'start' | 'end' | 'prefix'): Buffer => keyBytesOf(range[field] ?? '', field);
  const end = bound('end');
  // The protocol uses an empty end for an open range, which is the opposite of what the caller has asked for.
  if (end.length === 0 && (range.end ?? null) !== null) {
    throw invalidArgument('end', 'KEY_EMPTY', 'end must not be empty: omit it for an unbounded range');
  }
  return { start: bound('start'), end, prefix: bound('prefix'), fullScan: range.fullScan ?? false };
}

/** A deletion rejects null, which is more likely a missing value than a request for an open range. */
export function deletionBoundsOf(range: UserKeyRange): KeyBounds {
  checkRange(range);
  for (const field of ['start', 'end', 'prefix'] as const) {
    if (range[field] !== undefined) keyBytesOf(range[field], field);
  }
  const bounds = boundsOf(range);
  if (bounds.start.length + bounds.end.length + bounds.prefix.length === 0) throw unboundedError();
  return bounds;
}

export function unboundedError(): SkerryError {
  const message = 'specify a non-empty prefix, start or end; to delete all keys, drop the keyspace';
  return invalidArgument('range', 'RANGE_UNBOUNDED', message);
}

export function valueOf(value: ValueLike, field = 'value'): Buffer {
  const bytes = bytesOf(value, field);
  if (bytes.length <= valueBytesMax) return bytes;
  const message = `the value has ${bytes.length} bytes; at most ${valueBytesMax} are allowed: split it across several keys`;
  throw invalidArgument(field, 'VALUE_TOO_LARGE', message);
}

/** A value, or null for "no value". */
export function valueOrNullOf(value: ValueLike | null, field: string): Buffer | null {
  return value === null ? null : valueOf(value, field);
}

/** The items of an atomic batch go in one command. */
export function checkCommandBytes(
  items: readonly { readonly bytes: number; readonly content: Mutation | null }[],
): void {
  const countOf = (mutation: Mutation | null): number =>
    mutation !== null && takesEntry(mutation) ? wholeEntryBytes : 0;
  const bytes = items.reduce((sum, { bytes, content }) => sum + Math.max(bytes, countOf(content)), 0);
  if (bytes <= commandBytesMax) return;
  const message = `the atomic batch has ${bytes} bytes; at most ${commandBytesMax} are allowed`;
  throw invalidArgument('mutations', 'BATCH_TOO_LARGE', message);
}

export function validateWholeNumber(value: number, field: string, min: number, max: number): number {
  if (Number.isSafeInteger(value) && value >= min && value <= max) return value;
  throw invalidArgument(field, 'OUT_OF_RANGE', `${field} must be a whole number from ${min} to ${max}`);
}

/** Milliseconds; 0: never. */
export function validateExpireIn(expireInMs: number): number {
  return validateWholeNumber(expireInMs, 'expireInMs', 0, expireInMsMax);
}

/** Milliseconds since the Unix epoch; 0: not given. */
export function validateExpiryTime(expiresAtMs: number): number {
  return validateWholeNumber(expiresAtMs, 'expiresAtMs', 0, expiresAtMsMax);
}

export function consistencyOf(name: ConsistencyName | undefined): number {
  switch (name) {
    case undefined:
    case 'linearizable':
      return consistencyLinearizable;
    case 'follower':
      return consistencyFollower;
    case 'stale':
      return consistencyStale;
    default:
      throw invalidArgument('consistency', 'UNKNOWN_VALUE', 'consistency must be linearizable, follower or stale');
  }
}

export function validateTimeoutMs(timeoutMs: number): number {
  if (Number.isFinite(timeoutMs) && timeoutMs > 0 && timeoutMs <= timeoutMsMax) return timeoutMs;
  const message = `timeoutMs must be a number of milliseconds above 0 and at most ${timeoutMsMax}`;
  throw invalidArgument('timeoutMs', 'OUT_OF_RANGE', message);
}

export function validateToken(token: string | undefined): string | undefined {
  // The message does not have it.
  if (token === undefined || (/^[\x21-\x7e]+$/.test(token) && token.length <= tokenBytesMax)) return token;
  throw invalidArgument('token', 'MALFORMED', 'token must be a single word, as printed by skerry token create');
}

/** A timeout for each step, and a deadline for all of them. */
export interface TimeLimits {
  readonly timeoutMs: number;
  /** On the monotonic clock; Infinity: no deadline. */
  readonly endMs: number;
}

export function resolveTimeLimits(options: OperationOptions, defaultMs: number, runtime: Runtime): TimeLimits {
  const { deadline } = options;
  const unnamedMs = deadline === undefined ? defaultMs : timeoutMsMax;
  const timeoutMs = options.timeoutMs === undefined ? unnamedMs : validateTimeoutMs(options.timeoutMs);
  if (deadline === undefined) return { timeoutMs, endMs: Infinity };
  const at = deadline.getTime();
  if (Number.isNaN(at)) throw invalidArgument('deadline', 'OUT_OF_RANGE', 'deadline is not a valid Date');
  return { timeoutMs, endMs: runtime.nowMs() + (at - runtime.wallMs()) };
}

/** The latest end of a step that begins now. */
export function computeDeadlineMs({ timeoutMs, endMs }: TimeLimits, runtime: Runtime): number {
  return Math.min(runtime.nowMs() + timeoutMs, endMs);
}

export function validatePositiveInteger(value: number, field: string, max = Number.MAX_SAFE_INTEGER): number {
  return validateWholeNumber(value, field, 1, max);
}

/** Of an entry that a write checks. 0: there must be none. */
export function validateRevision(value: number): number {
  if (Number.isSafeInteger(value) && value >= 0 && value < anyRevision) return value;
  throw invalidArgument('revision', 'OUT_OF_RANGE', 'revision must be a whole number returned by a read or a write');
}
