import { assert, must } from '../../base/assert.js';
import { libraryRuntime } from '../../base/node_runtime.js';
import type { Runtime } from '../../base/runtime.js';
import { revisionText } from '../../wire/row_codec.js';
import {
  checkOptionNames,
  computeDeadlineMs,
  noOptions,
  resolveTimeLimits,
  unboundedError,
  writeOptionNames,
  type OperationOptions,
  type ReadOptions,
} from '../arguments.js';
import { invalidArgument, SkerryError } from '../errors.js';
import { timeoutMsDefault } from '../limits.js';
import { Lease, OpenLeases, validateTtl } from '../locks/lease.js';
import {
  type Lock,
  type LockOptions,
  type LockRecord,
  lockRecords,
  takeLock,
  type Term,
  type TermOptions,
  terms,
} from '../locks/lock.js';
import { connectOptionNames, SkerryClient, type ConnectOptions, type WriteAnswer } from '../skerry_client.js';
import { Atomic, expiryNames, toExpiryOptions, type Expiry } from './atomic.js';
import { codecs, type Codec } from './codecs.js';
import { maybeEntryOf, noEntry, type MaybeEntry, type Revision, type Scope } from './entry.js';
import { isInRange, KeyCodec, type Key, type KeyPart, type KeyRange } from './key_codec.js';
import { List, type ListOptions } from './list.js';
import { ValueCodec, type Schema } from './value_codec.js';
import { watch, type Changes, type KeyList, type KvWatchOptions } from './watch.js';

/** Of connect(). Only `placement` must be there. */
export interface KvOptions<T> extends ConnectOptions {
  /** How values are written; default: `codecs.json`. */
  readonly codec?: Codec<T> | undefined;
}

export interface WriteOptions extends OperationOptions, Expiry {}

const kvOptionNames: ReadonlySet<string> = new Set([...connectOptionNames, 'codec']);
const entryOptionNames: ReadonlySet<string> = new Set([...expiryNames, ...writeOptionNames]);
const leaseOptionNames: ReadonlySet<string> = new Set(['ttl']);

/** Options of a write that makes an entry. @throws SkerryError INVALID_ARGUMENT */
function entryOptions(options: WriteOptions): WriteOptions {
  checkOptionNames(options, entryOptionNames);
  return options;
}

/**
 * Connects to a cluster. Resolves when it has found the keyspace. The process lives on until close().
 * @throws SkerryError PLACEMENT_UNAVAILABLE, KEYSPACE_NOT_FOUND, FAILED_PRECONDITION (no cluster yet),
 * INVALID_ARGUMENT
 */
export async function connect<T = unknown>(kvOptions: KvOptions<T>): Promise<Kv<T>> {
  checkOptionNames(kvOptions, kvOptionNames);
  const { codec, ...options } = kvOptions;
  const values = new ValueCodec(codec ?? codecs.json, null);
  const { runtime = libraryRuntime(), timeoutMs = timeoutMsDefault } = options;
  const raw = await SkerryClient.connect({ ...options, runtime });
  return new Kv({ raw, keys: KeyCodec.whole, values, runtime, leases: new OpenLeases(), timeoutMs });
}

/**
 * The entries of a keyspace, or of a part of it. Values have the type V. Where that is unknown, a call may
 * name the type that it expects: `kv.get<User>(['user', 7])`.
 *
 * Every read and write takes `timeoutMs` and `signal`. All methods throw or reject with SkerryError only.
 * What the essay in ../index.ts promises for reads and writes holds here.
 */
export class Kv<V = unknown> implements AsyncDisposable {
  readonly #scope: Scope;

  constructor(scope: Scope) {
    this.#scope = scope;
  }

  /** The byte-level client underneath. */
  get raw(): SkerryClient {
    return this.#scope.raw;
  }

  /** @internal The client's clock and timers, for adapters. */
  get runtime(): Runtime {
    return this.#scope.runtime;
  }

  /** Without an entry `value`, `revision` and `expiresAt` are null. */
  async get<T extends V = V>(key: Key, options?: ReadOptions): Promise<MaybeEntry<T>> {
    const { raw, keys } = this.#scope;
    return maybeEntryOf(this.#scope, key, await raw.getEntry(keys.encode(key), options));
  }

  /** In the order of the keys. Those of one shard are of one point in time. */
  async getMany<T extends V = V>(wanted: readonly Key[], options?: ReadOptions): Promise<MaybeEntry<T>[]> {
    const isList: boolean = Array.isArray(wanted);
    if (!isList) throw invalidArgument('keys', 'WRONG_TYPE', 'getMany() takes an array of keys');
    const { raw, keys } = this.#scope;
    const encoded = wanted.map((key) => keys.encode(key));
    const found = await raw.getEntries(encoded, options);
    return wanted.map((key, i) => maybeEntryOf(this.#scope, key, found[i] ?? null));
  }

  /** Resolves once the value is synced on a majority. Without `expireIn` the entry stays. */
  async set(key: Key, value: V, options: WriteOptions = noOptions): Promise<Revision> {
    const { expireIn, lease, ...call } = entryOptions(options);
    const { raw, keys, values } = this.#scope;
    if (lease !== undefined) {
      const { revision } = await this.#write(this.atomic().set(key, value, { expireIn, lease }), call);
      return revisionText(revision);
    }
    const { tag, value: bytes } = values.encode(value);
    const encoded = keys.encode(key);
    const revision = await raw.set(encoded, bytes, { ...call, tag, ...toExpiryOptions(expireIn) });
    this.#scope.leases.replaced(encoded, revision);
    return revisionText(revision);
  }

  /** Sets the value if there is none; null: there is one. */
  async create(key: Key, value: V, options: WriteOptions = noOptions): Promise<Revision | null> {
    const { expireIn, lease, ...call } = entryOptions(options);
    const result = await this.atomic().check(noEntry(key)).set(key, value, { expireIn, lease }).commit(call);
    return result.ok ? result.revision : null;
  }

  /**
   * Replaces a value by what `change` makes of it; null: no entry. `change` is called again if another write
   * came between, until the time is over. Without `expireIn` the entry stays.
   */
  async update<T extends V = V>(
    key: Key,
    change: (old: T | null) => T | null | Promise<T | null>,
    options: WriteOptions = noOptions,
  ): Promise<MaybeEntry<T>> {
    const { expireIn, lease, signal } = entryOptions(options);
    const { runtime, timeoutMs } = this.#scope;
    const endMs = computeDeadlineMs(resolveTimeLimits(options, timeoutMs, runtime), runtime);
    const call = (): OperationOptions => {
      const leftMs = endMs - runtime.nowMs();
      if (leftMs > 0) return { signal, timeoutMs: leftMs };
      const message = 'update() timed out because other writes kept changing the key';
      throw new SkerryError('DEADLINE_EXCEEDED', message, { retryable: true });
    };
    for (;;) {
      const old = await this.get<T>(key, call());
      const value = await change(old.value);
      if (value === null && old.revision === null) return old;
      const write = this.atomic().check(old);
      if (value === null) write.delete(key);
      else write.set(key, value, { expireIn, lease });
      const lifeMs = expireIn ?? lease?.ttl;
      const result = await write.write(lifeMs !== undefined, call());
      if (!result.ok) continue;
      if (value === null) return noEntry(key);
      const { revision, findings } = result;
      // A store of cluster version 1 reports no expiry. There it follows from the revision.
      const expiresAt =
        lifeMs === undefined ? null : (findings[0]?.expiresAtMs ?? Math.floor(revision / 1000) + lifeMs);
      return { key, value, revision: revisionText(revision), expiresAt };
    }
  }

  /**
   * Adds to a counter and returns it. It begins at 0, and keeps its expiry unless a new one is named. If it
   * has a lease, name that each time: else it leaves the lease, and vanishes within its `ttl`.
   */
  async increment(key: Key, by: number | bigint = 1, options: WriteOptions = noOptions): Promise<bigint> {
    const { expireIn, lease, ...call } = entryOptions(options);
    const { findings } = await this.#write(this.atomic().sum(key, by, { expireIn, lease }), call);
    return codecs.counter.decode(must(findings[0], 'what the sum made').counter);
  }

  /** Lets an entry expire after so many milliseconds from now; null: never. False: there is none. */
  async touch(key: Key, expireIn: number | null, options?: OperationOptions): Promise<boolean> {
    return this.#finds(this.atomic().touch(key, expireIn), options);
  }

  /** False: there was no entry. */
  async delete(key: Key, options?: OperationOptions): Promise<boolean> {
    return this.#finds(this.atomic().delete(key), options);
  }

  async #finds(write: Atomic<V>, options?: OperationOptions): Promise<boolean> {
    return must((await this.#write(write, options)).findings[0], 'what the write found').found;
  }

  async #write(write: Atomic<V>, options?: OperationOptions): Promise<Extract<WriteAnswer, { ok: true }>> {
    const answer = await write.write(true, options);
    assert(answer.ok, 'a write without checks takes effect');
    return answer;
  }

  /**
   * Deletes a range, one shard's part after the other, each as a whole. Nobody counts the entries. Await
   * earlier writes first.
   */
  async deleteRange(range: KeyRange, options?: OperationOptions): Promise<void> {
    const { raw, keys, leases } = this.#scope;
    const encoded = keys.encodeRange(range);
    // encodeRange() adds an end that protects the locks. It is no bound that the caller has named.
    if (encoded.prefix.length === 0 && encoded.start?.length === 0 && range.end === undefined) throw unboundedError();
    const deleted = leases.beginDeletion((key) => isInRange(key, encoded));
    await raw.deleteRange(encoded, options);
    deleted();
  }

  /** The entries of a range in the order of their keys; `{}`: all. They are read while you take them. */
  list<T extends V = V>(range: KeyRange, options: ListOptions = {}): List<T> {
    return new List(this.#scope, range, options);
  }

  /**
   * Tells the present state of a key, of `{ keys }` or of a range, then every change. The last state of each
   * key always comes, earlier ones may be left out. After the present state of a range an empty list comes.
   * With `since`, for a single key, only what is newer. See docs/client.md.
   */
  watch<T extends V = V>(what: Key | KeyList | KeyRange, options?: KvWatchOptions): Changes<T> {
    return watch<T>(this.#scope, what, options);
  }

  /** Begins a write of several keys that takes effect as a whole. */
  atomic(): Atomic<V> {
    return new Atomic(this.#scope);
  }

  /**
   * The tuples that begin with these parts, without these parts: `kv.at('user').get([7])` is
   * `kv.get(['user', 7])`. All keys are tuples there. A string or bytes stand for a tuple of one part, and
   * come back as such.
   */
  at(...prefix: KeyPart[]): Kv<V> {
    return new Kv({ ...this.#scope, keys: this.#scope.keys.at(prefix) });
  }

  /** The same entries with values of one type: a Standard Schema checks them, or a codec writes them. */
  typed<T>(by: Schema<T> | Codec<T>): Kv<T> {
    return new Kv({ ...this.#scope, values: this.#scope.values.typed(by) });
  }

  /**
   * Takes a lock: an entry with a name of its own, which only one can have. It is renewed in the background
   * until it is released. Who began to wait first gets it first. See docs/client.md for what it promises.
   * @throws SkerryError DEADLINE_EXCEEDED, ABORTED, CLIENT_OVERLOADED: too many wait for it
   */
  lock(name: Key, options?: LockOptions & { readonly wait?: true }): Promise<Lock>;
  /** null: somebody else has it, or waits for it. */
  lock(name: Key, options: LockOptions): Promise<Lock | null>;
  lock(name: Key, options?: LockOptions): Promise<Lock | null> {
    return takeLock(this.#scope, name, options);
  }

  /**
   * Stands for election: one item each time that this process is elected. A term ends when it is lost, with
   * resign(), or when the next item is asked for. `signal` ends all of it.
   */
  lead(name: Key, options?: TermOptions): AsyncGenerator<Term, void, undefined> {
    return terms(this.#scope, name, options);
  }

  /** The locks and terms that are held, by name. To delete one takes it away from its holder. */
  get locks(): Kv<LockRecord> {
    return new Kv({ ...this.#scope, keys: this.#scope.keys.locks, values: lockRecords });
  }

  /** Entries that are written with it vanish when this process ends, or is cut off for `ttl` milliseconds. */
  async lease(options: { readonly ttl: number }): Promise<Lease> {
    checkOptionNames(options, leaseOptionNames);
    return Promise.resolve(new Lease(this.#scope, validateTtl(options.ttl), 'the lease', 'many entries'));
  }

  /**
   * Releases its locks and leases and ends the connection, also for what at() and typed() made of it. Whoever
   * wants a new one meanwhile gets CLIENT_CLOSED.
   */
  async close(): Promise<void> {
    const { leases, raw } = this.#scope;
    leases.isClosed = true;
    await Promise.all([...leases].map((lease) => lease.release()));
    await raw.settled();
    raw.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
