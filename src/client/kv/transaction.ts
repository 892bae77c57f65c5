import { toMapKey } from '../../model/encoded_key.js';
import type { DecodedRow } from '../../net/wire/row_codec.js';
import { checkOptionNames, noOptions, type OperationOptions, rejectMaxStaleness } from '../core/arguments.js';
import { invalidArgument, SkerryError } from '../errors.js';
import type { EndLeaseWrite, Lease } from '../recipes/locks/lease.js';
import { findUnconfirmed } from '../recipes/locks/unconfirmed_writes.js';
import { asMaintaining, type ClientMutation } from '../core/mutations.js';
import type { AttemptGuard } from '../core/nested_writes.js';
import type { RawTransactionOptions } from '../core/raw_types.js';
import type { RawTransaction } from '../core/transactions/raw_transaction.js';
import type { Committed } from '../core/transactions/runner.js';
import { missingAwaitError } from '../core/transactions/running_callbacks.js';
import { Atomic, toLockCheck, type CounterExpiry, type Held } from './atomic.js';
import { CallOrder } from './call_order.js';
import { type Codec, codecs } from './codecs.js';
import { explainCounterError } from './counter_errors.js';
import { decodeMaybeEntry, type MaybeEntry, type Scope } from './entry.js';
import { type Key, KeyCodec, type KeyPart, type KeyRange } from './key_codec.js';
import { type Span, toKeySpan, toPrefixSpan } from './key_spans.js';
import { keepsExpiry } from './leased_write.js';
import { encodeCountedRange, List, type ListOptions } from './list.js';
import type { Schema, SchemaWithInput } from './value_codec.js';
import { prepareMessage, type Queue } from '../recipes/queue/queue.js';
import type { PendingMessage } from '../recipes/queue/queue_layout.js';
import type { EnqueueOptions } from '../recipes/queue/types.js';
import type { Duration } from '../core/time_values.js';

export interface TransactionOptions extends OperationOptions {
  /** If true, the callback gets a transaction that has no write methods. */
  readonly readOnly?: boolean | undefined;
}

/** The options of a list in a transaction. Timeouts and the signal are those of the transaction. */
export type TransactionListOptions = Pick<ListOptions, 'limit' | 'reverse' | 'after' | 'onUnreadable'>;

const listOptionNames: ReadonlySet<string> = new Set(['limit', 'reverse', 'after', 'onUnreadable']);

/** The state of one attempt, which all views of the transaction share. */
export interface AttemptState {
  readonly client: Scope['client'];
  readonly raw: RawTransaction;
  readonly order: CallOrder;
  readonly mutations: (ClientMutation & { readonly key: Buffer })[];
  /** The queue messages that wait for the cluster time. They are buffered after the callback. */
  readonly messages: PendingMessage[];
  /** The keys that will have a lease after the commit, by their bytes as a latin1 string. */
  readonly leased: Map<string, LeaseUse>;
}

export interface LeaseUse {
  readonly lease: Lease;
  /** True if the caller has not named the lease, but the entry already had it. */
  readonly isKept: boolean;
}

/**
 * The reads of a transaction. Together they see the state of one point in time, although an attempt that is
 * about to be retried may not. They also see the transaction's own writes, whose revision is all zeros.
 */
export class ReadOnlyTransaction<V = unknown> {
  /** @internal */
  readonly scope: Scope;
  /** @internal */
  readonly state: AttemptState;

  /** @internal */
  constructor(scope: Scope, state: AttemptState) {
    this.scope = scope;
    this.state = state;
  }

  async get<T extends V = V>(key: Key, options?: never): Promise<MaybeEntry<T>> {
    rejectMaxStaleness(options);
    const [found = null] = await readInOrder(this.state, [this.scope.keys.encode(key)]);
    return decodeMaybeEntry(this.scope, key, found);
  }

  /** Reads several entries in one round trip, and returns them in the order of `keyList`. */
  async getMany<T extends V = V>(keyList: readonly Key[], options?: never): Promise<MaybeEntry<T>[]> {
    rejectMaxStaleness(options);
    const isList: boolean = Array.isArray(keyList);
    if (!isList) throw invalidArgument('keys', 'WRONG_TYPE', 'getMany() takes an array of keys');
    const found = await readInOrder(
      this.state,
      keyList.map((key) => this.scope.keys.encode(key)),
    );
    return keyList.map((key, at) => decodeMaybeEntry(this.scope, key, found[at] ?? null));
  }

  /** Lists a range. The transaction conflicts with any write to the part of it that you have iterated over. */
  list<T extends V = V>(range: KeyRange, options: TransactionListOptions = {}): List<T> {
    rejectMaxStaleness(options);
    checkOptionNames(options, listOptionNames);
    const { raw, order } = this.state;
    const listSpans = (): Span[] => [toPrefixSpan(this.scope.keys.encodeRange(range).prefix)];
    return new List(this.scope, range, options, async function* (scan) {
      // A scan sees the writes that are buffered at its first step.
      const rows = raw.scan(scan);
      const first = await order.read(listSpans, () => rows.next());
      if (first.done === true) return;
      yield first.value;
      yield* rows;
    });
  }

  /** Counts the entries of a range. The transaction conflicts only with writes that change the count. */
  async count(range: KeyRange, options?: never): Promise<number> {
    rejectMaxStaleness(options);
    const encoded = encodeCountedRange(this.scope.keys, range);
    return this.state.order.read(
      () => [toPrefixSpan(encoded.prefix)],
      () => this.state.raw.count(encoded),
    );
  }

  /** Returns this transaction in a subspace. See Kv.at(). */
  at(...prefix: KeyPart[]): this {
    return this.view({ ...this.scope, keys: this.scope.keys.at(prefix) });
  }

  /** Returns this transaction with a schema or a codec. See Kv.typed(). */
  typed<T>(by: Schema<T> | Codec<T>): ReadOnlyTransaction<T> {
    return new ReadOnlyTransaction({ ...this.scope, values: this.scope.values.typed(by) }, this.state);
  }

  /** @internal Reads an entry without decoding it. It stays because the released declarations have it. */
  storedEntry(key: Buffer): ReturnType<RawTransaction['getEntry']> {
    return this.state.order.read(
      () => [toKeySpan(key)],
      () => this.state.raw.getEntry(key),
    );
  }

  /** @internal Returns the same transaction with other keys and values. */
  view(scope: Scope): this {
    if (scope.client !== this.state.client) {
      throw invalidArgument('transaction', 'OTHER_CLIENT', 'a transaction can use only views of its own connection');
    }
    return new (this.constructor as new (scope: Scope, state: AttemptState) => this)(scope, this.state);
  }
}

/** A transaction that can also write. Its writes are buffered, and are applied together at the commit. */
export class Transaction<V = unknown, In = never> extends ReadOnlyTransaction<V> {
  override typed<T, Input = never>(by: SchemaWithInput<T, Input> | Codec<T>): Transaction<T, Input> {
    return new Transaction({ ...this.scope, values: this.scope.values.typed(by) }, this.state);
  }

  /** Without `expireIn`, `lease` or `keepExpiry`, the entry never expires. */
  set(key: Key, value: V | In, expiry?: CounterExpiry): this {
    return this.#add((write) => write.set(key, value, expiry));
  }

  delete(key: Key): this {
    return this.#add((write) => write.delete(key));
  }

  /** Sets the TTL of an existing entry without changing its revision. Null removes the expiry. */
  touch(key: Key, expireIn: Duration | null): this {
    return this.#add((write) => write.touch(key, expireIn));
  }

  /** Adds to a counter without reading it, so concurrent transactions do not conflict on it. */
  sum(key: Key, by: number | bigint, expiry?: CounterExpiry): this {
    return this.#add((write) => write.sum(key, by, expiry));
  }

  min(key: Key, to: number | bigint, expiry?: CounterExpiry): this {
    return this.#add((write) => write.min(key, to, expiry));
  }

  max(key: Key, to: number | bigint, expiry?: CounterExpiry): this {
    return this.#add((write) => write.max(key, to, expiry));
  }

  /** Adds to a counter and returns its new value. Unlike sum(), this reads the counter. */
  async increment(key: Key, by: number | bigint = 1, expiry?: CounterExpiry): Promise<bigint> {
    const entry = await this.sum(key, by, expiry).typed(codecs.counter).get(key);
    return entry.value ?? 0n;
  }

  /** Adds a message to a queue if the transaction commits. See docs/queues.md. */
  enqueue(name: Key, message: V | In, options?: EnqueueOptions): this;
  enqueue<T, Input = never>(queue: Queue<T, Input>, message: T | NoInfer<Input>, options?: EnqueueOptions): this;
  enqueue(queue: Key | Queue, message: unknown, options?: EnqueueOptions): this {
    const { client, raw, messages } = this.state;
    const toMutations = prepareMessage(this.scope, queue, message, options);
    raw.checkOpen();
    if (messages.length > 0 || !client.isTimeConfirmed) messages.push(toMutations);
    else bufferMutations(this.state, toMutations());
    return this;
  }

  /**
   * Commits only if the lock is still held. Otherwise the transaction fails with FAILED_PRECONDITION
   * LOCK_NOT_HELD, and is not retried.
   */
  holding(held: Held): this {
    const { key, revision } = toLockCheck(held);
    this.state.raw.require(key, revision, () => lockNotHeldError(held.name));
    return this;
  }

  /** An atomic write validates and encodes the mutations, so that both kinds of writes accept the same input. */
  #add(build: (write: Atomic) => Atomic): this {
    const write = build(new Atomic(this.scope));
    this.state.order.write(
      () => write.content.mutations.map(({ key }) => toKeySpan(key)),
      () => bufferWrite(this.state, write),
    );
    return this;
  }
}

/** Reads entries after the earlier calls that write them. */
export function readInOrder({ raw, order }: AttemptState, keys: readonly Buffer[]): Promise<(DecodedRow | null)[]> {
  return order.read(
    () => keys.map(toKeySpan),
    () => raw.getEntries(keys),
  );
}

/** Buffers all mutations of a write, or none if they exceed a limit. The caller must have its turn. */
export function bufferWrite(state: AttemptState, write: Pick<Atomic, 'content'>, { isKept = false } = {}): void {
  const { mutations, leased } = write.content;
  bufferMutations(state, mutations);
  for (const [lease, keys] of leased) for (const key of keys) state.leased.set(toMapKey(key), { lease, isKept });
}

function bufferMutations(state: AttemptState, mutations: Readonly<AttemptState['mutations']>): void {
  const { raw } = state;
  const savepoint = raw.savepoint();
  try {
    for (const mutation of mutations) raw.add(mutation);
  } catch (error) {
    raw.rollBackTo(savepoint);
    throw error;
  } finally {
    raw.releaseSavepoints();
  }
  for (const mutation of mutations) {
    state.mutations.push(mutation);
    if (state.leased.size > 0 && replacesExpiry(mutation)) state.leased.delete(mutation.key.toString('latin1'));
  }
}

function replacesExpiry(mutation: ClientMutation): boolean {
  return mutation.type !== 'touch' && !keepsExpiry(mutation);
}

/** Renews the leased entries whose expiry the attempt has kept. leased_write.ts gives the reasons. */
async function keepLeases({ client, leases }: Scope, { raw, mutations, leased }: AttemptState): Promise<void> {
  const replaced = new Set(mutations.filter(replacesExpiry).map(({ key }) => toMapKey(key)));
  const kept = new Map(mutations.filter(keepsExpiry).map(({ key }) => [toMapKey(key), key]));
  const keys = [...kept].flatMap(([name, key]) => (replaced.has(name) || leases.find(key) === undefined ? [] : [key]));
  if (keys.length === 0) return;
  // The attempt's own read hides the stored revisions, but lets it commit only if the second read has the same.
  await raw.getEntries(keys);
  const rows = await client.getEntriesUrgently(keys);
  for (const [at, key] of keys.entries()) {
    const lease = await leases.findHolder(key, rows[at] ?? null);
    if (lease === undefined) continue;
    // The write that keeps the expiry decides whether a guard lets the two pass.
    raw.add(asMaintaining({ type: 'touch', key, expireInMs: lease.ttl }));
    leased.set(toMapKey(key), { lease, isKept: true });
  }
}

export function lockNotHeldError(name: Key): SkerryError {
  const message = 'the transaction was not committed, because its lock is no longer held: acquire the lock again';
  return new SkerryError('FAILED_PRECONDITION', message, { details: { reason: 'LOCK_NOT_HELD', name } });
}

/** Runs a transaction, and keeps the client's leases in step with what it has written. */
export async function runTransaction<V, T>(
  scope: Scope,
  body: (transaction: Transaction<V>) => T | Promise<T>,
  { readOnly = false, ...options }: TransactionOptions & RawTransactionOptions = noOptions,
  guard?: AttemptGuard,
): Promise<Committed<T>> {
  let mutations: AttemptState['mutations'] = [];
  const leaseWrites: EndLeaseWrite[] = [];
  const endLeaseWrites: EndLeaseWrite = (...outcome) => leaseWrites.splice(0).forEach((end) => end(...outcome));
  let hasFailed = false;
  const attempt = async (raw: RawTransaction): Promise<T> => {
    const order = new CallOrder();
    const state: AttemptState = {
      client: scope.client,
      raw,
      order,
      mutations: (mutations = []),
      messages: [],
      leased: new Map(),
    };
    const View = readOnly ? ReadOnlyTransaction : Transaction;
    // eslint-disable-next-line @typescript-eslint/no-unsafe-class-instance-assignment -- see Kv.transaction()
    const value = await body(new View<V>(scope, state) as Transaction<V>);
    if (!order.isIdle && !(await order.finish())) {
      raw.abandon();
      throw missingAwaitError();
    }
    if (state.messages.length > 0) await scope.client.confirmTime({ signal: options.signal });
    if (!hasFailed) for (const toMutations of state.messages) bufferMutations(state, toMutations());
    if (scope.leases.holdsKeys && !hasFailed) await keepLeases(scope, state);
    // A callback can return after its transaction has timed out.
    if (hasFailed) return value;
    for (const [name, { lease, isKept }] of state.leased) {
      leaseWrites.push(lease.begin([Buffer.from(name, 'latin1')], { isKept }));
    }
    return value;
  };
  try {
    const guarded = guard === undefined ? attempt : (raw: RawTransaction): Promise<T> => guard(raw, () => attempt(raw));
    const committed = await scope.client.transaction(guarded, { ...options, onConflict: () => endLeaseWrites(null) });
    for (const { type, key } of mutations) if (type !== 'touch') scope.leases.replaced(key, committed.revision);
    endLeaseWrites(committed.revision);
    return committed;
  } catch (error) {
    hasFailed = true;
    if (leaseWrites.length > 0) endLeaseWrites(null, findUnconfirmed(mutations));
    throw explainCounterError(error, KeyCodec.whole);
  }
}
