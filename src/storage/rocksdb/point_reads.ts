import { AssertionError, must } from '../../base/assert.js';
import { appendTo } from '../../base/maps.js';
import { toError } from '../../base/thrown.js';
import { inRange, keyAfter } from '../../model/encoded_key.js';
import type { Accelerator } from '../accelerator/accelerator.js';
import { EngineError } from '../engine.js';
import { getProbeShare, inlineGetKeysMax, readerJobKeysMax, readerThreadsMax, readBytesPerMs } from '../limits.js';
import { deleteRangeOp } from '../op_batch.js';
import { ReadLatency } from './read_latency.js';
import { type KeyName, type ReaderResult, toKeyName } from './reader_jobs.js';
import type { ReaderPool, ReaderTask } from './reader_pool.js';
import type { Database } from './rocksdb_binding.js';
import { unpackBuffers } from './rocksdb_protocol.js';
import type { StorageClock } from './storage_clock.js';

type Value = Buffer | null | undefined;
type PointDatabase = Pick<Database, 'getMany' | 'hidesRows' | 'accelerator'>;

export interface GetRequest {
  readonly keys: readonly Buffer[];
  readonly bytesMax: number;
  /** Called once, with one value for each key. Absent keys have none. */
  readonly done: (result: readonly Value[] | Error) => void;
}

interface PendingGet {
  readonly request: GetRequest;
  readonly values: Value[];
  missing: number;
  bytes: number;
  isDone: boolean;
}

/** One key of a request. */
interface Lookup {
  readonly get: PendingGet;
  readonly at: number;
  readonly key: Buffer;
  /** Set while the lookup waits for a reader thread. */
  name: KeyName | null;
  isRead: boolean;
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
    for (const request of requests) {
      const { keys } = request;
      const get = { request, values: new Array<Value>(keys.length), missing: keys.length, bytes: 0, isDone: false };
      if (keys.length === 0) request.done([]);
      keys.forEach((key, at) => lookups.push({ get, at, key, name: null, isRead: false }));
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
  #readInline(candidates: readonly Lookup[]): number {
    const lookups = candidates.filter(isWanted);
    if (lookups.length === 0) return 0;
    const beganMs = this.#clock.readMs();
    let values: Value[];
    try {
      const bytesMax = lookups.reduce((most, { get }) => Math.max(most, get.request.bytesMax - get.bytes), 0);
      values = this.#db.getMany(lookups.map(getKey), bytesMax);
    } catch (error) {
      if (error instanceof AssertionError) throw error;
      this.#isolateFailure(lookups, toError(error));
      return this.#clock.readMs() - beganMs;
    }
    const tookMs = this.#clock.readMs() - beganMs;
    // A null means that the read has stopped at `bytesMax`.
    if (values.includes(null)) {
      this.#isolateFailure(lookups, null);
      return tookMs;
    }
    const bytes = values.reduce((sum, value) => sum + (value?.length ?? 0), 0);
    this.#latency.record(tookMs - bytes / readBytesPerMs, lookups.length);
    lookups.forEach((lookup, i) => this.#fill(lookup, values[i]));
    return tookMs;
  }

  /** Fails only the request that causes a shared read to fail. A null error means too many bytes. */
  #isolateFailure(lookups: readonly Lookup[], error: Error | null): void {
    const gets = new Set(lookups.map(({ get }) => get));
    for (const get of gets) {
      if (gets.size > 1) this.#readInline(lookups.filter((lookup) => lookup.get === get));
      else this.#fail(get, error ?? tooLarge(get));
    }
  }

  #readAccelerated(accelerator: Accelerator, lookups: readonly Lookup[]): void {
    const byGet = new Map<PendingGet, Lookup[]>();
    for (const lookup of lookups) if (isWanted(lookup)) appendTo(byGet, lookup.get, lookup);
    for (const [get, own] of byGet) {
      const reading = accelerator.getMany(own.map(getKey), get.request.bytesMax - get.bytes);
      if (reading === undefined) this.#readInline(own);
      reading?.then(
        (values) => {
          if (values === null) this.#fail(get, tooLarge(get));
          else own.forEach((lookup, i) => this.#fill(lookup, values[i]));
        },
        (error: unknown) => this.#fail(get, toError(error)),
      );
    }
  }

  #handOver(lookups: readonly Lookup[]): void {
    const queues = new Map<PendingGet, Lookup[]>();
    for (const lookup of lookups) {
      const { key, get } = lookup;
      if (this.#db.hidesRows({ start: key, end: keyAfter(key) })) this.#fill(lookup, undefined);
      if (!isWanted(lookup)) continue;
      lookup.name = toKeyName(key);
      appendTo(this.#waiting, lookup.name, lookup);
      appendTo(queues, get, lookup);
    }
    for (const [get, queue] of queues) this.#pool.add('get', () => this.#nextTask(get, queue));
  }

  /** A job reads its keys one after another, so it gets several only if all threads have work. */
  #nextTask(get: PendingGet, queue: Lookup[]): ReaderTask | null {
    const count = Math.min(readerJobKeysMax, Math.ceil(this.#waiting.size / readerThreadsMax));
    const lookups: Lookup[] = [];
    while (lookups.length < count && !get.isDone) {
      const lookup = queue.pop();
      if (lookup === undefined) break;
      if (!lookup.isRead) lookups.push(lookup);
    }
    if (lookups.length === 0) return null;
    const keys = lookups.map(({ name }) => must(name, 'the name of a waiting key'));
    const job = { kind: 'get', keys, bytesMax: get.request.bytesMax - get.bytes } as const;
    return { job, done: (result) => this.#complete(get, lookups, result) };
  }

  #complete(get: PendingGet, lookups: readonly Lookup[], result: ReaderResult | Error): void {
    if (result instanceof Error || result.isTooLarge === true) {
      // A value that was written after the request must not fail it.
      if (lookups.some(({ isRead }) => isRead)) this.#readInline(lookups);
      else this.#fail(get, result instanceof Error ? result : tooLarge(get));
      return;
    }
    const values = unpackBuffers(result.packed);
    lookups.forEach((lookup, i) => this.#fill(lookup, values[i]));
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
    get.values[lookup.at] = value;
    get.bytes += value?.length ?? 0;
    if (get.bytes > get.request.bytesMax) this.#fail(get, tooLarge(get));
    else if (--get.missing === 0) {
      get.isDone = true;
      get.request.done(get.values);
    }
  }

  #fail(get: PendingGet, error: Error): void {
    if (get.isDone) return;
    get.isDone = true;
    if (this.#waiting.size > 0) for (const name of new Set(get.request.keys.map(toKeyName))) this.#stopWaiting(name);
    get.request.done(error);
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

function tooLarge({ request: { keys, bytesMax } }: PendingGet): EngineError {
  return new EngineError('tooLarge', `the values of ${keys.length} keys exceed ${bytesMax} bytes`);
}
