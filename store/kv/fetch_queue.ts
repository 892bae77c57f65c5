import { inMicrotask } from '../../src/base/microtask.js';
import type { EncodedRange } from '../../src/gen/skerry/v1/kv.js';
import type { Rows } from './expiry_filter.js';
import type { KvCall } from './kv_call.js';

/** A read that passed all checks. */
export interface ShardRead {
  readonly call: KvCall;
  /** The engine keys to read. Empty for a scan. */
  readonly engineKeys: readonly Buffer[];
  /** The range of a scan. */
  readonly range?: EncodedRange | undefined;
  /** See visibility.ts. By default, every write lock blocks the read. */
  readonly lockHorizon?: number | undefined;
  /**
   * Receives the values of `engineKeys`, or only the first ones if they do not all fit in one response. A
   * scan does its own reading here. `timeUs` is the shard's time just before the values were read.
   */
  finish(values: Rows, timeUs: number): void | Promise<void>;
}

/** Reads that are sent to the engine together. */
export type Fetch = readonly ShardRead[];

interface FetchQueueOptions {
  /** The maximum number of concurrent fetches. */
  readonly inFlightMax: number;
  /** The maximum number of keys per fetch. A read with more keys is fetched alone. */
  readonly keysMax: number;
  /** Starts the reads. Resolves when they have completed, and never rejects. */
  readonly begin: (reads: Fetch) => Promise<void>;
}

/**
 * The queue of reads for the engine. Only a few fetches run concurrently, and reads that arrive meanwhile are
 * batched into the next one. A read whose client has too many unread responses (StoreAdmission) is parked so
 * that it does not block others. A read whose deadline has passed is dropped when it is dequeued.
 */
export class FetchQueue {
  readonly #options: FetchQueueOptions;
  /** Parts of fetches that were too large. */
  #parts: Fetch[] = [];
  #waiting: ShardRead[] = [];
  /** Reads whose clients have too many unread responses. */
  #parked: Fetch[] = [];
  #inFlight = 0;
  /** True while a call to resume() is scheduled as a microtask. */
  #isPlanned = false;

  constructor(options: FetchQueueOptions) {
    this.#options = options;
  }

  add(read: ShardRead): void {
    // All callbacks of a turn run before the next microtask, so their reads share one fetch. resume()
    // also drops parked reads whose deadline has passed.
    if (!this.#isPlanned) inMicrotask(() => this.resume());
    this.#isPlanned = true;
    this.#waiting.push(read);
  }

  /** Adds the parts of an oversized fetch. They have already waited, so they go to the front of the queue. */
  addParts(parts: readonly Fetch[]): void {
    this.#parts.unshift(...parts);
    this.#startQueued();
  }

  /** Retries the parked reads. */
  resume(): void {
    this.#isPlanned = false;
    if (this.#parked.length > 0) {
      this.#parts.push(...this.#parked);
      this.#parked = [];
    }
    this.#startQueued();
  }

  #startQueued(): void {
    while (this.#inFlight < this.#options.inFlightMax) {
      const next = this.#parts.shift() ?? this.#takeWaiting();
      if (next.length === 0) return;
      const readable: ShardRead[] = [];
      const parked: ShardRead[] = [];
      for (const read of next) {
        if (!read.call.isDone) (read.call.hasCapacity ? readable : parked).push(read);
      }
      if (parked.length > 0) this.#parked.push(parked);
      if (readable.length === 0) continue;
      this.#inFlight++;
      void this.#options.begin(readable).then(() => {
        this.#inFlight--;
        this.#startQueued();
      });
    }
  }

  #takeWaiting(): Fetch {
    let count = 0;
    let keys = 0;
    for (const { engineKeys } of this.#waiting) {
      keys += Math.max(1, engineKeys.length);
      if (count > 0 && keys > this.#options.keysMax) break;
      count++;
    }
    return this.#waiting.splice(0, count);
  }
}
