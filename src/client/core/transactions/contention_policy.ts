import { BoundedMap } from '../../../base/bounded_map.js';
import type { Footprint } from '../../../model/footprint.js';
import type { Runtime } from '../../../base/runtime.js';
import type { DecodedRow } from '../../../net/wire/row_codec.js';
import * as limits from '../../limits.js';
import type { LocalQueue } from './local_queue.js';
import { CountedRange } from './range_reads.js';
import type { TransactionAttempt } from './raw_transaction.js';
import type { BufferedMutation } from './write_buffer.js';

interface HandedOverRow {
  readonly key: Buffer;
  readonly row: DecodedRow;
}

/**
 * What a client remembers of earlier conflicts, so that contended transactions need fewer attempts and round
 * trips:
 *
 * - Keys for which another client has competed are reserved before they are read.
 * - A row that a transaction has committed is handed to the next one in the local queue.
 * - A second attempt reuses the counts of the first.
 *
 * All three are guesses that the commit validates, so the runner is correct without a policy.
 */
export class ContentionPolicy {
  readonly #runtime: Runtime;
  readonly #local: LocalQueue;
  /** The time until which each key counts as contended. */
  readonly #contended = new BoundedMap<string, number>(limits.contendedKeysMax);
  readonly #handedOver = new Map<string, HandedOverRow>();
  /** No attempt reuses counts before this time, because one has recently been out of date. */
  #reuseCountsFromMs = -Infinity;

  constructor(runtime: Runtime, local: LocalQueue) {
    this.#runtime = runtime;
    this.#local = local;
  }

  isContended({ reads }: Footprint): boolean {
    if (this.#contended.size === 0) return false;
    const nowMs = this.#runtime.nowMs();
    for (const name of reads) if ((this.#contended.get(name) ?? 0) > nowMs) return true;
    return false;
  }

  /** The longer the failed attempt, the longer its keys stay marked. This bounds the share of wasted work. */
  markContended({ reads, writes }: Footprint, attemptMs: number): void {
    const forMs = Math.min(
      Math.max(limits.contendedKeyMs, limits.contendedKeyFactor * attemptMs),
      limits.contendedKeyMsMax,
    );
    const untilMs = this.#runtime.nowMs() + forMs;
    for (const name of [...reads].filter((one) => writes.has(one)).slice(0, limits.prefetchedKeysMax)) {
      this.#contended.set(name, untilMs);
    }
  }

  /** Keeps the written rows that a waiting transaction will read. Returns whether there are any. */
  handOver({ reads }: TransactionAttempt, mutations: readonly BufferedMutation[], revision: number): boolean {
    const before = this.#handedOver.size;
    if (mutations.length > limits.prefetchedKeysMax || before >= limits.contendedKeysMax) return false;
    for (const mutation of mutations) {
      if (mutation.kind !== 'set') continue;
      const { key, value, tag = 0, expireInMs, expiresAtMs = 0, keepExpiry } = mutation;
      const name = reads.toMapKey(key);
      const read = reads.keys.get(name);
      // Only the store knows the resulting expiry.
      const mayExpire =
        Boolean(expireInMs) || expiresAtMs > 0 || (keepExpiry === true && Boolean(read?.row?.expiresAtMs));
      if (mayExpire || read === undefined || this.#local.readers(name) < 2) continue;
      this.#handedOver.set(name, { key, row: { value: Buffer.from(value), tag, revision, expiresAtMs } });
    }
    return this.#handedOver.size > before;
  }

  /** Returns a row that was handed over, and forgets it. */
  takeRow(name: string): HandedOverRow | undefined {
    const known = this.#handedOver.get(name);
    this.#handedOver.delete(name);
    return known;
  }

  /** Forgets the rows for which no transaction waits any more, after one has left the local queue. */
  dropUnwantedRows({ reads }: Footprint): void {
    if (this.#handedOver.size === 0) return;
    for (const name of reads) if (this.#local.readers(name) === 0) this.#handedOver.delete(name);
  }

  /**
   * Returns the counts that the next attempt need not repeat. The commit counts again in any case, and others
   * wait for every round trip of a transaction that has a claim. A transaction that writes nothing is
   * excluded, because with fresh reads it may need no validation.
   */
  findReusableCounts(transaction: TransactionAttempt): CountedRange[] {
    const counts = transaction.reads.ranges.filter((range) => range instanceof CountedRange);
    if (counts.length === 0 || counts.length > limits.reusedCountsMax) return [];
    return transaction.footprint(false).writes.size === 0 ? [] : counts.filter(({ hasChanged }) => !hasChanged);
  }

  mayReuseCounts(nowMs: number): boolean {
    return nowMs >= this.#reuseCountsFromMs;
  }

  /** Records that a reused count was out of date. */
  pauseCountReuse(): void {
    this.#reuseCountsFromMs = this.#runtime.nowMs() + limits.countReusePauseMs;
  }
}
