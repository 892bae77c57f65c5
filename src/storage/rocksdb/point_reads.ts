import { AssertionError, must } from '../../base/assert.js';
import { appendTo } from '../../base/maps.js';
import { toError } from '../../base/thrown.js';
import { inRange, keyAfter } from '../../model/encoded_key.js';
import type { Accelerator } from '../accelerator/accelerator.js';
import { getProbeShare, inlineGetKeysMax, readerJobKeysMax, readerThreadsMax, readBytesPerMs } from '../limits.js';
import { deleteRangeOp } from '../op_batch.js';
import { ReadLatency } from './read_latency.js';
import { ReadWindow, RecentValueSize } from './read_window.js';
import { type KeyName, type ReaderResult, readSomeValues, toKeyName } from './reader_jobs.js';
import type { ReaderPool, ReaderTask } from './reader_pool.js';
import type { Database } from './rocksdb_binding.js';
import { unpackBuffers } from './rocksdb_protocol.js';
import type { StorageClock } from './storage_clock.js';

type Value = Buffer | null | undefined;
type PointDatabase = Pick<Database, 'getMany' | 'hidesRows' | 'accelerator'>;

export interface GetRequest {
  readonly keys: readonly Buffer[];
  readonly bytesMax: number;
  /** Called once, with the result that Engine.getMany() describes. Absent keys have no value. */
  readonly done: (result: readonly Value[] | Error) => void;
}

interface PendingGet {
  readonly request: GetRequest;
  readonly lookups: Lookup[];
  readonly window: ReadWindow;
  /** The values of the first keys, up to one that is not read yet, and their bytes. */
  readonly values: Value[];
  bytes: number;
  isDone: boolean;
}

/** The lookups of a request that were handed over to the reader threads. */
interface ReaderQueue {
  readonly get: PendingGet;
  /** Those that no reader has, in reverse order. */
  readonly lookups: Lookup[];
  readingCount: number;
  /** True while the pool asks for its tasks. */
  isInPool: boolean;
}

/** One key of a request. */
interface Lookup {
  readonly get: PendingGet;
  readonly key: Buffer;
  /** Set while the lookup waits for a reader thread. */
  name: KeyName | null;
  isRead: boolean;
  value: Value;
}

/**
 * Serves getMany calls: on the storage thread while reads are fast, because that is cheapest, and otherwise
 * spread over the accelerator's threads or, without it, the reader threads.
 *
 * A request always returns the values as of its position among the writes. The accelerator reads a snapshot
 * of that moment. A reader has none, so before a write changes a key that is still being read, the storage
 * thread reads the old value itself, and the reader's result is ignored. For example:
 *
 *     get [a, b]   a and b go to two readers
 *     put b        b is read here first, and then written
 *     results      a is used, because nothing has changed it; b may be new, and is dropped
 */
export class PointReads {
  readonly #db: PointDatabase;
  readonly #pool: Pick<ReaderPool, 'prepare' | 'add'>;
  readonly #clock: StorageClock;
  readonly #latency: ReadLatency;
  /** The lookups that wait for a reader thread. */
  readonly #waiting = new Map<KeyName, Lookup[]>();
  readonly #recentSize = new RecentValueSize();
  #nextProbeMs = 0;

  constructor(db: PointDatabase, pool: Pick<ReaderPool, 'prepare' | 'add'>, slowMs: number, clock: StorageClock) {
    this.#db = db;
    this.#clock = clock;
    this.#pool = pool;
    this.#latency = new ReadLatency(slowMs);
  }

  /** True if beforeWrite() must be called for each operation. */
  get isWaiting(): boolean {
    return this.#waiting.size > 0;
  }

  /** Serves requests between which there was no write. */
  read(requests: readonly GetRequest[]): void {
    const { accelerator } = this.#db;
    const lookups: Lookup[] = [];
    const expectedBytes = this.#recentSize.get(this.#clock.nowMs());
    for (const request of requests) {
      const window = new ReadWindow(request.bytesMax, expectedBytes);
      const get: PendingGet = { request, lookups: [], window, values: [], bytes: 0, isDone: false };
      if (request.keys.length === 0) request.done([]);
      for (const key of request.keys) {
        const lookup = { get, key, name: null, isRead: false, value: undefined };
        get.lookups.push(lookup);
        lookups.push(lookup);
      }
    }
    for (let from = 0; from < lookups.length;) {
      const isSlow = this.#latency.isSlow && (accelerator !== undefined || this.#pool.prepare());
      if (isSlow && this.#clock.nowMs() < this.#nextProbeMs) {
        if (accelerator === undefined) this.#handOver(lookups.slice(from));
        else this.#readAccelerated(accelerator, lookups.slice(from));
        return;
      }
      // Only reads on this thread show when the disk is fast again, so one key is read here now and then.
      // After a slow call, single keys settle the verdict without a long stall.
      const count = isSlow || (this.#latency.wasSlow && !this.#latency.isSlow) ? 1 : inlineGetKeysMax;
      const tookMs = this.#readInline(lookups.slice(from, from + count));
      if (isSlow) this.#nextProbeMs = this.#clock.nowMs() + tookMs / getProbeShare;
      from += count;
    }
  }

  /** Reads the values that an operation is about to change, if requests are still waiting for them. */
  beforeWrite(kind: number, key: Buffer, end: Buffer): void {
    if (this.#waiting.size === 0) return;
    const affected =
      kind === deleteRangeOp
        ? [...this.#waiting.values()].flat().filter((lookup) => inRange(lookup.key, key, end))
        : this.#waiting.get(toKeyName(key));
    if (affected !== undefined) this.#readInline(affected);
  }

  /** Returns the time that it took. */
  #readInline(lookups: readonly Lookup[]): number {
    let tookMs = 0;
    for (let rest = lookups.filter(isWanted); rest.length > 0; rest = rest.filter(isWanted)) {
      const end = rest.findIndex(({ get }, at) => at >= get.window.keys);
      tookMs += this.#readBatch(end === -1 ? rest : rest.slice(0, end));
    }
    return tookMs;
  }

  /** Reads at least one of the keys, and returns the time that it took. */
  #readBatch(lookups: readonly Lookup[]): number {
    const beganMs = this.#clock.readMs();
    let values: Value[];
    try {
      const bytesMax = lookups.reduce((most, { get }) => Math.max(most, get.request.bytesMax - get.bytes), 0);
      values = readSomeValues(this.#db, lookups.map(getKey), bytesMax);
    } catch (error) {
      if (error instanceof AssertionError) throw error;
      this.#isolateFailure(lookups, toError(error));
      return this.#clock.readMs() - beganMs;
    }
    const tookMs = this.#clock.readMs() - beganMs;
    const bytes = values.reduce((sum, value) => sum + (value?.length ?? 0), 0);
    this.#latency.record(tookMs - bytes / readBytesPerMs, lookups.length);
    values.forEach((value, i) => {
      if (value !== null) this.#fill(must(lookups[i], 'a key for each value'), value);
    });
    return tookMs;
  }

  /** Fails only the request that causes a shared read to fail. */
  #isolateFailure(lookups: readonly Lookup[], error: Error): void {
    const gets = new Set(lookups.map(({ get }) => get));
    for (const get of gets) {
      if (gets.size > 1) this.#readInline(lookups.filter((lookup) => lookup.get === get));
      else this.#finish(get, error);
    }
  }

  #readAccelerated(accelerator: Accelerator, lookups: readonly Lookup[]): void {
    const byGet = new Map<PendingGet, Lookup[]>();
    for (const lookup of lookups) if (isWanted(lookup)) appendTo(byGet, lookup.get, lookup);
    for (const [get, own] of byGet) {
      const reading = accelerator.getMany(own.map(getKey), get.request.bytesMax - get.bytes, get.window.keys);
      if (reading === undefined) this.#readInline(own);
      reading?.then(
        (values) => values.forEach((value, i) => this.#fill(must(own[i], 'a key for each value'), value)),
        (error: unknown) => this.#finish(get, toError(error)),
      );
    }
  }

  #handOver(lookups: readonly Lookup[]): void {
    const byGet = new Map<PendingGet, Lookup[]>();
    for (const lookup of lookups) {
      const { key, get } = lookup;
      if (this.#db.hidesRows({ start: key, end: keyAfter(key) })) this.#fill(lookup, undefined);
      if (!isWanted(lookup)) continue;
      lookup.name = toKeyName(key);
      appendTo(this.#waiting, lookup.name, lookup);
      appendTo(byGet, get, lookup);
    }
    for (const [get, own] of byGet) this.#offer({ get, lookups: own.reverse(), readingCount: 0, isInPool: false });
  }

  #offer(queue: ReaderQueue): void {
    if (queue.isInPool || queue.get.isDone || queue.lookups.length === 0) return;
    if (!this.#pool.prepare()) {
      this.#readInline(queue.lookups.splice(0).reverse());
      return;
    }
    queue.isInPool = true;
    this.#pool.add('get', () => this.#nextTask(queue));
  }

  /** A job reads its keys one after another, so it gets several only if all threads have work. */
  #nextTask(queue: ReaderQueue): ReaderTask | null {
    const { get } = queue;
    const share = Math.ceil(this.#waiting.size / readerThreadsMax);
    const count = Math.min(readerJobKeysMax, share, get.window.keys - queue.readingCount);
    const lookups: Lookup[] = [];
    while (lookups.length < count && !get.isDone) {
      const lookup = queue.lookups.pop();
      if (lookup === undefined) break;
      if (!lookup.isRead) lookups.push(lookup);
    }
    queue.isInPool = lookups.length > 0;
    if (!queue.isInPool) return null;
    queue.readingCount += lookups.length;
    const keys = lookups.map(({ name }) => must(name, 'the name of a waiting key'));
    const job = { kind: 'get', keys, bytesMax: get.request.bytesMax - get.bytes } as const;
    return { job, done: (result) => this.#complete(queue, lookups, result) };
  }

  #complete(queue: ReaderQueue, lookups: readonly Lookup[], result: ReaderResult | Error): void {
    queue.readingCount -= lookups.length;
    if (!(result instanceof Error)) {
      const values = unpackBuffers(result.packed);
      values.forEach((value, i) => this.#fill(must(lookups[i], 'a key for each value'), value));
      queue.lookups.push(...lookups.slice(values.length).reverse());
    } else if (lookups.some(({ isRead }) => isRead)) {
      // A value that was written after the request must not fail it.
      this.#readInline(lookups);
    } else this.#finish(queue.get, result);
    this.#offer(queue);
  }

  /** All lookups that wait for a key get the same value, because a write would have ended their wait. */
  #fill(lookup: Lookup, value: Value): void {
    if (!isWanted(lookup)) return;
    const { name } = lookup;
    const lookups = name === null ? [lookup] : must(this.#waiting.get(name), 'the lookups of a waiting key');
    if (name !== null) this.#waiting.delete(name);
    for (const one of lookups) if (isWanted(one)) this.#setValue(one, value);
  }

  #setValue(lookup: Lookup, value: Value): void {
    const { get } = lookup;
    lookup.isRead = true;
    lookup.value = value;
    get.window.add(value?.length ?? 0);
    for (let next = get.lookups[get.values.length]; next?.isRead === true; next = get.lookups[get.values.length]) {
      get.values.push(next.value);
      get.bytes += next.value?.length ?? 0;
      if (get.bytes > get.request.bytesMax || get.values.length === get.lookups.length) {
        this.#finish(get, get.values);
        return;
      }
    }
  }

  #finish(get: PendingGet, result: readonly Value[] | Error): void {
    if (get.isDone) return;
    get.isDone = true;
    this.#recentSize.record(get.window.largestBytes, this.#clock.nowMs());
    for (const { name, isRead } of get.lookups) if (name !== null && !isRead) this.#stopWaiting(name);
    get.request.done(result);
  }

  /** Removes the lookups of a key that no longer need a value. */
  #stopWaiting(name: KeyName): void {
    const rest = this.#waiting.get(name)?.filter(isWanted) ?? [];
    if (rest.length === 0) this.#waiting.delete(name);
    else this.#waiting.set(name, rest);
  }
}

const isWanted = ({ isRead, get }: Lookup): boolean => !isRead && !get.isDone;
const getKey = ({ key }: Lookup): Buffer => key;
