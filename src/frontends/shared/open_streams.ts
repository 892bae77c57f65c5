import { MemoryAccount } from '../../base/memory_account.js';
import { type Runtime, sleep, type TimerHandle } from '../../base/runtime.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import { SkerryError } from '../../client/errors.js';
import * as limits from './limits.js';

/** A frontend's side of a stream: a watch, a feed, a lock, a waiter, a subscriber or an unsent reply. */
export interface StreamOwner {
  /** Returns the client on whose shards the stream waits, or null if it needs none. */
  source(): Pick<KeyspaceClient, 'reachesShards'> | null;
  /**
   * Returns null unless the stream waits for its caller to read, or to continue a transaction. Otherwise, the
   * number changes when the caller advances.
   */
  blockedAt(): number | null;
  /**
   * Called at every check, with the time for which the caller has not advanced. It ends the stream if its
   * caller has lost a grant.
   */
  check(stalledMs: number): void;
  /** Ends the stream with a retryable error. For `memory`, it must also discard the unsent output. */
  end(cause: 'cutOff' | 'memory', error: SkerryError): void;
}

export interface StreamAccount {
  /** Adds to the bytes that the stream holds, or subtracts from them. This may end it or other streams. */
  readonly count: (bytes: number) => void;
  close(): void;
}

interface StreamState {
  readonly owner: StreamOwner;
  bytes: number;
  blockedAt: number | null;
  /** The consecutive checks at which the reader had not advanced, and at which the store was cut off. */
  stalledChecks: number;
  cutOffChecks: number;
}

/**
 * The open streams of all frontends of a store, and the memory that they hold.
 *
 * - Under memory pressure, new streams wait, and those whose readers have stalled are ended, the longest
 *   stalled first. Readers that make progress are spared, however slow they are.
 * - At the hard limit there is no time to observe the readers. The newest of the large streams are then
 *   ended, so that a crowd of healthy readers cannot keep each other from finishing.
 * - A store that cannot reach the shards of a stream ends it, because its caller would otherwise mistake the
 *   silence for the absence of changes.
 */
export class OpenStreams {
  /** Tests change this limit. */
  pressureBytes = limits.streamPressureBytes;
  readonly #runtime: Runtime;
  readonly #isReachable: (storeId: number) => boolean;
  readonly #memory: MemoryAccount;
  /** In the order in which they were opened. */
  readonly #streams = new Set<StreamState>();
  /** Those that hold any bytes. Most streams are idle. */
  readonly #holders = new Set<StreamState>();
  /** It runs only while streams are open. */
  #timer: TimerHandle | null = null;

  /** `isReachable` says whether this store is the one with that id, or is connected to it. */
  constructor(runtime: Runtime, isReachable: (storeId: number) => boolean, memory = new MemoryAccount()) {
    this.#runtime = runtime;
    this.#isReachable = isReachable;
    this.#memory = memory;
  }

  /** The bytes that all streams hold. */
  get heldBytes(): number {
    return this.#memory.bytes;
  }

  /** The bytes that one stream could hold if it were the only one. */
  get bytesMax(): number {
    return this.#memory.bytesMax;
  }

  open(owner: StreamOwner): StreamAccount {
    const stream: StreamState = { owner, bytes: 0, blockedAt: null, stalledChecks: 0, cutOffChecks: 0 };
    this.#streams.add(stream);
    this.#timer ??= this.#runtime.every(limits.streamCheckMs, () => this.#checkAll());
    return { count: (bytes) => this.#count(stream, bytes), close: () => this.#remove(stream) };
  }

  /** Waits until a new stream may begin to read entries. @throws SkerryError SERVER_BUSY */
  async waitForMemory(signal: AbortSignal): Promise<void> {
    const runtime = this.#runtime;
    for (const endMs = runtime.nowMs() + limits.admissionWaitMs; this.#holdsMoreThan(this.pressureBytes);) {
      if (runtime.nowMs() >= endMs) throw memoryError('retry at another store');
      await sleep(runtime, 2 * limits.admissionPollMs * runtime.random());
      signal.throwIfAborted();
    }
  }

  #count(stream: StreamState, bytes: number): void {
    if (!this.#streams.has(stream)) return;
    stream.bytes += bytes;
    this.#memory.add(bytes);
    if (stream.bytes > 0) this.#holders.add(stream);
    else this.#holders.delete(stream);
    if (bytes <= 0 || this.#memory.freeBytes >= 0) return;
    const meanBytes = this.heldBytes / this.#holders.size;
    const large = [...this.#streams].filter((one) => one.bytes >= meanBytes).reverse();
    this.#evict([...this.#findStalled(), ...large], () => this.#memory.freeBytes < 0);
  }

  #remove(stream: StreamState): void {
    if (!this.#streams.delete(stream)) return;
    this.#holders.delete(stream);
    this.#memory.add(-stream.bytes);
    if (this.#streams.size > 0) return;
    this.#timer?.cancel();
    this.#timer = null;
  }

  /** The largest stream is not counted. */
  #holdsMoreThan(pressureBytes: number): boolean {
    let allowedBytes = pressureBytes;
    if (this.heldBytes <= allowedBytes) return false;
    for (const { bytes } of this.#holders) {
      allowedBytes = Math.max(allowedBytes, pressureBytes + bytes);
    }
    return this.heldBytes > allowedBytes;
  }

  #findStalled(): StreamState[] {
    const stalled = [...this.#holders].filter(
      ({ owner, blockedAt, stalledChecks }) =>
        stalledChecks >= limits.stalledChecksMax && owner.blockedAt() === blockedAt,
    );
    return stalled.sort((a, b) => b.stalledChecks - a.stalledChecks);
  }

  #evict(candidates: readonly StreamState[], isNeeded: () => boolean): void {
    for (const stream of candidates) {
      if (!isNeeded()) return;
      if (!this.#streams.has(stream)) continue;
      this.#remove(stream);
      stream.owner.end('memory', memoryError('read the responses sooner, do not pause in a transaction, and retry'));
    }
  }

  /** Checks are counted instead of time, so that a pause of this process blames neither readers nor peers. */
  #checkAll(): void {
    const reaches = new Map<object, boolean>();
    for (const stream of this.#streams) {
      const { owner } = stream;
      const blockedAt = owner.blockedAt();
      stream.stalledChecks = blockedAt !== null && blockedAt === stream.blockedAt ? stream.stalledChecks + 1 : 0;
      stream.blockedAt = blockedAt;
      owner.check(stream.stalledChecks * limits.streamCheckMs);
      const source = owner.source();
      if (source !== null && !reaches.has(source)) reaches.set(source, source.reachesShards(this.#isReachable));
      stream.cutOffChecks = source === null || reaches.get(source) === true ? 0 : stream.cutOffChecks + 1;
      if (stream.cutOffChecks >= limits.cutOffChecksMax) owner.end('cutOff', cutOffError);
    }
    // With little memory, stalled streams end sooner. New ones do not wait sooner, because most stay small.
    const pressureBytes = Math.min(this.pressureBytes, (this.heldBytes + this.#memory.freeBytes) / 2);
    this.#evict(this.#findStalled(), () => this.#holdsMoreThan(pressureBytes));
  }
}

const cutOffError = new SkerryError(
  'STORE_UNAVAILABLE',
  'this store cannot reach most shards of the keyspace: retry at another store',
  { retryable: true, details: { reason: 'CUT_OFF' } },
);

function memoryError(remedy: string): SkerryError {
  return new SkerryError('SERVER_BUSY', `the streams of this store hold too much unread data: ${remedy}`, {
    retryable: true,
    details: { limit: 'stream_memory', retryAfterMs: limits.streamCheckMs },
  });
}
