import { backoffMs } from '../../../base/backoff.js';
import { randomInt, sleep } from '../../../base/runtime.js';
import { validateValue } from '../../core/arguments.js';
import type { ClientMutation } from '../../core/mutations.js';
import { SkerryError } from '../../errors.js';
import { codecs } from '../../kv/codecs.js';
import { ValueCodec } from '../../kv/value_codec.js';
import { releaseTimeoutMs, retryDelays } from '../../limits.js';
import { Lease, type LeaseHost } from './lease.js';

export const lockRecords: ValueCodec = new ValueCodec(codecs.json, null);

/** The client that asks for a lock, the lock's encoded key, and its description in messages. */
export interface LockTarget {
  readonly host: LeaseHost;
  readonly key: Buffer;
  readonly title: string;
}

export interface Acquisition {
  readonly revision: number;
  readonly lease: Lease;
}

/** One call that is trying to acquire a lock. */
export class Candidate {
  /** A random id, which identifies the call in the lock's entry. */
  readonly owner: string;
  readonly ttlMs: number;
  readonly waits: boolean;
  /** Stops listening to the caller's signal. */
  detach: (() => void) | null = null;
  /** Called as soon as the call has its outcome. */
  onEnd: (() => void) | null = null;
  readonly #target: LockTarget;
  readonly #record: { readonly tag: number; readonly value: Buffer };
  readonly #outcome = Promise.withResolvers<Acquisition | null>();
  #hasEnded = false;
  /** True if a write with an unknown outcome may have acquired the lock. */
  #isUndetermined = false;

  /** @throws SkerryError INVALID_ARGUMENT */
  constructor(target: LockTarget, ttlMs: number, waits: boolean, value: unknown) {
    const digits = Array.from({ length: 4 }, () =>
      randomInt(target.host.runtime, 2 ** 24, 2 ** 25 - 1)
        .toString(16)
        .slice(1),
    );
    this.owner = digits.join('');
    this.ttlMs = ttlMs;
    this.waits = waits;
    this.#target = target;
    const record = lockRecords.encode({ owner: this.owner, value });
    this.#record = { tag: record.tag, value: validateValue(record.value) };
  }

  /** It is null if the lock is unavailable and the call does not wait. */
  get outcome(): Promise<Acquisition | null> {
    return this.#outcome.promise;
  }

  get hasEnded(): boolean {
    return this.#hasEnded;
  }

  /** Only the first outcome of a call counts. */
  resolve(acquisition: Acquisition | null): void {
    this.#outcome.resolve(acquisition);
    this.#end();
  }

  reject(error: unknown): void {
    this.#outcome.reject(error);
    this.#end();
  }

  #end(): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.detach?.();
    this.onEnd?.();
  }

  /**
   * Writes the lock if it has this revision, which is 0 for a free lock, together with `more` mutations. Returns
   * the new revision, or null if the lock has another. Call undo() after an error.
   * @throws SkerryError
   */
  async write(revision: number, more: readonly ClientMutation[] = []): Promise<Acquisition | null> {
    const { host, key, title } = this.#target;
    const lease = new Lease(host, this.ttlMs, title, 'one entry');
    const finish = lease.begin([key]);
    const set = { type: 'set', key, ...this.#record, expireInMs: this.ttlMs } as const;
    const request = { checks: [{ key, revision }], mutations: [set, ...more] };
    let written: number | null = null;
    try {
      this.#isUndetermined = true;
      // Replacing a holder is also its release, which an overloaded client must not refuse.
      const response = await (revision === 0
        ? host.client.write(request)
        : host.client.release(request, { timeoutMs: releaseTimeoutMs }));
      this.#isUndetermined = false;
      if (response.ok) written = response.revision;
    } finally {
      finish(written);
      if (written === null) lease.abandon();
    }
    return written === null ? null : { revision: written, lease };
  }

  /** Gives the lock to the caller, or releases it if the call has ended meanwhile. */
  grant(acquisition: Acquisition): void {
    if (this.#hasEnded) void acquisition.lease.release();
    else this.resolve(acquisition);
  }

  /**
   * Releases a lock that a failed write may have acquired, or the call would wait for its own lock to expire. Once
   * the call has ended, a failure leaves the lock to expire. The promise never rejects.
   */
  async undo(): Promise<void> {
    const { host, key } = this.#target;
    for (let failures = 0; this.#isUndetermined; failures++) {
      try {
        await host.client.track(host.client.compareAndSwap(key, this.#record.value, null));
        this.#isUndetermined = false;
      } catch (error) {
        if (!mayRetry(error)) this.reject(error);
        if (this.#hasEnded) return;
        await backOff(host, failures);
      }
    }
  }
}

export function mayRetry(error: unknown): boolean {
  return error instanceof SkerryError && (error.retryable || error.code === 'UNDETERMINED');
}

export function backOff({ runtime }: LeaseHost, failures: number): Promise<void> {
  return sleep(runtime, backoffMs(failures, retryDelays, runtime.random()));
}
