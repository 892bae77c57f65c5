import { assert, must } from '../../base/assert.js';
import { added } from '../../base/short_list.js';
import { type EngineBatch, isDamage } from '../../engine/engine.js';
import { entriesBytes, type Entry, EntryType } from '../../raft/message.js';
import {
  decodeEntryPayload,
  decodeEntryStamp,
  noStamp,
  hasAdminCommand,
  type Command,
} from '../../wire/entry_codec.js';
import { ApplyPass, overlayKey, type Overlay, readHeads, readKeys } from './apply_pass.js';
import { isRunning, type HostContext } from '../host_context.js';
import type { Readiness } from '../host.js';
import type { Replica } from '../replica/replica.js';

const noCommands: readonly Command[] = [];

/** The committed entries of one Ready, or a part of them. */
interface ApplyJob {
  readonly peer: Replica;
  readonly entries: readonly Entry[];
  /** The commands of each entry, at the same position. Filled in when the job is taken from the queue. */
  commands: (readonly Command[])[];
  /** True: its only entry needs a pass of its own. */
  isAlone: boolean;
}

/** The keys that a group's state machine wants to read. */
interface Wanted {
  readonly peer: Replica;
  readonly keys: readonly Buffer[];
}

/** What a pass evaluates, with the values that it reads. */
interface Prepared {
  readonly jobs: readonly ApplyJob[];
  readonly overlay: Overlay;
}

/** decode() returns this in place of a number of entries: the job left the queue and waits. */
const held = -1;

/**
 * Applies committed entries of all groups:
 *
 *     queue ─▶ take (bounded) ─▶ [one getMany of all keys asked for] ─▶ evaluate into ONE engine batch
 *           ─▶ engine.hold, or engine.write (not awaited)
 *           ─▶ outcomes, reads, the core's applied index, effects
 *
 * Clients' commands for which nobody waits here, as on followers, are left until the next tick: one large
 * pass costs less than many small ones.
 *
 * Passes run one at a time, in the order of the queue. So the entries of a group are evaluated in log order,
 * and a pass reads what earlier passes wrote, because the engine keeps the order of calls. From the
 * evaluation to its effects a pass is synchronous: nobody sees an applied index whose writes the engine does
 * not have.
 *
 * Held batches. Passes that only have clients' commands share a batch. It is written when it is some ticks
 * old, or when the engine asks for it (hold in src/engine/engine.ts). Before that each group adds its
 * position and sessions, as of its last entry in the batch, so the batch is atomic like any other (INV-21). A
 * crash may lose a held batch; the Raft log still has its entries. A pass with any other command gets a batch
 * of its own.
 */
export class ApplyLoop {
  private readonly host: HostContext;
  private queue: ApplyJob[] = [];
  /** Clients' commands for which nobody waits. A tick puts them into the queue. */
  private unhurried = new Map<Replica, ApplyJob[]>();
  /** Since the last tick. */
  private deferredBytes = 0;
  /** Jobs of groups whose next entry has to wait for something outside the group. */
  private readonly held = new Map<Replica, ApplyJob[]>();
  private reading = false;
  private writing = 0;
  /** The batch that passes share, and the groups that have not yet added their position and sessions. */
  private open: EngineBatch | null = null;
  /** True once the engine holds the open batch and relies on getting it. */
  private isHeld = false;
  private openTicks = 0;
  private owing: Replica[] = [];
  private evaluating = false;

  constructor(host: HostContext) {
    this.host = host;
  }

  /** Takes committed entries of a group: for this turn, or, if nobody waits for them, for the next tick. */
  add(peer: Replica, entries: readonly Entry[]): void {
    peer.applyJobs++;
    this.host.counters.entriesCommitted += entries.length;
    const job: ApplyJob = { peer, entries, commands: [], isAlone: false };
    const waiting = this.held.get(peer);
    if (waiting !== undefined) waiting.push(job);
    else if (!peer.isAwaited && entries.every(hasOnlyClientsCommands)) this.postpone(job);
    else {
      this.hasten(peer);
      this.queue.push(job);
    }
  }

  private postpone(job: ApplyJob): void {
    const jobs = this.unhurried.get(job.peer);
    if (jobs === undefined) this.unhurried.set(job.peer, [job]);
    else jobs.push(job);
    this.deferredBytes += entriesBytes(job.entries);
    if (this.deferredBytes >= this.host.options.limits.applyBatchBytes) this.flushDeferred();
  }

  /** Somebody waits for what this group has committed. */
  hasten(peer: Replica): void {
    const jobs = this.unhurried.get(peer);
    if (jobs === undefined) return;
    this.unhurried.delete(peer);
    this.queue.push(...jobs);
    this.host.wake();
  }

  private flushDeferred(): void {
    this.deferredBytes = 0;
    if (this.unhurried.size === 0) return;
    for (const jobs of this.unhurried.values()) this.queue.push(...jobs);
    // A new map: see "Garbage" in ../index.ts.
    this.unhurried = new Map();
    this.host.wake();
  }

  /** Puts jobs that had to wait back into the queue. */
  retryHeld(): void {
    if (this.held.size === 0) return;
    for (const jobs of this.held.values()) this.queue.push(...jobs);
    this.held.clear();
    this.host.wake();
  }

  /** Runs one pass, if there is something to do and the engine is not behind. */
  run(): void {
    if (this.queue.length === 0 || this.reading) return;
    if (this.writing >= this.host.options.limits.applyBatchesInFlight) return;
    const jobs = this.take();
    if (jobs.length === 0) return;
    const isPlain = jobs.every(({ commands }) => commands.every(areClients)) && jobs.every(hasOnlyNormal);
    // Close the shared batch before a state machine sees commands that need a batch of their own.
    if (!isPlain) this.close();
    const wanted = this.wantedBy(jobs);
    if (wanted.length === 0) {
      this.evaluate(jobs, null, isPlain);
      return;
    }
    this.reading = true;
    this.prepare(jobs, wanted).then(
      (prepared) => {
        this.reading = false;
        if (!isRunning(this.host)) return;
        try {
          this.evaluate(prepared.jobs, prepared.overlay, isPlain);
        } catch (error) {
          this.host.fail(error);
        }
      },
      (error: unknown) => this.host.fail(error),
    );
  }

  private take(): ApplyJob[] {
    const { applyBatchBytes, applyBatchEntries } = this.host.options.limits;
    const taken: ApplyJob[] = [];
    let bytes = 0;
    let entries = 0;
    for (;;) {
      const job = this.queue[taken.length];
      if (job === undefined) break;
      if (taken.length > 0 && (bytes >= applyBatchBytes || entries >= applyBatchEntries)) break;
      const count = this.decode(job, taken.length === 0);
      if (count === held) continue;
      const ends = count < job.entries.length || job.isAlone;
      if (count < job.entries.length) this.cut(job, taken.length, count);
      if (count > 0) taken.push(must(this.queue[taken.length], 'the job, or its part before the cut'));
      if (ends) break;
      entries += job.entries.length;
      for (const entry of job.entries) bytes += entry.data.length;
    }
    if (taken.length === this.queue.length) this.queue = [];
    else this.queue.splice(0, taken.length);
    return taken;
  }

  /**
   * Decodes the entries of a job that may go into the current pass, and returns their number. An entry that
   * needs a pass of its own ends the current pass and is the only one in the next. Returns `held` when the
   * job left the queue.
   */
  private decode(job: ApplyJob, first: boolean): number {
    const { peer, entries } = job;
    job.commands = [];
    job.isAlone = false;
    for (let at = 0; at < entries.length; at++) {
      const commands = this.commandsOf(peer, must(entries[at], 'an entry'));
      const readiness = peer.stopped ? 'any' : readinessOf(peer, commands);
      if (readiness !== 'any' && (at > 0 || !first)) return at;
      if (readiness === 'later' || readiness === 'never') {
        this.hold(peer, readiness);
        return held;
      }
      job.commands = added(job.commands, commands);
      if (readiness !== 'alone') continue;
      job.isAlone = true;
      return 1;
    }
    return entries.length;
  }

  /** Keeps a group back whose next entry may not be applied yet, or never (INV-46). */
  private hold(peer: Replica, until: 'later' | 'never'): void {
    // It may wait for one of the others.
    this.flushDeferred();
    const jobs = this.queue.filter((job) => job.peer === peer);
    this.queue = this.queue.filter((job) => job.peer !== peer);
    if (until === 'later') this.held.set(peer, jobs);
    else peer.damaged();
  }

  private cut(job: ApplyJob, at: number, end: number): void {
    if (end === 0) return;
    const { peer, entries, commands, isAlone } = job;
    const behind: ApplyJob = { peer, entries: entries.slice(end), commands: [], isAlone: false };
    peer.applyJobs++;
    const ahead = { peer, entries: entries.slice(0, end), commands: commands.slice(0, end), isAlone };
    this.queue.splice(at, 1, ahead, behind);
  }

  /**
   * Reads what the jobs want. If that is too much at once, the later half of the entries goes back into the
   * queue, down to a single entry.
   */
  private async prepare(jobs: readonly ApplyJob[], wanted: readonly Wanted[]): Promise<Prepared> {
    const bytesMax = this.host.options.limits.applyReadBytes;
    const overlay = await this.read(wanted, (keys) => readKeys(this.host, keys, bytesMax));
    if (overlay !== null) return { jobs, overlay };
    const [first] = jobs;
    assert(first !== undefined, 'at least one job has keys to read');
    if (jobs.length === 1 && first.entries.length === 1) {
      const whole = new Set(this.wantedBy(jobs, true).flatMap(({ keys }) => keys.map(overlayKey)));
      const heads = await this.read(wanted, (keys) => readHeads(this.host, keys, bytesMax, whole));
      return { jobs, overlay: must(heads, 'value headers always fit the read limit') };
    }
    this.queue.unshift(...jobs);
    if (jobs.length === 1) this.cut(first, 0, first.entries.length >> 1);
    const half = this.queue.splice(0, Math.max(1, jobs.length >> 1));
    return this.prepare(half, this.wantedBy(half));
  }

  private commandsOf(peer: Replica, entry: Entry): readonly Command[] {
    if (entry.type !== EntryType.EntryNormal || entry.data.length === 0) return noCommands;
    // The proposer still has the commands that it encoded: no need to decode them.
    return peer.proposedCommands(entry.index, entry.term) ?? decodeEntryPayload(entry.data);
  }

  private wantedBy(jobs: readonly ApplyJob[], isWhole = false): readonly Wanted[] {
    const wanted: Wanted[] = [];
    for (const { peer, commands } of jobs) {
      if (peer.stopped) continue;
      for (const list of commands) {
        const keys = list.length === 0 ? null : peer.stateMachine.keysToRead(list, isWhole);
        if (keys !== null) wanted.push({ peer, keys });
      }
    }
    return wanted;
  }

  /** Reads these keys. If values of a replica are lost, it is stopped, and the pass goes on without it. */
  private async read(
    wanted: readonly Wanted[],
    reader: (keys: readonly Buffer[]) => Promise<Overlay | null>,
  ): Promise<Overlay | null> {
    try {
      return await reader(distinct(wanted));
    } catch (error) {
      if (!isDamage(error)) throw error;
    }
    const overlay: Overlay = new Map();
    for (const one of wanted) {
      try {
        const found = await reader(distinct([one]));
        if (found === null) return null;
        for (const [name, value] of found) overlay.set(name, value);
      } catch (error) {
        if (!isDamage(error)) throw error;
        one.peer.damaged();
      }
    }
    return overlay;
  }

  private evaluate(jobs: readonly ApplyJob[], overlay: Overlay | null, isPlain: boolean): void {
    assert(isPlain || this.open === null, 'a non-plain entry gets its own batch');
    const batch = (this.open ??= this.host.engine.newBatch());
    const pass = new ApplyPass(batch, overlay);
    const touched: Replica[] = [];
    this.evaluating = true;
    for (const job of jobs) {
      const peer = job.peer;
      if (peer.stopped) continue;
      if (!peer.inPass) {
        peer.inPass = true;
        touched.push(peer);
      }
      // Reads come to the leader. But what this pass had to read, a later one may have to read again.
      batch.keep = overlay !== null || peer.isLeader();
      this.evaluateJob(job, pass);
    }
    for (const peer of touched) {
      peer.inPass = false;
      if (peer.inOpenBatch) continue;
      peer.inOpenBatch = true;
      this.owing.push(peer);
    }
    this.evaluating = false;
    if (isPlain) {
      this.isHeld = true;
      this.host.engine.hold(batch, this.close);
    } else {
      this.writeOut(batch, pass);
    }
    for (const { peer, entries } of jobs) {
      peer.applyJobs--;
      // Also entries behind a replica's own removal count as applied.
      if (!peer.stopped) peer.core.appliedTo(must(entries.at(-1), 'an entry').index, entriesBytes(entries));
    }
    // Tells the proposers, in the order of the entries, and only now that the engine was given the batch.
    for (const { proposals, entry, outcome } of pass.settlements) proposals.settle(entry, outcome);
    for (const peer of touched) peer.appliedAdvanced();
    pass.runEffects();
    if (this.queue.length > 0) this.host.wake();
  }

  tick(): void {
    this.flushDeferred();
    if (this.open !== null && ++this.openTicks >= this.host.options.limits.heldTicks) this.close();
  }

  private readonly close = (): void => {
    if (this.open === null) return;
    const pass = new ApplyPass(this.open, null);
    this.writeOut(this.open, pass);
    pass.runEffects();
  };

  /** Lets the groups in the batch add what they write once per batch, and writes the batch (INV-21). */
  private writeOut(batch: EngineBatch, pass: ApplyPass): void {
    assert(!this.evaluating, 'a batch is not written in the middle of a pass');
    this.open = null;
    this.openTicks = 0;
    const { owing } = this;
    this.owing = [];
    batch.keep = false;
    for (const peer of owing) {
      peer.inOpenBatch = false;
      peer.stateMachine.finishBatch(pass);
    }
    this.host.counters.applyBatches++;
    // A held batch is written even if it is empty, as may happen when its groups are being destroyed.
    if (batch.count === 0 && !this.isHeld) return;
    this.isHeld = false;
    this.writing++;
    this.host.engine.write(batch).then(
      () => {
        this.writing--;
        if (this.queue.length > 0) this.host.wake();
      },
      (error: unknown) => this.host.fail(error),
    );
  }

  private evaluateJob(job: ApplyJob, pass: ApplyPass): void {
    const peer = job.peer;
    for (let i = 0; i < job.entries.length; i++) {
      const entry = job.entries[i];
      const commands = job.commands[i];
      assert(entry !== undefined && commands !== undefined, 'a job has commands for each entry');
      // Entries behind a replica's own removal do not concern it, and its data may already be gone.
      if (peer.removed) return;
      pass.stamp = entry.type === EntryType.EntryNormal ? decodeEntryStamp(entry.data) : noStamp;
      peer.applyEntry(entry, commands, pass);
      this.host.counters.entriesApplied++;
    }
  }
}

/** Each key once. */
function distinct(wanted: readonly Wanted[]): readonly Buffer[] {
  const keys = new Map<string, Buffer>();
  for (const one of wanted) for (const key of one.keys) keys.set(overlayKey(key), key);
  return [...keys.values()];
}

/** True when all are clients' commands, as in nearly all entries. */
function areClients(commands: readonly Command[]): boolean {
  for (const { kind } of commands) if (kind !== 'write') return false;
  return true;
}

function hasOnlyClientsCommands({ type, data }: Entry): boolean {
  return type === EntryType.EntryNormal && !hasAdminCommand(data);
}

function hasOnlyNormal({ entries }: ApplyJob): boolean {
  for (const { type } of entries) if (type !== EntryType.EntryNormal) return false;
  return true;
}

function readinessOf(peer: Replica, commands: readonly Command[]): Readiness {
  if (areClients(commands)) return 'any';
  return peer.stateMachine.readiness?.(commands) ?? 'any';
}
