import type { Runtime, TimerHandle } from '../../base/runtime.js';
import { validateWholeNumber } from '../arguments.js';
import { invalidArgument, SkerryError } from '../errors.js';
import {
  leaseEarlyRenewalEntriesMin,
  leaseEntriesMax,
  leaseHeldShare,
  leaseRenewalShare,
  leaseTtlMsMax,
  leaseTtlMsMin,
  releaseTimeoutMs,
} from '../limits.js';
import type { SkerryClient } from '../skerry_client.js';
import type { ClientMutation } from '../mutations.js';
import { closedError } from '../router/operation_errors.js';
import { nameOf } from '../watch/watch_part.js';

/** The monotonic clock stands still while the machine is suspended, the other one may be set. */
interface Moment {
  readonly nowMs: number;
  readonly wallMs: number;
}

interface LeasedEntry {
  readonly key: Buffer;
  readonly revision: number;
  /** When the last write was sent that is known to have set its expiry. */
  readonly sent: Moment;
}

/** Those that a connection keeps alive, to be released at its end. */
export class OpenLeases extends Set<Lease> {
  /** The client is closing: no lease begins any more. */
  isClosed = false;
  /** The lease of each leased key. Locks are not listed, because deleting a lock must abort its holder. */
  readonly byKey = new Map<string, Lease>();

  /** This client has deleted or replaced a key at this revision, so an older entry leaves its lease. */
  replaced(key: Buffer, revision: number): void {
    if (this.byKey.size === 0) return;
    const name = nameOf(key);
    this.byKey.get(name)?.forget(name, revision);
  }

  /** Call the result when the deletion of the keys that `includes` selects has succeeded. */
  beginDeletion(includes: (key: Buffer) => boolean): () => void {
    const entries = [...new Set(this.byKey.values())].flatMap((lease) => lease.entries);
    const deleted = entries.filter(({ key }) => includes(key));
    return () => deleted.forEach(({ key, revision }) => this.replaced(key, revision + 1));
  }
}

/** What leases work with. */
export interface LeaseHost {
  readonly raw: SkerryClient;
  readonly runtime: Runtime;
  readonly leases: OpenLeases;
}

/**
 * Entries that live as long as this process keeps them: they expire soon after it has ended, or was cut off
 * (INV-57).
 *
 *   write sent ├── renewal ── renewal ── ... ──┤ signal           ┤ ttl: the entry is gone for all
 *              0          1/4        2/4          3/4
 *
 * A renewal counts from when it was sent, so the store's time always ends later than the time here. The last
 * quarter is the margin for the cluster time, which may run slightly fast while a store adjusts its clock.
 *
 * After a stall of the event loop no timer has run yet when other code goes on. So the signal looks at the
 * clock whenever somebody looks at the signal. A machine that was suspended shows in the wall clock. Who sets
 * that clock forward ends leases, too.
 *
 * Each renewal is a small write for each entry, with a check of its revision. Those of one shard share a
 * frame and an entry of its log.
 */
export class Lease implements AsyncDisposable {
  /** Milliseconds that the entries live without this process. */
  readonly ttl: number;
  readonly #host: LeaseHost;
  /** Names it in errors. */
  readonly #title: string;
  readonly #endsWithEntry: boolean;
  readonly #entries = new Map<string, LeasedEntry>();
  readonly #renewing = new Set<LeasedEntry>();
  /** The number of writes in flight for each key. */
  readonly #writing = new Map<string, number>();
  /** Keys that have an entry or a write in flight. */
  #size = 0;
  #addedSinceRenewal = 0;
  readonly #over = new AbortController();
  #isOver = false;
  /** Why the last renewal failed. It becomes the cause of the signal's reason. */
  #failure: SkerryError | undefined;
  /** No entry was renewed before it. */
  #oldest: Moment = never;
  readonly #renewals: TimerHandle;
  #end: TimerHandle | null = null;

  /** A lease on `one entry` ends when somebody deletes or replaces that. Of many, it leaves the lease. */
  constructor(host: LeaseHost, ttl: number, title: string, on: 'one entry' | 'many entries') {
    if (host.leases.isClosed) throw closedError();
    this.#host = host;
    this.ttl = ttl;
    this.#title = title;
    this.#endsWithEntry = on === 'one entry';
    this.#renewals = host.runtime.every(ttl * leaseRenewalShare, () => this.#renewAll());
    host.leases.add(this);
    const look = (): boolean => this.#look();
    const { signal } = this.#over;
    Object.defineProperties(signal, {
      aborted: { get: look },
      throwIfAborted: {
        value: () => {
          if (look()) throw signal.reason;
        },
      },
    });
  }

  /** Aborted before the first entry can have expired, and when the lease is released. */
  get signal(): AbortSignal {
    this.#look();
    return this.#over.signal;
  }

  /**
   * A write is sent that sets entries with the expiry of this lease. Call the result when it is over, with
   * its revision, or null if it failed: an entry that is there in spite of that expires by itself. One that
   * came after the lease ended is deleted, and the client's close() waits for that.
   * @throws SkerryError FAILED_PRECONDITION: the lease is over; INVALID_ARGUMENT: it is full
   */
  begin(keys: readonly Buffer[]): (revision: number | null) => void {
    const title = this.#title;
    if (this.#look()) {
      const message = `${title} has ended: create a new one and write its entries again`;
      throw new SkerryError('FAILED_PRECONDITION', message, { details: { reason: 'LEASE_OVER' } });
    }
    const names = keys.map(nameOf);
    if (this.#size + names.filter((name) => !this.#counts(name)).length > leaseEntriesMax) {
      // Other clients may have deleted entries. A renewal finds that out, so that a retry can succeed.
      if (this.#renewing.size === 0) this.#renewAll();
      throw invalidArgument('lease', 'LEASE_FULL', `${title} has ${leaseEntriesMax} entries: use several`);
    }
    for (const name of names) this.#countWrite(name, 1);
    const sent = this.#moment();
    let end = (): void => undefined;
    void this.#host.raw.track(new Promise<void>((resolve) => (end = resolve)));
    return (revision) => {
      if (revision !== null) for (const key of keys) this.#keep({ key, revision, sent });
      for (const name of names) this.#countWrite(name, -1);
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

  /** @internal Drops the entry of a key if it is older than `revision`. */
  forget(name: string, revision = Infinity): void {
    if ((this.#entries.get(name)?.revision ?? Infinity) >= revision) return;
    this.#entries.delete(name);
    if (!this.#counts(name)) this.#size--;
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
    if (!this.#counts(name)) this.#size--;
  }

  /** Ends the lease. Resolves when its entries are gone, or are left to expire since no store answers. */
  async release(): Promise<void> {
    const entries = [...this.#entries.values()];
    this.#finish('was released');
    await Promise.all(entries.map((entry) => this.#delete(entry)));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  #delete(entry: LeasedEntry): Promise<unknown> {
    return this.#host.raw.track(this.#write(entry, { type: 'delete', key: entry.key }, releaseTimeoutMs));
  }

  #keep(entry: LeasedEntry): void {
    if (this.#isOver) return void this.#delete(entry);
    const name = nameOf(entry.key);
    this.#entries.set(name, entry);
    if (!this.#endsWithEntry) this.#host.leases.byKey.set(name, this);
    if (entry.sent.nowMs < this.#oldest.nowMs || entry.sent.wallMs < this.#oldest.wallMs) {
      this.#oldest = earliest([this.#oldest, entry.sent]);
      this.#armEnd();
    }
    // The answer took long.
    if (this.#since(entry.sent) >= this.ttl * leaseRenewalShare) void this.#renew(entry);
  }

  #renewAll(): void {
    this.#addedSinceRenewal = 0;
    if (this.#look()) return;
    for (const entry of this.#entries.values()) void this.#renew(entry);
  }

  async #renew(entry: LeasedEntry): Promise<void> {
    if (this.#renewing.has(entry)) return;
    this.#renewing.add(entry);
    const sent = this.#moment();
    const { key } = entry;
    const leftMs = this.ttl * leaseHeldShare - this.#since(entry.sent);
    const isThere = await this.#write(entry, { type: 'touch', key, expireInMs: this.ttl }, leftMs);
    this.#renewing.delete(entry);
    // Meanwhile this process may have set the entry again.
    if (this.#entries.get(nameOf(key)) !== entry || isThere === null) return;
    this.#failure = undefined;
    if (isThere) this.#keep({ ...entry, sent });
    else if (this.#endsWithEntry) this.#finish('was revoked: its entry was deleted or replaced');
    else this.forget(nameOf(key));
  }

  /** Whether the entry was still there; null: not known, or not any more. */
  async #write(entry: LeasedEntry, mutation: ClientMutation, leftMs: number): Promise<boolean | null> {
    const timeoutMs = Math.max(1, Math.ceil(leftMs));
    try {
      return (await this.#host.raw.write({ checks: [entry], mutations: [mutation] }, { timeoutMs })).ok;
    } catch (error) {
      if (!(error instanceof SkerryError)) throw error;
      if (error.code === 'CLIENT_CLOSED') this.#finish('ended because its client was closed');
      this.#failure = error;
      return null;
    }
  }

  /** Whether the lease is over. It ends now if an entry may expire soon. */
  #look(): boolean {
    if (this.#isOver || this.#leftMs() > 0) return this.#isOver;
    this.#oldest = earliest([...this.#entries.values()].map(({ sent }) => sent));
    if (this.#leftMs() <= 0) this.#finish('could not be renewed in time');
    return this.#isOver;
  }

  #finish(how: string): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#host.leases.delete(this);
    this.#renewals.cancel();
    this.#end?.cancel();
    for (const name of this.#entries.keys()) this.forget(name);
    this.#over.abort(new SkerryError('ABORTED', `${this.#title} ${how}`, { cause: this.#failure }));
  }

  #armEnd(): void {
    this.#end?.cancel();
    this.#end = null;
    const leftMs = this.#leftMs();
    if (this.#isOver || leftMs === Infinity) return;
    this.#end = this.#host.runtime.after(leftMs, () => {
      if (!this.#look()) this.#armEnd();
    });
  }

  /** Milliseconds until the lease is over, or more if an entry was renewed. */
  #leftMs(): number {
    return this.ttl * leaseHeldShare - this.#since(this.#oldest);
  }

  #since({ nowMs, wallMs }: Moment): number {
    const now = this.#moment();
    return Math.max(now.nowMs - nowMs, now.wallMs - wallMs);
  }

  #moment(): Moment {
    const { runtime } = this.#host;
    return { nowMs: runtime.nowMs(), wallMs: runtime.wallMs() };
  }
}

const never: Moment = { nowMs: Infinity, wallMs: Infinity };

/** By each clock. */
function earliest(moments: readonly Moment[]): Moment {
  return moments.reduce((a, b) => ({ nowMs: Math.min(a.nowMs, b.nowMs), wallMs: Math.min(a.wallMs, b.wallMs) }), never);
}

/** @throws SkerryError INVALID_ARGUMENT */
export function validateTtl(ttl: number): number {
  return validateWholeNumber(ttl, 'ttl', leaseTtlMsMin, leaseTtlMsMax);
}
