import { crc32 } from 'node:zlib';
import { reservedKeysMax, retryHoldMsMax, retryHoldWaitMsMax } from '../../../base/limits.js';
import { toMapKey } from '../../../model/encoded_key.js';
import type { Footprint } from '../../../model/footprint.js';
import type { Check } from '../../../net/wire/kv_codec.js';
import { SkerryError } from '../../errors.js';
import type { BatchContext } from '../router/batch.js';
import type { ContentionPolicy } from './contention_policy.js';
import { reportLoss } from './reservation.js';
import type { TransactionPort } from './steps.js';

/** A write that depends on revisions which its caller has read. The caller retries it, if anything does. */
export interface CheckedWrite<Result> {
  /** Tells apart the callers that share a client, such as Redis connections. Default: the client itself. */
  readonly writer?: string;
  /** Set if the writer's retry may reach another client. All clients must know the writer by this number. */
  readonly writerId?: number;
  readonly checks: readonly Check[];
  /** Returns the indexes of the checks that have failed. */
  readonly listFailed: (result: Result) => readonly number[];
}

/**
 * Reports failed checks to the shard leaders, which decide about retry holds (docs/internals/waiting.md).
 * No single leader sees the whole failure of a two-phase commit, or a check that a frontend verifies in a
 * transaction.
 */
export class CheckedWrites {
  readonly #port: TransactionPort;
  readonly #policy: ContentionPolicy | null;
  /** When the hold of each writer ends at the latest, in ascending order. */
  readonly #heldUntilMs = new Map<string, number>();

  constructor(port: TransactionPort, policy: ContentionPolicy | null) {
    this.#port = port;
    this.#policy = policy;
  }

  hasHold(writer: string): boolean {
    for (const [holder, untilMs] of this.#heldUntilMs) {
      if (untilMs > this.#port.runtime.nowMs()) break;
      this.#heldUntilMs.delete(holder);
    }
    return this.#heldUntilMs.has(writer);
  }

  /**
   * Calls `attempt` once and synchronously, with the `writer` for its commands. If the writer may have a
   * hold, the attempt must not queue behind other writers in this client, because they wait for that hold.
   */
  async run<Result>(
    { writer = '', writerId, checks, listFailed }: CheckedWrite<Result>,
    { deadlineMs, signal }: BatchContext,
    attempt: (writerId: number, mayHaveHold: boolean) => Promise<Result>,
  ): Promise<Result> {
    const { runtime, sessionId } = this.#port;
    const id = writerId ?? (writer === '' ? sessionId : crc32(`${sessionId} ${writer}`));
    // Another gateway may have obtained the hold.
    const mayHaveHold =
      this.hasHold(writer) || (writerId !== undefined && this.#policy?.isContended(this.#toFootprint(checks)) === true);
    const result = await attempt(id, mayHaveHold);
    this.#heldUntilMs.delete(writer);
    const failed = listFailed(result);
    // Reading again does not help a write that requires the absence of a key.
    if (failed.length === 0 || failed.some((at) => checks[at]?.revision === 0)) return result;

    const footprint = this.#toFootprint(checks);
    const revision = checks.reduce((highest, check) => Math.max(highest, check.revision), 0);
    const wait = { deadlineMs: Math.min(deadlineMs, runtime.nowMs() + 2 * retryHoldWaitMsMax), signal };
    try {
      const isHeld = await reportLoss(this.#port, footprint, { writer: id, revision }, wait);
      if (isHeld && !this.hasHold(writer)) this.#heldUntilMs.set(writer, runtime.nowMs() + retryHoldMsMax);
    } catch (error) {
      // The outcome of the write is known, so a failed report is not the caller's error.
      if (!(error instanceof SkerryError)) throw error;
    }
    // This client's transactions must reserve the keys, or they would commit under the client's own hold.
    this.#policy?.markContended(footprint, 0);
    return result;
  }

  #toFootprint(checks: readonly Check[]): Footprint {
    const existing = checks.filter(({ revision }) => revision !== 0).slice(0, reservedKeysMax);
    const names = new Set(existing.map(({ key }) => toMapKey(this.#port.encodedKey(key))));
    return { reads: names, ranges: [], writes: names };
  }
}
