import {
  commandBytesMax,
  expireInMsMax,
  expiresAtMsMax,
  keyBytesMax,
  tokenBytesMax,
  valueBytesMax,
  fullEntryReadBytes,
} from '../../base/limits.js';
import type { Runtime } from '../../base/runtime.js';
import { anyRevision, type Mutation, needsFullEntry } from '../../net/wire/kv_codec.js';
import { timeoutMsMax } from '../limits.js';
import { consistencyFollower, consistencyLinearizable, consistencyStale } from './router/consistency.js';
import { invalidArgument, type SkerryError } from '../errors.js';
import { type Duration, type PointInTime, readEpochMs, toMs } from './time_values.js';

/** Argument validation. Each function throws SkerryError INVALID_ARGUMENT with a stable reason. */

/** A key, as a string (encoded as UTF-8) or as bytes. */
export type KeyLike = string | Uint8Array;
/** A value, as a string (encoded as UTF-8) or as bytes. Values are always returned as Buffers. */
export type ValueLike = string | Uint8Array;

/**
 * The consistency level of a read. `linearizable` reads from the leader and sees every acknowledged write.
 * `follower` gives the same guarantee from the nearest replica. `stale` returns whatever that replica has
 * applied.
 */
export type ConsistencyName = 'linearizable' | 'follower' | 'stale';

export interface AbortOptions {
  /** Aborts the call, which then rejects with ABORTED and has the signal's reason as its cause. */
  readonly signal?: AbortSignal | undefined;
}

export interface OperationOptions extends AbortOptions {
  /** The timeout of the whole operation in milliseconds, including retries. */
  readonly timeoutMs?: Duration | undefined;
  /** The time by which the operation must finish. If `timeoutMs` is also set, the earlier limit applies. */
  readonly deadline?: PointInTime | undefined;
}

export interface SetOptions extends OperationOptions {
  /** The entry's TTL in milliseconds. By default, the entry never expires. */
  readonly expireInMs?: Duration | undefined;
  /** A byte that identifies the value's encoding. getEntry() returns it. */
  readonly tag?: number | undefined;
}

export interface ReadOptions extends OperationOptions {
  /** The default, `linearizable`, sees every write that was acknowledged before the read began. */
  readonly consistency?: ConsistencyName | undefined;
  /**
   * Lets the nearest replica answer alone, provided that it has every write that was acknowledged more than
   * this many milliseconds before the read began. Otherwise the read involves the leader, or fails.
   * `consistency` must be absent or `stale`.
   */
  readonly maxStaleness?: Duration | undefined;
}

export interface BatchWriteOptions extends OperationOptions {
  /**
   * If true, the batch is applied atomically. This is cheapest if all keys are in one shard, for example
   * because they share a {hash tag}.
   */
  readonly atomic?: boolean | undefined;
}

/** Selects keys by prefix, by bounds, or by both. */
export interface UserKeyRange {
  /** The inclusive lower bound. Only ordered keyspaces support it. */
  readonly start?: KeyLike | undefined;
  /** The exclusive upper bound, which must not be empty. Only ordered keyspaces support it. */
  readonly end?: KeyLike | undefined;
  /** Selects only the keys that begin with this prefix. */
  readonly prefix?: KeyLike | undefined;
  /**
   * Allows a scan of a whole hash keyspace, where the keys with a prefix can be in any shard and are
   * unordered. It is not needed if the prefix contains a complete {hash tag}. The default is true in
   * SkerryClient.scan() and false elsewhere.
   */
  readonly fullScan?: boolean | undefined;
}

/** In a scan, timeoutMs applies to each page and deadline to the whole scan. */
export interface ScanOptions extends ReadOptions, UserKeyRange {
  /** The maximum number of rows, over all pages. */
  readonly limit?: number | undefined;
  readonly reverse?: boolean | undefined;
  /** Continues after this key, in the order and direction of the scan. It works in hash keyspaces too. */
  readonly after?: KeyLike | undefined;
  /** If true, rows are returned with empty values. */
  readonly keysOnly?: boolean | undefined;
  /** The number of rows to fetch per request. */
  readonly pageSize?: number | undefined;
  /** @internal Omits the index rows of collections (src/model/index_rows.ts). */
  readonly hidesIndexRows?: boolean | undefined;
}

export interface CountOptions extends ReadOptions, UserKeyRange {
  /** Counts only the keys below this one. Unlike `end`, it also works in a hash keyspace, as a filter. */
  readonly below?: KeyLike | undefined;
  /** @internal Omits the index rows of collections (src/model/index_rows.ts). */
  readonly hidesIndexRows?: boolean | undefined;
}

export interface WatchOptions {
  /** The watch fails if a part of its range is unreachable for this many milliseconds. Default: no limit. */
  readonly timeoutMs?: Duration | undefined;
  readonly signal?: AbortSignal | undefined;
  /** Reports only changes newer than this revision, from an earlier read or write. Requires a single key. */
  readonly sinceRevision?: number | undefined;
}

/** The shared default for calls without options. */
export const noOptions = Object.freeze({});

const operationOptions = ['timeoutMs', 'deadline', 'signal'] as const;
export const readOptionNames: ReadonlySet<string> = new Set([...operationOptions, 'consistency', 'maxStaleness']);
export const writeOptionNames: ReadonlySet<string> = new Set(operationOptions);
export const setOptionNames: ReadonlySet<string> = new Set([...operationOptions, 'tag', 'expireInMs']);
export const batchWriteOptionNames: ReadonlySet<string> = new Set([...operationOptions, 'atomic']);
export const watchOptionNames: ReadonlySet<string> = new Set(['timeoutMs', 'signal', 'sinceRevision']);
export const rangeOptionNames: ReadonlySet<string> = new Set(['prefix', 'start', 'end', 'fullScan']);
export const countOptionNames: ReadonlySet<string> = new Set([
  ...readOptionNames,
  ...rangeOptionNames,
  'below',
  'hidesIndexRows',
]);
export const scanOptionNames: ReadonlySet<string> = new Set([
  ...readOptionNames,
  ...rangeOptionNames,
  'limit',
  'reverse',
  'after',
  'keysOnly',
  'pageSize',
  'hidesIndexRows',
]);

/** The options that only Skerry itself passes. Messages and the published types omit them. */
export const internalOptionNames: ReadonlySet<string> = new Set([
  'runtime',
  'dial',
  'ownStore',
  'isRestore',
  'hidesIndexRows',
]);

/** Rejects unknown options, which are most likely misspelled. */
export function checkOptionNames(options: object, allowed: ReadonlySet<string>): void {
  if (options === noOptions) return;
  if (!isObject(options)) checkIsObject(options, `{ ${[...allowed][0] ?? ''} }`);
  for (const name in options) {
    if (!allowed.has(name)) {
      const known = [...allowed.difference(internalOptionNames)].join(', ');
      throw invalidArgument(name, 'UNKNOWN_OPTION', `unknown option ${name}; known: ${known}`);
    }
    if (name === 'signal') validateSignal((options as { signal: unknown }).signal ?? undefined);
  }
}

export function validateFlag(value: unknown, field: string): boolean {
  if (value === undefined || typeof value === 'boolean') return value ?? false;
  throw invalidArgument(field, 'WRONG_TYPE', `${field} must be true or false`);
}

/** Whether a value is an object literal, which may come from another realm, as under Jest. */
export function isPlainObject(value: unknown): value is Readonly<Record<string, unknown>> {
  if (typeof value !== 'object' || value === null) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === null || Object.getPrototypeOf(prototype) === null;
}

function isObject(value: unknown): boolean {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** Guards against JavaScript callers, which can pass anything, most often undefined. */
export function checkIsObject(value: unknown, expected: string): void {
  if (isObject(value)) return;
  const actual = Array.isArray(value)
    ? 'an array'
    : value === undefined || value === null
      ? value
      : `a ${typeof value}`;
  throw invalidArgument('options', 'WRONG_TYPE', `expected an object such as ${expected}, not ${String(actual)}`);
}

/** Returns a copy, because a request is sent later and the caller may reuse its buffer. */
export function toBytes(value: unknown, field: string): Buffer {
  if (typeof value === 'string') return Buffer.from(value, 'utf8');
  if (value instanceof Uint8Array) return Buffer.from(value);
  throw invalidArgument(field, 'WRONG_TYPE', `${field} must be a string or a Uint8Array`);
}

export function toKeyBytes(key: KeyLike, field: string): Buffer {
  const bytes = toBytes(key, field);
  if (bytes.length <= keyBytesMax) return bytes;
  const message = `${field} has ${bytes.length} bytes; at most ${keyBytesMax} are allowed: use a hash of it`;
  throw invalidArgument(field, 'KEY_TOO_LARGE', message);
}

export function validateKey(key: KeyLike): Buffer {
  const bytes = toKeyBytes(key, 'key');
  if (bytes.length === 0) throw invalidArgument('key', 'KEY_EMPTY', 'a key must have at least one byte');
  return bytes;
}

/** A range of user keys. An empty bound means unbounded. */
export interface KeyBounds {
  readonly start: Buffer;
  readonly end: Buffer;
  readonly prefix: Buffer;
  /** Whether a prefix search may scan a whole hash keyspace. */
  readonly fullScan: boolean;
}

/** Rejects objects such as a promise or an empty byte array, which would be taken for the unbounded `{}`. */
export function checkRange(range: object): void {
  if (!isObject(range)) checkIsObject(range, '{ prefix }');
  if (Object.prototype.toString.call(range) !== '[object Object]') {
    throw invalidArgument('range', 'WRONG_TYPE', 'a range must be a plain object such as { prefix } or { start, end }');
  }
  checkOptionNames(range, rangeOptionNames);
}

/** For reads, null counts as an absent bound. */
export function parseBounds(range: UserKeyRange): KeyBounds {
  const bound = (field: 'start' | 'end' | 'prefix'): Buffer => toKeyBytes(range[field] ?? '', field);
  const end = bound('end');
  // The protocol uses an empty end for an open range, which is the opposite of what the caller has asked for.
  if (end.length === 0 && (range.end ?? null) !== null) {
    throw invalidArgument('end', 'KEY_EMPTY', 'end must not be empty: omit it for an unbounded range');
  }
  return { start: bound('start'), end, prefix: bound('prefix'), fullScan: range.fullScan ?? false };
}

/**
 * Checks the range of a deletion as its caller has written it, in keys of any kind. Only an absent property
 * leaves a side open, because a missing value must not widen the deletion.
 */
export function checkDeletionRange(range: { readonly [Field in 'prefix' | 'start' | 'end']?: unknown }): void {
  checkRange(range);
  for (const field of ['prefix', 'start', 'end'] as const) {
    const value = range[field];
    if (!(field in range) || (value !== undefined && value !== null)) continue;
    const message = `the ${field} of a deletion is ${String(value)}: pass a key, or leave the property out`;
    throw invalidArgument(field, value === null ? 'WRONG_TYPE' : 'RANGE_UNBOUNDED', message);
  }
  const { prefix = noBytes, start = noBytes, end } = range;
  if (isEmptyKey(start) && !(start instanceof Uint8Array)) throw unboundedError();
  if (!isEmptyKey(prefix)) return;
  // Empty bytes still select one kind of key, so they are valid beside a bound.
  if (!(prefix instanceof Uint8Array) || (isEmptyKey(start) && end === undefined)) throw unboundedError();
}

const noBytes = new Uint8Array();

function isEmptyKey(key: unknown): boolean {
  return key === '' || ((key instanceof Uint8Array || Array.isArray(key)) && key.length === 0);
}

export function parseDeletionBounds(range: UserKeyRange): KeyBounds {
  const bounds = parseBounds(range);
  if (bounds.start.length + bounds.end.length + bounds.prefix.length === 0) throw unboundedError();
  return bounds;
}

export function unboundedError(): SkerryError {
  const message =
    'a deletion needs a non-empty prefix, start or end; ' +
    'to empty a view, call its clear(); to delete all keys, drop the keyspace';
  return invalidArgument('range', 'RANGE_UNBOUNDED', message);
}

export function validateValue(value: ValueLike, field = 'value'): Buffer {
  const bytes = toBytes(value, field);
  if (bytes.length <= valueBytesMax) return bytes;
  const message =
    `the value has ${bytes.length} bytes; ` + `at most ${valueBytesMax} are allowed: split it across several keys`;
  throw invalidArgument(field, 'VALUE_TOO_LARGE', message);
}

/** Validates a value. Null, which means "no value", is passed through. */
export function validateNullableValue(value: ValueLike | null, field: string): Buffer | null {
  return value === null ? null : validateValue(value, field);
}

export function checkBatchSize(size: number, field: string, max: number): void {
  if (size > max) throw invalidArgument(field, 'BATCH_TOO_LARGE', `${size} ${field}; at most ${max} are allowed`);
}

/** Checks that the items of an atomic batch fit into one command. */
export function checkCommandBytes(
  items: readonly { readonly bytes: number; readonly content: Mutation | null }[],
): void {
  const minimumBytes = (mutation: Mutation | null): number =>
    mutation !== null && needsFullEntry(mutation) ? fullEntryReadBytes : 0;
  const bytes = items.reduce((sum, { bytes, content }) => sum + Math.max(bytes, minimumBytes(content)), 0);
  if (bytes <= commandBytesMax) return;
  const message = `the atomic batch has ${bytes} bytes; at most ${commandBytesMax} are allowed`;
  throw invalidArgument('mutations', 'BATCH_TOO_LARGE', message);
}

export function validateWholeNumber(value: number, field: string, min: number, max: number): number {
  if (Number.isSafeInteger(value) && value >= min && value <= max) return value;
  throw invalidArgument(field, 'OUT_OF_RANGE', `${field} must be a whole number from ${min} to ${max}`);
}

/** Returns a duration in whole milliseconds. */
export function validateDuration(value: Duration, field: string, minMs: number, maxMs: number): number {
  return validateWholeNumber(toMs(value, field), field, minMs, maxMs);
}

/** Returns a TTL in milliseconds. 0 means no expiry. */
export function validateExpireIn(expireInMs: Duration): number {
  return validateDuration(expireInMs, 'expireInMs', 0, expireInMsMax);
}

/** Validates an expiry time in milliseconds since the Unix epoch. 0 means that it is not set. */
export function validateExpiryTime(expiresAtMs: number): number {
  return validateWholeNumber(expiresAtMs, 'expiresAtMs', 0, expiresAtMsMax);
}

/** Returns the staleness bound in whole milliseconds, or undefined if the read tolerates none or any. */
export function parseMaxStaleness({ maxStaleness: bound, consistency = 'stale' }: ReadOptions): number | undefined {
  if (bound === undefined) return undefined;
  const maxStaleness = toMs(bound, 'maxStaleness');
  if (!Number.isFinite(maxStaleness) || maxStaleness < 0 || maxStaleness > timeoutMsMax) {
    const message =
      `maxStaleness must be a number of milliseconds from 0 to ${timeoutMsMax}; ` +
      "for no bound, use consistency 'stale'";
    throw invalidArgument('maxStaleness', 'OUT_OF_RANGE', message);
  }
  if (consistency !== 'stale') {
    const message = `maxStaleness contradicts consistency '${consistency}': omit one of them`;
    throw invalidArgument('maxStaleness', 'CONTRADICTORY', message);
  }
  return maxStaleness < 1 ? undefined : Math.floor(maxStaleness);
}

/** The reads of a transaction are validated at its commit, so an old value could only make it fail. */
export function rejectMaxStaleness(options: unknown): void {
  if (!isObject(options) || (options as ReadOptions).maxStaleness === undefined) return;
  const message = 'a transaction reads the latest values: omit maxStaleness, or read outside of the transaction';
  throw invalidArgument('maxStaleness', 'UNKNOWN_OPTION', message);
}

/** Returns the consistency on the wire. */
export function parseConsistency(options: ReadOptions): number {
  // A store that does not know the bound then serves a follower read, which satisfies every bound.
  if (options.maxStaleness !== undefined) {
    return parseMaxStaleness(options) === undefined ? consistencyLinearizable : consistencyFollower;
  }
  switch (options.consistency) {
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

export function validateTimeoutMs(timeout: Duration, field = 'timeoutMs'): number {
  const timeoutMs = toMs(timeout, field);
  if (Number.isFinite(timeoutMs) && timeoutMs > 0 && timeoutMs <= timeoutMsMax) return timeoutMs;
  const message = `${field} must be a number of milliseconds above 0 and at most ${timeoutMsMax}`;
  throw invalidArgument(field, 'OUT_OF_RANGE', message);
}

/** Accepts the signal of another realm or of a polyfill too. */
export function validateSignal(signal: unknown): AbortSignal | undefined {
  if (signal === undefined) return undefined;
  if (isObject(signal) && typeof (signal as AbortSignal).aborted === 'boolean') return signal as AbortSignal;
  throw invalidArgument('signal', 'WRONG_TYPE', 'signal must be an AbortSignal, such as controller.signal');
}

export function validateToken(token: string | undefined): string | undefined {
  if (token === undefined) return undefined;
  // A token that was saved in a file often has a line break or a byte order mark.
  const word = typeof token === 'string' ? token.trim() : '';
  if (/^[\x21-\x7e]+$/.test(word) && word.length <= tokenBytesMax) return word;
  // The error message must not include the token.
  throw invalidArgument('token', 'MALFORMED', 'token must be a single word, as printed by skerry token create');
}

/** A timeout for each step, and a deadline for all of them. */
export interface TimeLimits {
  readonly timeoutMs: number;
  /** The deadline on the monotonic clock, or Infinity if there is none. */
  readonly endMs: number;
}

/** What ends the waiting of a call that consists of several requests. */
export interface WaitLimits {
  readonly time: TimeLimits;
  readonly signal: AbortSignal | undefined;
}

export function resolveTimeLimits(options: OperationOptions, defaultMs: number, runtime: Runtime): TimeLimits {
  const { deadline } = options;
  const fallbackMs = deadline === undefined ? defaultMs : timeoutMsMax;
  const timeoutMs = options.timeoutMs === undefined ? fallbackMs : validateTimeoutMs(options.timeoutMs);
  if (deadline === undefined) return { timeoutMs, endMs: Infinity };
  const at = readEpochMs(deadline);
  if (Number.isNaN(at)) {
    const message = 'deadline is not a valid Date, Temporal.Instant or Temporal.ZonedDateTime';
    throw invalidArgument('deadline', 'OUT_OF_RANGE', message);
  }
  return { timeoutMs, endMs: runtime.nowMs() + (at - runtime.wallMs()) };
}

/** Returns the deadline of a step that starts now. */
export function computeDeadlineMs({ timeoutMs, endMs }: TimeLimits, runtime: Runtime): number {
  return Math.min(runtime.nowMs() + timeoutMs, endMs);
}

export function validatePositiveInteger(value: number, field: string, max = Number.MAX_SAFE_INTEGER): number {
  return validateWholeNumber(value, field, 1, max);
}

/** Validates the revision in a write's check. 0 requires that the entry does not exist. */
export function validateRevision(value: number): number {
  if (Number.isSafeInteger(value) && value >= 0 && value < anyRevision) return value;
  throw invalidArgument('revision', 'OUT_OF_RANGE', 'revision must be a whole number returned by a read or a write');
}
