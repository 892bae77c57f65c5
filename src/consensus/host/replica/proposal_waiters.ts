import { firstIndex } from '../../../base/first_index.js';
import type { Command } from '../../../net/wire/entry_codec.js';
import type { EntryTiming, ProposalOutcome } from '../host.js';

export type ProposalDone<Result> = (outcome: ProposalOutcome<Result>, timing?: EntryTiming) => void;

/** An entry that this host proposed and whose outcome is not known yet. */
export interface PendingEntry<Result> extends EntryTiming {
  readonly index: number;
  readonly term: number;
  /** The commands encoded in the entry, or null for a membership change. */
  readonly commands: readonly Command[] | null;
  /** One callback per command, or a single one for a membership change. */
  readonly callbacks: readonly ProposalDone<Result>[];
  readonly bytes: number;
  /** The tick at which the outcome becomes `undetermined`, or 0 while this replica is still the leader. */
  deadlineTick: number;
  syncedMs: number;
  committedMs: number;
  appliedMs: number;
  /** Until the entry is applied, the reading of the host's engineWait at its commit. */
  engineMs: number;
}

/**
 * A group's proposed entries whose outcome is not yet known, by index.
 *
 * One index can have several entries, because a re-elected leader may propose at an index that it used
 * before. The older entry can still commit if another replica that has it is elected. It is known to be lost
 * only when an entry of another term is applied at its index.
 */
export class ProposalWaiters<Result> {
  /** Sorted by index, then by proposal order. See "Garbage" in ../index.ts for why this is not a Map. */
  #entries: PendingEntry<Result>[] = [];
  /** The earliest deadline of any entry, or 0. */
  #earliestDeadlineTick = 0;

  get size(): number {
    return this.#entries.length;
  }

  add(entry: PendingEntry<Result>): void {
    const last = this.#entries.at(-1);
    if (last === undefined || last.index < entry.index) this.#entries.push(entry);
    else this.#entries.splice(this.#findIndex(entry.index + 1), 0, entry);
  }

  /** The entry that was proposed at this index in this term, or null. */
  find(index: number, term: number): PendingEntry<Result> | null {
    for (let at = this.#findIndex(index); this.#entries[at]?.index === index; at++) {
      const entry = this.#entries[at];
      if (entry?.term === term) return entry;
    }
    return null;
  }

  /** Records that the entries up to `index` are in the local log. */
  synced(index: number, nowMs: number): void {
    for (let at = this.#findIndex(index + 1) - 1; at >= 0; at--) {
      const entry = this.#entries[at];
      if (entry === undefined || entry.syncedMs >= 0) return;
      entry.syncedMs = nowMs;
    }
  }

  /** Records that the entries up to `index` are committed. */
  committed(index: number, nowMs: number, engineWaitMs: number): void {
    for (let at = this.#findIndex(index + 1) - 1; at >= 0; at--) {
      const entry = this.#entries[at];
      if (entry === undefined || entry.committedMs >= 0) return;
      entry.committedMs = nowMs;
      entry.engineMs = engineWaitMs;
    }
  }

  /** Removes and returns the oldest entry waiting at `index`, or null if none is left (INV-62). */
  take(index: number): PendingEntry<Result> | null {
    const at = this.#findIndex(index);
    if (this.#entries[at]?.index !== index) return null;
    return (at === 0 ? this.#entries.shift() : this.#entries.splice(at, 1)[0]) ?? null;
  }

  /** Removes and returns all entries up to and including `index`. */
  takeThrough(index: number): PendingEntry<Result>[] {
    return this.#entries.splice(0, this.#findIndex(index + 1));
  }

  /** Removes and returns all entries, so that each is settled only once (INV-62). */
  takeAll(): PendingEntry<Result>[] {
    return this.#entries.splice(0);
  }

  /** Sets a deadline on all entries that have none, after leadership is lost. */
  leadershipLost(deadlineTick: number): void {
    for (const entry of this.#entries) if (entry.deadlineTick === 0) entry.deadlineTick = deadlineTick;
    if (this.size > 0 && this.#earliestDeadlineTick === 0) this.#earliestDeadlineTick = deadlineTick;
  }

  /** Removes and returns the expired entries. It does not scan unless a deadline has passed. */
  takeExpired(tick: number): readonly PendingEntry<Result>[] {
    if (this.#earliestDeadlineTick === 0 || tick < this.#earliestDeadlineTick) return [];
    const isExpired = ({ deadlineTick }: PendingEntry<Result>): boolean => deadlineTick !== 0 && deadlineTick <= tick;
    const expired = this.#entries.filter(isExpired);
    this.#entries = this.#entries.filter((entry) => !isExpired(entry));
    const deadlines = this.#entries.flatMap(({ deadlineTick }) => (deadlineTick === 0 ? [] : [deadlineTick]));
    this.#earliestDeadlineTick = deadlines.length === 0 ? 0 : Math.min(...deadlines);
    return expired;
  }

  /** Returns the position of the first entry with at least this index, which is usually 0. */
  #findIndex(index: number): number {
    const entries = this.#entries;
    if ((entries[0]?.index ?? index) >= index) return 0;
    return firstIndex(entries.length, (at) => (entries[at]?.index ?? index) >= index);
  }
}
