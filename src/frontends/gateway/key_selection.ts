import type { UserKeyRange } from '../../client/core/arguments.js';
import { mustHideIndexRows } from '../../model/index_rows.js';
import { invalidArgument, type SkerryError } from '../../client/errors.js';
import { type Entry, KeyRange } from '../../gen/skerry/gateway/v1/gateway.js';
import { lockTag } from '../../net/wire/client_rows.js';
import { asBuffer } from '../../net/wire/generated_messages.js';
import type { DecodedRow } from '../../net/wire/row_codec.js';
import type { AccessNeed } from '../shared/index.js';

/** Whether a key belongs to a lock, a queue or another record that users do not write themselves. */
export function isReserved(key: Uint8Array): boolean {
  return (key[0] ?? 0) >= lockTag;
}

export function reservedKeyError(field: string): SkerryError {
  const message =
    'keys that begin with a byte from 0xfa to 0xff are reserved for locks and queues: ' +
    'begin binary keys with 0xf8, as the clients do, or set reserved_keys';
  return invalidArgument(field, 'KEY_RESERVED', message);
}

/** A range of a request, in the terms of the client. */
export interface RequestedRange {
  readonly range: UserKeyRange;
  /** True if the range contains reserved keys, which must be omitted from the results. */
  readonly needsFilter: boolean;
  /** True if a read must omit the index rows of collections. */
  readonly hidesIndexRows: boolean;
}

/** Converts a range, and passes what is needed to read it to `require`. @throws SkerryError */
export function selectRange(
  require: (need: AccessNeed & { readonly of: 'range' }) => void,
  isOrdered: boolean,
  { range = KeyRange.create(), reservedKeys }: { readonly range: KeyRange | undefined; readonly reservedKeys: boolean },
): RequestedRange {
  const [prefix, start, end] = [asBuffer(range.prefix), asBuffer(range.start), asBuffer(range.end)];
  if (!reservedKeys && (isReserved(prefix) || isReserved(start))) throw reservedKeyError('range');
  require({ of: 'range', grant: 'read', prefix, start, end });
  const reachesReserved = !reservedKeys && prefix.length === 0 && (end.length === 0 || isReserved(end));
  // A hash keyspace supports no bounds.
  const bound = reachesReserved && isOrdered ? Buffer.of(lockTag) : end;
  return {
    range: { prefix, start, end: bound.length === 0 ? undefined : bound, fullScan: range.fullScan },
    needsFilter: reachesReserved && !isOrdered,
    hidesIndexRows: !reservedKeys && mustHideIndexRows(prefix),
  };
}

/** The encodings of empty bytes and of the empty tuple, which are only the tags of these kinds of keys. */
const emptyKeys = [Buffer.of(0xf8), Buffer.of(0xf9)];

/**
 * Refuses a deletion that a missing or empty key may have widened. The wire cannot tell an empty string from an
 * omitted field, so that counts as an open side. @throws SkerryError INVALID_ARGUMENT
 */
export function checkDeletedRange({ prefix, start, end }: KeyRange = KeyRange.create()): void {
  if (prefix.length + start.length + end.length === 0) {
    const message = 'a deletion needs a non-empty prefix, start or end; to delete all keys, drop the keyspace';
    throw invalidArgument('range', 'RANGE_UNBOUNDED', message);
  }
  for (const [field, key] of Object.entries({ prefix, start, end })) {
    if (!emptyKeys.some((empty) => empty.equals(key))) continue;
    const remedy = 'pass a longer key, or omit it';
    const message = `${field} is an empty binary key or tuple, which would widen the deletion: ${remedy}`;
    throw invalidArgument(field, 'RANGE_UNBOUNDED', message);
  }
}

export function toEntry(key: Buffer, { value, tag, revision, expiresAtMs }: DecodedRow): Entry {
  return { key, value, tag, revision, expiresAtMs };
}
