import { expireInMsMax } from '../../base/limits.js';
import { revisionText } from '../../wire/row_codec.js';
import {
  checkIsObject,
  checkOptionNames,
  noOptions,
  type OperationOptions,
  validatePositiveInteger,
} from '../arguments.js';
import { invalidArgument } from '../errors.js';
import type { Lease } from '../locks/lease.js';
import type { ClientMutation } from '../mutations.js';
import type { WriteAnswer } from '../skerry_client.js';
import { nameOf } from '../watch/watch_part.js';
import { revisionNumber, type Revision, type Scope } from './entry.js';
import { KeyCodec, type Key } from './key_codec.js';

/** Of a write that makes an entry. */
export interface Expiry {
  /** The entry vanishes after so many milliseconds. Absent: a set value stays, a counter keeps its expiry. */
  readonly expireIn?: number | undefined;
  /** The entry vanishes with this lease instead. Name it in each write: one without it leaves the lease. */
  readonly lease?: Lease | undefined;
}

export const expiryNames: ReadonlySet<string> = new Set(['expireIn', 'lease']);

/** A lock or a term of office; or what another process was told of one. */
export interface Held {
  /** As the lock itself says it: a tuple of the whole keyspace. */
  readonly name: Key;
  readonly token: Revision;
}

export type CommitResult =
  | { readonly ok: true; readonly revision: Revision }
  /** Nothing took effect: these keys did not have the revisions that were checked. */
  | { readonly ok: false; readonly conflicts: readonly Key[] };

/** Writes that take effect together, or not at all. Nothing is sent before commit(). */
export class Atomic<V = unknown> {
  readonly #scope: Scope;
  readonly #checks: { key: Buffer; revision: number; named: Key }[] = [];
  readonly #mutations: (ClientMutation & { readonly key: Buffer })[] = [];
  readonly #leased = new Map<Lease, Buffer[]>();

  constructor(scope: Scope) {
    this.#scope = scope;
  }

  /** Only if these keys still have these revisions; null: no entry. Takes what get() returned. */
  check(...seen: readonly { readonly key: Key; readonly revision: Revision | null }[]): this {
    for (const entry of seen) {
      checkIsObject(entry, 'what get() returned');
      const { key, revision } = entry;
      this.#checks.push({ key: this.#scope.keys.encode(key), revision: revisionNumber(revision), named: key });
    }
    return this;
  }

  /** Only if this lock is still held when the store writes. If not, `conflicts` has its name. */
  holding(held: Held): this {
    this.#checks.push({ ...checkOf(held), named: held.name });
    return this;
  }

  set(key: Key, value: V, expiry?: Expiry): this {
    const encoded = this.#scope.keys.encode(key);
    const stored = this.#scope.values.encode(value);
    return this.#add({ type: 'set', key: encoded, ...stored, ...this.#lifeOf(encoded, expiry) });
  }

  delete(key: Key): this {
    return this.#add({ type: 'delete', key: this.#scope.keys.encode(key) });
  }

  /** Moves the expiry of an entry that is there, and keeps its revision. null: never. */
  touch(key: Key, expireIn: number | null): this {
    const { expireInMs = null } = toExpiryOptions(expireIn ?? undefined);
    return this.#add({ type: 'touch', key: this.#scope.keys.encode(key), expireInMs });
  }

  /**
   * Adds to a counter. Without an entry the number becomes the counter; so it does for min() and max(). All
   * three must name the lease of a counter that has one: else it vanishes within its `ttl`.
   */
  sum(key: Key, by: number | bigint, expiry?: Expiry): this {
    return this.#fold('sum', key, by, expiry);
  }

  /** Lowers a counter to a number, if it is above. */
  min(key: Key, to: number | bigint, expiry?: Expiry): this {
    return this.#fold('min', key, to, expiry);
  }

  /** Raises a counter to a number, if it is below. */
  max(key: Key, to: number | bigint, expiry?: Expiry): this {
    return this.#fold('max', key, to, expiry);
  }

  #fold(by: 'sum' | 'min' | 'max', key: Key, operand: number | bigint, expiry?: Expiry): this {
    if (typeof operand === 'number' && !Number.isSafeInteger(operand)) {
      throw invalidArgument('operand', 'OUT_OF_RANGE', 'the operand must be a whole number; use a bigint beyond 2^53');
    }
    const encoded = this.#scope.keys.encode(key);
    const life = this.#lifeOf(encoded, expiry);
    return this.#add({ type: 'fold', key: encoded, by, operand: BigInt(operand), ...life });
  }

  #lifeOf(key: Buffer, expiry: Expiry = noOptions): { readonly expireInMs?: number } {
    checkOptionNames(expiry, expiryNames);
    const { expireIn, lease } = expiry;
    if (lease === undefined) return toExpiryOptions(expireIn);
    if (expireIn !== undefined)
      throw invalidArgument('expireIn', 'WITH_LEASE', 'lease and expireIn cannot be used together');
    const keys = this.#leased.get(lease);
    if (keys === undefined) this.#leased.set(lease, [key]);
    else keys.push(key);
    return { expireInMs: lease.ttl };
  }

  #add(mutation: ClientMutation & { readonly key: Buffer }): this {
    this.#mutations.push(mutation);
    return this;
  }

  /** A failed check is a result, not an exception. */
  async commit(options?: OperationOptions): Promise<CommitResult> {
    const answer = await this.write(false, options);
    if (answer.ok) return { ok: true, revision: revisionText(answer.revision) };
    const failed = new Set(answer.conflicts.map(nameOf));
    const conflicts = this.#checks.filter(({ key }) => failed.has(nameOf(key))).map(({ named }) => named);
    return { ok: false, conflicts };
  }

  /** With `report`, the answer has what each mutation found. */
  async write(report: boolean, options?: OperationOptions): Promise<WriteAnswer> {
    const begun: ((revision: number | null) => void)[] = [];
    let revision: number | null = null;
    try {
      for (const [lease, keys] of this.#leased) begun.push(lease.begin(keys));
      const answer = await this.#scope.raw.write({ checks: this.#checks, mutations: this.#mutations, report }, options);
      if (!answer.ok) return answer;
      ({ revision } = answer);
      for (const { type, key } of this.#mutations) if (type !== 'touch') this.#scope.leases.replaced(key, revision);
      return answer;
    } finally {
      for (const end of begun) end(revision);
    }
  }
}

/** For the byte-level client: holds as long as the lock does. */
export function checkOf({ name, token }: Held): { readonly key: Buffer; readonly revision: number } {
  return { key: KeyCodec.whole.locks.encode(name), revision: revisionNumber(token) };
}

export function toExpiryOptions(expireIn: number | undefined): { readonly expireInMs?: number } {
  if (expireIn === undefined) return {};
  return { expireInMs: validatePositiveInteger(expireIn, 'expireIn', expireInMsMax) };
}
