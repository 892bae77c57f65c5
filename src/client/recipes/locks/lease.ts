import { toMapKey } from '../../../model/encoded_key.js';
import type { Runtime, TimerHandle } from '../../../base/runtime.js';
import { findLeaseMarker } from '../../../net/wire/collection_rows.js';
import type { Check } from '../../../net/wire/kv_codec.js';
import type { DecodedRow } from '../../../net/wire/row_codec.js';
import { type OperationOptions, validateDuration } from '../../core/arguments.js';
import { closedError, invalidArgument, SkerryError } from '../../errors.js';
import {
  leaseDueShare,
  leaseEarlyRenewalEntriesMin,
  leaseEntriesMax,
  leaseHeldShare,
  leaseRenewalShare,
  leaseTtlMsMin,
  releaseTimeoutMs,
  timeoutMsMax,
} from '../../limits.js';
import type { KeyspaceClient } from '../../core/keyspace_client.js';
import { outsideCallbacks } from '../../core/nested_writes.js';
import { findLoss, type KeptEntry } from './lost_entries.js';
import { type Fingerprints, UnconfirmedWrites } from './unconfirmed_writes.js';
import { WriteQueue } from './write_queue.js';
import type { Duration } from '../../core/time_values.js';

/** A reading of both clocks. The monotonic clock stops during a suspend, and the wall clock can be set. */
interface ClockReading {
  readonly nowMs: number;
  readonly wallMs: number;
}

interface LeasedEntry extends KeptEntry {
  /** The send time of the last write that is known to have set the entry's expiry. */
  readonly sent: ClockReading;
  /** True once a renewal has found another revision, which may be that of a write in flight. */
  isOutdated?: boolean;
}

/** Takes the revision of a write, or null if it failed. `unconfirmed` is what it may have stored anyway. */
export type EndLeaseWrite = (revision: number | null, unconfirmed?: Fingerprints) => void;

/** Replaces the entry with this revision, and resolves with whether it has. Returns null if it does not try. */
export type Handover = (revision: number) => Promise<boolean> | null;

/** The leases that a client keeps alive. They are released when it closes. */
export class OpenLeases extends Set<Lease> {
  /** True once the client is closing. No new lease can then be created. */
  isClosed = false;
  /** Why the client's database has stopped, if it has. */
  failure: SkerryError | null = null;
  /** The lease of each leased key. Locks are not listed, because deleting a lock must abort its holder. */
  readonly byKey = new Map<string, Lease>();
  readonly queue = new WriteQueue();
  /** For each key with leased writes in flight, the lease of the last one, and the end of all of them. */
  readonly #writes = new Map<string, { readonly lease: Lease; readonly ended: Promise<void> }>();

  get holdsKeys(): boolean {
    return this.byKey.size + this.#writes.size > 0;
  }

  /** Returns the lease that a key has, or is about to get. Another client may have replaced the entry. */
  find(key: Buffer): Lease | undefined {
    const name = toMapKey(key);
    return this.#writes.get(name)?.lease ?? this.byKey.get(name);
  }

  /** Returns a promise for the end of the leased writes of a key that are in flight, if there are any. */
  findWrites(key: Buffer): Promise<void> | undefined {
    return this.#writes.get(toMapKey(key))?.ended;
  }

  /** Returns the lease of a key with the last revision that it has confirmed. */
  findEntry(key: Buffer): (Check & { readonly lease: Lease }) | undefined {
    const name = toMapKey(key);
    const lease = this.byKey.get(name);
    const revision = lease?.findRevision(name);
    return lease === undefined || revision === undefined ? undefined : { key, revision, lease };
  }

  /** Returns the lease that has written this row. The response to that write may still be on its way. */
  async findHolder(key: Buffer, row: DecodedRow | null): Promise<Lease | undefined> {
    const name = toMapKey(key);
    if (row !== null && this.byKey.get(name)?.hasWritten(name, row) !== true) await this.findWrites(key);
    const lease = this.byKey.get(name);
    if (row !== null && lease?.hasWritten(name, row) === true) return lease;
    // The caller's write is about to take the key out of the lease, after which no renewal would notice a loss.
    await lease?.endIfLost(name);
    return undefined;
  }

  trackWrite(name: string, lease: Lease, end: Promise<void>): void {
    const ended = this.#writes.get(name)?.ended.then(() => end) ?? end;
    this.#writes.set(name, { lease, ended });
    void ended.then(() => {
      if (this.#writes.get(name)?.ended === ended) this.#writes.delete(name);
    });
  }

  /** Ends every lease, because nothing can renew them any more. */
  fail(error: SkerryError): void {
    this.isClosed = true;
    this.failure = error;
    for (const lease of this) lease.fail(error);
  }

  /** This client has deleted or replaced a key at this revision, so an older entry leaves its lease. */
  replaced(key: Buffer, revision: number): void {
    if (this.byKey.size === 0) return;
    const name = toMapKey(key);
    this.byKey.get(name)?.forget(name, revision);
  }

  /** Returns a function to call once the keys that `includes` selects have been deleted. */
  beginDeletion(includes: (key: Buffer) => boolean): () => void {
    const entries = [...new Set(this.byKey.values())].flatMap((lease) => lease.entries);
    const deleted = entries.filter(({ key }) => includes(key));
    return () => deleted.forEach(({ key, revision }) => this.replaced(key, revision + 1));
  }
}

/** The dependencies of a lease. */
export interface LeaseHost {
  readonly client: KeyspaceClient;
  readonly runtime: Runtime;
  readonly leases: OpenLeases;
}

/**
 * Keeps entries alive by renewing their TTL. They expire soon after this process exits or is disconnected
 * (INV-57).
 *
 *     write sent ├── renewal ── renewal ── ... ──┤ signal fires     ┤ ttl: the entry expires
 *                0          1/4        2/4          3/4
 *
 * The holder measures the TTL from the time that it sent a renewal, so the lease always ends here before it
 * ends at the store. The last quarter is the margin for the cluster time, which may run slightly fast while a
 * store adjusts its clock.
 *
 * After an event loop stall, other code can run before the overdue timers. The signal therefore checks the
 * clock whenever it is read. A suspend of the machine is detected through the wall clock, so setting that
 * clock forward also ends leases.
 *
 * A renewal is one small write per entry, conditional on the entry's revision. The writes for one shard share
 * a frame and a Raft log entry. An entry with another revision leaves the lease only if none of the lease's
 * own writes can have produced it. Until that is known, the entry's deadline keeps running. Rows do not name
 * their writer, so the lease renews and deletes only revisions that a response has confirmed as its own.
 */
export class Lease implements AsyncDisposable {
  /** How many milliseconds the entries live without a renewal. */
  readonly ttl: number;
  readonly #host: LeaseHost;
  /** Describes the lease in error messages. */
  readonly #title: string;
  readonly #endsWithEntry: boolean;
  readonly #entries = new Map<string, LeasedEntry>();
  readonly #renewing = new Set<LeasedEntry>();
  /** The number of writes in flight for each key. */
  readonly #writing = new Map<string, number>();
  readonly #unconfirmed = new Map<string, UnconfirmedWrites>();
  /** Keys that have an entry or a write in flight. */
  #size = 0;
  #addedSinceRenewal = 0;
  /** It is created on demand, because a signal and its reason cost more than the rest of a brief lock. */
  #controller: AbortController | null = null;
  #hasEnded = false;
  #ending: { readonly how: string; readonly cause: SkerryError | undefined } | null = null;
  /** Why the last renewal failed. It becomes the cause of the signal's reason. */
  #failure: SkerryError | undefined;
  /** A lower bound for the last renewal time of every entry. */
  #oldest: ClockReading = never;
  readonly #renewals: TimerHandle;
  #end: TimerHandle | null = null;

  /**
   * A lease on `one entry` ends when that entry is deleted or replaced. A lease on `many entries` only drops
   * the entry.
   */
  constructor(host: LeaseHost, ttl: number, title: string, on: 'one entry' | 'many entries') {
    if (host.leases.isClosed) throw closedError(host.leases.failure?.message);
    this.#host = host;
    this.ttl = ttl;
    this.#title = title;
    this.#endsWithEntry = on === 'one entry';
    this.#renewals = host.runtime.every(ttl * leaseRenewalShare, () => this.#renewAll());
    host.leases.add(this);
  }

  /** Aborted when the lease is lost, before any of its entries can have expired, or when it is released. */
  get signal(): AbortSignal {
    this.#checkDeadline();
    return this.#controller?.signal ?? this.#createSignal();
  }

  #createSignal(): AbortSignal {
    const checkDeadline = (): boolean => this.#checkDeadline();
    const { signal } = (this.#controller = new AbortController());
    Object.defineProperties(signal, {
      aborted: { get: checkDeadline },
      throwIfAborted: {
        value: () => {
          if (checkDeadline()) throw signal.reason;
        },
      },
    });
    this.#abortIfEnded();
    return signal;
  }

  #abortIfEnded(): void {
    const [controller, ending] = [this.#controller, this.#ending];
    if (controller === null || ending === null) return;
    const reason = new SkerryError('ABORTED', `${this.#title} ${ending.how}`, { cause: ending.cause });
    // Any code can be the first to notice the end, and the listeners are no part of it.
    outsideCallbacks(() => controller.abort(reason));
  }

  /**
   * Registers a write that attaches these keys to the lease. When the write finishes, call the returned
   * function. A new entry that a failed write created anyway expires by itself. An entry whose write
   * completes after the lease has ended is deleted, and the client's close() waits for that. A write that has
   * only kept the lease (`isKept`) is treated in that way too if the lease has just ended.
   * @throws SkerryError FAILED_PRECONDITION if the lease has ended; INVALID_ARGUMENT if it is full
   */
  begin(keys: readonly Buffer[], { isKept = false } = {}): EndLeaseWrite {
    const title = this.#title;
    if (this.#checkDeadline() && !isKept) {
      const message = `${title} has ended: create a new one and write its entries again`;
      throw new SkerryError('FAILED_PRECONDITION', message, { details: { reason: 'LEASE_OVER' } });
    }
    const names = keys.map(toMapKey);
    if (this.#size + names.filter((name) => !this.#counts(name)).length > leaseEntriesMax) {
      // Other clients may have deleted entries. A renewal finds that out, so that a retry can succeed.
      if (this.#renewing.size === 0) this.#renewAll();
      throw invalidArgument(
        'lease',
        'LEASE_FULL',
        `${title} has ${leaseEntriesMax} entries, which is the limit: use several leases`,
      );
    }
    for (const name of names) this.#countWrite(name, 1);
    const sent = this.#readClocks();
    let end = (): void => undefined;
    const ended = new Promise<void>((resolve) => (end = resolve));
    void this.#host.client.track(ended);
    if (!this.#endsWithEntry) for (const name of names) this.#host.leases.trackWrite(name, this, ended);
    return (revision, unconfirmed) => {
      const { keyspaceId } = this.#host.client;
      if (revision !== null) for (const key of keys) this.#retain({ key, revision, keyspaceId, sent });
      for (const name of names) {
        if (revision !== null) this.#unconfirmed.get(name)?.supersede(sent.nowMs);
        else this.#addUnconfirmed(name, unconfirmed?.get(name));
        this.#countWrite(name, -1);
        this.#settleOutdated(name);
      }
      // A lease that fills up quickly is renewed early, to drop the entries that other clients have deleted.
      if (this.#addedSinceRenewal >= Math.max(leaseEarlyRenewalEntriesMin, leaseEntriesMax - this.#size)) {
        this.#renewAll();
      }
      end();
    };
  }

  /** @internal */
  get entries(): readonly { readonly key: Buffer; readonly revision: number }[] {
    return [...this.#entries.values()];
  }

  /** @internal The last confirmed revision of a key, unless the lease has ended. */
  findRevision(name: string): number | undefined {
    return this.#checkDeadline() ? undefined : this.#entries.get(name)?.revision;
  }

  /** @internal A row that a failed write may have stored counts too, so that its repetition keeps the lease. */
  hasWritten(name: string, row: DecodedRow): boolean {
    const revision = this.findRevision(name);
    return revision === row.revision || (revision !== undefined && this.#unconfirmed.get(name)?.includes(row) === true);
  }

  /** @internal Ends the lease if the cluster, and not a client, has removed this entry. @throws SkerryError */
  async endIfLost(name: string): Promise<void> {
    const entry = this.#entries.get(name);
    const { client } = this.#host;
    const loss = entry === undefined ? null : await findLoss(client, entry, this.ttl, { timeoutMs: client.timeoutMs });
    if (loss !== null) this.#finish(`has lost an entry, because ${loss}`);
  }

  /** @internal The milliseconds until the lease ends unless it is renewed, or 0 if it has ended. */
  get remainingMs(): number {
    this.#updateOldest();
    return this.#checkDeadline() ? 0 : Math.max(0, this.#leftMs());
  }

  /** @internal From now on, only renewIfDue() keeps the lease alive. */
  stopRenewing(): void {
    this.#renewals.cancel();
  }

  /** @internal Resolves when the renewals that it has started have succeeded or failed. */
  async renewIfDue(): Promise<void> {
    if (this.#checkDeadline()) return;
    const due = [...this.#entries.values()].filter(({ sent }) => this.#since(sent) >= this.ttl * leaseDueShare);
    await Promise.all(due.map((entry) => this.#renew(entry)));
  }

  /** @internal Ends the lease, and leaves its entries to expire. */
  abandon(): void {
    this.#finish('was abandoned');
  }

  /** @internal */
  fail(cause: SkerryError): void {
    this.#failure = cause;
    this.#finish('ended because its database has stopped');
  }

  /** @internal Drops the entry of a key if it is older than `revision`. */
  forget(name: string, revision = Infinity): void {
    if ((this.#entries.get(name)?.revision ?? Infinity) >= revision) return;
    this.#entries.delete(name);
    this.#dropIfUnused(name);
    const { byKey } = this.#host.leases;
    if (byKey.get(name) === this) byKey.delete(name);
  }

  #counts(name: string): boolean {
    return this.#entries.has(name) || this.#writing.has(name);
  }

  #countWrite(name: string, change: 1 | -1): void {
    if (!this.#counts(name)) {
      this.#size++;
      this.#addedSinceRenewal++;
    }
    const writes = (this.#writing.get(name) ?? 0) + change;
    if (writes > 0) this.#writing.set(name, writes);
    else this.#writing.delete(name);
    this.#dropIfUnused(name);
  }

  #dropIfUnused(name: string): void {
    if (this.#counts(name)) return;
    this.#size--;
    this.#unconfirmed.delete(name);
  }

  #addUnconfirmed(name: string, fingerprint: string | undefined): void {
    if (fingerprint === undefined) return;
    const writes = this.#unconfirmed.get(name) ?? new UnconfirmedWrites();
    this.#unconfirmed.set(name, writes);
    writes.add(fingerprint, this.#host.runtime.nowMs());
  }

  #hasUnconfirmed(name: string): boolean {
    return (this.#unconfirmed.get(name)?.size ?? 0) > 0;
  }

  #settleOutdated(name: string): void {
    const entry = this.#entries.get(name);
    if (entry?.isOutdated !== true) return;
    if (this.#hasUnconfirmed(name)) void this.#renew(entry);
    else if (!this.#writing.has(name)) this.forget(name);
  }

  /** Ends the lease and deletes its entries. If no store responds, the entries are left to expire. */
  release(): Promise<void> {
    return this.releaseTo(undefined);
  }

  /** @internal Like release(), but deletes only the entries that `handover` does not replace. */
  async releaseTo(handover: Handover | undefined): Promise<void> {
    const entries = [...this.#entries.values()];
    this.#finish('was released');
    const remove = (entry: LeasedEntry): Promise<unknown> => {
      const replaced = handover?.(entry.revision) ?? null;
      if (replaced === null) return this.#delete(entry);
      return this.#host.client.track(replaced.then((isReplaced) => (isReplaced ? null : this.#delete(entry))));
    };
    await Promise.all(entries.map(remove));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  #delete(entry: LeasedEntry): Promise<unknown> {
    const { client } = this.#host;
    return client.track(this.#send(releaseTimeoutMs, (options) => releaseEntry(client, entry, options)));
  }

  #retain(entry: LeasedEntry): void {
    if (this.#hasEnded) return void this.#delete(entry);
    const name = toMapKey(entry.key);
    // The responses to concurrent writes can arrive in any order.
    if ((this.#entries.get(name)?.revision ?? 0) > entry.revision) return;
    this.#entries.set(name, entry);
    if (!this.#endsWithEntry) this.#host.leases.byKey.set(name, this);
    if (entry.sent.nowMs < this.#oldest.nowMs || entry.sent.wallMs < this.#oldest.wallMs) {
      this.#oldest = earliest([this.#oldest, entry.sent]);
      this.#armDeadline();
    }
    // The response was slow, so a renewal is already due.
    if (this.#since(entry.sent) >= this.ttl * leaseRenewalShare) void this.#renew(entry);
  }

  #renewAll(): void {
    this.#addedSinceRenewal = 0;
    if (this.#checkDeadline()) return;
    for (const entry of this.#entries.values()) void this.#renew(entry);
  }

  async #renew(entry: LeasedEntry): Promise<void> {
    if (this.#renewing.has(entry)) return;
    this.#renewing.add(entry);
    const sent = this.#readClocks();
    const { client } = this.#host;
    const name = toMapKey(entry.key);
    const leftMs = this.ttl * leaseHeldShare - this.#since(entry.sent);
    // The index entries of a document allow for renewals only if it has the marker, which a plain write does not add.
    const marker = findLeaseMarker(entry.key);
    const isMarked = marker !== null && this.#entries.has(marker);
    const result = await this.#send(leftMs, async (options) => {
      const isRenewed = await renewEntry(client, entry, this.ttl, options, isMarked);
      const loss = isRenewed || this.#endsWithEntry ? null : await findLoss(client, entry, this.ttl, options);
      const needsRow = !isRenewed && this.#hasUnconfirmed(name);
      const [row] = needsRow ? await client.getEntriesUrgently([entry.key], options) : [];
      return { isRenewed, loss, row };
    });
    this.#renewing.delete(entry);
    // Meanwhile this process may have set the entry again.
    if (this.#entries.get(name) !== entry || result === null) return;
    this.#failure = undefined;
    if (result.isRenewed) this.#retain({ ...entry, sent });
    else if (this.#endsWithEntry) this.#finish('was revoked: its entry was deleted or replaced');
    else if (result.loss !== null) this.#finish(`has lost an entry, because ${result.loss}`);
    else this.#judgeReplacement(entry, result.row);
  }

  /** A renewal has found that the entry has lost its revision. `row` is undefined unless the key was read. */
  #judgeReplacement(entry: LeasedEntry, row: DecodedRow | null | undefined): void {
    const name = toMapKey(entry.key);
    entry.isOutdated = true;
    // Another client may have written an equal value, so only a confirmed write can keep the entry.
    if (row !== null && row !== undefined && this.#unconfirmed.get(name)?.includes(row) === true) return;
    if (row !== undefined) this.#unconfirmed.delete(name);
    this.#settleOutdated(name);
  }

  /** Returns null if the request has failed. */
  async #send<T>(leftMs: number, request: (options: OperationOptions) => Promise<T>): Promise<T | null> {
    try {
      return await request({ timeoutMs: Math.max(1, Math.ceil(leftMs)) });
    } catch (error) {
      if (!(error instanceof SkerryError)) throw error;
      if (error.code === 'CLIENT_CLOSED') this.#finish('ended because its client was closed');
      this.#failure = error;
      return null;
    }
  }

  /** Returns whether the lease has ended. It ends the lease first if an entry is close to expiring. */
  #checkDeadline(): boolean {
    if (this.#hasEnded || this.#leftMs() > 0) return this.#hasEnded;
    this.#updateOldest();
    if (this.#leftMs() <= 0) this.#finish(this.#explainExpiry());
    return this.#hasEnded;
  }

  #explainExpiry(): string {
    const isUnproven = [...this.#entries].some(
      ([name, entry]) => entry.isOutdated === true && this.#hasUnconfirmed(name),
    );
    const cause = isUnproven ? ': a write of one of its entries had an unknown outcome and was not repeated' : '';
    return `could not be renewed in time${cause}`;
  }

  #updateOldest(): void {
    this.#oldest = earliest([...this.#entries.values()].map(({ sent }) => sent));
  }

  #finish(how: string): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#host.leases.delete(this);
    this.#renewals.cancel();
    this.#end?.cancel();
    for (const name of this.#entries.keys()) this.forget(name);
    this.#ending = { how, cause: this.#failure };
    this.#abortIfEnded();
  }

  #armDeadline(): void {
    this.#end?.cancel();
    this.#end = null;
    const leftMs = this.#leftMs();
    if (this.#hasEnded || leftMs === Infinity) return;
    this.#end = this.#host.runtime.after(leftMs, () => {
      if (!this.#checkDeadline()) this.#armDeadline();
    });
  }

  /** A lower bound for the milliseconds until the lease ends. Renewals may have extended it. */
  #leftMs(): number {
    return this.ttl * leaseHeldShare - this.#since(this.#oldest);
  }

  #since({ nowMs, wallMs }: ClockReading): number {
    const now = this.#readClocks();
    return Math.max(now.nowMs - nowMs, now.wallMs - wallMs);
  }

  #readClocks(): ClockReading {
    const { runtime } = this.#host;
    return { nowMs: runtime.nowMs(), wallMs: runtime.wallMs() };
  }
}

/** Extends the TTL of a leased entry. Returns false if it no longer has its revision. @throws SkerryError */
export async function renewEntry(
  client: KeyspaceClient,
  entry: Check,
  ttl: number,
  options: OperationOptions,
  maintainsIndexes = false,
): Promise<boolean> {
  const touch = { type: 'touch', key: entry.key, expireInMs: ttl, maintainsIndexes } as const;
  return (await client.writeUrgently({ checks: [entry], mutations: [touch] }, options)).ok;
}

/** Deletes a leased entry. Returns false if it no longer has its revision. @throws SkerryError */
export async function releaseEntry(client: KeyspaceClient, entry: Check, options: OperationOptions): Promise<boolean> {
  // A release must not overtake the writes that were made under the lock.
  return (await client.release({ checks: [entry], mutations: [{ type: 'delete', key: entry.key }] }, options)).ok;
}

const never: ClockReading = { nowMs: Infinity, wallMs: Infinity };

/** Returns the minimum of each clock separately. */
function earliest(readings: readonly ClockReading[]): ClockReading {
  return readings.reduce(
    (a, b) => ({ nowMs: Math.min(a.nowMs, b.nowMs), wallMs: Math.min(a.wallMs, b.wallMs) }),
    never,
  );
}

/** @throws SkerryError INVALID_ARGUMENT */
export function validateTtl(ttl: Duration): number {
  return validateDuration(ttl, 'ttl', leaseTtlMsMin, timeoutMsMax);
}
