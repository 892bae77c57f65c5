import { must } from '../../src/base/assert.js';
import { failedPrecondition, requestExpiredReason, serverIsBusy } from '../../src/model/wire_errors.js';
import { requestRecordBytesMax, requestRecordsMax, requestRowBytesMin, requestTableBytesMax } from '../limits.js';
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
  /** The request id and its user (toRequestKey). */
  readonly key: string;
  /** The gRPC path of the call. */
  readonly path: string;
  /** A hash of the arguments. */
  readonly fingerprint: string;
  /** The encoded response in base64, as far as it was known before the command was applied. */
  readonly response: string;
  /** The leader's wall time. This field and the next need requestExpiryVersion. */
  readonly atMs?: number;
  /** The keyspaces whose keys the response may contain. */
  readonly keyspaceIds?: readonly number[];
}

export interface RequestRecord extends RequestClaim {
  readonly sequence: number;
  /** The result of the command. */
  readonly result: number;
  /** Set if the response was removed with its keyspace. The record still keeps a retry from being applied. */
  readonly isErased?: true;
}

/** Ids are scoped to the user, so that one user can neither read nor suppress the request of another. */
export function toRequestKey(requestId: string, user: string): string {
  return `${requestId} ${user}`;
}

function findUser(key: string): string {
  return key.slice(key.indexOf(' ') + 1);
}

/**
 * The results of the latest administrative changes (services/changes.ts).
 *
 * Records are numbered consecutively and removed in that order, when they are older than the retry window
 * (leader/request_expiry.ts). The record of an id can only have a number above the id's `afterSequence`. While all
 * of those records remain, a missing record therefore proves that the request was not applied. Otherwise, the id is
 * rejected, so safety depends on no clock.
 *
 * Each method that changes rows adds their sequence numbers to `changed`.
 */
export class RequestTable {
  readonly #bySequence = new Map<number, RequestRecord>();
  readonly #byKey = new Map<string, RequestRecord>();
  readonly #bytesByUser = new Map<string, number>();
  #lastSequence = 0;
  #responseBytes = 0;
  #bytes = 0;

  get lastSequence(): number {
    return this.#lastSequence;
  }

  get(sequence: number): RequestRecord | undefined {
    return this.#bySequence.get(sequence);
  }

  withKey(key: string): RequestRecord | undefined {
    return this.#byKey.get(key);
  }

  /** Returns the records, oldest first. */
  all(): IterableIterator<RequestRecord> {
    return this.#bySequence.values();
  }

  /** Whether the table has every record that was added since an id was issued. */
  isCompleteSince(origin: RequestOrigin, generation: number): boolean {
    const added = this.#lastSequence - origin.afterSequence;
    return origin.generation === generation && added >= 0 && added <= this.#bySequence.size;
  }

  /** A user may hold no more than is still free, so that one user cannot lock the others out. */
  hasCapacityFor(user: string): boolean {
    return (this.#bytesByUser.get(user) ?? 0) < requestTableBytesMax - this.#bytes;
  }

  /**
   * Runs a command and records its result for all of its requests, or for none.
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
    for (const claim of claims) this.#append(claim, result, changed);
    return result;
  }

  /** Removes the oldest records above the limits, as all members do below requestExpiryVersion. */
  evict(changed: Set<number>): void {
    for (const oldest of this.#bySequence.values()) {
      const fits = this.#bySequence.size <= requestRecordsMax && this.#responseBytes <= requestRecordBytesMax;
      // The newest row always remains, because it stores the counter.
      if (fits || oldest.sequence === this.#lastSequence) break;
      this.#remove(oldest, changed);
    }
  }

  /** Removes the records up to a sequence number. If none would remain, a blank one stores the counter. */
  expire(throughSequence: number, wallMs: number, changed: Set<number>): void {
    if (throughSequence === this.#lastSequence) this.#append({ ...blankClaim, atMs: wallMs }, 0, changed);
    for (const oldest of this.#bySequence.values()) {
      if (oldest.sequence > throughSequence) break;
      this.#remove(oldest, changed);
    }
  }

  /** Erases the responses about dropped keyspaces, in the records after a sequence number. */
  erase(afterSequence: number, isDropped: (keyspaceId: number) => boolean, changed: Set<number>): void {
    const oldest = this.#lastSequence - this.#bySequence.size + 1;
    for (let sequence = Math.max(oldest, afterSequence + 1); sequence <= this.#lastSequence; sequence++) {
      const record = must(this.#bySequence.get(sequence), 'consecutive records');
      if (record.keyspaceIds?.some(isDropped) !== true) continue;
      this.#account(record, -1);
      // The fingerprint would let a reader of the row confirm a guessed key.
      this.put({ ...record, response: '', fingerprint: '', keyspaceIds: [], isErased: true });
      changed.add(sequence);
    }
  }

  /** Loads a row. Rows are loaded in the order of their sequence numbers. */
  put(record: RequestRecord): void {
    this.#bySequence.set(record.sequence, record);
    this.#byKey.set(record.key, record);
    this.#account(record, 1);
    this.#lastSequence = Math.max(this.#lastSequence, record.sequence);
  }

  #append(claim: RequestClaim, result: number, changed: Set<number>): void {
    this.put({ ...claim, sequence: this.#lastSequence + 1, result });
    changed.add(this.#lastSequence);
  }

  #remove(record: RequestRecord, changed: Set<number>): void {
    this.#bySequence.delete(record.sequence);
    this.#byKey.delete(record.key);
    this.#account(record, -1);
    changed.add(record.sequence);
  }

  #account({ key, response }: RequestRecord, sign: 1 | -1): void {
    const bytes = sign * Math.max(requestRowBytesMin, response.length);
    this.#responseBytes += sign * response.length;
    this.#bytes += bytes;
    const user = findUser(key);
    const userBytes = (this.#bytesByUser.get(user) ?? 0) + bytes;
    if (userBytes === 0) this.#bytesByUser.delete(user);
    else this.#bytesByUser.set(user, userBytes);
  }
}

const blankClaim: RequestClaim = { generation: 0, afterSequence: 0, key: '', path: '', fingerprint: '', response: '' };

/** Whether a row only stores the counter. */
export function isBlankRecord({ key }: RequestRecord): boolean {
  return key === blankClaim.key;
}

export function rejectExpiredRequest(): never {
  const message =
    'placement no longer knows whether a request with this id was applied, and has not applied this attempt: ' +
    'check the result, and repeat the request with a new id if necessary';
  throw new TypedFailure(failedPrecondition(requestExpiredReason, message));
}
