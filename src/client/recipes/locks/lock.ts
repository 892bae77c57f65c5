import { must } from '../../../base/assert.js';
import { toMapKey } from '../../../model/encoded_key.js';
import { revisionText } from '../../../net/wire/row_codec.js';
import { onAbort, Signals } from '../../core/abort_signals.js';
import {
  checkOptionNames,
  noOptions,
  validateSignal,
  validateTimeoutMs,
  type OperationOptions,
} from '../../core/arguments.js';
import { abortedError, SkerryError } from '../../errors.js';
import { type Held, toLockCheck } from '../../kv/atomic.js';
import type { Revision, Scope } from '../../kv/entry.js';
import { KeyCodec, type Key } from '../../kv/key_codec.js';
import { lockTtlMsDefault } from '../../limits.js';
import { Candidate } from './candidate.js';
import { Lease, type OpenLeases, renewEntry, type Handover, validateTtl } from './lease.js';
import { LockQueue } from './lock_queue.js';
import { LockWaiters } from './lock_waiters.js';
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
  readonly #handover: Handover | undefined;

  constructor(name: Key, token: Revision, lease: Lease, handover?: Handover) {
    this.#handover = handover;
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
    return this.#lease.releaseTo(this.#handover);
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

const wholeLocks = KeyCodec.whole.locks;
const signals = new Signals<Candidate>((candidate, reason) => candidate.reject(abortedError(reason)));
/** For each client, the locks that its calls are asking for. */
const contended = new WeakMap<OpenLeases, Map<string, LockWaiters>>();

/**
 * Acquires a lock. Resolves with null if the lock is unavailable and the caller does not wait.
 *
 * A lock is an entry that is written only if it does not exist, or by its holder's release. Its revision is the
 * fencing token. A caller that finds the lock held joins its wait queue (lock_waiters.ts).
 *
 * @throws SkerryError DEADLINE_EXCEEDED, ABORTED, INVALID_ARGUMENT, CLIENT_OVERLOADED (the queue is full). In
 * each case the lock is not held, or expires within its TTL.
 */
export async function takeLock(scope: Scope, name: Key, options: LockOptions = noOptions): Promise<Lock | null> {
  checkOptionNames(options, lockOptionNames);
  const { ttl = lockTtlMsDefault, value, wait = true, timeoutMs } = options;
  const signal = validateSignal(options.signal);
  const target = { host: scope, key: scope.keys.locks.encode(name), title: `the lock ${String(name)}` };
  const candidate = new Candidate(target, validateTtl(ttl), wait, value);
  const queueKeys = scope.keys.waitQueue(name);
  // Reject a name that is too long for the wait queue now, not only when the lock is contended.
  const queueKey = queueKeys.encode(candidate.owner);
  // Views can give one lock several queues.
  const id = toMapKey(target.key) + queueKey.toString('latin1', 0, queueKey.length - candidate.owner.length - 1);
  const limitMs = timeoutMs === undefined ? (wait ? null : scope.timeoutMs) : validateTimeoutMs(timeoutMs);
  if (signal?.aborted === true) throw abortedError(signal.reason);
  if (signal !== undefined) signals.register(candidate, signal);
  const timer = limitMs === null ? null : scope.runtime.after(limitMs, () => candidate.reject(lockTimeoutError(name)));
  const all = contended.getOrInsertComputed(scope.leases, () => new Map());
  const create = (): LockWaiters =>
    new LockWaiters(target, new LockQueue(scope.client, queueKeys), () => all.delete(id));
  all.getOrInsertComputed(id, create).add(candidate);
  try {
    const acquisition = await candidate.outcome;
    if (acquisition === null) return null;
    const handover: Handover = (revision) => all.get(id)?.handOver(revision) ?? null;
    return new Lock(wholeLocks.decode(target.key), revisionText(acquisition.revision), acquisition.lease, handover);
  } finally {
    timer?.cancel();
  }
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
