import { firstIndex } from '../../base/first_index.js';
import { added } from '../../base/short_list.js';
import { encodeEntryPayload, plainStamp, type Command } from '../../wire/entry_codec.js';
import type { ConfChange } from '../../raft/confchange/conf_change.js';
import type { RawNode } from '../../raft/raw_node.js';
import type { ProposeResult } from '../../raft/ready.js';
import { EntryType, type Entry } from '../../raft/message.js';
import { Budget, type HostContext } from '../host_context.js';
import type { DropReason, ProposalOutcome, StateMachine } from '../host.js';

export type ProposalDone = (outcome: ProposalOutcome) => void;

/** An entry that this host proposed and whose outcome is not known yet. */
export interface AwaitedEntry {
  readonly index: number;
  readonly term: number;
  /** The commands as they were encoded; null for a membership change. */
  readonly commands: readonly Command[] | null;
  /** One per command; one for a membership change. */
  readonly dones: readonly ProposalDone[];
  readonly bytes: number;
  /** The tick at which the outcome becomes `undetermined`; 0 while this host leads. */
  deadlineTick: number;
}

/**
 * The proposed entries of one group whose outcome is not known yet, by index.
 *
 * An index can have several. A leader that lost its leadership and won it back may propose at an index where
 * it proposed before. The older entry may still commit, since another replica that has it could be elected.
 * It is lost once an entry of another term was applied at its index.
 */
export class ProposalWaiters {
  /** Ascending by index, then as they were proposed. No map: see "Garbage" in ../index.ts. */
  private entries: AwaitedEntry[] = [];
  /** Earliest deadline of any entry; 0: none. */
  private earliestDeadlineTick = 0;

  get size(): number {
    return this.entries.length;
  }

  add(entry: AwaitedEntry): void {
    const last = this.entries.at(-1);
    if (last === undefined || last.index < entry.index) this.entries.push(entry);
    else this.entries.splice(this.placeOf(entry.index + 1), 0, entry);
  }

  /** The entry that was proposed at this index in this term, or null. */
  find(index: number, term: number): AwaitedEntry | null {
    for (let at = this.placeOf(index); this.entries[at]?.index === index; at++) {
      const entry = this.entries[at];
      if (entry?.term === term) return entry;
    }
    return null;
  }

  /** Takes out the oldest entry that waits at an index; null: there is none, or none any more (INV-62). */
  take(index: number): AwaitedEntry | null {
    const at = this.placeOf(index);
    if (this.entries[at]?.index !== index) return null;
    return (at === 0 ? this.entries.shift() : this.entries.splice(at, 1)[0]) ?? null;
  }

  /** Takes out all entries that wait at this index or below. */
  takeThrough(index: number): AwaitedEntry[] {
    return this.entries.splice(0, this.placeOf(index + 1));
  }

  /** Takes out all entries, so that each is settled once (INV-62). */
  takeAll(): AwaitedEntry[] {
    return this.entries.splice(0);
  }

  /** Leadership was lost: entries without a deadline get this one. */
  leadershipLost(deadlineTick: number): void {
    for (const entry of this.entries) if (entry.deadlineTick === 0) entry.deadlineTick = deadlineTick;
    if (this.size > 0 && this.earliestDeadlineTick === 0) this.earliestDeadlineTick = deadlineTick;
  }

  /** Takes out the entries past their deadline. Costs nothing while there are none. */
  takeExpired(tick: number): readonly AwaitedEntry[] {
    if (this.earliestDeadlineTick === 0 || tick < this.earliestDeadlineTick) return [];
    const isExpired = ({ deadlineTick }: AwaitedEntry): boolean => deadlineTick !== 0 && deadlineTick <= tick;
    const expired = this.entries.filter(isExpired);
    this.entries = this.entries.filter((entry) => !isExpired(entry));
    const deadlines = this.entries.flatMap(({ deadlineTick }) => (deadlineTick === 0 ? [] : [deadlineTick]));
    this.earliestDeadlineTick = deadlines.length === 0 ? 0 : Math.min(...deadlines);
    return expired;
  }

  /** Where the first entry with this index or a higher one is. Mostly that is the first of all. */
  private placeOf(index: number): number {
    const { entries } = this;
    if ((entries[0]?.index ?? index) >= index) return 0;
    return firstIndex(entries.length, (at) => (entries[at]?.index ?? index) >= index);
  }
}

/** What became of a proposed entry, to be told once the engine has been given the batch. */
export interface Settlement {
  readonly proposals: Proposals;
  readonly entry: AwaitedEntry;
  /** One result per command, or why the entry has no effect. */
  readonly outcome: readonly unknown[] | DropReason;
}

/**
 * One group's proposals. They gather during a turn, are proposed as one entry at its end, and wait until
 * their outcome is known.
 *
 * Every `done` is called exactly once (INV-62). `dropped`: refused before it reached the log, or another
 * entry was applied at its index. `applied`: with its result. `undetermined`: after a snapshot, too long a
 * time without leadership, or the group's end.
 */
export class Proposals {
  private readonly host: HostContext;
  private readonly core: RawNode;
  private readonly stateMachine: Pick<StateMachine, 'stamp'>;
  private readonly waiters = new ProposalWaiters();
  private commands: Command[] = [];
  private dones: ProposalDone[] = [];
  private queuedBytes = 0;
  private queuedWeight = 0;
  private changes: { readonly change: ConfChange; readonly done: ProposalDone }[] = [];
  /** Accepted and not settled, both queued and proposed. */
  private readonly accepted: Budget;

  constructor(host: HostContext, core: RawNode, stateMachine: Pick<StateMachine, 'stamp'>) {
    this.stateMachine = stateMachine;
    this.host = host;
    this.core = core;
    const { groupProposals, groupProposalBytes } = host.options.limits;
    this.accepted = new Budget(groupProposals, groupProposalBytes);
  }

  /** Commands and membership changes whose outcome is not known yet. */
  get awaited(): number {
    return this.accepted.count;
  }

  /** Takes a command for this turn's entry, or refuses it as busy, in a later turn. */
  add(command: Command, done: ProposalDone): void {
    if (this.hasRoomFor(command.bytes.length, 1)) this.queue(command, done);
    else this.refuseLater(done, 'busy');
  }

  /** Takes all of the commands for one entry, or none of them. */
  addTogether(commands: readonly Command[], done: ProposalDone): void {
    const size = commands.reduce((sum, { bytes }) => sum + bytes.length, 0);
    if (!this.hasRoomFor(size, commands.length)) {
      this.refuseLater(done, 'busy');
      return;
    }
    const results: unknown[] = [];
    const collect: ProposalDone = (outcome) => {
      // The commands share an entry, so they have the same status.
      if (results.push(outcome.status === 'applied' ? outcome.result : null) < commands.length) return;
      done(outcome.status === 'applied' ? { ...outcome, result: results } : outcome);
    };
    for (const [at, command] of commands.entries()) this.queue({ ...command, isJoined: at > 0 }, collect);
  }

  private hasRoomFor(bytes: number, count: number): boolean {
    const { budget, log } = this.host;
    return this.accepted.fits(bytes, count) && budget.fits(bytes, count) && !log.nearlyFull;
  }

  private queue(command: Command, done: ProposalDone): void {
    const size = command.bytes.length;
    this.accepted.take(size);
    this.host.budget.take(size);
    this.commands = added(this.commands, command);
    this.dones = added(this.dones, done);
    this.queuedBytes += size;
    this.queuedWeight += weightOf(command);
  }

  addChange(change: ConfChange, done: ProposalDone): void {
    if (!this.accepted.fits(0) || !this.host.budget.fits(0)) {
      this.refuseLater(done, 'busy');
      return;
    }
    this.accepted.take(0);
    this.host.budget.take(0);
    this.changes.push({ change, done });
  }

  /** Refuses a proposal before it is accepted. Calls `done` in a later turn. */
  refuseLater(done: ProposalDone, reason: DropReason): void {
    const leaderId = this.core.leaderId;
    this.host.runtime.nextTurn(() => done({ status: 'dropped', reason, leaderId }));
  }

  /** Hands the gathered proposals to the core. The turn calls it once per dirty group. */
  flush(): void {
    if (this.commands.length > 0) {
      const { commands, dones, queuedBytes: bytes, queuedWeight: weight } = this;
      this.commands = [];
      this.dones = [];
      this.queuedBytes = 0;
      this.queuedWeight = 0;
      if (weight <= this.host.options.limits.entryBytes) this.propose(commands, dones, bytes);
      else this.proposeInParts(commands, dones);
    }
    if (this.changes.length > 0) {
      const changes = this.changes;
      this.changes = [];
      for (const { change, done } of changes) this.proposeChange(change, done);
    }
  }

  private proposeInParts(commands: readonly Command[], dones: readonly ProposalDone[]): void {
    const entryBytesMax = this.host.options.limits.entryBytes;
    let start = 0;
    let bytes = 0;
    let weight = 0;
    for (const [i, command] of commands.entries()) {
      if (i > start && command.isJoined !== true && weight + weightOf(command) > entryBytesMax) {
        this.propose(commands.slice(start, i), dones.slice(start, i), bytes);
        start = i;
        bytes = 0;
        weight = 0;
      }
      bytes += command.bytes.length;
      weight += weightOf(command);
    }
    this.propose(commands.slice(start), dones.slice(start), bytes);
  }

  private propose(commands: readonly Command[], dones: readonly ProposalDone[], bytes: number): void {
    const stamp = this.stateMachine.stamp?.() ?? plainStamp(Math.floor(this.host.runtime.wallMs()));
    const payload = encodeEntryPayload(commands, stamp);
    this.follow(this.core.propose(payload), commands, dones, bytes);
  }

  private proposeChange(change: ConfChange, done: ProposalDone): void {
    const refusal = this.core.role === 'leader' ? this.core.confChangeRefusal(change) : null;
    if (refusal !== null) this.drop([done], 0, refusal === 'notJoint' ? 'rejected' : 'confChangePending');
    else this.follow(this.core.proposeConfChange(change), null, [done], 0);
  }

  /** Waits for the outcome of an entry, unless the core refused it. */
  private follow(
    proposed: ProposeResult,
    commands: readonly Command[] | null,
    dones: readonly ProposalDone[],
    bytes: number,
  ): void {
    if (!proposed.ok) {
      this.drop(dones, bytes, proposed.reason === 'notMember' ? 'notLeader' : proposed.reason);
      return;
    }
    this.host.counters.proposals += commands?.length ?? 0;
    this.host.counters.entriesProposed++;
    const { index, term } = proposed;
    this.waiters.add({ index, term, commands, dones, bytes, deadlineTick: 0 });
  }

  /** The commands of an entry proposed here; null: it was not, or is a membership change. */
  commandsOf(index: number, term: number): readonly Command[] | null {
    return this.waiters.find(index, term)?.commands ?? null;
  }

  /**
   * An entry was applied: notes the outcomes of all proposals that wait at its index. `results`: one per
   * command; null: every replica refused it alike.
   */
  settleEntry({ index, term, type }: Entry, results: readonly unknown[] | null, settlements: Settlement[]): void {
    for (let entry = this.waiters.take(index); entry !== null; entry = this.waiters.take(index)) {
      let outcome: Settlement['outcome'] = 'rejected';
      // The core replaced a membership change that came too early by an empty entry.
      const isReplaced = entry.commands === null && type === EntryType.EntryNormal;
      if (entry.term === term && results !== null) outcome = isReplaced ? 'confChangePending' : results;
      settlements.push({ proposals: this, entry, outcome });
    }
  }

  settle({ dones, bytes, index }: AwaitedEntry, outcome: Settlement['outcome']): void {
    if (typeof outcome === 'string') {
      this.drop(dones, bytes, outcome);
      return;
    }
    this.release(dones.length, bytes);
    for (let i = 0; i < dones.length; i++) dones[i]?.({ status: 'applied', index, result: outcome[i] });
  }

  /** A snapshot replaced the entries up to index. It has their effects, but nobody knows their results. */
  skippedTo(index: number): void {
    if (this.waiters.size > 0) this.undetermined(this.waiters.takeThrough(index));
  }

  /**
   * Leadership was lost. The proposals wait a while longer for their outcomes. Not when the disk stalls: then
   * nothing is applied here, and the new leader can tell.
   */
  leadershipLost(): void {
    const { tick, diskStalled, options } = this.host;
    this.waiters.leadershipLost(tick + (diskStalled ? 1 : options.outcomeTimeoutTicks));
  }

  expire(): void {
    const expired = this.waiters.takeExpired(this.host.tick);
    if (expired.length > 0) this.undetermined(expired);
  }

  /** The group ends on this host. */
  stop(): void {
    const { dones, queuedBytes, changes } = this;
    this.commands = [];
    this.dones = [];
    this.queuedBytes = 0;
    this.changes = [];
    const proposed = this.waiters.takeAll();
    this.drop(dones, queuedBytes, 'stopped');
    for (const { done } of changes) this.drop([done], 0, 'stopped');
    this.undetermined(proposed);
  }

  private undetermined(entries: readonly AwaitedEntry[]): void {
    const outcome: ProposalOutcome = { status: 'undetermined', leaderId: this.core.leaderId };
    for (const entry of entries) {
      this.release(entry.dones.length, entry.bytes);
      for (const done of entry.dones) done(outcome);
    }
  }

  private drop(dones: readonly ProposalDone[], bytes: number, reason: DropReason): void {
    if (dones.length === 0) return;
    this.release(dones.length, bytes);
    const outcome: ProposalOutcome = { status: 'dropped', reason, leaderId: this.core.leaderId };
    for (const done of dones) done(outcome);
  }

  private release(count: number, bytes: number): void {
    this.accepted.give(count, bytes);
    this.host.budget.give(count, bytes);
  }
}

function weightOf({ bytes, weight = 0 }: Command): number {
  return Math.max(bytes.length, weight);
}
