import { inMicrotask } from '../../../base/microtask.js';
import type { TimerHandle } from '../../../base/runtime.js';
import { mapSliced, runSliced, type Sliced } from '../../../base/slices.js';
import { keyAfter, type KeySpan, toMapKey } from '../../../model/encoded_key.js';
import { parseBounds, checkRange, type KeyLike, validateKey, type UserKeyRange } from '../arguments.js';
import type { ClientCore } from '../client_core.js';
import type { Signals } from '../abort_signals.js';
import { abortedError, invalidArgument, SkerryError } from '../../errors.js';
import { meteredWatchScansMax, watchKeysMax, watchOpensPerIterationMax, watchReadsMax } from '../../limits.js';
import type { BufferMeter } from '../raw_types.js';
import { encodedRange } from '../router/range_scan.js';
import type { WatchFeed } from './watch_feed.js';
import { type KeyChange, type PartHost, WatchPart } from './watch_part.js';

/** What to watch. */
type WatchSubject =
  | {
      readonly keys: readonly Buffer[];
      /** Reports only changes newer than this revision, or everything if it is null. */
      readonly sinceRevision: number | null;
    }
  /** A span of encoded keys, and the prefix that the user keys must have. */
  | { readonly span: KeySpan; readonly prefix: Buffer };

type Next = IteratorResult<readonly KeyChange[], undefined>;

const noPrefix: Buffer = Buffer.alloc(0);
const doneResult: Next = Object.freeze({ done: true, value: undefined });

/**
 * A watch on keys or a range, which may span any number of shards:
 *
 *     WatchPart, one per key or shard ─▶ put() ─▶ next() ─▶ consumer
 *
 * A part continues only after the consumer has taken its changes. A slow consumer therefore applies
 * backpressure to the stores, which coalesce changes meanwhile, and memory stays bounded on both sides. The
 * watch starts with the first next().
 */
export class Watch implements AsyncIterableIterator<readonly KeyChange[], undefined, undefined>, PartHost {
  readonly core: ClientCore;
  readonly prefix: Buffer;
  readonly waitTimeoutMs: number;
  readonly meter: BufferMeter | undefined;
  /** Stops listening to the caller's signal. */
  detach: (() => void) | null = null;
  #listen: (() => void) | null = null;
  readonly #subject: WatchSubject;
  readonly #abortController = new AbortController();
  #hasStarted = false;
  readonly #parts = new Set<WatchPart>();
  #changes: KeyChange[] = [];
  /** The metered bytes of those changes, and of the ones that the consumer took last. */
  #bufferedBytes = 0;
  #takenBytes = 0;
  readonly #readsMax: number;
  /** Called when the consumer takes the changes. */
  #blockedProducers: (() => void)[] = [];
  #feeds: WatchFeed[] = [];
  /** The number of parts that have not yet delivered their initial state. */
  #pendingParts = 0;
  /** The state of the empty list that marks the end of the initial state: delivered, due, or not yet due. */
  #end: 'given' | 'due' | 'later' = 'later';
  #isClosed = false;
  #failure: SkerryError | null = null;
  /** The pending calls of next(). */
  readonly #calls: { readonly resolve: (result: Next) => void; readonly reject: (error: Error) => void }[] = [];
  /** Keeps the process alive while a call is pending. */
  #keepAlive: TimerHandle | undefined;
  #isDeliveryScheduled = false;
  #reading = 0;
  /** The parts that wait to scan. The second list is reversed, because shift() copies a long array. */
  #laterReaders: (() => void)[] = [];
  #nextReaders: (() => void)[] = [];
  #opensLeft = watchOpensPerIterationMax;
  #openingDelay: Promise<void> | null = null;

  constructor(core: ClientCore, subject: WatchSubject, waitTimeoutMs: number, meter?: BufferMeter) {
    this.core = core;
    this.meter = meter;
    this.#readsMax = meter !== undefined && 'span' in subject ? meteredWatchScansMax : watchReadsMax;
    this.#subject = subject;
    this.prefix = 'span' in subject ? subject.prefix : noPrefix;
    this.waitTimeoutMs = waitTimeoutMs;
  }

  get signal(): AbortSignal {
    return this.#abortController.signal;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  /** Aborts the watch when the signal fires. The listener is added on the first next(). */
  follow(signal: AbortSignal, signals: Signals<Watch>): void {
    this.#listen = () => {
      if (signal.aborted) this.abort(signal.reason);
      else signals.register(this, signal);
    };
  }

  abort(reason: unknown): void {
    this.fail(abortedError(reason));
  }

  next(): Promise<Next> {
    if (!this.#hasStarted) this.#begin();
    this.meter?.(-this.#takenBytes);
    this.#takenBytes = 0;
    return new Promise((resolve, reject) => {
      this.#calls.push({ resolve, reject });
      this.#serve();
    });
  }

  /** Ends the watch, even while a next() is pending. */
  return(): Promise<Next> {
    this.#stop();
    return Promise.resolve({ done: true, value: undefined });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }

  put(changes: readonly KeyChange[]): Promise<void> {
    if (changes.length === 0 || this.#isClosed) return Promise.resolve();
    this.#add(changes);
    return new Promise((resolve) => this.#blockedProducers.push(resolve));
  }

  deliver(changes: readonly KeyChange[], feed: WatchFeed): void {
    if (changes.length === 0) feed.recordConsumed();
    else if (!this.#isClosed) {
      this.#feeds.push(feed);
      this.#add(changes);
    }
  }

  waitToOpen(): Promise<void> | null {
    if (this.#opensLeft === 0) {
      this.#opensLeft = watchOpensPerIterationMax;
      const previous = this.#openingDelay ?? Promise.resolve();
      this.#openingDelay = previous.then(() => new Promise((resolve) => this.core.runtime.nextTurn(resolve)));
    }
    this.#opensLeft--;
    return this.#openingDelay;
  }

  async withScanPermit<Result>(read: () => Promise<Result>): Promise<Result> {
    if (this.#reading >= this.#readsMax) await new Promise<void>((resolve) => this.#laterReaders.push(resolve));
    else this.#reading++;
    try {
      return await read();
    } finally {
      if (this.#nextReaders.length === 0) [this.#nextReaders, this.#laterReaders] = [this.#laterReaders.reverse(), []];
      const next = this.#nextReaders.pop();
      if (next === undefined) this.#reading--;
      else next();
    }
  }

  ready(): void {
    this.#pendingParts--;
    if (this.#pendingParts > 0 || this.#end !== 'later' || 'keys' in this.#subject) return;
    this.#end = 'due';
    this.#serve();
  }

  divide(part: WatchPart): void {
    this.#pendingParts++;
    this.#parts.add(part);
    void part.run();
  }

  partAt(startKey: Buffer): WatchPart | undefined {
    for (const part of this.#parts) if (part.startKey.equals(startKey)) return part;
    return undefined;
  }

  drop(part: WatchPart): void {
    this.#parts.delete(part);
    part.stop();
  }

  fail(error: unknown): void {
    if (this.#isClosed) return;
    this.#failure =
      error instanceof SkerryError
        ? error
        : new SkerryError('INTERNAL', 'the client cannot decode a watch event', { cause: error });
    this.#stop();
  }

  #begin(): void {
    this.#hasStarted = true;
    if (!this.#isClosed) this.#listen?.();
    if (this.#isClosed) return;
    const subject = this.#subject;
    if (!('keys' in subject)) {
      const time = { timeoutMs: this.waitTimeoutMs, endMs: Infinity };
      const spans = this.core.divideSpan(subject.span, { time, signal: this.signal });
      if (Array.isArray(spans)) this.#watchSpans(spans);
      else spans.then((fetched) => this.#watchSpans(fetched)).catch((error: unknown) => this.fail(error));
      return;
    }
    const started = runSliced(
      this.core.runtime,
      this.#watchKeys(subject.keys, subject.sinceRevision),
      watchOpensPerIterationMax - 1,
    );
    if (started instanceof Promise) started.catch((error: unknown) => this.fail(error));
  }

  *#watchKeys(keys: readonly Buffer[], sinceRevision: number | null): Sliced<void> {
    for (const key of keys) {
      if (this.#isClosed) return;
      const startKey = this.core.encodedKey(key);
      const span = { startKey, endKey: keyAfter(startKey) };
      // Treat the key as if an entry had already been reported, so that a missing key produces an event too.
      this.divide(new WatchPart(this, span, key, new Map([[toMapKey(key), 0]]), sinceRevision ?? 0));
      yield 1;
    }
  }

  #watchSpans(spans: readonly KeySpan[]): void {
    if (this.#isClosed) return;
    for (const { startKey, endKey } of spans) this.divide(new WatchPart(this, { startKey, endKey }, null, new Map()));
  }

  #stop(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.detach?.();
    this.#changes = [];
    this.#abortController.abort();
    // Each part sends a message to its store. Whatever the others deliver meanwhile is dropped.
    void runSliced(
      this.core.runtime,
      mapSliced([...this.#parts], (part) => part.stop()),
      watchOpensPerIterationMax - 1,
    );
    this.#parts.clear();
    this.#resumeProducers();
    this.#serve();
  }

  #add(changes: readonly KeyChange[]): void {
    for (const change of changes) this.#changes.push(change);
    if (this.meter !== undefined) {
      const bytes = changes.reduce((sum, one) => sum + one.key.length + (one.type === 'set' ? one.value.length : 0), 0);
      this.#bufferedBytes += bytes;
      this.meter(bytes);
    }
    if (this.#calls.length === 0 || this.#isDeliveryScheduled) return;
    this.#isDeliveryScheduled = true;
    // Deferred, so that the changes from one frame are delivered together.
    inMicrotask(() => {
      this.#isDeliveryScheduled = false;
      this.#serve();
    });
  }

  /** Settles as many pending calls of next() as possible. */
  #serve(): void {
    for (let call = this.#calls[0]; call !== undefined; call = this.#calls[0]) {
      const failure = this.#failure;
      const result = this.#isClosed ? doneResult : this.#take();
      if (result === null) {
        this.#keepAlive ??= this.core.runtime.keepAlive?.();
        return;
      }
      this.#failure = null;
      this.#calls.shift();
      if (failure === null) call.resolve(result);
      else call.reject(failure);
    }
    this.#keepAlive?.cancel();
    this.#keepAlive = undefined;
  }

  #take(): Next | null {
    const value = this.#changes;
    if (value.length === 0) {
      if (this.#end !== 'due') return null;
      this.#end = 'given';
    }
    this.#changes = [];
    this.#takenBytes += this.#bufferedBytes;
    this.#bufferedBytes = 0;
    this.#resumeProducers();
    return { done: false, value };
  }

  #resumeProducers(): void {
    const blockedProducers = this.#blockedProducers;
    const feeds = this.#feeds;
    this.#blockedProducers = [];
    this.#feeds = [];
    for (const feed of feeds) feed.recordConsumed();
    for (const resolve of blockedProducers) resolve();
  }
}

/** Validates the caller's keys or range. @throws SkerryError INVALID_ARGUMENT */
export function parseSubject(
  what: KeyLike | readonly KeyLike[] | UserKeyRange,
  sinceRevision: number | undefined,
  partitioning: number,
): WatchSubject {
  if (typeof what === 'string' || what instanceof Uint8Array) {
    return { keys: [validateKey(what)], sinceRevision: sinceRevision ?? null };
  }
  if (sinceRevision !== undefined) {
    const message = 'revisions of different keys cannot be compared: watch each key separately, or omit sinceRevision';
    throw invalidArgument('sinceRevision', 'NEEDS_ONE_KEY', message);
  }
  if (isList(what)) {
    if (what.length > watchKeysMax) {
      throw invalidArgument('keys', 'BATCH_TOO_LARGE', `${what.length} keys; at most ${watchKeysMax} are allowed`);
    }
    const distinct = new Map(what.map((one) => validateKey(one)).map((key) => [toMapKey(key), key]));
    return { keys: [...distinct.values()], sinceRevision: null };
  }
  checkRange(what);
  const bounds = parseBounds(what);
  const span = encodedRange(partitioning, bounds);
  if (span === null) throw invalidArgument('range', 'RANGE_EMPTY', 'the range is empty');
  return { span, prefix: bounds.prefix };
}

function isList(what: object): what is readonly KeyLike[] {
  return Array.isArray(what);
}
