import { must } from '../../base/assert.js';
import { backoffMs } from '../../base/backoff.js';
import { randomInt, sleep } from '../../base/runtime.js';
import { Signals } from '../abort_signals.js';
import { checkOptionNames, noOptions, validateTimeoutMs, type OperationOptions } from '../arguments.js';
import { SkerryError } from '../errors.js';
import { Atomic, type Held } from '../kv/atomic.js';
import { codecs } from '../kv/codecs.js';
import { noEntry, type Revision, type Scope } from '../kv/entry.js';
import { KeyCodec, type Key } from '../kv/key_codec.js';
import { ValueCodec } from '../kv/value_codec.js';
import { lockLineMax, lockTtlMsDefault, retryDelays } from '../limits.js';
import { Lease, validateTtl } from './lease.js';

/** The entry of a lock. */
export interface LockRecord {
  /** The call that took it. */
  readonly owner: string;
  readonly value?: unknown;
}

export interface TermOptions extends Pick<OperationOptions, 'signal'> {
  /** How long it outlives a holder that has died, milliseconds; default 15,000. */
  readonly ttl?: number | undefined;
  /** For others to read, as JSON: see Kv.locks. */
  readonly value?: unknown;
}

export interface LockOptions extends TermOptions {
  /** False: do not wait for a lock that is taken. */
  readonly wait?: boolean | undefined;
  /** Default: it waits as long as it takes. */
  readonly timeoutMs?: number | undefined;
}

const lockOptionNames: ReadonlySet<string> = new Set(['ttl', 'value', 'wait', 'timeoutMs', 'signal']);

/** A lock that was taken. It is renewed in the background until it is released, or lost. */
export class Lock implements Held, AsyncDisposable {
  readonly name: Key;
  readonly token: Revision;
  readonly #lease: Lease;

  constructor(name: Key, token: Revision, lease: Lease) {
    this.name = name;
    this.token = token;
    this.#lease = lease;
  }

  /**
   * Aborted before anybody else can have the lock, also when it is released. After this process stood still,
   * `signal.aborted` is right at once, while listeners may hear of it a little later.
   */
  get signal(): AbortSignal {
    return this.#lease.signal;
  }

  /** Resolves when others can take the lock, or when that could not be found out: then it expires. */
  release(): Promise<void> {
    return this.#lease.release();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}

/** A term of office: this process alone leads until the signal fires. */
export interface Term extends Held {
  /** As that of a lock. */
  readonly signal: AbortSignal;
  /** Lets others lead. This process may be elected again when the next term is asked for. */
  resign(): Promise<void>;
}

export const lockRecords: ValueCodec = new ValueCodec(codecs.json, null);
const wholeLocks = KeyCodec.whole.locks;
const signals = new Signals<Candidate>((candidate, reason) => candidate.stop(abortedBy(reason)));

/**
 * Takes a lock. null: it is taken, and the caller does not wait.
 *
 * A lock is an entry that only one can create, because there must be none before. Its revision is the token.
 * Who finds it taken takes a place in the line: an entry of its own, whose revision says when it came.
 * Everybody waits for the one right ahead to leave, and the first one for the lock itself. So a release wakes
 * up one waiter, and who came first is served first. A new caller looks at the line before it tries, so each
 * overtakes once at most. A waiter that dies holds up the others until its place has expired.
 *
 * @throws SkerryError DEADLINE_EXCEEDED, ABORTED, INVALID_ARGUMENT, CLIENT_OVERLOADED (the line is full). In
 * each case the lock is not held, or ends within its ttl.
 */
export async function takeLock(scope: Scope, name: Key, options: LockOptions = noOptions): Promise<Lock | null> {
  checkOptionNames(options, lockOptionNames);
  const { ttl = lockTtlMsDefault, value, wait = true, signal, timeoutMs } = options;
  const candidate = new Candidate(scope, name, validateTtl(ttl), value);
  const waitTimeoutMs = timeoutMs === undefined && !wait ? scope.timeoutMs : timeoutMs;
  const timer =
    waitTimeoutMs === undefined
      ? null
      : scope.runtime.after(validateTimeoutMs(waitTimeoutMs), () => candidate.stop(tooLate(name)));
  if (signal?.aborted === true) candidate.stop(abortedBy(signal.reason));
  else if (signal !== undefined) signals.follow(candidate, signal);
  const run = async (): Promise<Lock | null> => {
    try {
      return await candidate.run(wait);
    } finally {
      timer?.cancel();
      candidate.leave();
    }
  };
  return scope.raw.track(run());
}

/** Stands for election again and again. */
export async function* terms(
  scope: Scope,
  name: Key,
  options: TermOptions = {},
): AsyncGenerator<Term, void, undefined> {
  const { signal } = options;
  for (;;) {
    const lock = must(await takeLock(scope, name, options), 'a lock after waiting for it');
    const resign = (): void => void lock.release();
    signal?.addEventListener('abort', resign, { once: true });
    try {
      yield {
        name: lock.name,
        token: lock.token,
        get signal() {
          return lock.signal;
        },
        resign: () => lock.release(),
      };
    } finally {
      signal?.removeEventListener('abort', resign);
      await lock.release();
    }
  }
}

function abortedBy(reason: unknown): SkerryError {
  return new SkerryError('ABORTED', 'aborted by the caller', { cause: reason });
}

function tooLate(name: Key): SkerryError {
  const message = `the lock ${String(name)} could not be acquired in time`;
  return new SkerryError('DEADLINE_EXCEEDED', message, { retryable: true });
}

/** In the line. */
interface Place {
  readonly key: Buffer;
  readonly revision: number;
}

/** One call that wants the lock. */
class Candidate {
  /** Stops following the caller's signal. */
  detach: (() => void) | null = null;
  readonly #name: Key;
  readonly #locks: Scope;
  readonly #line: Scope;
  readonly #ttlMs: number;
  readonly #title: string;
  readonly #record: LockRecord;
  readonly #over = new AbortController();
  /** Lives as long as its place in the line; null: it has none. */
  #place: Lease | null = null;
  /** The wait for a change, which the end of the place ends. */
  #watch: AsyncIterator<unknown> | null = null;
  /** A write without an answer may have taken the lock. */
  #isUnsure = false;

  constructor(scope: Scope, name: Key, ttlMs: number, value: unknown) {
    const { keys, runtime } = scope;
    const digits = Array.from({ length: 4 }, () =>
      randomInt(runtime, 2 ** 24, 2 ** 25 - 1)
        .toString(16)
        .slice(1),
    );
    this.#name = name;
    this.#locks = { ...scope, keys: keys.locks, values: lockRecords };
    this.#line = { ...scope, keys: keys.placesFor(name), values: lockRecords };
    this.#ttlMs = ttlMs;
    this.#title = `the lock ${String(name)}`;
    this.#record = { owner: digits.join(''), value };
    // A name that is too long is refused now, not when somebody has to wait.
    this.#line.keys.encode(this.#record.owner);
  }

  stop(reason: unknown): void {
    this.#over.abort(reason);
  }

  async run(wait: boolean): Promise<Lock | null> {
    const { runtime } = this.#locks;
    for (let failures = 0; ;) {
      try {
        // Else it would wait for its own lock to expire.
        if (this.#isUnsure) await this.#undo({ signal: this.#over.signal });
        const ahead = await this.#ahead();
        if (this.#place !== null) await this.#wait(ahead);
        const lock = ahead === null ? await this.#create() : null;
        if (lock !== null || !wait) return lock;
        if (this.#place === null) await this.#join();
        failures = 0;
      } catch (error) {
        this.#over.signal.throwIfAborted();
        if (!(error instanceof SkerryError && (error.retryable || error.code === 'UNDETERMINED'))) throw error;
        await sleep(runtime, backoffMs(failures++, retryDelays, runtime.random()));
      }
    }
  }

  /** Makes way for others, in the background. */
  leave(): void {
    this.detach?.();
    void this.#place?.release();
    if (this.#isUnsure) this.#locks.raw.track(this.#undo()).catch(leftToExpire);
  }

  /** The place right ahead, or the last one if this call has none. null: nobody is ahead. */
  async #ahead(): Promise<Place | null> {
    const { raw, keys } = this.#line;
    const own = keys.encode(this.#record.owner);
    const line: Place[] = [];
    const places = raw.scan({ ...keys.encodeRange({}), keysOnly: true, signal: this.#over.signal });
    for await (const { key, revision } of places) line.push({ key, revision });
    line.sort((a, b) => a.revision - b.revision || a.key.compare(b.key));
    const at = line.findIndex(({ key }) => key.equals(own));
    if (at === -1 && line.length >= lockLineMax) {
      const message = `${line.length} calls are already waiting for ${this.#title}`;
      // The caller may try again, this call does not.
      this.stop(new SkerryError('CLIENT_OVERLOADED', message, { retryable: true, details: { limit: 'lockLineMax' } }));
      this.#over.signal.throwIfAborted();
    }
    return line[(at === -1 ? line.length : at) - 1] ?? null;
  }

  async #join(): Promise<void> {
    const lease = new Lease(this.#line, this.#ttlMs, `the wait queue entry for ${this.#title}`, 'one entry');
    lease.signal.addEventListener('abort', () => {
      this.#place = null;
      void this.#watch?.return?.();
    });
    this.#place = lease;
    const { owner } = this.#record;
    try {
      await new Atomic(this.#line).set(owner, this.#record, { lease }).commit({ signal: this.#over.signal });
    } catch (error) {
      void lease.release();
      // The place may be there all the same, and would hold up others until it expires.
      const { raw, keys } = this.#line;
      raw.track(raw.delete(keys.encode(owner))).catch(leftToExpire);
      throw error;
    }
  }

  /**
   * Resolves when whoever is ahead has left, when there is no lock, or when this call's place is lost: then
   * it takes another one, at the end of the line.
   */
  async #wait(ahead: Place | null): Promise<void> {
    const { raw, keys } = this.#locks;
    const [key, sinceRevision] = ahead === null ? [keys.encode(this.#name)] : [ahead.key, ahead.revision];
    const watch = raw.watch(key, { signal: this.#over.signal, sinceRevision });
    this.#watch = watch;
    for await (const changes of watch) if (ahead !== null || changes.some(({ type }) => type !== 'set')) return;
  }

  async #create(): Promise<Lock | null> {
    const lease = new Lease(this.#locks, this.#ttlMs, this.#title, 'one entry');
    const name = this.#name;
    try {
      this.#isUnsure = true;
      const write = new Atomic(this.#locks).check(noEntry(name)).set(name, this.#record, { lease });
      const result = await write.commit({ signal: this.#over.signal });
      this.#isUnsure = false;
      if (result.ok) return new Lock(wholeLocks.decode(this.#locks.keys.encode(name)), result.revision, lease);
    } catch (error) {
      void lease.release();
      throw error;
    }
    void lease.release();
    return null;
  }

  /** Ends a lock that this call may have taken. It is known by the owner in its record. */
  async #undo(options: OperationOptions = noOptions): Promise<void> {
    const { raw, keys, values } = this.#locks;
    await raw.compareAndSwap(keys.encode(this.#name), values.encode(this.#record).value, null, options);
    this.#isUnsure = false;
  }
}

function leftToExpire(error: unknown): void {
  if (!(error instanceof SkerryError)) throw error;
}
