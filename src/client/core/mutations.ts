import { counterBytes, type Folding, type Mutation } from '../../net/wire/kv_codec.js';
import { maintainsIndexes } from '../../net/wire/mutation_codec.js';
import type { KeyLike, ValueLike } from './arguments.js';
import * as check from './arguments.js';
import { invalidArgument } from '../errors.js';
import type { Duration } from './time_values.js';

/** One mutation. compareAndSwap, fold and touch read the entry, so a batch with them needs `atomic: true`. */
export type ClientMutation =
  | {
      readonly type: 'set';
      readonly key: KeyLike;
      readonly value: ValueLike;
      readonly tag?: number;
      readonly expireInMs?: Duration;
      /** The expiry time in milliseconds since the Unix epoch. It cannot be combined with expireInMs. */
      readonly expiresAtMs?: number;
      /** If true, an existing entry keeps its expiry, and the given one applies only to a new entry. */
      readonly keepExpiry?: boolean;
    }
  | { readonly type: 'delete'; readonly key: KeyLike }
  | {
      readonly type: 'compareAndSwap';
      readonly key: KeyLike;
      readonly expected: ValueLike | null;
      readonly value: ValueLike | null;
    }
  /** An atomic sum, min or max on a counter. The entry keeps its expiry unless a new one is given. */
  | {
      readonly type: 'fold';
      readonly key: KeyLike;
      readonly by: Folding;
      readonly operand: bigint;
      readonly expireInMs?: Duration;
      /** If true, `expireInMs` applies only if the counter is created. */
      readonly keepExpiry?: boolean;
    }
  /** Sets the expiry without changing the revision. A null TTL without `expiresAtMs` removes the expiry. */
  | {
      readonly type: 'touch';
      readonly key: KeyLike;
      readonly expireInMs: Duration | null;
      readonly expiresAtMs?: number;
    };

/** Marks a set that only wakes the consumers of a queue, and so need not be atomic with its commit. */
export function asNotification<T extends ClientMutation | Mutation>(set: T): T {
  return { ...set, isNotification: true };
}

export function isNotification(mutation: ClientMutation | Mutation): boolean {
  return 'isNotification' in mutation;
}

/** Marks a set or a touch whose caller keeps the indexes of a collection right, so that its guard lets it pass. */
export function asMaintaining<T extends ClientMutation | Mutation>(mutation: T): T {
  return { ...mutation, maintainsIndexes: true };
}

/** Whether the mutation's effect depends on the current entry. */
export function readsValue(mutation: ClientMutation): boolean {
  return mutation.type !== 'set' && mutation.type !== 'delete';
}

/** Validates a mutation and converts it to its wire form. @throws SkerryError INVALID_ARGUMENT */
export function toWireMutation(mutation: ClientMutation): Mutation {
  const key = check.validateKey(mutation.key);
  switch (mutation.type) {
    case 'set': {
      const set = toSetMutation(key, mutation.value, mutation);
      if (maintainsIndexes(mutation)) return asMaintaining(set);
      return isNotification(mutation) ? asNotification(set) : set;
    }
    case 'delete':
      return { kind: 'delete', key };
    case 'compareAndSwap': {
      const expected = check.validateNullableValue(mutation.expected, 'expected');
      return { kind: 'swap', key, expected, value: check.validateNullableValue(mutation.value, 'value') };
    }
    case 'fold':
      return {
        kind: 'fold',
        key,
        by: mutation.by,
        operand: encodeOperand(mutation.operand),
        expireInMs: check.validateExpireIn(mutation.expireInMs ?? 0),
        // Without a TTL, every counter keeps its expiry.
        keepExpiry: mutation.keepExpiry === true && check.validateExpireIn(mutation.expireInMs ?? 0) > 0,
      };
    case 'touch':
      return {
        kind: 'touch',
        key,
        expireInMs: check.validateExpireIn(mutation.expireInMs ?? 0),
        expiresAtMs: check.validateExpiryTime(mutation.expiresAtMs ?? 0),
        ...(maintainsIndexes(mutation) && { maintainsIndexes: true }),
      };
    default: {
      const message = 'the type of a mutation must be set, delete, compareAndSwap, fold or touch';
      throw invalidArgument('mutations', 'UNKNOWN_VALUE', message);
    }
  }
}

interface SetFields {
  readonly tag?: number | undefined;
  readonly expireInMs?: Duration | undefined;
  readonly expiresAtMs?: number | undefined;
  readonly keepExpiry?: boolean | undefined;
}

/** Validates the rest of a set whose key is valid. @throws SkerryError INVALID_ARGUMENT */
export function toSetMutation(key: Buffer, value: ValueLike, fields: SetFields): Mutation {
  const { tag = 0, expireInMs = 0, expiresAtMs = 0 } = fields;
  return {
    kind: 'set',
    key,
    value: check.validateValue(value),
    tag: check.validateWholeNumber(tag, 'tag', 0, 0xff),
    expireInMs: check.validateExpireIn(expireInMs),
    expiresAtMs: check.validateExpiryTime(expiresAtMs),
    keepExpiry: fields.keepExpiry === true,
  };
}

/** Returns the size of the mutation's keys and values, which counts towards the byte limits. */
export function mutationBytes(mutation: Mutation): number {
  const { key } = mutation;
  switch (mutation.kind) {
    case 'set':
      return key.length + mutation.value.length;
    case 'swap':
      return key.length + (mutation.expected?.length ?? 0) + (mutation.value?.length ?? 0);
    case 'deleteRange':
      return key.length + mutation.end.length;
    case 'fold':
      return key.length + counterBytes;
    case 'delete':
    case 'touch':
      return key.length;
  }
}

function encodeOperand(operand: bigint): Buffer {
  if (typeof operand !== 'bigint' || BigInt.asIntN(64, operand) !== operand) {
    throw invalidArgument(
      'operand',
      'OUT_OF_RANGE',
      'the operand of a counter operation must be a bigint of at most 64 bits',
    );
  }
  const bytes = Buffer.allocUnsafe(counterBytes);
  bytes.writeBigInt64BE(operand);
  return bytes;
}
