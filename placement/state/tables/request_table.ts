import { must } from '../../../src/base/assert.js';
import { getOrInsert } from '../../../src/base/maps.js';
import { failedPrecondition, requestExpiredReason, serverIsBusy } from '../../../src/model/wire_errors.js';
import { requestRowBytesMin, requestTableBytesMax } from '../../limits.js';
import { TypedFailure } from '../../typed_failure.js';
import { checkRowFits } from '../row_sizes.js';

/** The point in the history of the table at which a request id was issued. It is part of the id. */
export interface RequestOrigin {
  /** The generation of the placement group. A recovery of placement loses all records. */
  readonly generation: number;
  /** The sequence number of the newest record at that time. */
  readonly afterSequence: number;
}

/** What a command carries in order to be applied at most once. */
export interface RequestClaim extends RequestOrigin {
  /** The request id and its user (toRequestKey). */
  readonly key: string;
  /** The gRPC path of the call. */
  readonly path: string;
  /** A hash of the arguments. */
  readonly fingerprint: string;
  /** The encoded response in base64, as far as it was known before the command was applied. */
  readonly response: string;
  /** The leader's wall time. A stored record can lack this field and the next. */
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
  /** Set in the oldest record of a user who has lost earlier ones to the size limit: the number of the last one. */
  readonly evictedSequence?: number;
}

/** The records of one user. */
interface UserRecords {
  /** Their numbers, oldest first. */
  readonly sequences: Set<number>;
  bytes: number;
}

/** Ids are scoped to the user, so that one user can neither read nor suppress the request of another. */
export function toRequestKey(requestId: string, user: string): string {
  return `${requestId} ${user}`;
}

function findUser(key: string): string {
  return key.slice(key.indexOf(' ') + 1);
}

/**
 * The results of the latest administrative changes (calls/changes.ts).
 *
 * Records are numbered consecutively and removed in that order, when they are older than the retry window
 * (leader/request_expiry.ts). The record of an id can only have a number above the id's `afterSequence`. While all
 * of those records remain, a missing record therefore proves that the request was not applied. Otherwise, the id is
 * rejected, so safety depends on no clock.
 *
 * A full table rejects no change. The user who holds most of it loses records early instead, again oldest first, and
 * the same rule then applies to that user's ids.
 *
 * Each method that changes rows adds their sequence numbers to `changed`.
 */
export class RequestTable {
  readonly #bySequence = new Map<number, RequestRecord>();
  readonly #byKey = new Map<string, RequestRecord>();
  readonly #byUser = new Map<string, UserRecords>();
  #lastSequence = 0;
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

  /** Whether the table has every record that the user of an id has added since it was issued. */
  isCompleteSince(id: RequestOrigin & Pick<RequestClaim, 'key'>, generation: number): boolean {
    const [oldest = this.#lastSequence + 1] = this.#bySequence.keys();
    const [oldestOwn = 0] = this.#byUser.get(findUser(id.key))?.sequences ?? [];
    const removed = Math.max(oldest - 1, this.get(oldestOwn)?.evictedSequence ?? 0);
    return id.generation === generation && id.afterSequence >= removed && id.afterSequence <= this.#lastSequence;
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
      // Only a rejection in an old log is that long, and its result is 0.
      checkRowFits({ ...claim, sequence: this.#lastSequence + 1, result: 0 });
    }
    const result = execute();
    for (const claim of claims) this.#append(claim, result, changed);
    return result;
  }

  /** Keeps the table within its size. */
  fit(changed: Set<number>): void {
    while (this.#bytes > requestTableBytesMax && this.#bySequence.size > 1) {
      const [first = 0, second = 0] = this.#findLargestUser().sequences;
      const next = this.get(second);
      // A user's only record has no successor that could remember it. The oldest of all records needs none.
      const [oldest] = this.#bySequence.values();
      this.remove(must(next === undefined ? oldest : this.get(first), 'a record'), changed);
      if (next !== undefined) this.#replace(next, { evictedSequence: first }, changed);
    }
  }

  /** Members that loaded their rows at different times list the users in different orders, so the name decides ties. */
  #findLargestUser(): UserRecords {
    const [, largest] = [...this.#byUser].reduce((a, b) =>
      b[1].bytes > a[1].bytes || (b[1].bytes === a[1].bytes && b[0] < a[0]) ? b : a,
    );
    return largest;
  }

  /** Removes the records up to a sequence number. If none would remain, a blank one stores the counter. */
  expire(throughSequence: number, wallMs: number, changed: Set<number>): void {
    if (throughSequence === this.#lastSequence) this.#append({ ...blankClaim, atMs: wallMs }, 0, changed);
    for (const oldest of this.#bySequence.values()) {
      if (oldest.sequence > throughSequence) break;
      this.remove(oldest, changed);
    }
  }

  /** Erases the responses that may contain keys of a dropped keyspace. */
  erase(records: Iterable<RequestRecord>, isDropped: (keyspaceId: number) => boolean, changed: Set<number>): void {
    for (const record of records) {
      if (record.keyspaceIds?.some(isDropped) !== true) continue;
      // The fingerprint would let a reader of the row confirm a guessed key.
      this.#replace(record, { response: '', fingerprint: '', keyspaceIds: [], isErased: true }, changed);
    }
  }

  /** Loads a row. Rows are loaded in the order of their sequence numbers. */
  put(record: RequestRecord): void {
    this.#bySequence.set(record.sequence, record);
    this.#byKey.set(record.key, record);
    const user = getOrInsert(this.#byUser, findUser(record.key), () => ({ sequences: new Set<number>(), bytes: 0 }));
    user.sequences.add(record.sequence);
    this.#account(record, 1);
    this.#lastSequence = Math.max(this.#lastSequence, record.sequence);
  }

  #append(claim: RequestClaim, result: number, changed: Set<number>): void {
    this.put({ ...claim, sequence: this.#lastSequence + 1, result });
    changed.add(this.#lastSequence);
  }

  #replace(record: RequestRecord, fields: Partial<RequestRecord>, changed: Set<number>): void {
    this.#account(record, -1);
    this.put({ ...record, ...fields });
    changed.add(record.sequence);
  }

  remove(record: RequestRecord, changed: Set<number>): void {
    this.#bySequence.delete(record.sequence);
    this.#byKey.delete(record.key);
    this.#account(record, -1);
    const { sequences } = this.#getUser(record);
    sequences.delete(record.sequence);
    if (sequences.size === 0) this.#byUser.delete(findUser(record.key));
    changed.add(record.sequence);
  }

  #account(record: RequestRecord, sign: 1 | -1): void {
    const bytes = sign * Math.max(requestRowBytesMin, record.response.length);
    this.#bytes += bytes;
    this.#getUser(record).bytes += bytes;
  }

  #getUser({ key }: RequestRecord): UserRecords {
    return must(this.#byUser.get(findUser(key)), 'the user of a record');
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
