import { MemoryAccount } from '../../../base/memory_account.js';
import { assert } from '../../../base/assert.js';
import { appendCompact } from '../../../base/short_list.js';
import { createCommand, encodeEntryPayload, plainStamp, type Command } from '../../../net/wire/entry_codec.js';
import type { ConfChange } from '../../../raft/confchange/conf_change.js';
import type { RawNode } from '../../../raft/raw_node.js';
import type { ProposeResult } from '../../../raft/ready.js';
import { EntryType, type LogEntry } from '../../../raft/message.js';
import type { HostContext } from '../host_context.js';
import type { DropReason, ProposalOutcome, StateMachineHooks } from '../host.js';
import type { Stopwatch } from '../turn/stopwatch.js';
import { type PendingEntry, type ProposalDone, ProposalWaiters } from './proposal_waiters.js';

/** Delivers the outcome of a proposed entry. It is called after the batch is submitted to the engine. */
export type ProposalCompletion = (nowMs: number) => void;

/** One result per command, or the reason why the entry had no effect. */
type EntryOutcome<Result> = readonly Result[] | DropReason;

/**
 * One group's proposals. They are queued during a turn, proposed as one entry, and then tracked until their
 * outcome is known.
 *
 * Every `done` callback is called exactly once (INV-62), with one of these statuses:
 *
 * - `applied`, with the command's result;
 * - `dropped`, if the command was rejected or another entry was applied at its index;
 * - `undetermined`, if a snapshot covered the entry, leadership was lost for too long, or the group stopped.
 */
export class Proposals<Result> {
  readonly #host: HostContext;
  readonly #core: RawNode;
  readonly #stateMachine: Pick<StateMachineHooks, 'stamp'>;
  readonly #readWait: Stopwatch;
  readonly #waiters = new ProposalWaiters<Result>();
  #commands: Command[] = [];
  #callbacks: ProposalDone<Result>[] = [];
  #queuedBytes = 0;
  #queuedWeight = 0;
  #changes: { readonly change: ConfChange; readonly done: ProposalDone<Result> }[] = [];
  /** Counts the pending commands, both queued and proposed. */
  readonly #accepted: MemoryAccount;

  constructor(host: HostContext, core: RawNode, stateMachine: Pick<StateMachineHooks, 'stamp'>, readWait: Stopwatch) {
    this.#readWait = readWait;
    this.#stateMachine = stateMachine;
    this.#host = host;
    this.#core = core;
    const { groupProposals, groupProposalBytes } = host.options.limits;
    this.#accepted = new MemoryAccount({ countMax: groupProposals, bytesMax: groupProposalBytes });
  }

  /** The number of commands and membership changes whose outcome is not yet known. */
  get pendingCount(): number {
    return this.#accepted.count;
  }

  /** Queues a command for this turn's entry, or asynchronously rejects it as `busy`. */
  add(command: Command, done: ProposalDone<Result>): void {
    if (this.#hasCapacityFor(command.bytes.length, 1)) this.#queue(command, done);
    else this.rejectAsync(done, 'busy');
  }

  /** Queues all of the commands for one entry, or rejects all of them. */
  addAtomically(commands: readonly Command[], done: ProposalDone<readonly Result[]>): void {
    const size = commands.reduce((sum, { bytes }) => sum + bytes.length, 0);
    if (!this.#hasCapacityFor(size, commands.length)) {
      this.rejectAsync(done, 'busy');
      return;
    }
    const results: Result[] = [];
    let pending = commands.length;
    const collect: ProposalDone<Result> = (outcome, timing) => {
      if (outcome.status === 'applied') results.push(outcome.result);
      if (--pending > 0) return;
      // The commands share an entry, so they have the same status.
      done(outcome.status === 'applied' ? { ...outcome, result: results } : outcome, timing);
    };
    for (const [at, { kind, bytes, content, weight }] of commands.entries()) {
      this.#queue(createCommand(kind, bytes, content, weight, at > 0), collect);
    }
  }

  #hasCapacityFor(bytes: number, count: number): boolean {
    const { budget, log } = this.#host;
    return this.#accepted.fits(bytes, count) && budget.fits(bytes, count) && !log.nearlyFull;
  }

  #queue(command: Command, done: ProposalDone<Result>): void {
    const size = command.bytes.length;
    this.#accepted.take(size);
    this.#host.budget.take(size);
    this.#commands = appendCompact(this.#commands, command);
    this.#callbacks = appendCompact(this.#callbacks, done);
    this.#queuedBytes += size;
    this.#queuedWeight += commandWeight(command);
  }

  addChange(change: ConfChange, done: ProposalDone<Result>): void {
    if (!this.#accepted.fits(0) || !this.#host.budget.fits(0)) {
      this.rejectAsync(done, 'busy');
      return;
    }
    this.#accepted.take(0);
    this.#host.budget.take(0);
    this.#changes.push({ change, done });
  }

  /** Rejects a proposal that was never queued. `done` is called asynchronously. */
  rejectAsync(done: ProposalDone<never>, reason: DropReason): void {
    const leaderId = this.#core.leaderId;
    this.#host.runtime.nextTurn(() => done({ status: 'dropped', reason, leaderId }));
  }

  /** The commands that the next flush() proposes. */
  get queued(): readonly Command[] {
    return this.#commands;
  }

  /** Passes the queued proposals to the core. Called once per turn for each dirty group. */
  flush(): void {
    if (this.#commands.length > 0) {
      const commands = this.#commands;
      const callbacks = this.#callbacks;
      const bytes = this.#queuedBytes;
      const weight = this.#queuedWeight;
      this.#commands = [];
      this.#callbacks = [];
      this.#queuedBytes = 0;
      this.#queuedWeight = 0;
      if (weight <= this.#host.options.limits.entryBytes) this.#propose(commands, callbacks, bytes);
      else this.#proposeInParts(commands, callbacks);
    }
    if (this.#changes.length > 0) {
      const changes = this.#changes;
      this.#changes = [];
      for (const { change, done } of changes) this.#proposeChange(change, done);
    }
  }

  #proposeInParts(commands: readonly Command[], callbacks: readonly ProposalDone<Result>[]): void {
    const entryBytesMax = this.#host.options.limits.entryBytes;
    let start = 0;
    let bytes = 0;
    let weight = 0;
    for (const [i, command] of commands.entries()) {
      if (i > start && command.isJoined !== true && weight + commandWeight(command) > entryBytesMax) {
        this.#propose(commands.slice(start, i), callbacks.slice(start, i), bytes);
        start = i;
        bytes = 0;
        weight = 0;
      }
      bytes += command.bytes.length;
      weight += commandWeight(command);
    }
    this.#propose(commands.slice(start), callbacks.slice(start), bytes);
  }

  #propose(commands: readonly Command[], callbacks: readonly ProposalDone<Result>[], bytes: number): void {
    const stamp = this.#stateMachine.stamp?.() ?? plainStamp(Math.floor(this.#host.runtime.wallMs()));
    const payload = encodeEntryPayload(commands, stamp);
    this.#follow(this.#core.propose(payload), commands, callbacks, bytes);
  }

  #proposeChange(change: ConfChange, done: ProposalDone<Result>): void {
    const rejection = this.#core.role === 'leader' ? this.#core.checkConfChange(change) : null;
    if (rejection !== null) this.#drop([done], 0, rejection === 'notJoint' ? 'rejected' : 'confChangePending');
    else this.#follow(this.#core.proposeConfChange(change), null, [done], 0);
  }

  /** Tracks a proposed entry, or drops its commands if the core rejected it. */
  #follow(
    proposed: ProposeResult,
    commands: readonly Command[] | null,
    callbacks: readonly ProposalDone<Result>[],
    bytes: number,
  ): void {
    if (!proposed.ok) {
      this.#drop(callbacks, bytes, proposed.reason === 'notMember' ? 'notLeader' : proposed.reason);
      return;
    }
    this.#host.counters.proposals += commands?.length ?? 0;
    this.#host.counters.entriesProposed++;
    const { index, term } = proposed;
    this.#waiters.add({
      index,
      term,
      commands,
      callbacks,
      bytes,
      deadlineTick: 0,
      proposedMs: this.#host.leaseClock.stampMs,
      syncedMs: -1,
      committedMs: -1,
      appliedMs: -1,
      engineMs: 0,
    });
  }

  /** Called when the local log is durable up to `index`. */
  synced(index: number): void {
    this.#waiters.synced(index, this.#host.leaseClock.stampMs);
  }

  /** Called when the entries up to `index` are passed to the apply loop. */
  committed(index: number): void {
    const { stampMs } = this.#host.leaseClock;
    this.#waiters.committed(index, stampMs, this.#readEngineWait(stampMs));
  }

  /** The total time that this group has waited for the engine, together with all groups or by itself. */
  #readEngineWait(nowMs: number): number {
    return this.#host.engineWait.read(nowMs) + this.#readWait.read(nowMs);
  }

  /** Returns the commands of a locally proposed entry, or null for other entries and membership changes. */
  findCommands(index: number, term: number): readonly Command[] | null {
    return this.#waiters.find(index, term)?.commands ?? null;
  }

  /**
   * Records the outcomes of all proposals waiting at the index of an applied entry. `results` has one result
   * per command, or is null if the state machine rejected the entry.
   */
  completeEntry(
    { index, term, type }: LogEntry,
    results: readonly Result[] | null,
    completions: ProposalCompletion[],
  ): void {
    for (let entry = this.#waiters.take(index); entry !== null; entry = this.#waiters.take(index)) {
      let outcome: EntryOutcome<Result> = 'rejected';
      // The core replaces a membership change with an empty entry while another change is pending.
      const isReplaced = entry.commands === null && type === EntryType.EntryNormal;
      if (entry.term === term && results !== null) outcome = isReplaced ? 'confChangePending' : results;
      completions.push((nowMs) => this.#complete(entry, outcome, nowMs));
    }
  }

  #complete(entry: PendingEntry<Result>, outcome: EntryOutcome<Result>, nowMs: number): void {
    const { callbacks, bytes, index } = entry;
    if (typeof outcome === 'string') {
      this.#drop(callbacks, bytes, outcome);
      return;
    }
    assert(outcome.length === callbacks.length, 'a state machine returns one result per command');
    this.#release(callbacks.length, bytes);
    entry.appliedMs = nowMs;
    entry.engineMs = this.#readEngineWait(nowMs) - entry.engineMs;
    let at = 0;
    for (const result of outcome) callbacks[at++]?.({ status: 'applied', index, result }, entry);
  }

  /** Called when a snapshot replaces the entries up to `index`, whose results are therefore unknown. */
  skippedTo(index: number): void {
    if (this.#waiters.size > 0) this.#undetermined(this.#waiters.takeThrough(index));
  }

  /**
   * Gives the pending proposals a deadline after leadership is lost. If the disk is stalled, they expire on
   * the next tick, because nothing is applied locally and the caller can learn the outcome from the new
   * leader.
   */
  leadershipLost(): void {
    const { tick, diskStalled, options } = this.#host;
    this.#waiters.leadershipLost(tick + (diskStalled ? 1 : options.outcomeTimeoutTicks));
  }

  expire(): void {
    const expired = this.#waiters.takeExpired(this.#host.tick);
    if (expired.length > 0) this.#undetermined(expired);
  }

  /** Fails all pending proposals when the group stops on this host. */
  stop(): void {
    const callbacks = this.#callbacks;
    const queuedBytes = this.#queuedBytes;
    const changes = this.#changes;
    this.#commands = [];
    this.#callbacks = [];
    this.#queuedBytes = 0;
    this.#changes = [];
    const proposed = this.#waiters.takeAll();
    this.#drop(callbacks, queuedBytes, 'stopped');
    for (const { done } of changes) this.#drop([done], 0, 'stopped');
    this.#undetermined(proposed);
  }

  #undetermined(entries: readonly PendingEntry<Result>[]): void {
    const outcome: ProposalOutcome<Result> = { status: 'undetermined', leaderId: this.#core.leaderId };
    for (const entry of entries) {
      this.#release(entry.callbacks.length, entry.bytes);
      for (const done of entry.callbacks) done(outcome, entry);
    }
  }

  #drop(callbacks: readonly ProposalDone<Result>[], bytes: number, reason: DropReason): void {
    if (callbacks.length === 0) return;
    this.#release(callbacks.length, bytes);
    const outcome: ProposalOutcome<Result> = { status: 'dropped', reason, leaderId: this.#core.leaderId };
    for (const done of callbacks) done(outcome);
  }

  #release(count: number, bytes: number): void {
    this.#accepted.release(bytes, count);
    this.#host.budget.release(bytes, count);
  }
}

function commandWeight({ bytes, weight = 0 }: Command): number {
  return Math.max(bytes.length, weight);
}
