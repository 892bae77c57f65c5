import { assert, must } from '../../../base/assert.js';
import { markReached } from '../../../base/coverage_marks.js';
import { appendCompact } from '../../../base/short_list.js';
import { isCorruptionError } from '../../../storage/engine.js';
import { entriesBytes, type LogEntry, EntryType } from '../../../raft/message.js';
import {
  decodeEntryPayload,
  decodeEntryStamp,
  noStamp,
  hasAdminCommand,
  type Command,
} from '../../../net/wire/entry_codec.js';
import { ApplyBatches } from './apply_batches.js';
import { ApplyPass, overlayKey, type Overlay } from './apply_pass.js';
import { readCached, readHeads, readKeys } from './prefetch.js';
import { ReadAhead } from './read_ahead.js';
import { isRunning, type HostContext } from '../host_context.js';
import type { Readiness } from '../host.js';
import type { Replica } from '../replica/replica.js';

const noCommands: readonly Command[] = [];

/** The committed entries of one Ready, or a part of them. */
interface ApplyJob {
  readonly peer: Replica;
  readonly entries: readonly LogEntry[];
  /** The commands of each entry, parallel to `entries`. Filled in when the job is dequeued. */
  commands: (readonly Command[])[];
  /** True if the job's only entry needs its own pass. */
  needsOwnPass: boolean;
  /** Set if its values exceeded the share of a suspended pass. */
  readsMuch?: true;
}

/** The keys that a group's state machine has declared that it will read. */
interface KeysToRead {
  readonly peer: Replica;
  readonly keys: readonly Buffer[];
}

/** The jobs that a pass evaluates, with the values that they read. */
interface Prepared {
  readonly jobs: readonly ApplyJob[];
  readonly overlay: Overlay;
}

/** A suspended pass whose read has completed. The overlay is null if the values were too large. */
interface Resumable {
  readonly jobs: readonly ApplyJob[];
  readonly overlay: Overlay | null;
}

/** The stage of the current pass. Only `reading` lasts beyond the current call. */
type Stage = 'idle' | 'reading' | 'evaluating';

/** Returned by decode() instead of a count when the job was moved out of the queue to wait. */
const blocked = -1;

/**
 * Applies the committed entries of all groups, in passes:
 *
 *     queue ─▶ take (bounded) ─▶ [read the declared keys] ─▶ evaluate into one engine batch
 *           ─▶ hold or write the batch (not awaited)
 *           ─▶ outcomes, reads, the core's applied index, effects
 *
 * Client commands that no local caller is waiting for, as on followers, are deferred until the next tick,
 * because one large pass is cheaper than many small ones.
 *
 * Passes run one at a time, in queue order, so each group's entries are evaluated in log order. A pass sees
 * the writes of earlier passes because the engine preserves the order of calls. A pass is synchronous from
 * evaluation to effects, so an applied index is never visible before the engine has its writes.
 *
 * Groups whose client commands need uncached values leave the pass and form a suspended one, which reads
 * while other passes go on. Their later entries wait behind it. The values stay valid, because only a group's
 * own entries change its keys. A pass with other commands or with very large values makes all groups wait
 * instead. A leader usually starts these reads when it proposes the commands (read_ahead.ts).
 *
 * Passes that contain only client commands share an engine batch (apply_batches.ts). A pass with any other
 * command gets its own batch.
 */
export class ApplyLoop {
  readonly #host: HostContext;
  #queue: ApplyJob[] = [];
  /** Deferred client commands that no caller is waiting for. The next tick moves them to the queue. */
  #deferred = new Map<Replica, ApplyJob[]>();
  /** The bytes deferred since the last tick. */
  #deferredBytes = 0;
  /** Jobs of groups whose next entry has to wait for something outside the group. */
  readonly #blocked = new Map<Replica, ApplyJob[]>();
  /** The groups of suspended passes, each with its later jobs. */
  readonly #suspended = new Map<Replica, ApplyJob[]>();
  #suspendedPasses = 0;
  readonly #resumable: Resumable[] = [];
  readonly #batches: ApplyBatches;
  readonly #readAhead: ReadAhead;
  #stage: Stage = 'idle';

  constructor(host: HostContext) {
    this.#host = host;
    this.#batches = new ApplyBatches(host, () => this.#wakeIfQueued());
    this.#readAhead = new ReadAhead(host);
  }

  /** Called with the commands that a group has proposed in this turn. */
  expect(peer: Replica, commands: readonly Command[]): void {
    if (this.#readAhead.isActive && areClientCommands(commands)) this.#readAhead.add(peer, commands);
  }

  /** Queues a group's committed entries for this turn, or for the next tick if no caller is waiting. */
  add(peer: Replica, entries: readonly LogEntry[]): void {
    peer.applyJobs++;
    this.#host.counters.entriesCommitted += entries.length;
    const job: ApplyJob = { peer, entries, commands: [], needsOwnPass: false };
    const waiting = this.#blocked.get(peer) ?? this.#suspended.get(peer);
    if (waiting !== undefined) waiting.push(job);
    else if (!peer.hasWaiters && entries.every(hasOnlyClientCommands)) this.#defer(job);
    else {
      this.expedite(peer);
      this.#queue.push(job);
    }
  }

  #defer(job: ApplyJob): void {
    const jobs = this.#deferred.get(job.peer);
    if (jobs === undefined) this.#deferred.set(job.peer, [job]);
    else jobs.push(job);
    this.#deferredBytes += entriesBytes(job.entries);
    if (this.#deferredBytes >= this.#host.options.limits.applyBatchBytes) this.#flushDeferred();
  }

  /** Moves a group's deferred entries to the queue, because a caller is now waiting for them. */
  expedite(peer: Replica): void {
    const jobs = this.#deferred.get(peer);
    if (jobs === undefined) return;
    this.#deferred.delete(peer);
    this.#queue.push(...jobs);
    this.#host.wake();
  }

  #flushDeferred(): void {
    this.#deferredBytes = 0;
    if (this.#deferred.size === 0) return;
    for (const jobs of this.#deferred.values()) this.#queue.push(...jobs);
    // Replace the map instead of clearing it (see "Garbage" in ../index.ts).
    this.#deferred = new Map();
    this.#host.wake();
  }

  /** Puts jobs that had to wait back into the queue. */
  retryHeld(): void {
    if (this.#blocked.size === 0) return;
    for (const jobs of this.#blocked.values()) this.#queue.push(...jobs);
    this.#blocked.clear();
    this.#host.wake();
  }

  /** Runs the resumable passes and a new one, if there is something to do and the engine is not behind. */
  run(): void {
    this.#readAhead.start();
    this.#resumePasses();
    if (this.#queue.length === 0 || !this.#mayEvaluate()) return;
    const taken = this.#take();
    if (taken.length === 0) return;
    const isClientOnly = taken.every(isClientJob);
    // Write the shared batch before a state machine sees commands that need a batch of their own.
    if (!isClientOnly) this.#batches.flush();
    const declared = this.#collectKeysToRead(taken);
    if (declared.length === 0) {
      this.#evaluate(taken, null, isClientOnly);
      return;
    }
    const overlay: Overlay = new Map();
    const cold = this.#findColdGroups(declared, overlay);
    const suspended = this.#suspend(taken, declared, cold);
    const jobs = taken.filter(({ peer }) => !suspended.has(peer));
    const keysToRead = declared.filter(({ peer }) => !suspended.has(peer));
    if (jobs.length === 0) this.#wakeIfQueued();
    else if (cold.size === suspended.size) this.#evaluate(jobs, keysToRead.length === 0 ? null : overlay, isClientOnly);
    else this.#readAndEvaluate(jobs, keysToRead, isClientOnly);
  }

  #mayEvaluate(): boolean {
    if (this.#stage !== 'idle') return false;
    const { engineWait, leaseClock } = this.#host;
    const { isBacklogged } = this.#batches;
    if (isBacklogged) engineWait.start(leaseClock.stampMs);
    else engineWait.stop(leaseClock.stampMs);
    return !isBacklogged;
  }

  /** Puts the cached values into the overlay, and returns the groups that need others. */
  #findColdGroups(declared: readonly KeysToRead[], overlay: Overlay): Set<Replica> {
    const cold = new Set<Replica>();
    let bytesLeft = this.#host.options.limits.applyReadBytes;
    for (const { peer, keys } of declared) {
      const bytes = cold.has(peer) ? null : readCached(this.#host, keys, bytesLeft, overlay);
      if (bytes === null) cold.add(peer);
      else bytesLeft -= bytes;
    }
    return cold;
  }

  /** Starts a suspended pass for those cold groups that may have one, and returns them. */
  #suspend(taken: readonly ApplyJob[], declared: readonly KeysToRead[], cold: ReadonlySet<Replica>): Set<Replica> {
    const { applyReadBytes, suspendedPasses } = this.#host.options.limits;
    const peers = new Set(this.#suspendedPasses < suspendedPasses ? cold : []);
    for (const job of taken) if (job.readsMuch || !isClientJob(job)) peers.delete(job.peer);
    if (peers.size === 0) return peers;
    this.#readAhead.activate();
    const nowMs = this.#host.runtime.nowMs();
    for (const peer of peers) {
      this.expedite(peer);
      this.#suspended.set(peer, []);
      peer.readWait.start(nowMs);
    }
    for (const job of this.#queue) this.#suspended.get(job.peer)?.push(job);
    this.#queue = this.#queue.filter(({ peer }) => !peers.has(peer));
    this.#suspendedPasses++;
    markReached('apply-pass-suspended');
    const jobs = taken.filter(({ peer }) => peers.has(peer));
    const keysToRead = declared.filter(({ peer }) => peers.has(peer));
    const bytesMax = Math.floor(applyReadBytes / suspendedPasses);
    this.#readSuspended(keysToRead, bytesMax)
      .then((overlay) => {
        if (!isRunning(this.#host)) return;
        this.#resumable.push({ jobs, overlay });
        this.#resumePasses();
      })
      .catch((error: unknown) => this.#host.fail(error));
    return peers;
  }

  async #readSuspended(keysToRead: readonly KeysToRead[], bytesMax: number): Promise<Overlay | null> {
    const wanted = distinct(keysToRead);
    const readingAhead = this.#readAhead.waitFor(wanted);
    if (readingAhead !== null) {
      await readingAhead;
      const overlay: Overlay = new Map();
      if (!isRunning(this.#host) || readCached(this.#host, wanted, bytesMax, overlay) !== null) return overlay;
    }
    return this.#read(keysToRead, (keys) => readKeys(this.#host, keys, bytesMax));
  }

  #resumePasses(): void {
    while (this.#resumable.length > 0 && this.#mayEvaluate()) {
      const { jobs, overlay } = must(this.#resumable.shift(), 'a resumable pass');
      this.#suspendedPasses--;
      if (overlay === null) for (const job of jobs) this.#queue.push({ ...job, readsMuch: true });
      const nowMs = this.#host.runtime.nowMs();
      for (const { peer } of jobs) {
        peer.readWait.stop(nowMs);
        for (const later of this.#suspended.get(peer) ?? []) this.#queue.push(later);
        this.#suspended.delete(peer);
      }
      if (overlay === null) this.#wakeIfQueued();
      else this.#evaluate(jobs, overlay, true);
    }
  }

  /** Runs a pass for which all groups wait. */
  #readAndEvaluate(jobs: readonly ApplyJob[], keysToRead: readonly KeysToRead[], isClientOnly: boolean): void {
    const { engineWait } = this.#host;
    this.#stage = 'reading';
    engineWait.start(this.#host.runtime.nowMs());
    this.#prepare(jobs, keysToRead).then(
      (prepared) => {
        if (!isRunning(this.#host)) return;
        engineWait.stop(this.#host.runtime.nowMs());
        try {
          this.#evaluate(prepared.jobs, prepared.overlay, isClientOnly);
        } catch (error) {
          this.#host.fail(error);
        }
      },
      (error: unknown) => this.#host.fail(error),
    );
  }

  #take(): ApplyJob[] {
    const { applyBatchBytes, applyBatchEntries } = this.#host.options.limits;
    const taken: ApplyJob[] = [];
    let bytes = 0;
    let entries = 0;
    for (;;) {
      const job = this.#queue[taken.length];
      if (job === undefined) break;
      if (taken.length > 0 && (bytes >= applyBatchBytes || entries >= applyBatchEntries)) break;
      const count = this.#decode(job, taken.length === 0);
      if (count === blocked) continue;
      const ends = count < job.entries.length || job.needsOwnPass;
      if (count < job.entries.length) this.#splitJob(job, taken.length, count);
      if (count > 0) taken.push(must(this.#queue[taken.length], 'the job, or its first part after a split'));
      if (ends) break;
      entries += job.entries.length;
      for (const entry of job.entries) bytes += entry.data.length;
    }
    if (taken.length === this.#queue.length) this.#queue = [];
    else this.#queue.splice(0, taken.length);
    return taken;
  }

  /**
   * Decodes the entries of a job that can join the current pass, and returns their count. An entry that needs
   * its own pass ends the current one and runs alone in the next. Returns `blocked` if the job was moved out
   * of the queue to wait.
   */
  #decode(job: ApplyJob, first: boolean): number {
    const { peer, entries } = job;
    job.commands = [];
    job.needsOwnPass = false;
    for (let at = 0; at < entries.length; at++) {
      const commands = this.#decodeCommands(peer, must(entries[at], 'an entry'));
      const readiness = peer.stopped ? 'any' : checkReadiness(peer, commands);
      if (readiness !== 'any' && (at > 0 || !first)) return at;
      if (readiness === 'later' || readiness === 'never') {
        this.#block(peer, readiness);
        return blocked;
      }
      job.commands = appendCompact(job.commands, commands);
      if (readiness !== 'ownPass') continue;
      job.needsOwnPass = true;
      return 1;
    }
    return entries.length;
  }

  /** Suspends a group whose next entry cannot be applied yet, or stops it if it never can be (INV-46). */
  #block(peer: Replica, until: 'later' | 'never'): void {
    // The group may be waiting for another group's deferred entries.
    this.#flushDeferred();
    const jobs = this.#queue.filter((job) => job.peer === peer);
    this.#queue = this.#queue.filter((job) => job.peer !== peer);
    if (until === 'later') this.#blocked.set(peer, jobs);
    else peer.reportCorruption();
  }

  #splitJob(job: ApplyJob, at: number, end: number): void {
    if (end === 0) return;
    const { peer, entries, commands, needsOwnPass } = job;
    const secondPart: ApplyJob = { peer, entries: entries.slice(end), commands: [], needsOwnPass: false };
    peer.applyJobs++;
    const firstPart = { peer, entries: entries.slice(0, end), commands: commands.slice(0, end), needsOwnPass };
    this.#queue.splice(at, 1, firstPart, secondPart);
  }

  /**
   * Reads the keys that the jobs need. If the values are too large, it returns the later half of the entries
   * to the queue and retries, down to a single entry.
   */
  async #prepare(jobs: readonly ApplyJob[], keysToRead: readonly KeysToRead[]): Promise<Prepared> {
    const bytesMax = this.#host.options.limits.applyReadBytes;
    const overlay = await this.#read(keysToRead, (keys) => readKeys(this.#host, keys, bytesMax));
    if (overlay !== null) return { jobs, overlay };
    const [first] = jobs;
    assert(first !== undefined, 'at least one job has keys to read');
    if (jobs.length === 1 && first.entries.length === 1) {
      const whole = new Set(this.#collectKeysToRead(jobs, true).flatMap(({ keys }) => keys.map(overlayKey)));
      const heads = await this.#read(keysToRead, (keys) => readHeads(this.#host, keys, bytesMax, whole));
      return { jobs, overlay: must(heads, 'value headers always fit the read limit') };
    }
    this.#queue.unshift(...jobs);
    if (jobs.length === 1) this.#splitJob(first, 0, first.entries.length >> 1);
    const half = this.#queue.splice(0, Math.max(1, jobs.length >> 1));
    return this.#prepare(half, this.#collectKeysToRead(half));
  }

  #decodeCommands(peer: Replica, entry: LogEntry): readonly Command[] {
    if (entry.type !== EntryType.EntryNormal || entry.data.length === 0) return noCommands;
    // The proposer still has the original commands, so it does not need to decode them.
    return peer.proposedCommands(entry.index, entry.term) ?? decodeEntryPayload(entry.data);
  }

  #collectKeysToRead(jobs: readonly ApplyJob[], isWhole = false): readonly KeysToRead[] {
    const keysToRead: KeysToRead[] = [];
    for (const { peer, commands } of jobs) {
      if (peer.stopped) continue;
      for (const list of commands) {
        const keys = list.length === 0 ? null : peer.stateMachine.keysToRead(list, isWhole);
        if (keys !== null) keysToRead.push({ peer, keys });
      }
    }
    return keysToRead;
  }

  /** Reads the keys. A replica whose values are corrupt is stopped, and the pass continues without it. */
  async #read(
    keysToRead: readonly KeysToRead[],
    reader: (keys: readonly Buffer[]) => Promise<Overlay | null>,
  ): Promise<Overlay | null> {
    try {
      return await reader(distinct(keysToRead));
    } catch (error) {
      if (!isCorruptionError(error)) throw error;
    }
    const overlay: Overlay = new Map();
    for (const one of keysToRead) {
      try {
        const found = await reader(distinct([one]));
        if (found === null) return null;
        for (const [name, value] of found) overlay.set(name, value);
      } catch (error) {
        if (!isCorruptionError(error)) throw error;
        one.peer.reportCorruption();
      }
    }
    return overlay;
  }

  #evaluate(jobs: readonly ApplyJob[], overlay: Overlay | null, isClientOnly: boolean): void {
    this.#stage = 'evaluating';
    const batch = this.#batches.take();
    assert(isClientOnly || batch.groups.length === 0, 'an entry with other than client commands gets its own batch');
    const { rows } = batch;
    const pass = new ApplyPass(rows, overlay);
    const touched: Replica[] = [];
    for (const job of jobs) {
      const peer = job.peer;
      if (peer.stopped) continue;
      if (!peer.inPass) {
        peer.inPass = true;
        touched.push(peer);
      }
      // Cache the writes if the replica serves reads, or if this pass read keys that a later one may reread.
      rows.keep = overlay !== null || peer.servesReads;
      this.#evaluateJob(job, pass);
    }
    for (const peer of touched) {
      peer.inPass = false;
      batch.addGroup(peer);
    }
    if (isClientOnly) this.#batches.hold(batch);
    else this.#batches.write(batch, pass);
    for (const { peer, entries } of jobs) {
      peer.applyJobs--;
      // Entries after a replica's own removal also count as applied.
      if (!peer.stopped) peer.core.appliedTo(must(entries.at(-1), 'an entry').index, entriesBytes(entries));
    }
    // Notify the proposers in entry order, now that the batch has been submitted to the engine.
    const nowMs = pass.completions.length === 0 ? 0 : this.#host.runtime.nowMs();
    for (const complete of pass.completions) complete(nowMs);
    for (const peer of touched) peer.appliedAdvanced();
    pass.runEffects();
    this.#stage = 'idle';
    this.#wakeIfQueued();
  }

  tick(): void {
    this.#flushDeferred();
    this.#batches.tick();
  }

  #wakeIfQueued(): void {
    if (this.#queue.length > 0 || this.#resumable.length > 0) this.#host.wake();
  }

  #evaluateJob(job: ApplyJob, pass: ApplyPass): void {
    const peer = job.peer;
    for (let i = 0; i < job.entries.length; i++) {
      const entry = job.entries[i];
      const commands = job.commands[i];
      assert(entry !== undefined && commands !== undefined, 'a job has commands for each entry');
      // Skip the entries after a replica's own removal, since its data may already be deleted.
      if (peer.removed) return;
      pass.stamp = entry.type === EntryType.EntryNormal ? decodeEntryStamp(entry.data) : noStamp;
      peer.applyEntry(entry, commands, pass);
      this.#host.counters.entriesApplied++;
    }
  }
}

/** Returns the wanted keys without duplicates. */
function distinct(keysToRead: readonly KeysToRead[]): readonly Buffer[] {
  const keys = new Map<string, Buffer>();
  for (const one of keysToRead) for (const key of one.keys) keys.set(overlayKey(key), key);
  return [...keys.values()];
}

/** Returns true if all commands are client writes, as in nearly all entries. */
function areClientCommands(commands: readonly Command[]): boolean {
  for (const { kind } of commands) if (kind !== 'write') return false;
  return true;
}

function hasOnlyClientCommands({ type, data }: LogEntry): boolean {
  return type === EntryType.EntryNormal && !hasAdminCommand(data);
}

function isClientJob({ entries, commands }: ApplyJob): boolean {
  for (const { type } of entries) if (type !== EntryType.EntryNormal) return false;
  return commands.every(areClientCommands);
}

function checkReadiness(peer: Replica, commands: readonly Command[]): Readiness {
  if (areClientCommands(commands)) return 'any';
  return peer.stateMachine.readiness?.(commands) ?? 'any';
}
