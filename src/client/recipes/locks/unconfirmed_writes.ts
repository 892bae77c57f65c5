import { createHash } from 'node:crypto';
import { toMapKey } from '../../../model/encoded_key.js';
import { counterTag } from '../../../net/wire/kv_codec.js';
import type { DecodedRow } from '../../../net/wire/row_codec.js';
import type { ValueLike } from '../../core/arguments.js';
import type { ClientMutation } from '../../core/mutations.js';
import { leaseUnconfirmedWritesMax } from '../../limits.js';

/** The fingerprint of the value that a write may have left at each key. */
export type Fingerprints = ReadonlyMap<string, string>;

/** The result of an increment is unknown, so all counters have one fingerprint. */
const counterFingerprint = 'counter';
/** Stands for the values that exceed the limit, and matches every value. */
const anyFingerprint = 'any';

function toFingerprint(tag: number, value: ValueLike): string {
  return tag === counterTag ? counterFingerprint : `${tag} ${createHash('sha256').update(value).digest('base64')}`;
}

/**
 * Returns what a failed write may have stored. Its error is not consulted: a wrong "not applied" would let an
 * entry expire under a lease that is held, whereas a needless doubt can at worst end the lease.
 */
export function findUnconfirmed(mutations: readonly (ClientMutation & { readonly key: Buffer })[]): Fingerprints {
  const fingerprints = new Map<string, string>();
  for (const mutation of mutations) {
    const name = toMapKey(mutation.key);
    if (mutation.type === 'set') fingerprints.set(name, toFingerprint(mutation.tag ?? 0, mutation.value));
    else if (mutation.type === 'fold') fingerprints.set(name, counterFingerprint);
  }
  return fingerprints;
}

/**
 * The writes of one leased key that ended with an error. If one of them was applied, the entry has a revision
 * that its lease has never seen. A different value proves that another write has replaced the entry. An equal
 * value proves nothing.
 */
export class UnconfirmedWrites {
  /** When the last write of each fingerprint failed, on the monotonic clock. */
  readonly #failedMs = new Map<string, number>();

  get size(): number {
    return this.#failedMs.size;
  }

  add(fingerprint: string, nowMs: number): void {
    this.#failedMs.set(this.size < leaseUnconfirmedWritesMax ? fingerprint : anyFingerprint, nowMs);
  }

  /** A write that was sent at this time has succeeded, and has replaced those that failed before. */
  supersede(sentMs: number): void {
    for (const [fingerprint, failedMs] of this.#failedMs) if (failedMs <= sentMs) this.#failedMs.delete(fingerprint);
  }

  includes({ tag, value, expiresAtMs }: DecodedRow): boolean {
    return expiresAtMs > 0 && (this.#failedMs.has(anyFingerprint) || this.#failedMs.has(toFingerprint(tag, value)));
  }
}
