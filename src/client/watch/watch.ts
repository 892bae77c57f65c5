import { inMicrotask } from '../../base/microtask.js';
import type { KeySpan } from '../../base/encoded_key.js';
import { boundsOf, checkRange, type KeyLike, keyOf, type UserKeyRange } from '../arguments.js';
import type { ClientCore } from '../client_core.js';
import type { Signals } from '../abort_signals.js';
import { invalidArgument, SkerryError } from '../errors.js';
import { watchKeysMax, watchReadsMax } from '../limits.js';
import { encodedRange } from '../router/range_scan.js';
import type { WatchFeed } from './watch_feed.js';
import { type KeyChange, nameOf, type PartHost, WatchPart } from './watch_part.js';

/** What to watch. */
type WatchSubject =
  | {
      readonly keys: readonly Buffer[];
      /** Tell only what is newer; null: all. */
      readonly sinceRevision: number | null;
    }
  /** Encoded bounds, and with what the user keys begin. */
  | { readonly span: KeySpan; readonly prefix: Buffer };

type Next = IteratorResult<readonly KeyChange[], undefined>;

const noPrefix: Buffer = Buffer.alloc(0);
const over: Next = Object.freeze({ done: true, value: undefined });

/**
 * The changes of some keys, over all shards concerned:
 *
 *   WatchPart, one for each key or shard ─▶ put() ─▶ next() ─▶ consumer
 *
 * A part goes on only when the consumer has taken what it told. So a consumer that stands still holds up the
 * stores, which merge what changes meanwhile, and memory stays bounded on both sides. It begins with the
 * first next().
 */
export class Watch implements AsyncIterableIterator<readonly KeyChange[], undefined, undefined>, PartHost {
  readonly core: ClientCore;
  readonly prefix: Buffer;
  readonly waitTimeoutMs: number;
  /** Stops following the caller's signal. */
  detach: (() => void) | null = null;
  #listen: (() => void) | null = null;
  readonly #subject: WatchSubject;
  readonly #over = new AbortController();
  #begun = false;
  readonly #parts = new Set<WatchPart>();
  #changes: KeyChange[] = [];
  /** Called when the consumer takes the changes. */
  #putters: (() => void)[] = [];
  #feeds: WatchFeed[] = [];
  /** Parts that have yet to tell their present state. */
  #unready = 0;
  /** The empty list that follows the present state was given, is to be given, or its time has yet to come. */
  #end: 'given' | 'due' | 'later' = 'later';
  #isOver = false;
  #failure: SkerryError | null = null;
  /** Calls of next() that wait. */
  readonly #calls: { readonly resolve: (result: Next) => void; readonly reject: (error: Error) => void }[] = [];
  #servesSoon = false;
  #reading = 0;
  readonly #readers: (() => void)[] = [];

  constructor(core: ClientCore, subject: WatchSubject, waitTimeoutMs: number) {
    this.core = core;
    this.#subject = subject;
    this.prefix = 'span' in subject ? subject.prefix : noPrefix;
    this.waitTimeoutMs = waitTimeoutMs;
  }

  get signal(): AbortSignal {
    return this.#over.signal;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  /** Aborts the watch when the signal fires. It listens from the first next() on. */
  follow(signal: AbortSignal, signals: Signals<Watch>): void {
    this.#listen = () => {
      if (signal.aborted) this.abort(signal.reason);
      else signals.follow(this, signal);
    };
  }

  abort(reason: unknown): void {
    this.fail(new SkerryError('ABORTED', 'aborted by the caller', { cause: reason }));
  }

  next(): Promise<Next> {
    if (!this.#begun) this.#begin();
    return new Promise((resolve, reject) => {
      this.#calls.push({ resolve, reject });
      this.#serve();
    });
  }

  /** Ends the watch, also while a next() waits. */
  return(): Promise<Next> {
    this.#stop();
    return Promise.resolve({ done: true, value: undefined });
  }

  put(changes: readonly KeyChange[]): Promise<void> {
    if (changes.length === 0 || this.#isOver) return Promise.resolve();
    this.#add(changes);
    return new Promise((resolve) => this.#putters.push(resolve));
  }

  tell(changes: readonly KeyChange[], feed: WatchFeed): void {
    if (changes.length === 0) feed.taken();
    else if (!this.#isOver) {
      this.#feeds.push(feed);
      this.#add(changes);
    }
  }

  async inTurn<Result>(read: () => Promise<Result>): Promise<Result> {
    if (this.#reading >= watchReadsMax) await new Promise<void>((resolve) => this.#readers.push(resolve));
    else this.#reading++;
    try {
      return await read();
    } finally {
      const next = this.#readers.shift();
      if (next === undefined) this.#reading--;
      else next();
    }
  }

  ready(): void {
    this.#unready--;
    if (this.#unready > 0 || this.#end !== 'later' || 'keys' in this.#subject) return;
    this.#end = 'due';
    this.#serve();
  }

  divide(part: WatchPart): void {
    this.#unready++;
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
    if (this.#isOver) return;
    this.#failure =
      error instanceof SkerryError
        ? error
        : new SkerryError('INTERNAL', 'the client cannot decode a watch event', { cause: error });
    this.#stop();
  }

  #begin(): void {
    this.#begun = true;
    if (!this.#isOver) this.#listen?.();
    if (this.#isOver) return;
    for (const part of this.#firstParts()) this.divide(part);
  }

  #firstParts(): WatchPart[] {
    const subject = this.#subject;
    if ('keys' in subject) {
      return subject.keys.map((key) => {
        const startKey = this.core.encodedKey(key);
        const span = { startKey, endKey: Buffer.concat([startKey, Buffer.alloc(1)]) };
        // As if an entry had been told, so that its absence is told, too.
        return new WatchPart(this, span, key, new Map([[nameOf(key), subject.sinceRevision ?? 0]]));
      });
    }
    const { startKey, endKey } = subject.span;
    const starts = [startKey, ...this.core.shardStarts(subject.span)];
    return starts.map((start, at) => {
      const span = { startKey: start, endKey: starts[at + 1] ?? endKey };
      return new WatchPart(this, span, null, new Map());
    });
  }

  #stop(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.detach?.();
    this.#changes = [];
    this.#over.abort();
    for (const part of this.#parts) part.stop();
    this.#parts.clear();
    this.#taken();
    this.#serve();
  }

  #add(changes: readonly KeyChange[]): void {
    for (const change of changes) this.#changes.push(change);
    if (this.#calls.length === 0 || this.#servesSoon) return;
    this.#servesSoon = true;
    // What came in one frame is told together.
    inMicrotask(() => {
      this.#servesSoon = false;
      this.#serve();
    });
  }

  /** Answers the calls of next() that can be answered. */
  #serve(): void {
    for (let call = this.#calls[0]; call !== undefined; call = this.#calls[0]) {
      const failure = this.#failure;
      const result = this.#isOver ? over : this.#take();
      if (result === null) return;
      this.#failure = null;
      this.#calls.shift();
      if (failure === null) call.resolve(result);
      else call.reject(failure);
    }
  }

  #take(): Next | null {
    const value = this.#changes;
    if (value.length === 0) {
      if (this.#end !== 'due') return null;
      this.#end = 'given';
    }
    this.#changes = [];
    this.#taken();
    return { done: false, value };
  }

  #taken(): void {
    const putters = this.#putters;
    const feeds = this.#feeds;
    this.#putters = [];
    this.#feeds = [];
    for (const feed of feeds) feed.taken();
    for (const resolve of putters) resolve();
  }
}

/** Checks what a caller wants to watch. @throws SkerryError INVALID_ARGUMENT */
export function subjectOf(
  what: KeyLike | readonly KeyLike[] | UserKeyRange,
  sinceRevision: number | undefined,
  partitioning: number,
): WatchSubject {
  if (typeof what === 'string' || what instanceof Uint8Array) {
    return { keys: [keyOf(what)], sinceRevision: sinceRevision ?? null };
  }
  if (sinceRevision !== undefined) {
    const message = 'revisions of different keys cannot be compared: watch each key separately, or omit sinceRevision';
    throw invalidArgument('sinceRevision', 'NEEDS_ONE_KEY', message);
  }
  if (isList(what)) {
    if (what.length > watchKeysMax) {
      throw invalidArgument('keys', 'BATCH_TOO_LARGE', `${what.length} keys; at most ${watchKeysMax} are allowed`);
    }
    const distinct = new Map(what.map((one) => keyOf(one)).map((key) => [nameOf(key), key]));
    return { keys: [...distinct.values()], sinceRevision: null };
  }
  checkRange(what);
  const bounds = boundsOf(what);
  const span = encodedRange(partitioning, bounds);
  if (span === null) throw invalidArgument('range', 'RANGE_EMPTY', 'the range is empty');
  return { span, prefix: bounds.prefix };
}

function isList(what: object): what is readonly KeyLike[] {
  return Array.isArray(what);
}
