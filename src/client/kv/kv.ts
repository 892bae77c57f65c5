import { assert, must } from '../../base/assert.js';
import type { Runtime } from '../../base/runtime.js';
import { revisionText } from '../../net/wire/row_codec.js';
import {
  type AbortOptions,
  checkOptionNames,
  noOptions,
  type OperationOptions,
  type ReadOptions,
  writeOptionNames,
} from '../core/arguments.js';
import { rejectGenerator } from '../core/callbacks.js';
import { KeyspaceClient } from '../core/keyspace_client.js';
import { guardTransaction, guardWrite, refuseIfNested, runCallback } from '../core/nested_writes.js';
import { invalidArgument } from '../errors.js';
import { type Collection, openCollection } from '../recipes/collections/collection.js';
import type { CollectionOptions, FieldsOfType, FieldValue, IndexDefinitions } from '../recipes/collections/types.js';
import { lockRecords } from '../recipes/locks/candidate.js';
import { Lease, OpenLeases, validateTtl } from '../recipes/locks/lease.js';
import {
  type Lock,
  type LockOptions,
  type LockRecord,
  takeLock,
  type Term,
  type TermOptions,
  terms,
} from '../recipes/locks/lock.js';
import { Queue } from '../recipes/queue/queue.js';
import { listQueueNames } from '../recipes/queue/queue_names.js';
import type { EnqueueOptions } from '../recipes/queue/types.js';
import { connectOptionNames, type ConnectOptions } from '../core/connect_options.js';
import { SkerryClient } from '../skerry_client.js';
import type { WriteAnswer } from '../core/raw_types.js';
import { Atomic, type CounterExpiry, counterExpiryNames, expiryNames, toExpiryOptions, type Expiry } from './atomic.js';
import { type ChangeBatch, type ChangesOptions, type Feed, followChanges, type TransactionBatch } from './changes.js';
import { type CloseOptions, closeScope } from './close.js';
import { codecs, type Codec } from './codecs.js';
import { decodeMaybeEntry, noEntry, type MaybeEntry, type Revision, type Scope } from './entry.js';
import { KeyCodec, type Key, type KeyPart, type KeyRange } from './key_codec.js';
import { sendDeletion } from './leased_write.js';
import { countRange, List, type ListOptions } from './list.js';
import { type Snapshot, type SnapshotOptions, takeSnapshot } from './snapshot.js';
import { ValueCodec, type SchemaWithInput } from './value_codec.js';
import { watch, type Changes, type KeyList, type KvWatchOptions } from './watch.js';
import { type ReadOnlyTransaction, runTransaction, type Transaction, type TransactionOptions } from './transaction.js';
import { update, type Updater } from './update.js';
import type { Duration } from '../core/time_values.js';
import { CallAbort } from '../core/call_abort.js';

/** Options for `connect()`. Only `placement` or `profile` is required. */
export interface KvOptions<T> extends ConnectOptions {
  /** The codec that encodes values. Default: `codecs.json`. */
  readonly codec?: Codec<T> | undefined;
}

export interface WriteOptions extends OperationOptions, Expiry {}

export interface IncrementOptions extends OperationOptions, CounterExpiry {}

const kvOptionNames: ReadonlySet<string> = new Set([...connectOptionNames, 'codec']);
const entryOptionNames: ReadonlySet<string> = new Set([...expiryNames, ...writeOptionNames]);
const incrementOptionNames: ReadonlySet<string> = new Set([...counterExpiryNames, ...writeOptionNames]);
const transactionOptionNames: ReadonlySet<string> = new Set([...writeOptionNames, 'readOnly']);
const leaseOptionNames: ReadonlySet<string> = new Set(['ttl', 'signal']);

/**
 * Connects to a cluster, and resolves once the keyspace is found. The connection keeps the process alive
 * until close() is called.
 * @throws SkerryError PLACEMENT_UNAVAILABLE, KEYSPACE_NOT_FOUND, FAILED_PRECONDITION (not bootstrapped),
 * INVALID_ARGUMENT
 */
export async function connect<T = unknown>(kvOptions: KvOptions<T>): Promise<Kv<T>> {
  checkOptionNames(kvOptions, kvOptionNames);
  const { codec, ...options } = kvOptions;
  const values = new ValueCodec(codec ?? codecs.json, null);
  return createKv(await KeyspaceClient.connect(options), values);
}

/** Returns the typed view of a client's whole keyspace. Closing it closes the client. */
export function createKv<T>(client: KeyspaceClient, values?: ValueCodec): Kv<T> {
  return new Kv(createScope(client, values));
}

/** Returns the context of a client's whole keyspace. */
export function createScope(client: KeyspaceClient, values = new ValueCodec(codecs.json, null)): Scope {
  return {
    client,
    raw: new SkerryClient(client),
    keys: KeyCodec.whole,
    values,
    runtime: client.runtime,
    leases: new OpenLeases(),
    consumers: new Set(),
    timeoutMs: client.timeoutMs,
  };
}

/**
 * A typed view of a keyspace or a subspace. Values have the type V. If V is `unknown`, a call can state the
 * type that it expects, as in `kv.get<User>(['user', 7])`. This is an unchecked cast unless typed() has set a
 * schema. Writes also accept `In`, the input type of that schema.
 *
 * Every read and write accepts `timeoutMs` and `signal`. Methods throw or reject only with SkerryError. The
 * guarantees in the module overview (../index.ts) apply.
 */
export class Kv<V = unknown, In = never> implements AsyncDisposable {
  readonly #scope: Scope;

  constructor(scope: Scope) {
    this.#scope = scope;
  }

  /** The underlying byte-level client. */
  get raw(): SkerryClient {
    return this.#scope.raw;
  }

  /** @internal The client's clock and timers, for adapters. */
  get runtime(): Runtime {
    return this.#scope.runtime;
  }

  /** @internal The remaining lifetime of an entry that was just read or written, in milliseconds. */
  findRemainingMs(expiresAt: number): number {
    return Math.max(expiresAt - Math.floor(this.#scope.client.clusterTimeMs()), 0);
  }

  /** Reads an entry. If the key does not exist, `value`, `revision` and `expiresAt` are null. */
  get<T extends V = V>(key: Key, options?: ReadOptions): Promise<MaybeEntry<T>> {
    return this.#scope.client.refuseIfOverloaded(options) ?? this.#get(key, options);
  }

  async #get<T>(key: Key, options?: ReadOptions): Promise<MaybeEntry<T>> {
    const { client, keys } = this.#scope;
    const encoded = keys.encode(key);
    return decodeMaybeEntry(this.#scope, keys.adopt(key), await client.getEntry(encoded, options));
  }

  /** Reads several entries at one instant, and returns them in the order of `keyList`. */
  async getMany<T extends V = V>(keyList: readonly Key[], options?: ReadOptions): Promise<MaybeEntry<T>[]> {
    const refusal = this.#scope.client.refuseIfOverloaded(options);
    if (refusal !== null) return refusal;
    const isList: boolean = Array.isArray(keyList);
    if (!isList) throw invalidArgument('keys', 'WRONG_TYPE', 'getMany() takes an array of keys');
    const { client, keys } = this.#scope;
    const encoded = keyList.map((key) => keys.encode(key));
    const adopted = keyList.map((key) => keys.adopt(key));
    const found = await client.getEntries(encoded, options);
    return adopted.map((key, i) => decodeMaybeEntry(this.#scope, key, found[i] ?? null));
  }

  /**
   * Writes a value, and resolves with its revision once it is durable on a majority of the replicas. Without
   * `expireIn`, `lease` or `keepExpiry`, the entry never expires.
   */
  set(key: Key, value: V | In, options: IncrementOptions = noOptions): Promise<Revision> {
    return this.#refuseWrite(options) ?? this.#set(key, value, options);
  }

  #refuseWrite(options: OperationOptions | undefined): Promise<never> | null {
    const { client } = this.#scope;
    return refuseIfNested(client) ?? client.refuseIfOverloaded(options);
  }

  async #set(key: Key, value: V | In, options: IncrementOptions): Promise<Revision> {
    checkOptionNames(options, incrementOptionNames);
    const { expireIn, lease, keepExpiry, timeoutMs, deadline, signal } = options;
    const { client, keys, values, leases } = this.#scope;
    if (lease !== undefined || keepExpiry === true || !leases.queue.isEmpty) {
      const write = this.atomic().set(key, value, { expireIn, lease, keepExpiry });
      const { revision } = await this.#write(write, { timeoutMs, deadline, signal });
      return revisionText(revision);
    }
    const { tag, value: bytes } = values.encode(value);
    const encoded = keys.encodeTarget(key);
    const { expireInMs } = toExpiryOptions(expireIn);
    const revision = await client.set(encoded, bytes, { timeoutMs, deadline, signal, tag, expireInMs });
    leases.replaced(encoded, revision);
    return revisionText(revision);
  }

  /** Writes a value only if the key does not exist. Resolves with the revision, or with null if it exists. */
  create(key: Key, value: V | In, options: WriteOptions = noOptions): Promise<Revision | null> {
    return this.#refuseWrite(options) ?? this.#create(key, value, options);
  }

  async #create(key: Key, value: V | In, options: WriteOptions): Promise<Revision | null> {
    checkOptionNames(options, entryOptionNames);
    const { expireIn, lease, ...call } = options;
    const result = await this.atomic().check(noEntry(key)).set(key, value, { expireIn, lease }).commit(call);
    return result.ok ? result.revision : null;
  }

  /**
   * Performs a read-modify-write as a transaction on one key. `change` receives the current value, or null if
   * there is none, and returns the new value, or null to delete the entry. Concurrent updates of a key are
   * queued, and `change` is called again after a conflict. A counter stays a counter if the new value is a
   * whole number. With a schema, what `change` has not changed stays as it is stored. The call resolves with
   * what get() would return. The entry keeps its expiry and its lease, unless `expireIn` or `lease` is given.
   * `expireIn: null` removes them.
   */
  update<T extends V = V>(
    key: Key,
    change: Updater<T, In>,
    options: IncrementOptions = noOptions,
  ): Promise<MaybeEntry<T>> {
    return this.#refuseWrite(options) ?? this.#update(key, change, options);
  }

  async #update<T>(key: Key, change: Updater<T, In>, options: IncrementOptions): Promise<MaybeEntry<T>> {
    checkOptionNames(options, incrementOptionNames);
    return update(this.#scope, key, change, options);
  }

  /**
   * Runs `body` as a strictly serializable transaction, and resolves with its result once the writes are
   * durable. After a conflict, `body` runs again, so it must have no other effects. If it throws, nothing is
   * written. A write that `body` makes through the client instead of `tx` fails the transaction with
   * NESTED_WRITE. `timeoutMs` covers all attempts. See docs/transactions.md.
   */
  transaction<T>(
    body: (tx: Transaction<V, In>) => T | Promise<T>,
    options?: TransactionOptions & { readonly readOnly?: false | undefined },
  ): Promise<T>;
  /** With `readOnly: true`, the transaction has no write methods. */
  transaction<T>(body: (tx: ReadOnlyTransaction<V>) => T | Promise<T>, options: TransactionOptions): Promise<T>;
  transaction<T>(
    body: (tx: Transaction<V, In>) => T | Promise<T>,
    options: TransactionOptions = noOptions,
  ): Promise<T> {
    const { client } = this.#scope;
    return guardTransaction(client, async (guard) => {
      const refusal = client.refuseIfOverloaded(options);
      if (refusal !== null) return refusal;
      checkOptionNames(options, transactionOptionNames);
      const isFunction: boolean = typeof body === 'function';
      if (!isFunction) throw invalidArgument('body', 'WRONG_TYPE', 'transaction() takes a function');
      rejectGenerator(body, 'body');
      const run = (tx: Transaction<V>): Promise<T> => runCallback(client, () => body(tx));
      return (await runTransaction(this.#scope, run, options, guard)).value;
    });
  }

  /** Returns a builder that adds to an atomic write with the subspace, schema and codec of this view. */
  in<Other>(write: Atomic<Other>): Atomic<V, In>;
  /** Returns a transaction with the subspace, schema and codec of this view, as in `users.in(tx).get(7)`. */
  in<Other>(tx: Transaction<Other>): Transaction<V, In>;
  in<Other>(tx: ReadOnlyTransaction<Other>): ReadOnlyTransaction<V>;
  in(joined: ReadOnlyTransaction | Atomic): ReadOnlyTransaction<V> | Atomic<V, In> {
    if (!('view' in (Object(joined) as object))) {
      throw invalidArgument('transaction', 'WRONG_TYPE', 'in() takes a transaction, or the result of atomic()');
    }
    return joined.view(this.#scope);
  }

  /**
   * Atomically adds to a counter and returns the new value. A missing counter starts at 0. The counter keeps
   * its expiry and its lease unless new ones are given. With `keepExpiry`, only the call that creates it sets
   * the expiry.
   */
  increment(key: Key, by: number | bigint = 1, options: IncrementOptions = noOptions): Promise<bigint> {
    return this.#refuseWrite(options) ?? this.#increment(key, by, options);
  }

  async #increment(key: Key, by: number | bigint, options: IncrementOptions): Promise<bigint> {
    checkOptionNames(options, incrementOptionNames);
    const { expireIn, lease, keepExpiry, ...call } = options;
    const { findings } = await this.#write(this.atomic().sum(key, by, { expireIn, lease, keepExpiry }), call);
    return codecs.counter.decode(must(findings[0], 'the new value of the counter').counter);
  }

  /**
   * Sets an entry to expire `expireIn` milliseconds from now, or never if that is null. Resolves with false
   * if the entry does not exist.
   */
  touch(key: Key, expireIn: Duration | null, options?: OperationOptions): Promise<boolean> {
    return guardWrite(this.#scope.client, async () => {
      return this.#writeAndCheckFound(this.atomic().touch(key, expireIn), options);
    });
  }

  /** Deletes an entry. Resolves with false if it did not exist. */
  delete(key: Key, options?: OperationOptions): Promise<boolean> {
    return this.#refuseWrite(options) ?? this.#delete(key, options);
  }

  async #delete(key: Key, options: OperationOptions | undefined): Promise<boolean> {
    return this.#writeAndCheckFound(this.atomic().delete(key), options);
  }

  async #writeAndCheckFound(write: Atomic<V, In>, options?: OperationOptions): Promise<boolean> {
    return must((await this.#write(write, options)).findings[0], 'the result of the mutation').found;
  }

  async #write(write: Atomic<V, In>, options?: OperationOptions): Promise<Extract<WriteAnswer, { ok: true }>> {
    const response = await write.write(true, options);
    assert(response.ok, 'a write without checks takes effect');
    return response;
  }

  /**
   * Deletes a range, shard by shard. The deletion is atomic within each shard, and returns no count. It is
   * applied after this client's earlier writes to the range, and its later ones wait for it.
   * @throws SkerryError INVALID_ARGUMENT RANGE_UNBOUNDED if the range is `{}`, or has a property that is undefined
   */
  deleteRange(range: KeyRange, options?: OperationOptions): Promise<void> {
    return guardWrite(this.#scope.client, async () => {
      return sendDeletion(this.#scope, this.#scope.keys.encodeTargetRange(range), options);
    });
  }

  /**
   * Deletes all entries of a view from at(), like deleteRange(). Its locks and queues remain. In a hash keyspace
   * it scans all keys, unless the prefix has a hash tag.
   * @throws SkerryError INVALID_ARGUMENT RANGE_UNBOUNDED for a whole keyspace, or after at() without parts
   */
  clear(options?: OperationOptions): Promise<void> {
    return guardWrite(this.#scope.client, async () => {
      const { keys } = this.#scope;
      if (keys.isNarrowed) return sendDeletion(this.#scope, keys.encodeRange({ fullScan: true }), options);
      const message = 'clear() needs a view from at() with at least one part; to delete all keys, drop the keyspace';
      throw invalidArgument('range', 'RANGE_UNBOUNDED', message);
    });
  }

  /** Lists the entries of a range in key order. `{}` selects all. Pages are fetched as you iterate. */
  list<T extends V = V>(range: KeyRange, options: ListOptions = {}): List<T> {
    return new List(this.#scope, range, options);
  }

  /**
   * Counts the entries of a range at one instant, without transferring them. `{}` selects all.
   * `timeoutMs` applies to each request.
   */
  count(range: KeyRange, options: ReadOptions = noOptions): Promise<number> {
    return countRange(this.#scope, range, options);
  }

  /**
   * Watches a key, a list of keys (`{ keys }`) or a range. The watch delivers the current state and then the
   * changes. It always delivers the latest state of each key, but may skip intermediate ones. For a range, an
   * empty list marks the end of the initial state. For a single key, `since` skips everything up to that
   * revision. See docs/client.md.
   */
  watch<T extends V = V>(what: Key | KeyList | KeyRange, options?: KvWatchOptions): Changes<T> {
    return watch<T>(this.#scope, what, options);
  }

  /**
   * Takes a consistent snapshot of the keyspace or subspace. It contains every write that was acknowledged
   * before the call, blocks no writer and needs no history. See docs/history.md for the guarantees.
   *
   *     await using snapshot = await kv.snapshot();
   *     for await (const entry of snapshot.list({ prefix: ['order'] })) total += entry.value.amount;
   */
  snapshot(options?: SnapshotOptions): Promise<Snapshot<V>> {
    return takeSnapshot(this.#scope, options);
  }

  /**
   * Delivers every committed change of a range at least once, in order for each key. The keyspace must keep
   * a history (`skerry keyspace history set`). The feed starts with the first next(). See docs/history.md.
   * @throws SkerryError INVALID_ARGUMENT. The iteration fails with FAILED_PRECONDITION and the reason
   * HISTORY_OFF or CURSOR_EXPIRED, or with PERMISSION_DENIED, ABORTED, CLIENT_CLOSED or KEYSPACE_NOT_FOUND.
   */
  changes<T extends V = V>(
    range: KeyRange,
    options: ChangesOptions & { readonly transactions: true },
  ): Feed<TransactionBatch<T>>;
  changes<T extends V = V>(range: KeyRange, options?: ChangesOptions): Feed<ChangeBatch<T>>;
  changes<T extends V = V>(range: KeyRange, options?: ChangesOptions): Feed<ChangeBatch<T>> {
    return followChanges<T>(this.#scope, range, options);
  }

  /** Starts an atomic write, which can span several keys and shards. */
  atomic(): Atomic<V, In> {
    return new Atomic(this.#scope);
  }

  /**
   * Opens the documents under the prefix `[name]`, and builds the indexes that are new. Without a schema, the
   * documents have the type of this view. See docs/collections.md.
   * @throws SkerryError FAILED_PRECONDITION if the definition differs, or ALREADY_EXISTS for duplicates
   */
  collection<
    T = unknown extends V ? Record<string, unknown> : V,
    KeyField extends FieldsOfType<T, KeyPart> = FieldsOfType<T, KeyPart> & 'id',
    const Indexes extends IndexDefinitions<T> = IndexDefinitions<T>,
    Input = In,
  >(
    name: string,
    options: CollectionOptions<T, KeyField, Indexes, Input>,
  ): Promise<Collection<T, FieldValue<T, KeyField, KeyPart> & KeyPart, Indexes, Input>>;
  /** A call that names T infers nothing else. The overload above then still knows the type of a key called `id`. */
  collection<
    T = unknown extends V ? Record<string, unknown> : V,
    KeyField extends FieldsOfType<T, KeyPart> = FieldsOfType<T, KeyPart>,
    const Indexes extends IndexDefinitions<T> = IndexDefinitions<T>,
    Input = In,
  >(
    name: string,
    options: CollectionOptions<T, KeyField, Indexes, Input>,
  ): Promise<Collection<T, FieldValue<T, KeyField, KeyPart> & KeyPart, Indexes, Input>>;
  collection(
    name: string,
    options: CollectionOptions<unknown, string, IndexDefinitions<Record<string, unknown>>>,
  ): Promise<unknown> {
    return openCollection(this.#scope, name, options);
  }

  /** Returns the durable queue with this name. Queues have their own namespace, separate from keys. */
  queue<T extends V = V>(name: Key): Queue<T, In> {
    return new Queue(this.#scope, name);
  }

  /** Lists the queues of this view that have messages, including those of dead letters. */
  async *queues<T extends V = V>(options: ReadOptions = noOptions): AsyncGenerator<Queue<T, In>, void, undefined> {
    for await (const name of listQueueNames(this.#scope, options)) yield this.queue<T>(name);
  }

  /** Adds a message to a queue, and resolves with its id. It is short for `queue(name).enqueue()`. */
  enqueue(name: Key, message: V | In, options?: EnqueueOptions & OperationOptions): Promise<string> {
    return guardWrite(this.#scope.client, async () => {
      return this.queue(name).enqueue(message, options);
    });
  }

  /**
   * Returns the subspace of the tuples with this prefix. Its keys are relative to the prefix, so
   * `kv.at('user').get([7])` equals `kv.get(['user', 7])`. All keys in a subspace are tuples. A string or
   * bytes key is treated as a one-part tuple, and is returned as a tuple. A key that a read has returned knows
   * its view, and a write of a view with another prefix refuses it.
   */
  at(...prefix: KeyPart[]): Kv<V, In> {
    return new Kv({ ...this.#scope, keys: this.#scope.keys.at(prefix) });
  }

  /** Returns a typed view of the same entries. A Standard Schema validates the values; a codec encodes them. */
  typed<T, Input = never>(by: SchemaWithInput<T, Input> | Codec<T>): Kv<T, Input> {
    return new Kv({ ...this.#scope, values: this.#scope.values.typed(by) });
  }

  /**
   * Acquires a distributed lock. Locks have their own namespace, separate from keys. The lock is renewed in
   * the background until it is released, and waiters acquire it in FIFO order. See docs/client.md for the
   * guarantees.
   * @throws SkerryError DEADLINE_EXCEEDED, ABORTED, or CLIENT_OVERLOADED if the wait queue is full
   */
  lock(name: Key, options?: LockOptions & { readonly wait?: true }): Promise<Lock>;
  /** With `wait: false`, resolves with null if another caller holds the lock or is waiting for it. */
  lock(name: Key, options: LockOptions): Promise<Lock | null>;
  lock(name: Key, options?: LockOptions): Promise<Lock | null> {
    return takeLock(this.#scope, name, options);
  }

  /**
   * Campaigns in a leader election, and yields a term each time this process is elected. A term ends when
   * leadership is lost, when resign() is called, or when the next term is requested. `signal` ends both the
   * term and the campaign.
   */
  lead(name: Key, options?: TermOptions): AsyncGenerator<Term, void, undefined> {
    return terms(this.#scope, name, options);
  }

  /** The held locks and leadership terms, keyed by name. Deleting one revokes it from its holder. */
  get locks(): Kv<LockRecord> {
    return new Kv({ ...this.#scope, keys: this.#scope.keys.locks, values: lockRecords });
  }

  /**
   * Creates a lease, which the client keeps renewing. Entries written with it expire after this process has
   * exited or has been disconnected for `ttl` milliseconds. As in lock(), `signal` applies only to this call.
   */
  async lease(options: { readonly ttl: Duration } & AbortOptions): Promise<Lease> {
    checkOptionNames(options, leaseOptionNames);
    new CallAbort(options.signal).check();
    return Promise.resolve(new Lease(this.#scope, validateTtl(options.ttl), 'the lease', 'many entries'));
  }

  /**
   * Releases all locks and leases and closes the connection, which views from at() and typed() share. While
   * the client is closing, requests for new locks and leases fail with CLIENT_CLOSED. Queue consumers are
   * aborted, so stop them first if their handlers should finish. Pending calls fail with CLIENT_CLOSED,
   * unless `drain` is set.
   */
  close(options: CloseOptions | undefined): Promise<void>;
  // Unlike an optional parameter, this overload fits the type of any event listener.
  close(): Promise<void>;
  close(options?: CloseOptions): Promise<void> {
    return closeScope(this.#scope, options);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
