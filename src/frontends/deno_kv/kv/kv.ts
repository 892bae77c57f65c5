import { libraryRuntime } from '../../../base/node_runtime.js';
import type { Runtime } from '../../../base/runtime.js';
import type { KeyspaceClient } from '../../../client/core/keyspace_client.js';
import type { ConnectOptions, KeyEntry } from '../../../client/index.js';
import { openKeyspace } from '../../../client/core/open_keyspace.js';
import { clientOwner } from '../../../client/core/write_caller.js';
import { atomicWrite, type DenoWrite } from '../data/atomic_write.js';
import type { DenoMutation } from '../data/mutations.js';
import { checkRanges, checkWatchedKeys, checkWrite } from '../data/request_limits.js';
import { singleKeyRange, readSnapshot, type Source } from '../data/snapshot_read.js';
import { DenoKvError, versionstampText } from '../data/values.js';
import { watchKeys } from '../data/watch_keys.js';
import { denoKeyspace } from '../limits.js';
import { AtomicOperation } from './atomic_operation.js';
import { decodeKey, encodeKey, type KvKey } from './key_codec.js';
import { toReadOptions, KvList } from './list.js';
import { createQueueListener } from './queue_listener.js';
import type {
  KvCommitResult,
  KvEnqueueOptions,
  KvEntry,
  KvEntryMaybe,
  KvListIterator,
  KvListOptions,
  KvListSelector,
  KvReadOptions,
  KvSetOptions,
} from './types.js';
import { decodeValue } from './value_codec.js';

/**
 * Opens the database that a cluster's stores serve to Deno, and creates it if it does not exist.
 *
 *     const kv = await openKv('127.0.0.1:4000');       // placement, as for connect()
 *
 * @param where the placement addresses, or any options of connect(). The default keyspace is `deno`.
 * @throws SkerryError
 */
export async function openKv(where: readonly string[] | string | ConnectOptions): Promise<Kv> {
  const options: ConnectOptions = typeof where === 'string' || Symbol.iterator in where ? { placement: where } : where;
  const client = await openKeyspace({ ...options, keyspace: options.keyspace ?? denoKeyspace });
  return new Kv(client, options.runtime ?? libraryRuntime());
}

/**
 * The Deno KV API for Node.js. Operations go directly to the stores that lead the keys, without HTTP. Limits
 * and validation errors follow Deno. Cluster failures are reported as SkerryError.
 */
export class Kv implements Disposable {
  readonly #source: Source;
  readonly #abortController = new AbortController();
  #queue: { abort(): void } | null = null;

  /** Use openKv(). */
  constructor(client: KeyspaceClient, runtime: Runtime) {
    this.#source = { client, runtime, latest: 0 };
  }

  async get<T = unknown>(key: KvKey, options: KvReadOptions = {}): Promise<KvEntryMaybe<T>> {
    const [entry] = await this.getMany<[T]>([key], options);
    return entry;
  }

  /** Reads up to 10 entries as a consistent snapshot. */
  async getMany<T extends readonly unknown[]>(
    keys: readonly [...{ [K in keyof T]: KvKey }],
    options: KvReadOptions = {},
  ): Promise<{ [K in keyof T]: KvEntryMaybe<T[K]> }> {
    const ranges = keys.map((key) => singleKeyRange(this.#encodeCheckedKey(key)));
    checkRanges(ranges);
    const found = ranges.length === 0 ? [] : await readSnapshot(this.#source, ranges, toReadOptions(options));
    return keys.map((key, at) => toMaybeEntry(key, found[at]?.[0])) as { [K in keyof T]: KvEntryMaybe<T[K]> };
  }

  async set(key: KvKey, value: unknown, options: KvSetOptions = {}): Promise<KvCommitResult> {
    return this.#commitUnchecked(this.atomic().set(key, value, options));
  }

  async delete(key: KvKey): Promise<void> {
    await this.#commitUnchecked(this.atomic().delete(key));
  }

  list<T = unknown>(selector: KvListSelector, options: KvListOptions = {}): KvListIterator<T> {
    this.#checkOpen();
    return new KvList<T>(this.#source, selector, options, (row) => toEntry<T>(decodeKey(row.key), row));
  }

  atomic(): AtomicOperation {
    return new AtomicOperation(async (write) => {
      const { client } = this.#source;
      this.#checkOpen();
      checkWrite(write, 0);
      const needsTime = write.messages.length > 0 || write.mutations.some(hasExpiry);
      // The copy is not affected if the caller reuses its operation meanwhile.
      const copy = countFrom(write, 0);
      if (needsTime && !client.isTimeConfirmed) await client.confirmTime();
      return atomicWrite(this.#source, countFrom(copy, Math.ceil(client.clusterTimeMs())), clientOwner);
    });
  }

  /** Streams the current entries, and again whenever one changes. Intermediate states may be skipped. */
  watch<T extends readonly unknown[]>(
    keys: readonly [...{ [K in keyof T]: KvKey }],
  ): ReadableStream<{ [K in keyof T]: KvEntryMaybe<T[K]> }> {
    const encoded = keys.map((key) => this.#encodeCheckedKey(key));
    checkWatchedKeys(encoded);
    const aborted = new AbortController();
    const states = watchKeys(this.#source, encoded, AbortSignal.any([aborted.signal, this.#abortController.signal]));
    return new ReadableStream<{ [K in keyof T]: KvEntryMaybe<T[K]> }>(
      {
        pull: async (stream) => {
          try {
            const next = await states.next();
            if (next.done === true) stream.close();
            else {
              const entries = next.value.map((row, at) => toMaybeEntry(keys[at] ?? [], row ?? undefined));
              stream.enqueue(entries as { [K in keyof T]: KvEntryMaybe<T[K]> });
            }
          } catch (error) {
            if (aborted.signal.aborted) return;
            if (!this.#abortController.signal.aborted) throw error;
            stream.close();
          }
        },
        cancel: () => aborted.abort(),
      },
      { highWaterMark: 0 },
    );
  }

  /** Adds a message to the database's queue. */
  async enqueue(value: unknown, options: KvEnqueueOptions = {}): Promise<KvCommitResult> {
    return this.#commitUnchecked(this.atomic().enqueue(value, options));
  }

  /**
   * Handles messages until close() is called. All listeners of the database share the queue. Delivery is at
   * least once: a message is redelivered if the handler throws or its process exits. During an outage the
   * listener emits a process warning and retries.
   * @throws SkerryError PERMISSION_DENIED, UNAUTHENTICATED, KEYSPACE_NOT_FOUND, CLUSTER_MISMATCH
   */
  async listenQueue(handler: (value: unknown) => Promise<void> | void): Promise<void> {
    this.#checkOpen();
    if (this.#queue !== null) throw new DenoKvError('this Kv already has a queue listener');
    const listener = createQueueListener(this.#source.client, this.#source.runtime, handler);
    this.#queue = listener;
    try {
      await listener.run();
    } finally {
      this.#queue = null;
    }
  }

  /** Closes the database and aborts all operations. Messages that are being handled will be redelivered. */
  close(): void {
    this.#checkOpen();
    this.#abortController.abort();
    this.#queue?.abort();
    this.#source.client.close();
  }

  [Symbol.dispose](): void {
    if (!this.#abortController.signal.aborted) this.close();
  }

  #checkOpen(): void {
    if (this.#abortController.signal.aborted) throw new DenoKvError('this Kv is closed');
  }

  #encodeCheckedKey(key: KvKey): Buffer {
    this.#checkOpen();
    if (key.length === 0) throw new DenoKvError('a key must have at least one part');
    return encodeKey(key);
  }

  /** Commits a write without checks, which always returns `ok`. */
  async #commitUnchecked(write: AtomicOperation): Promise<KvCommitResult> {
    const result = await write.commit();
    if (!result.ok) throw new DenoKvError('the write was rejected');
    return result;
  }
}

function toEntry<T>(key: KvKey, row: KeyEntry): KvEntry<T> {
  return { key, value: decodeValue(row) as T, versionstamp: versionstampText(row.revision) };
}

function toMaybeEntry(key: KvKey, row: KeyEntry | undefined): KvEntryMaybe<unknown> {
  return row === undefined ? { key, value: null, versionstamp: null } : toEntry<unknown>(key, row);
}

function hasExpiry(mutation: DenoMutation): mutation is Extract<DenoMutation, { type: 'set' }> {
  return mutation.type === 'set' && mutation.expiresAtMs > 0;
}

/** Adds a time to the expiries and deadlines of a write. */
function countFrom({ checks, mutations, messages }: DenoWrite, timeMs: number): DenoWrite {
  return {
    checks: [...checks],
    mutations: mutations.map((one) => (hasExpiry(one) ? { ...one, expiresAtMs: timeMs + one.expiresAtMs } : one)),
    messages: messages.map((one) => ({ ...one, deadlineMs: timeMs + one.deadlineMs })),
  };
}
