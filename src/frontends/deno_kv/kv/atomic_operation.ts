import type { Enqueue } from '../../../gen/skerry/deno/v1/kv_connect.js';
import type { DenoWrite, DenoWriteResult } from '../data/atomic_write.js';
import type { DenoMutation } from '../data/mutations.js';
import { DenoKvError, parseVersionstamp, versionstampText } from '../data/values.js';
import { backoffsDefault } from '../limits.js';
import { encodeKey, type KvKey } from './key_codec.js';
import type {
  AtomicCheck,
  KvCommitError,
  KvCommitResult,
  KvEnqueueOptions,
  KvMutation,
  KvSetOptions,
} from './types.js';
import { encodeValue, KvU64, serializeValue } from './value_codec.js';
import { toMs } from '../../../client/core/time_values.js';

/** Collects checks, mutations and queue messages, which commit() applies atomically. */
export class AtomicOperation {
  readonly #write: (write: DenoWrite) => Promise<DenoWriteResult>;
  readonly #checks: { readonly key: Buffer; readonly revision: number }[] = [];
  readonly #mutations: DenoMutation[] = [];
  readonly #messages: Enqueue[] = [];

  /** Use Kv.atomic(). The expiries and deadlines that `write` receives count from the commit. */
  constructor(write: (write: DenoWrite) => Promise<DenoWriteResult>) {
    this.#write = write;
  }

  /** Makes the commit conditional on these versionstamps. You can pass the entries that get() returned. */
  check(...checks: readonly AtomicCheck[]): this {
    for (const { key, versionstamp } of checks) {
      this.#checks.push({ key: encodeKey(key), revision: parseVersionstamp(versionstamp ?? '') });
    }
    return this;
  }

  mutate(...mutations: readonly KvMutation[]): this {
    for (const mutation of mutations) this.#mutations.push(this.#encodeMutation(mutation));
    return this;
  }

  set(key: KvKey, value: unknown, { expireIn }: KvSetOptions = {}): this {
    return this.mutate({ type: 'set', key, value, expireIn });
  }

  delete(key: KvKey): this {
    return this.mutate({ type: 'delete', key });
  }

  /** Adds to a KvU64, modulo 2^64. A missing entry counts as 0. */
  sum(key: KvKey, n: bigint): this {
    return this.mutate({ type: 'sum', key, value: new KvU64(n) });
  }

  min(key: KvKey, n: bigint): this {
    return this.mutate({ type: 'min', key, value: new KvU64(n) });
  }

  max(key: KvKey, n: bigint): this {
    return this.mutate({ type: 'max', key, value: new KvU64(n) });
  }

  enqueue(value: unknown, options: KvEnqueueOptions = {}): this {
    const delay = toMs(options.delay ?? 0, 'delay');
    const { keysIfUndelivered = [], backoffSchedule = backoffsDefault } = options;
    if (!(delay >= 0)) throw new DenoKvError('delay must be a non-negative number of milliseconds');
    this.#messages.push({
      payload: serializeValue(value),
      deadlineMs: delay,
      keysIfUndelivered: keysIfUndelivered.map(encodeKey),
      backoffSchedule: Array.from(backoffSchedule, (backoff) => toMs(backoff, 'backoffSchedule')),
    });
    return this;
  }

  /**
   * Commits the operation. `ok` is false if a check failed.
   * @throws DenoKvError if the operation is invalid
   * @throws SkerryError UNDETERMINED if the outcome is unknown
   */
  async commit(): Promise<KvCommitResult | KvCommitError> {
    const result = await this.#write({ checks: this.#checks, mutations: this.#mutations, messages: this.#messages });
    return result.ok ? { ok: true, versionstamp: versionstampText(result.revision) } : { ok: false };
  }

  #encodeMutation(mutation: KvMutation): DenoMutation {
    const key = encodeKey(mutation.key);
    switch (mutation.type) {
      case 'set': {
        const expireIn = mutation.expireIn === undefined ? undefined : toMs(mutation.expireIn, 'expireIn');
        if (expireIn !== undefined && !(expireIn > 0))
          throw new DenoKvError('expireIn must be a positive number of milliseconds');
        const expiresAtMs = expireIn === undefined ? 0 : Math.ceil(expireIn);
        return { type: 'set', key, value: encodeValue(mutation.value), expiresAtMs };
      }
      case 'delete':
        return { type: 'delete', key };
      case 'sum':
        return { type: 'sum', key, value: encodeValue(mutation.value), bounds: null };
      case 'min':
      case 'max':
        return { type: mutation.type, key, value: encodeValue(mutation.value) };
      default:
        throw new DenoKvError('the type of a mutation must be set, delete, sum, min or max');
    }
  }
}
