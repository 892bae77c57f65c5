import { appendTo } from '../../base/maps.js';
import { toMapKey } from '../../model/encoded_key.js';
import { expireInMsMax } from '../../base/limits.js';
import { revisionText } from '../../net/wire/row_codec.js';
import {
  checkIsObject,
  checkOptionNames,
  noOptions,
  type OperationOptions,
  validateDuration,
} from '../core/arguments.js';
import { invalidArgument } from '../errors.js';
import type { Lease } from '../recipes/locks/lease.js';
import type { ClientMutation } from '../core/mutations.js';
import { refuseIfNested } from '../core/nested_writes.js';
import { prepareMessage, type Queue } from '../recipes/queue/queue.js';
import type { PendingMessage } from '../recipes/queue/queue_layout.js';
import type { EnqueueOptions } from '../recipes/queue/types.js';
import type { WriteAnswer } from '../core/raw_types.js';
import { explainCounterError } from './counter_errors.js';
import { revisionNumber, type Revision, type Scope } from './entry.js';
import { KeyCodec, type Key } from './key_codec.js';
import { sendWrite } from './leased_write.js';
import { findOrigin } from './origin.js';
import type { Duration } from '../core/time_values.js';

/** The expiry options of a write. */
export interface Expiry {
  /**
   * The entry's TTL in milliseconds, or null for none. Without it, a set value never expires, whereas an update
   * and a counter operation keep the expiry. A counter operation refuses null.
   */
  readonly expireIn?: Duration | null | undefined;
  /**
   * Attaches the entry to a lease, instead of `expireIn`. It stays there through this client's writes that keep
   * its expiry. Any other write without the lease detaches it.
   */
  readonly lease?: Lease | undefined;
}

/** The expiry options of a write that can keep the expiry of an existing entry. */
export interface CounterExpiry extends Expiry {
  /**
   * If true, an existing entry keeps its expiry and its lease, and `expireIn` applies only when the entry is
   * created. For a counter, this gives a fixed window, as in a rate limit.
   */
  readonly keepExpiry?: boolean | undefined;
}

export const expiryNames: ReadonlySet<string> = new Set(['expireIn', 'lease']);
export const counterExpiryNames: ReadonlySet<string> = new Set([...expiryNames, 'keepExpiry']);

/**
 * Identifies a held lock or leadership term by its name and fencing token. It can be passed to another
 * process.
 */
export interface Held {
  /** The `name` of the lock: a tuple relative to the whole keyspace, not to a subspace. */
  readonly name: Key;
  readonly token: Revision;
}

export type CommitResult =
  | { readonly ok: true; readonly revision: Revision }
  /** Nothing was applied, because the checks on the keys in `conflicts` failed. */
  | { readonly ok: false; readonly conflicts: readonly Key[] };

/**
 * Builds an atomic write: either all of its mutations are applied or none. Checks make it an optimistic
 * transaction. Nothing is sent before commit().
 */
export class Atomic<V = unknown, In = never> {
  readonly #scope: Scope;
  readonly #checks: { key: Buffer; revision: number; named: Key }[];
  readonly #mutations: (ClientMutation & { readonly key: Buffer })[];
  readonly #messages: PendingMessage[];
  readonly #leased: Map<Lease, Buffer[]>;
  /** True if several views add to the write, so that its keys may be outside this view's subspace. */
  #isShared: boolean;

  /** With `joined`, this builder adds to the write of that one. */
  constructor(scope: Scope, joined?: Atomic<V, In>) {
    this.#scope = scope;
    this.#checks = joined === undefined ? [] : joined.#checks;
    this.#mutations = joined === undefined ? [] : joined.#mutations;
    this.#messages = joined === undefined ? [] : joined.#messages;
    this.#leased = joined === undefined ? new Map<Lease, Buffer[]>() : joined.#leased;
    this.#isShared = joined !== undefined;
  }

  /** @internal Returns the same write with other keys and values. */
  view(scope: Scope): Atomic<V, In> {
    if (scope.client !== this.#scope.client) {
      throw invalidArgument('write', 'OTHER_CLIENT', 'an atomic write can use only views of its own connection');
    }
    this.#isShared = true;
    return new Atomic(scope, this);
  }

  /**
   * Commits only if these keys still have these revisions. A null revision requires that the key does not
   * exist. An entry that a read has returned guards its own key, whichever view it came from. The key of any
   * other object, including a copy of an entry, is treated as in get().
   */
  check(...seen: readonly { readonly key: Key; readonly revision: Revision | null }[]): this {
    for (const entry of seen) {
      checkIsObject(entry, 'an entry that get() returned');
      const { key, revision } = entry;
      const keys = findOrigin(entry) ?? this.#scope.keys;
      this.#checks.push({ key: keys.encode(key), revision: revisionNumber(revision), named: key });
    }
    return this;
  }

  /**
   * Commits only if the lock is still held. The store checks its fencing token when it applies the write. If
   * the check fails, `conflicts` contains the lock's name.
   */
  holding(held: Held): this {
    this.#checks.push({ ...toLockCheck(held), named: held.name });
    return this;
  }

  set(key: Key, value: V | In, expiry?: CounterExpiry): this {
    const encoded = this.#scope.keys.encodeTarget(key);
    const { tag, value: bytes } = this.#scope.values.encode(value);
    const mutation = { type: 'set', key: encoded, tag, value: bytes } as const;
    return this.#add(expiry === undefined ? mutation : { ...mutation, ...this.#resolveTtl(encoded, expiry) });
  }

  delete(key: Key): this {
    return this.#add({ type: 'delete', key: this.#scope.keys.encodeTarget(key) });
  }

  /** Sets the TTL of an existing entry without changing its revision. Null removes the expiry. */
  touch(key: Key, expireIn: Duration | null): this {
    const { expireInMs = null } = toExpiryOptions(expireIn);
    return this.#add({ type: 'touch', key: this.#scope.keys.encodeTarget(key), expireInMs });
  }

  /** Adds to a counter. If the entry does not exist, sum(), min() and max() set it to the operand. */
  sum(key: Key, by: number | bigint, expiry?: CounterExpiry): this {
    return this.#fold('sum', key, by, expiry);
  }

  /** Sets a counter to the minimum of its value and `to`. */
  min(key: Key, to: number | bigint, expiry?: CounterExpiry): this {
    return this.#fold('min', key, to, expiry);
  }

  /** Sets a counter to the maximum of its value and `to`. */
  max(key: Key, to: number | bigint, expiry?: CounterExpiry): this {
    return this.#fold('max', key, to, expiry);
  }

  /**
   * Adds a message to a queue if the write commits. Pass a Queue instead of a name if its subspace or its
   * type of values differs from that of this write.
   */
  enqueue(name: Key, message: V | In, options?: EnqueueOptions): this;
  enqueue<T, Input = never>(queue: Queue<T, Input>, message: T | NoInfer<Input>, options?: EnqueueOptions): this;
  enqueue(queue: Key | Queue, message: unknown, options?: EnqueueOptions): this {
    this.#messages.push(prepareMessage(this.#scope, queue, message, options));
    return this;
  }

  #fold(by: 'sum' | 'min' | 'max', key: Key, operand: number | bigint, expiry?: CounterExpiry): this {
    if (typeof operand === 'number' && !Number.isSafeInteger(operand)) {
      throw invalidArgument('operand', 'OUT_OF_RANGE', 'the operand must be a whole number; use a bigint beyond 2^53');
    }
    if (expiry?.expireIn === null && expiry.keepExpiry !== true) {
      const message = 'a counter operation cannot remove the expiry: omit expireIn, and call touch(key, null)';
      throw invalidArgument('expireIn', 'WRONG_TYPE', message);
    }
    const encoded = this.#scope.keys.encodeTarget(key);
    const ttl = this.#resolveTtl(encoded, expiry);
    return this.#add({ type: 'fold', key: encoded, by, operand: BigInt(operand), ...ttl });
  }

  #resolveTtl(
    key: Buffer,
    expiry: CounterExpiry = noOptions,
  ): { readonly expireInMs?: number; readonly keepExpiry?: boolean } {
    checkExpiry(expiry);
    const { expireIn, lease, keepExpiry = false } = expiry;
    if (lease === undefined)
      return keepExpiry ? { ...toExpiryOptions(expireIn), keepExpiry } : toExpiryOptions(expireIn);
    appendTo(this.#leased, lease, key);
    return { expireInMs: lease.ttl };
  }

  #add(mutation: ClientMutation & { readonly key: Buffer }): this {
    this.#mutations.push(mutation);
    return this;
  }

  /** @internal What has been added so far, for a transaction. */
  get content(): {
    readonly mutations: readonly (ClientMutation & { readonly key: Buffer })[];
    readonly leased: ReadonlyMap<Lease, readonly Buffer[]>;
  } {
    return { mutations: this.#mutations, leased: this.#leased };
  }

  /** Sends the write. A failed check resolves with `ok: false` instead of throwing. */
  commit(options?: OperationOptions): Promise<CommitResult> {
    const { client } = this.#scope;
    const refusal = this.#mutations.length + this.#messages.length === 0 ? null : refuseIfNested(client);
    return refusal ?? client.refuseIfOverloaded(options) ?? this.#commit(options);
  }

  async #commit(options: OperationOptions | undefined): Promise<CommitResult> {
    const response = await this.write(false, options);
    if (response.ok) return { ok: true, revision: revisionText(response.revision) };
    const failed = new Set(response.conflicts.map(toMapKey));
    const conflicts = this.#checks.filter(({ key }) => failed.has(toMapKey(key))).map(({ named }) => named);
    return { ok: false, conflicts };
  }

  /** Like commit(), but returns the byte-level result. With `report`, it includes each mutation's result. */
  async write(report: boolean, options?: OperationOptions): Promise<WriteAnswer> {
    const { mutations, leased } = this.content;
    const write = { checks: this.#checks, mutations, messages: this.#messages, leased, report };
    try {
      return await sendWrite(this.#scope, write, options);
    } catch (error) {
      throw explainCounterError(error, this.#isShared ? KeyCodec.whole : this.#scope.keys);
    }
  }
}

/** Returns a check for the byte-level client that passes as long as the lock is held. */
export function toLockCheck({ name, token }: Held): { readonly key: Buffer; readonly revision: number } {
  return { key: KeyCodec.whole.locks.encode(name), revision: revisionNumber(token) };
}

/** @throws SkerryError INVALID_ARGUMENT */
export function checkExpiry(expiry: CounterExpiry): void {
  checkOptionNames(expiry, counterExpiryNames);
  const { expireIn, lease, keepExpiry = false } = expiry;
  if (lease === undefined) toExpiryOptions(expireIn);
  else if (keepExpiry)
    throw invalidArgument('keepExpiry', 'WITH_LEASE', 'lease and keepExpiry cannot be used together');
  else if (expireIn !== undefined)
    throw invalidArgument('expireIn', 'WITH_LEASE', 'lease and expireIn cannot be used together');
}

export function toExpiryOptions(expireIn: Duration | null | undefined): { readonly expireInMs?: number } {
  if (expireIn === undefined || expireIn === null) return {};
  return { expireInMs: validateDuration(expireIn, 'expireIn', 1, expireInMsMax) };
}
