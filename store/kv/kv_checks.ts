import { must } from '../../src/base/assert.js';
import {
  commandBytesMax,
  commandOpsMax,
  expireInMsMax,
  expiresAtMsMax,
  keyBytesMax,
  valueBytesMax,
  fullEntryReadBytes,
} from '../../src/base/limits.js';
import { type KeySpan, tokenBytes } from '../../src/model/encoded_key.js';
import { invalidArgument, keyNotInShard, type TypedError } from '../../src/model/wire_errors.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { type Mutation, needsFullEntry, type WriteCommand } from '../../src/net/wire/kv_codec.js';
import type { ShardKeys } from '../shard/shard_keys.js';
import type { ShardWrite } from '../shard/shard_write.js';
import { carriesWrite, checkStep } from '../transactions/step_checks.js';
import { boundBytesMax, deletedRangesMax, sessionSequencesMax, writeBytesMax } from '../limits.js';
import type { RevisionBounds } from '../clock/revision_bounds.js';

/** Validates the key range, then the sizes. A rejected write can never succeed in this shard. */
export function checkWrite(
  shard: Shard,
  keys: ShardKeys,
  write: ShardWrite,
  revisions: Pick<RevisionBounds, 'allows'>,
): TypedError | null {
  const { mutations, step } = write;
  const { checks = [], partOf } = write.command;
  if (partOf.length > sessionSequencesMax) {
    return invalidArgument(
      'part_of',
      'BATCH_TOO_LARGE',
      `a write can be part of at most ${sessionSequencesMax} others`,
    );
  }
  if (step !== null) {
    const stepError = checkStep(shard, keys, write, step, revisions);
    if (stepError !== null || !carriesWrite(step)) return stepError;
  }
  for (let at = 0; at < mutations.length; at++) {
    const mutation = must(mutations[at], 'a mutation');
    const isInShard =
      mutation.kind === 'deleteRange'
        ? keys.rangeWithin(mutation.key, mutation.end) !== null
        : keys.contains(write.keyAt(at));
    if (!isInShard) return keyNotInShard(shard, mutation.key);
  }
  const outside = write.checkKeys.findIndex((key) => !keys.contains(key));
  if (outside >= 0) return keyNotInShard(shard, must(checks[outside], 'a check').key);
  return checkWriteLimits(write.command);
}

/** Validates the sizes of a write's mutations and checks. The result is the same on every replica. */
export function checkWriteLimits({ mutations, checks = [] }: WriteCommand): TypedError | null {
  if (mutations.length + checks.length === 0)
    return invalidMutation('BATCH_EMPTY', 'a write needs at least one mutation or check');
  let bytes = 0;
  for (const { key } of checks) {
    const keyError = checkKey(key);
    if (keyError !== null) return keyError;
    bytes += key.length;
  }
  for (const mutation of mutations) {
    if (mutation.kind === 'deleteRange') {
      const rangeError = checkRange(mutation.key, mutation.end);
      if (rangeError !== null) return rangeError;
      bytes += mutation.key.length + mutation.end.length;
      continue;
    }
    const keyError = checkKey(mutation.key);
    if (keyError !== null) return keyError;
    const valueBytes = 'value' in mutation ? (mutation.value?.length ?? 0) : 0;
    const expectedBytes = mutation.kind === 'swap' ? (mutation.expected?.length ?? 0) : 0;
    if (valueBytes > valueBytesMax) return valueTooLarge('value');
    if (expectedBytes > valueBytesMax) return valueTooLarge('expected');
    const headerError = checkHeader(mutation);
    if (headerError !== null) return headerError;
    bytes += Math.max(
      mutation.key.length + valueBytes + expectedBytes,
      needsFullEntry(mutation) ? fullEntryReadBytes : 0,
    );
  }
  if (mutations.length + checks.length > commandOpsMax) {
    return invalidMutation('BATCH_TOO_LARGE', `a write can have at most ${commandOpsMax} mutations and checks`);
  }
  if (mutations.filter(({ kind }) => kind === 'deleteRange').length > deletedRangesMax) {
    return invalidMutation('BATCH_TOO_LARGE', `a write can delete at most ${deletedRangesMax} ranges`);
  }
  if (hasDuplicateKey(mutations)) {
    return invalidMutation('KEY_TWICE', 'a write can change the counter or expiry of a key only once');
  }
  if (bytes > commandBytesMax) {
    const what = `where an expiry change or a swap counts as at least ${fullEntryReadBytes}`;
    return invalidMutation(
      'BATCH_TOO_LARGE',
      `the keys and values of a write can have at most ${commandBytesMax} bytes, ${what}`,
    );
  }
  return null;
}

function invalidMutation(reason: string, message: string): TypedError {
  return invalidArgument('mutations', reason, message);
}

/** The error for a write that exceeds the size limit before it is decoded. */
export function writeTooLarge(): TypedError {
  return invalidMutation('BATCH_TOO_LARGE', `a write can have at most ${writeBytesMax} bytes when encoded`);
}

/** Validates the fields that are stored in the row header. */
function checkHeader(mutation: Mutation): TypedError | null {
  if ('tag' in mutation && (mutation.tag ?? 0) > 0xff)
    return invalidArgument('tag', 'TAG_TOO_LARGE', 'a tag must be between 0 and 255');
  if ('expireInMs' in mutation && (mutation.expireInMs ?? 0) > expireInMsMax)
    return invalidArgument('expire_in_ms', 'EXPIRY_TOO_LATE', `a TTL must be at most ${expireInMsMax} ms`);
  if ('expiresAtMs' in mutation && (mutation.expiresAtMs ?? 0) > 0) {
    if ((mutation.expiresAtMs ?? 0) > expiresAtMsMax)
      return invalidArgument('expires_at_ms', 'EXPIRY_TOO_LATE', 'an expiry time must be before the year 2200');
    if ((mutation.expireInMs ?? 0) > 0)
      return invalidArgument('expires_at_ms', 'EXPIRY_TWICE', 'set either a TTL or an expiry time, not both');
  }
  return null;
}

/**
 * Whether a fold or touch, which reads the entry as it was before the write, shares its key with another
 * mutation.
 */
function hasDuplicateKey(mutations: readonly Mutation[]): boolean {
  const readsValue = (one: Mutation): boolean =>
    one.kind === 'fold' || one.kind === 'touch' || (one.kind === 'set' && one.keepExpiry === true);
  if (mutations.length === 1 || !mutations.some(readsValue)) return false;
  /** For each key, whether one of its mutations reads the entry. */
  const known = new Map<string, boolean>();
  for (const mutation of mutations) {
    const name = mutation.key.toString('latin1');
    const other = known.get(name);
    if (other === true || (other === false && readsValue(mutation))) return true;
    known.set(name, readsValue(mutation));
  }
  return false;
}

/** Validates the keys of a read, and returns their engine keys or an error. */
export function checkKeys(shard: Shard, keys: ShardKeys, userKeys: readonly Buffer[]): Buffer[] | TypedError {
  const engineKeys: Buffer[] = [];
  for (const userKey of userKeys) {
    const engineKey = keys.engineKey(userKey);
    if (!keys.contains(engineKey)) return keyNotInShard(shard, userKey);
    engineKeys.push(engineKey);
  }
  for (const userKey of userKeys) {
    const error = checkKey(userKey);
    if (error !== null) return error;
  }
  if (userKeys.length > commandOpsMax) {
    return invalidArgument('keys', 'BATCH_TOO_LARGE', `a request can have at most ${commandOpsMax} keys`);
  }
  return engineKeys;
}

/** Validates the bounds of a range read. */
export function checkSpan({ startKey, endKey, prefix }: KeySpan & { readonly prefix?: Buffer }): TypedError | null {
  if (Math.max(startKey.length, endKey.length, prefix?.length ?? 0) <= boundBytesMax) return null;
  return invalidArgument('range', 'KEY_TOO_LARGE', `a bound or prefix can have at most ${boundBytesMax} bytes`);
}

function checkRange(start: Buffer, end: Buffer): TypedError | null {
  const encodedKeyBytesMax = keyBytesMax + tokenBytes;
  if (start.length > encodedKeyBytesMax || end.length > encodedKeyBytesMax)
    return invalidArgument('delete_range', 'KEY_TOO_LARGE', `a bound can have at most ${encodedKeyBytesMax} bytes`);
  if (end.length > 0 && Buffer.compare(start, end) >= 0)
    return invalidArgument('delete_range', 'RANGE_EMPTY', 'the end of a range must be greater than its start');
  return null;
}

function checkKey(key: Uint8Array): TypedError | null {
  if (key.length === 0) return invalidArgument('key', 'KEY_EMPTY', 'a key must not be empty');
  if (key.length > keyBytesMax)
    return invalidArgument('key', 'KEY_TOO_LARGE', `a key can have at most ${keyBytesMax} bytes`);
  return null;
}

function valueTooLarge(field: string): TypedError {
  return invalidArgument(field, 'VALUE_TOO_LARGE', `a value can have at most ${valueBytesMax} bytes`);
}
