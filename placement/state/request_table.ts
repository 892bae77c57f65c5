import { failedPrecondition, requestExpiredReason, serverIsBusy } from '../../src/model/wire_errors.js';
import { requestRecordBytesMax, requestRecordsMax } from '../limits.js';
import { TypedFailure } from '../typed_failure.js';
import { checkRowFits } from './row_sizes.js';

/** The point in the history of the table at which a request id was issued. It is part of the id. */
export interface RequestOrigin {
  /** The generation of the placement group. A recovery of placement loses all records. */
  readonly generation: number;
  /** The sequence number of the newest record at that time. */
  readonly afterSequence: number;
}

/** What a command carries in order to be applied at most once. It needs adminRequestVersion. */
export interface RequestClaim extends RequestOrigin {
  /** The request id and its user. */
  readonly key: string;
  /** The gRPC path of the call. */
  readonly path: string;
  /** A hash of the arguments. */
  readonly fingerprint: string;
  /** The encoded response in base64, as far as it was known before the command was applied. */
  readonly response: string;
}

export interface RequestRecord extends RequestClaim {
  readonly sequence: number;
  /** The result of the command. */
  readonly result: number;
}

/**
 * The results of the latest administrative changes (services/changes.ts).
 *
 * Records are numbered consecutively and evicted in that order. The record of an id can only have a number
 * above the id's `afterSequence`. While all of those records remain, a missing record therefore proves that
 * the request was not applied. Otherwise, the id is rejected, so safety does not depend on the table's size.
 */
export class RequestTable {
  readonly #bySequence = new Map<number, RequestRecord>();
  readonly #byKey = new Map<string, RequestRecord>();
  #lastSequence = 0;
  #responseBytes = 0;

  get lastSequence(): number {
    return this.#lastSequence;
  }

  get(sequence: number): RequestRecord | undefined {
    return this.#bySequence.get(sequence);
  }

  withKey(key: string): RequestRecord | undefined {
    return this.#byKey.get(key);
  }

  /** Whether the table has every record that was added since an id was issued. */
  isCompleteSince(origin: RequestOrigin, generation: number): boolean {
    const added = this.#lastSequence - origin.afterSequence;
    return origin.generation === generation && added >= 0 && added <= this.#bySequence.size;
  }

  /**
   * Runs a command and records its result for all of its requests, or for none. Adds the sequence numbers of the
   * changed rows to `changed`.
   * @throws TypedFailure if a request may have been applied before, or if the command is rejected
   */
  applyOnce(claims: readonly RequestClaim[], generation: number, changed: Set<number>, execute: () => number): number {
    for (const claim of claims) {
      // The caller's next attempt finds the record.
      if (this.#byKey.has(claim.key)) throw new TypedFailure(serverIsBusy('placement.request_id', 0));
      if (!this.isCompleteSince(claim, generation)) rejectExpiredRequest();
      // Only a rejection of an earlier release is that long, and its result is 0.
      checkRowFits({ ...claim, sequence: this.#lastSequence + 1, result: 0 });
    }
    const result = execute();
    for (const claim of claims) {
      this.put({ ...claim, sequence: this.#lastSequence + 1, result });
      changed.add(this.#lastSequence);
    }
    for (const oldest of this.#bySequence.values()) {
      const fits = this.#bySequence.size <= requestRecordsMax && this.#responseBytes <= requestRecordBytesMax;
      // The newest row always remains, because it stores the counter.
      if (fits || oldest.sequence === this.#lastSequence) break;
      this.#bySequence.delete(oldest.sequence);
      this.#byKey.delete(oldest.key);
      this.#responseBytes -= oldest.response.length;
      changed.add(oldest.sequence);
    }
    return result;
  }

  /** Loads a row. Rows are loaded in the order of their sequence numbers. */
  put(record: RequestRecord): void {
    this.#bySequence.set(record.sequence, record);
    this.#byKey.set(record.key, record);
    this.#responseBytes += record.response.length;
    this.#lastSequence = record.sequence;
  }
}

export function rejectExpiredRequest(): never {
  const message =
    'placement no longer knows whether a request with this id was applied, and has not applied this attempt: ' +
    'check the result, and repeat the request with a new id if necessary';
  throw new TypedFailure(failedPrecondition(requestExpiredReason, message));
}
