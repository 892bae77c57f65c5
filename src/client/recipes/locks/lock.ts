import { must } from '../../../base/assert.js';
import { backoffMs } from '../../../base/backoff.js';
import { pause, randomInt } from '../../../base/runtime.js';
import { onAbort, Signals } from '../../core/abort_signals.js';
import { checkOptionNames, noOptions, validateTimeoutMs, type OperationOptions } from '../../core/arguments.js';
import { outsideCallbacks } from '../../core/nested_writes.js';
import { abortedError, SkerryError } from '../../errors.js';
import { Atomic, type Held, toLockCheck } from '../../kv/atomic.js';
import { codecs } from '../../kv/codecs.js';
import { noEntry, type Revision, type Scope } from '../../kv/entry.js';
import { copyKey, KeyCodec, type Key } from '../../kv/key_codec.js';
import { ValueCodec } from '../../kv/value_codec.js';
import { lockWaitersMax, lockTtlMsDefault, retryDelays } from '../../limits.js';
import { Lease, renewEntry, validateTtl } from './lease.js';
import type { Duration } from '../../core/time_values.js';
import { makeInterruptible } from '../../core/call_abort.js';

/** The stored value of a lock. */
export interface LockRecord {
  /** A random id of the call that acquired the lock. */
  readonly owner: string;
  readonly value?: unknown;
}

export interface TermOptions extends Pick<OperationOptions, 'signal'> {
  /** The time in milliseconds after which the lock expires if its holder crashes. Default: 15,000. */
  readonly ttl?: Duration | undefined;
  /** A JSON value that other clients can read through Kv.locks. */
  readonly value?: unknown;
}

export interface LockOptions extends TermOptions {
  /** If false, the call resolves with null instead of waiting for a lock that is held. */
  readonly wait?: boolean | undefined;
  /** How long to wait for the lock, in milliseconds. By default, the call waits indefinitely. */
  readonly timeoutMs?: Duration | undefined;
}

const lockOptionNames: ReadonlySet<string> = new Set(['ttl', 'value', 'wait', 'timeoutMs', 'signal']);

/**
 * An acquired lock. It is renewed in the background until it is released or lost. `token` is its fencing
 * token.
 */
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
   * Aborted when the lock is released or lost, before another client can acquire it. After a pause of this
   * process, `signal.aborted` is correct immediately, but listeners may be called slightly later.
   */
  get signal(): AbortSignal {
    return this.#lease.signal;
  }

  /** @internal For the gateway, which holds locks on behalf of its callers. */
  get lease(): Lease {
    return this.#lease;
  }

  /** Releases the lock. If no store confirms the release, the call still resolves and the lock expires. */
  release(): Promise<void> {
    return this.#lease.release();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}

/** A leadership term. This process is the only leader until the signal fires. */
export interface Term extends Held, AsyncDisposable {
  /** Aborted when the term ends. It behaves like the signal of a lock. */
  readonly signal: AbortSignal;
  /** Gives up leadership. This process may be elected again when it requests the next term. */
  resign(): Promise<void>;
}

export const lockRecords: ValueCodec = new ValueCodec(codecs.json, null);
const wholeLocks = KeyCodec.whole.locks;
const signals = new Signals<Candidate>((candidate, reason) => candidate.stop(abortedError(reason)));

/**
 * Acquires a lock. Resolves with null if the lock is unavailable and the caller does not wait.
 *
 * A lock is an entry that is created only if it does not exist, and its revision is the fencing token. A
 * caller that finds the lock held joins the wait queue by writing an entry of its own. The queue is ordered
 * by revision. Each waiter watches its predecessor, and the first one watches the lock itself, so a release
 * wakes only one waiter and the order is FIFO. A new caller checks the queue before it tries the lock, so it
 * can overtake a waiter at most once. A crashed waiter blocks those behind it until its entry expires.
 *
 * @throws SkerryError DEADLINE_EXCEEDED, ABORTED, INVALID_ARGUMENT, CLIENT_OVERLOADED (the queue is full). In
 * each case the lock is not held, or expires within its TTL.
 */
export async function takeLock(scope: Scope, name: Key, options: LockOptions = noOptions): Promise<Lock | null> {
  checkOptionNames(options, lockOptionNames);
  const { ttl = lockTtlMsDefault, value, wait = true, signal, timeoutMs } = options;
  const candidate = new Candidate(scope, name, validateTtl(ttl), value);
  const waitTimeoutMs = timeoutMs === undefined && !wait ? scope.timeoutMs : timeoutMs;
  const timer =
    waitTimeoutMs === undefined
      ? null
      : scope.runtime.after(validateTimeoutMs(waitTimeoutMs), () => candidate.stop(lockTimeoutError(name)));
  if (signal?.aborted === true) candidate.stop(abortedError(signal.reason));
  else if (signal !== undefined) signals.register(candidate, signal);
  const run = async (): Promise<Lock | null> => {
    try {
      return await candidate.run(wait);
    } finally {
      timer?.cancel();
      candidate.leave();
    }
  };
  return scope.client.track(outsideCallbacks(run));
}

/**
 * Takes over the renewal of a lock from a process that will not release it. Resolves with null if the lock no
 * longer has this token.
 */
export async function resumeLock(
  scope: Scope,
  { name, token }: Held,
  { ttl = lockTtlMsDefault, ...options }: Pick<TermOptions, 'ttl'> & OperationOptions,
): Promise<Lock | null> {
  const check = toLockCheck({ name, token });
  const lease = new Lease(scope, validateTtl(ttl), `the lock ${String(name)}`, 'one entry');
  const finish = lease.begin([check.key]);
  let isHeld = false;
  try {
    isHeld = await renewEntry(scope.client, check, lease.ttl, options);
  } finally {
    finish(isHeld ? check.revision : null);
    if (!isHeld) lease.abandon();
  }
  return isHeld ? new Lock(name, token, lease) : null;
}

/** Campaigns repeatedly, and yields each term that it wins. */
export function terms(scope: Scope, name: Key, options: TermOptions = {}): AsyncGenerator<Term, void, undefined> {
  return makeInterruptible(options, (signal) => campaign(scope, name, { ...options, signal }));
}

async function* campaign(scope: Scope, name: Key, options: TermOptions): AsyncGenerator<Term, void, undefined> {
  for (;;) {
    const lock = must(await takeLock(scope, name, options), 'a lock after waiting for it');
    // Only the first release() waits for the deletion.
    let released: Promise<void> | undefined;
    const resign = (): Promise<void> => (released ??= lock.release());
    const detach = onAbort(options.signal, () => void resign());
    try {
      yield {
        name: lock.name,
        token: lock.token,
        get signal() {
          return lock.signal;
        },
        resign,
        [Symbol.asyncDispose]: resign,
      };
    } finally {
      detach();
      await resign();
    }
  }
}

function lockTimeoutError(name: Key): SkerryError {
  const message = `the lock ${String(name)} could not be acquired in time`;
  return new SkerryError('DEADLINE_EXCEEDED', message, { retryable: true });
}

/** An entry in a lock's wait queue. */
interface QueuePosition {
  readonly key: Buffer;
  readonly revision: number;
}

/** One call that is trying to acquire the lock. */
class Candidate {
  /** Stops listening to the caller's signal. */
  detach: (() => void) | null = null;
  readonly #name: Key;
  readonly #locks: Scope;
  readonly #waitQueue: Scope;
  readonly #ttlMs: number;
  readonly #title: string;
  readonly #record: LockRecord;
  readonly #abortController = new AbortController();
  /** The lease on this call's wait queue entry, or null if it is not queued. */
  #position: Lease | null = null;
  /** The watch that this call is waiting on. It is closed if the queue entry is lost. */
  #watch: AsyncIterator<unknown> | null = null;
  /** True if a write with an unknown outcome may have acquired the lock. */
  #isUndetermined = false;

  constructor(scope: Scope, name: Key, ttlMs: number, value: unknown) {
    const { keys, runtime } = scope;
    const digits = Array.from({ length: 4 }, () =>
      randomInt(runtime, 2 ** 24, 2 ** 25 - 1)
        .toString(16)
        .slice(1),
    );
    this.#name = copyKey(name);
    this.#locks = { ...scope, keys: keys.locks, values: lockRecords };
    this.#waitQueue = { ...scope, keys: keys.waitQueue(name), values: lockRecords };
    this.#ttlMs = ttlMs;
    this.#title = `the lock ${String(name)}`;
    this.#record = { owner: digits.join(''), value };
    // Reject a name that is too long for the wait queue now, not only when the lock is contended.
    this.#waitQueue.keys.encode(this.#record.owner);
  }

  stop(reason: unknown): void {
    this.#abortController.abort(reason);
  }

  async run(wait: boolean): Promise<Lock | null> {
    const { runtime } = this.#locks;
    for (let failures = 0; ;) {
      try {
        // Without the undo, this call would wait for its own lock to expire.
        if (this.#isUndetermined) await this.#undo({ signal: this.#abortController.signal });
        const predecessor = await this.#findPredecessor();
        if (this.#position !== null) await this.#wait(predecessor);
        const lock = predecessor === null ? await this.#create() : null;
        if (lock !== null || !wait) return lock;
        if (this.#position === null) await this.#join();
        failures = 0;
      } catch (error) {
        this.#abortController.signal.throwIfAborted();
        if (!(error instanceof SkerryError && (error.retryable || error.code === 'UNDETERMINED'))) throw error;
        await pause(runtime, backoffMs(failures++, retryDelays, runtime.random()), this.#abortController.signal);
      }
    }
  }

  /** Removes this call's queue entry, and any lock that it may have acquired unknowingly, in the background. */
  leave(): void {
    this.detach?.();
    void this.#position?.release();
    if (this.#isUndetermined) this.#locks.client.track(this.#undo()).catch(leftToExpire);
  }

  /** Returns this call's predecessor, or the last waiter if it is not queued, or null if there is none. */
  async #findPredecessor(): Promise<QueuePosition | null> {
    const { client, keys } = this.#waitQueue;
    const own = keys.encode(this.#record.owner);
    const waitQueue: QueuePosition[] = [];
    const waiters = client.scan({ ...keys.encodeRange({}), keysOnly: true, signal: this.#abortController.signal });
    for await (const { key, revision } of waiters) waitQueue.push({ key, revision });
    waitQueue.sort((a, b) => a.revision - b.revision || a.key.compare(b.key));
    const at = waitQueue.findIndex(({ key }) => key.equals(own));
    if (at === -1 && waitQueue.length >= lockWaitersMax) {
      const message = `${waitQueue.length} calls are already waiting for ${this.#title}`;
      // The error is retryable for the caller, but this call stops.
      this.stop(new SkerryError('CLIENT_OVERLOADED', message, { retryable: true, details: { limit: 'lockLineMax' } }));
      this.#abortController.signal.throwIfAborted();
    }
    return waitQueue[(at === -1 ? waitQueue.length : at) - 1] ?? null;
  }

  async #join(): Promise<void> {
    const lease = new Lease(this.#waitQueue, this.#ttlMs, `the wait queue entry for ${this.#title}`, 'one entry');
    lease.signal.addEventListener('abort', () => {
      this.#position = null;
      void this.#watch?.return?.();
    });
    this.#position = lease;
    const { owner } = this.#record;
    try {
      await new Atomic(this.#waitQueue)
        .set(owner, this.#record, { lease })
        .commit({ signal: this.#abortController.signal });
    } catch (error) {
      void lease.release();
      // The entry may have been written anyway, and would block other waiters until it expires.
      const { client, keys } = this.#waitQueue;
      client.track(client.delete(keys.encode(owner))).catch(leftToExpire);
      throw error;
    }
  }

  /**
   * Resolves when the predecessor has left, when the lock is free, or when this call's queue entry is lost.
   * In the last case, the call rejoins at the end of the queue.
   */
  async #wait(predecessor: QueuePosition | null): Promise<void> {
    const { client, keys } = this.#locks;
    const [key, sinceRevision] =
      predecessor === null ? [keys.encode(this.#name)] : [predecessor.key, predecessor.revision];
    const watch = client.watch(key, { signal: this.#abortController.signal, sinceRevision });
    this.#watch = watch;
    for await (const changes of watch) if (predecessor !== null || changes.some(({ type }) => type !== 'set')) return;
  }

  async #create(): Promise<Lock | null> {
    const lease = new Lease(this.#locks, this.#ttlMs, this.#title, 'one entry');
    const name = this.#name;
    try {
      this.#isUndetermined = true;
      const write = new Atomic(this.#locks).check(noEntry(name)).set(name, this.#record, { lease });
      const result = await write.commit({ signal: this.#abortController.signal });
      this.#isUndetermined = false;
      if (result.ok) return new Lock(wholeLocks.decode(this.#locks.keys.encode(name)), result.revision, lease);
    } catch (error) {
      void lease.release();
      throw error;
    }
    void lease.release();
    return null;
  }

  /** Releases a lock that this call may have acquired. The owner id in the record identifies it. */
  async #undo(options: OperationOptions = noOptions): Promise<void> {
    const { client, keys, values } = this.#locks;
    await client.compareAndSwap(keys.encode(this.#name), values.encode(this.#record).value, null, options);
    this.#isUndetermined = false;
  }
}

function leftToExpire(error: unknown): void {
  if (!(error instanceof SkerryError)) throw error;
}
