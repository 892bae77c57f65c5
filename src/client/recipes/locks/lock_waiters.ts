import { must } from '../../../base/assert.js';
import type { ClientMutation } from '../../core/mutations.js';
import { outsideCallbacks } from '../../core/nested_writes.js';
import type { KeyChange } from '../../core/watch/watch_part.js';
import { closedError, SkerryError } from '../../errors.js';
import { lockQueueEntriesMax, lockWaitersMax } from '../../limits.js';
import { backOff, type Candidate, lockRecords, type LockTarget, mayRetry } from './candidate.js';
import { Lease } from './lease.js';
import type { LockQueue, LockQueueEntry, LockQueuePlace } from './lock_queue.js';

/** Consecutive waiters of this client, which share one entry of the wait queue. */
interface WaiterGroup {
  readonly members: Set<Candidate>;
  readonly place: LockQueuePlace;
  /** The end of the queue when the group joined it. */
  readonly tail: readonly LockQueueEntry[];
  readonly lease: Lease;
  /** An entry that was ahead of this one, null if a read has found none, or undefined if a read is due. */
  predecessor: LockQueueEntry | null | undefined;
  /** True while a write in flight deletes the entry, so that the group takes no more members. */
  isLeaving: boolean;
}

/**
 * The calls of one client that ask for the same lock, in the order of their arrival. Two loops serve them:
 *
 *     add() ─▶ arrivals ── #admit() ─▶ groups ── #advance() ─▶ the lock
 *                 └──── no one waits, and the lock is free ──────▶
 *
 * - #admit() reads the tail of the wait queue once for all arrivals. If that is this client's entry, they join its
 *   group without a write. Otherwise they get a new entry. A new caller thus overtakes only concurrent ones.
 * - #advance() serves the first group. It watches the entry ahead of it, and then the lock, so a release wakes one
 *   client. A crashed client blocks those behind it until its entry expires.
 *
 * If the next waiter belongs to the holder's client, the release writes the lock for it (handOver()).
 */
export class LockWaiters {
  readonly #target: LockTarget;
  readonly #queue: LockQueue;
  readonly #onIdle: () => void;
  #arrivals = new Set<Candidate>();
  readonly #groups: WaiterGroup[] = [];
  readonly #groupOf = new Map<Candidate, WaiterGroup>();
  /** The deletions of entries whose waiters have left. */
  readonly #departures = new Set<Promise<void>>();
  /** The calls that are willing to wait. */
  #waiting = 0;
  #isAdmitting = false;
  #isAdvancing = false;
  #watch: AsyncIterator<unknown> | null = null;
  /** The attempt of a group's member to acquire the lock, until any failure has been undone. */
  #attempt: Promise<unknown> | null = null;

  /** `onIdle` is called when no call is left. The object must not be used after that. */
  constructor(target: LockTarget, queue: LockQueue, onIdle: () => void) {
    this.#target = target;
    this.#queue = queue;
    this.#onIdle = onIdle;
  }

  add(candidate: Candidate): void {
    if (candidate.waits && this.#waiting >= lockWaitersMax) {
      candidate.reject(this.#overloadedError(`${lockWaitersMax} calls of this client`));
      return;
    }
    if (candidate.waits) this.#waiting++;
    candidate.onEnd = () => this.#remove(candidate);
    this.#arrivals.add(candidate);
    this.#startLoops();
  }

  /** Replaces the holder with this revision by the next waiter, if that is here. Resolves with whether it has. */
  handOver(revision: number): Promise<boolean> | null {
    const [group] = this.#groups;
    if (group?.predecessor !== null || this.#attempt !== null) return null;
    return this.#acquire(group, revision).catch(() => {
      // The caller releases the lock instead, and the waiter's own attempt reports an error that lasts.
      this.#interrupt();
      return false;
    });
  }

  #startLoops(): void {
    if (!this.#isAdmitting && this.#arrivals.size > 0) outsideCallbacks(() => void this.#admit());
    if (!this.#isAdvancing && this.#groups.length > 0) outsideCallbacks(() => void this.#advance());
    if (!this.#isAdmitting && !this.#isAdvancing && this.#departures.size === 0) this.#onIdle();
  }

  async #admit(): Promise<void> {
    this.#isAdmitting = true;
    for (let failures = 0; this.#arrivals.size > 0;) {
      // A read says nothing about the order of the calls that arrive after it has begun.
      const candidates = [...this.#arrivals];
      try {
        await this.#admitAll(candidates);
        failures = 0;
      } catch (error) {
        if (!mayRetry(error)) for (const one of candidates.filter((one) => this.#arrivals.has(one))) one.reject(error);
        else if (this.#arrivals.size > 0) await backOff(this.#target.host, failures++);
      }
    }
    this.#isAdmitting = false;
    this.#startLoops();
  }

  async #admitAll(candidates: readonly Candidate[]): Promise<void> {
    const { leases } = this.#target.host;
    if (leases.isClosed) throw closedError(leases.failure?.message);
    // A call that does not wait must not be refused for one that has given up.
    if (this.#departures.size > 0 && candidates.some(({ waits }) => !waits)) await Promise.all(this.#departures);
    let tail = await this.#queue.readTail();
    let mayBeFree = tail.length === 0 && this.#groups.length === 0;
    for (const candidate of candidates) {
      // The member of a lost group may still be undoing an attempt, which would also undo the next one.
      if (mayBeFree && this.#attempt !== null) await this.#attempt;
      if (mayBeFree && !candidate.hasEnded) mayBeFree = !(await this.#tryFreeLock(candidate));
      if (!candidate.waits) candidate.resolve(null);
      if (candidate.hasEnded) continue;
      const group = this.#groups.at(-1);
      const isTail = group !== undefined && tail.at(-1)?.key.equals(group.place.key) === true;
      // A concurrent join can get ahead of an entry that was first, and must not wait for ever behind its members.
      if (isTail && tail.length > 1 && group.predecessor === null) group.predecessor = undefined;
      if (isTail && !group.isLeaving && group.lease.ttl <= candidate.ttlMs) this.#assign(candidate, group);
      else tail = await this.#join(candidate, tail);
    }
  }

  /** Returns false if the call has failed for a reason of its own, so that the lock may still be free. */
  async #tryFreeLock(candidate: Candidate): Promise<boolean> {
    try {
      const acquisition = await candidate.write(0);
      const isWanted = !candidate.hasEnded;
      if (acquisition !== null) candidate.grant(acquisition);
      return isWanted;
    } catch (error) {
      if (!mayRetry(error)) candidate.reject(error);
      await candidate.undo();
      if (mayRetry(error)) throw error;
      return false;
    }
  }

  /** Begins a group with a new entry, and returns the new tail. */
  async #join(candidate: Candidate, tail: LockQueueEntry[]): Promise<LockQueueEntry[]> {
    const { host, title } = this.#target;
    const place = await this.#queue.findPlace(tail, candidate.owner);
    if (place === null) throw this.#refuseArrivals();
    const { key, after } = place;
    const lease = new Lease(host, candidate.ttlMs, `the wait queue entry for ${title}`, 'one entry');
    const finish = lease.begin([key]);
    const set = { type: 'set', key, ...lockRecords.encode({ owner: candidate.owner }), expireInMs: lease.ttl } as const;
    let revision: number | null = null;
    try {
      const response = await host.client.write({ mutations: [set], after });
      if (response.ok) ({ revision } = response);
    } catch (error) {
      lease.abandon();
      // The entry may have been written anyway, and would block other waiters until it expires.
      host.client.track(host.client.delete(key)).catch(leftToExpire);
      throw error;
    } finally {
      finish(revision);
    }
    const entry = { ...place, revision: must(revision, 'the revision of a write without checks') };
    const { signal } = lease;
    // Close() or a stall has ended the lease, so the call begins again.
    if (signal.aborted) throw new SkerryError('ABORTED', `the wait for ${title} was interrupted`, { retryable: true });
    if (candidate.hasEnded) {
      this.#depart(lease);
      return tail;
    }
    const group = { members: new Set<Candidate>(), place, tail, lease, predecessor: tail.at(-1), isLeaving: false };
    signal.addEventListener('abort', () => this.#dissolve(group));
    this.#groups.push(group);
    this.#assign(candidate, group);
    this.#startLoops();
    return [...tail, entry];
  }

  /** The error is retryable for the callers, but their calls end. */
  #refuseArrivals(): SkerryError {
    const error = this.#overloadedError(`at least ${lockQueueEntriesMax} calls`);
    for (const candidate of this.#arrivals) if (candidate.waits) candidate.reject(error);
    return error;
  }

  #overloadedError(calls: string): SkerryError {
    const message = `${calls} are already waiting for ${this.#target.title}`;
    return new SkerryError('CLIENT_OVERLOADED', message, { retryable: true, details: { limit: 'lockLineMax' } });
  }

  #assign(candidate: Candidate, group: WaiterGroup): void {
    this.#arrivals.delete(candidate);
    this.#groupOf.set(candidate, group);
    group.members.add(candidate);
  }

  #remove(candidate: Candidate): void {
    if (candidate.waits) this.#waiting--;
    this.#arrivals.delete(candidate);
    const group = this.#groupOf.get(candidate);
    if (group === undefined) return;
    this.#groupOf.delete(candidate);
    group.members.delete(candidate);
    if (group.members.size === 0) this.#depart(group.lease);
  }

  #depart(lease: Lease): void {
    const departure = lease.release().then(() => {
      this.#departures.delete(departure);
      this.#startLoops();
    });
    this.#departures.add(departure);
  }

  /** The group's entry was released or lost. In the second case, its members join again at the end. */
  #dissolve(group: WaiterGroup): void {
    const at = this.#groups.indexOf(group);
    this.#groups.splice(at, 1);
    if (at === 0) this.#interrupt();
    if (group.members.size === 0) return;
    for (const member of group.members) this.#groupOf.delete(member);
    this.#arrivals = group.members.union(this.#arrivals);
    group.members.clear();
    this.#startLoops();
  }

  async #advance(): Promise<void> {
    this.#isAdvancing = true;
    let failures = 0;
    for (let group = this.#groups[0]; group !== undefined; group = this.#groups[0]) {
      try {
        await (this.#attempt ?? this.#advanceGroup(group));
        failures = 0;
      } catch (error) {
        if (!mayRetry(error)) group.members.values().next().value?.reject(error);
        else if (this.#groups.length > 0) await backOff(this.#target.host, failures++);
      }
    }
    this.#isAdvancing = false;
    this.#startLoops();
  }

  /** Takes one step. The group may be dissolved during any of them. */
  async #advanceGroup(group: WaiterGroup): Promise<void> {
    const { predecessor } = group;
    if (predecessor === undefined) {
      group.predecessor = (await this.#queue.findPredecessor(group.place, group.tail)) ?? null;
    } else if (predecessor !== null) {
      await this.#watchUntil(predecessor.key, predecessor.revision, () => true);
      group.predecessor = undefined;
    } else if (await this.#watchUntil(this.#target.key, undefined, ({ type }) => type !== 'set')) {
      if (this.#groups[0] !== group || group.predecessor !== null || this.#attempt !== null) return;
      // Another client has won, so it may also consider itself first.
      if (!(await this.#acquire(group, 0))) group.predecessor = undefined;
    }
  }

  /** Resolves with true after a matching change, and with false if it is interrupted. */
  async #watchUntil(
    key: Buffer,
    sinceRevision: number | undefined,
    matches: (change: KeyChange) => boolean,
  ): Promise<boolean> {
    const watch = this.#target.host.client.watch(key, { sinceRevision });
    this.#watch = watch;
    for await (const changes of watch) if (changes.some(matches)) return true;
    return false;
  }

  #interrupt(): void {
    void this.#watch?.return?.();
  }

  /** Lets the first member replace the lock with this revision. */
  #acquire(group: WaiterGroup, revision: number): Promise<boolean> {
    const { host, key } = this.#target;
    const candidate = must(group.members.values().next().value, 'a member of a group');
    // The last member also deletes the entry, unless that would need a two-phase commit.
    const isLast = group.members.size === 1 && host.client.shardOf(key) === host.client.shardOf(group.place.key);
    const leave: ClientMutation[] = isLast ? [{ type: 'delete', key: group.place.key }] : [];
    group.isLeaving = isLast;
    const written = candidate.write(revision, leave).then((acquisition) => {
      group.isLeaving = false;
      // The new holder may hand the lock over as soon as it has it.
      this.#attempt = null;
      if (acquisition === null) return false;
      // The entry is gone, so there is nothing to release.
      if (isLast) this.#abandon(group, candidate);
      candidate.grant(acquisition);
      return true;
    });
    this.#attempt = written.catch(async () => {
      await candidate.undo();
      group.isLeaving = false;
      this.#attempt = null;
    });
    return written;
  }

  #abandon(group: WaiterGroup, last: Candidate): void {
    if (group.members.delete(last)) this.#groupOf.delete(last);
    group.lease.abandon();
  }
}

function leftToExpire(error: unknown): void {
  if (!(error instanceof SkerryError)) throw error;
}
