import { assert, must } from '../../../base/assert.js';
import { appendCompact } from '../../../base/short_list.js';
import { entriesBytes, type LogEntry, EntryType } from '../../../raft/message.js';
import {
  decodeEntryPayload,
  decodeEntryStamp,
  noStamp,
  hasAdminCommand,
  type Command,
} from '../../../net/wire/entry_codec.js';
import { ApplyBatches } from './apply_batches.js';
import { type ApplyJob, areClientCommands, collectKeysToRead, type KeysToRead } from './apply_job.js';
import { ApplyPass, type Overlay } from './apply_pass.js';
import { ApplyQueue } from './apply_queue.js';
import { readCached } from './prefetch.js';
import { ReadAhead } from './read_ahead.js';
import { SuspendedPasses } from './suspended_passes.js';
import type { HostContext } from '../host_context.js';
import type { Readiness } from '../host.js';
import type { Replica } from '../replica/replica.js';

const noCommands: readonly Command[] = [];

/** What still fits into a pass. */
interface PassCapacity {
  bytes: number;
  entries: number;
}

/**
 * Applies the committed entries of all groups, in passes. Each group is in one ApplyState (apply_state.ts).
 *
 *     queued groups ─▶ take (bounded) ─▶ [read the declared keys] ─▶ evaluate into one engine batch
 *                   ─▶ hold or write the batch (not awaited)
 *                   ─▶ outcomes, reads, the core's applied index, effects
 *
 * Client commands that no local caller is waiting for, as on followers, are deferred until the next tick,
 * because one large pass is cheaper than many small ones.
 *
 * Passes are evaluated one at a time, and a group is in one pass at most. A pass sees the writes of earlier
 * passes because the engine preserves the order of calls. A pass is synchronous from evaluation to effects,
 * so an applied index is never visible before the engine has its writes.
 *
 * Groups that need uncached values leave the pass and form a suspended one (suspended_passes.ts), which reads
 * while the other groups go on. The values stay valid, because only a group's own entries change its keys. A
 * leader usually starts these reads when it proposes the commands (read_ahead.ts).
 *
 * Passes that contain only client commands share an engine batch (apply_batches.ts). A pass with any other
 * command gets its own batch.
 *
 * The hardest race is between a value that is read ahead and an earlier write of its key.
 * test/consensus/host/suspended_passes.test.ts runs it step by step.
 */
export class ApplyLoop {
  readonly #host: HostContext;
  readonly #queue: ApplyQueue;
  readonly #batches: ApplyBatches;
  readonly #readAhead: ReadAhead;
  readonly #suspended: SuspendedPasses;
  /** The bytes deferred since the last tick. */
  #deferredBytes = 0;

  constructor(host: HostContext) {
    this.#host = host;
    this.#queue = new ApplyQueue(host);
    this.#batches = new ApplyBatches(host, () => this.#wakeIfPending());
    this.#readAhead = new ReadAhead(host);
    this.#suspended = new SuspendedPasses(host, this.#readAhead, () => this.#resumePasses());
  }

  /** Called with the commands that a group has proposed in this turn. */
  expect(peer: Replica, commands: readonly Command[]): void {
    if (this.#readAhead.isActive && areClientCommands(commands)) this.#readAhead.add(peer, commands);
  }

  /** Adds a group's committed entries, for this turn or, if no caller is waiting, for the next tick. */
  add(peer: Replica, entries: readonly LogEntry[]): void {
    this.#host.counters.entriesCommitted += entries.length;
    const state = peer.applyState;
    if (state === 'idle') peer.backlog = entries.slice();
    else for (const entry of entries) peer.backlog.push(entry);
    if (state !== 'idle' && state !== 'deferred') return;
    if (peer.hasWaiters || !entries.every(hasOnlyClientCommands)) {
      this.#queue.move(peer, 'queued');
      return;
    }
    if (state === 'idle') this.#queue.move(peer, 'deferred');
    this.#deferredBytes += entriesBytes(entries);
    if (this.#deferredBytes >= this.#host.options.limits.applyBatchBytes) this.#releaseDeferred();
  }

  /** Queues a deferred group, because a caller is now waiting for its entries. */
  expedite(peer: Replica): void {
    if (peer.applyState !== 'deferred') return;
    this.#queue.move(peer, 'queued');
    this.#host.wake();
  }

  retryBlocked(): void {
    this.#queue.release('blocked');
  }

  tick(): void {
    this.#releaseDeferred();
    this.#batches.tick();
  }

  /** Runs the resumable passes and a new one, if there is something to do and the engine is not behind. */
  run(): void {
    this.#readAhead.start();
    this.#resumePasses();
    if (this.#queue.peek() === undefined || !this.#mayEvaluate()) return;
    const jobs = this.#take();
    // Write the shared batch before a state machine sees commands that need a batch of their own.
    if (!jobs.every(isClientJob)) this.#batches.flush();
    const declared = collectKeysToRead(jobs);
    if (declared.length === 0) {
      this.#evaluate(jobs, null);
      return;
    }
    const overlay: Overlay = new Map();
    const cold = this.#findColdGroups(declared, overlay);
    const isCold = ({ peer }: { readonly peer: Replica }): boolean => cold.has(peer);
    if (cold.size > 0) this.#suspend(jobs.filter(isCold), declared.filter(isCold));
    const warm = jobs.filter((job) => !isCold(job));
    this.#evaluate(warm, declared.every(isCold) ? null : overlay);
  }

  #releaseDeferred(): void {
    this.#deferredBytes = 0;
    this.#queue.release('deferred');
  }

  #mayEvaluate(): boolean {
    const { engineWait, leaseClock } = this.#host;
    const { isBacklogged } = this.#batches;
    if (isBacklogged) engineWait.start(leaseClock.stampMs);
    else engineWait.stop(leaseClock.stampMs);
    return !isBacklogged;
  }

  #wakeIfPending(): void {
    if (this.#queue.peek() !== undefined || this.#suspended.hasResumable) this.#host.wake();
  }

  /** Takes the jobs of a pass from the queue. */
  #take(): ApplyJob[] {
    const { applyBatchBytes, applyBatchEntries } = this.#host.options.limits;
    const capacity = { bytes: applyBatchBytes, entries: applyBatchEntries };
    const jobs: ApplyJob[] = [];
    for (let peer = this.#queue.peek(); peer !== undefined && !isUsedUp(capacity); peer = this.#queue.peek()) {
      const job = decodeJob(peer, capacity);
      const isSpecial = typeof job === 'string' || job.needsOwnPass;
      // Such an entry is examined again at the start of the next pass, when all earlier entries are applied.
      if (isSpecial && jobs.length > 0) break;
      if (typeof job === 'string') {
        this.#block(peer, job);
        continue;
      }
      this.#queue.move(peer, 'inPass');
      jobs.push(job);
      if (job.needsOwnPass) break;
    }
    return jobs;
  }

  /** Blocks a group whose next entry cannot be applied yet, and stops it if that never can be (INV-46). */
  #block(peer: Replica, until: 'later' | 'never'): void {
    // The group may be waiting for another group's deferred entries.
    this.#releaseDeferred();
    this.#queue.move(peer, 'blocked');
    if (until === 'never') peer.reportCorruption();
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

  #suspend(jobs: readonly ApplyJob[], keysToRead: readonly KeysToRead[]): void {
    const { isFull } = this.#suspended;
    for (const { peer } of jobs) this.#queue.move(peer, isFull ? 'throttled' : 'reading');
    if (!isFull) this.#suspended.add(jobs, keysToRead);
  }

  #resumePasses(): void {
    while (this.#suspended.hasResumable && this.#mayEvaluate()) {
      const { suspended, jobs, overlay } = this.#suspended.take();
      this.#queue.release('throttled');
      const ready = jobs.filter(isStillReady);
      for (const { peer } of ready) this.#queue.move(peer, 'inPass');
      for (const { peer } of suspended) if (peer.applyState === 'reading') this.#queue.move(peer, 'queued');
      this.#evaluate(ready, overlay);
    }
  }

  #evaluate(jobs: readonly ApplyJob[], overlay: Overlay | null): void {
    if (jobs.length > 0) this.#runPass(jobs, overlay);
    this.#wakeIfPending();
  }

  #runPass(jobs: readonly ApplyJob[], overlay: Overlay | null): void {
    const isClientOnly = jobs.every(isClientJob);
    // Other groups may have begun a shared batch while this pass was suspended.
    if (!isClientOnly) this.#batches.flush();
    const batch = this.#batches.take();
    assert(isClientOnly || batch.groups.length === 0, 'an entry with other than client commands gets its own batch');
    const pass = new ApplyPass(batch.rows, overlay);
    const touched: Replica[] = [];
    for (const job of jobs) {
      const { peer } = job;
      if (peer.stopped) continue;
      touched.push(peer);
      batch.addGroup(peer);
      // Cache the writes if the replica serves reads, or if this pass read keys that a later one may reread.
      batch.rows.keep = overlay !== null || peer.servesReads;
      this.#applyEntries(job, pass);
    }
    if (isClientOnly) this.#batches.hold(batch);
    else this.#batches.write(batch, pass);
    for (const job of jobs) this.#finishJob(job);
    // Notify the proposers in entry order, now that the batch has been submitted to the engine.
    const nowMs = pass.completions.length === 0 ? 0 : this.#host.runtime.nowMs();
    for (const complete of pass.completions) complete(nowMs);
    for (const peer of touched) peer.appliedAdvanced();
    pass.runEffects();
  }

  #applyEntries({ peer, commands }: ApplyJob, pass: ApplyPass): void {
    // Skip the entries after a replica's own removal, since its data may already be deleted.
    for (let at = 0; at < commands.length && !peer.removed; at++) {
      const entry = must(peer.backlog[at], 'an entry of the job');
      pass.stamp = entry.type === EntryType.EntryNormal ? decodeEntryStamp(entry.data) : noStamp;
      peer.applyEntry(entry, must(commands[at], 'the commands of an entry'), pass);
      this.#host.counters.entriesApplied++;
    }
  }

  /** Removes the job's entries from the backlog. Those after a replica's removal also count as applied. */
  #finishJob({ peer, commands }: ApplyJob): void {
    const applied = peer.backlog;
    peer.backlog = applied.splice(commands.length);
    this.#queue.move(peer, peer.backlog.length === 0 ? 'idle' : 'queued');
    if (!peer.stopped) peer.core.appliedTo(must(applied.at(-1), 'an entry').index, entriesBytes(applied));
  }
}

/**
 * Decodes the first entries of a group's backlog, as far as they fit and can share a pass. If the first entry
 * cannot be applied now, returns its readiness instead.
 */
function decodeJob(peer: Replica, capacity: PassCapacity): ApplyJob | 'later' | 'never' {
  let commands: (readonly Command[])[] = [];
  let isClientOnly = true;
  for (const entry of peer.backlog) {
    const decoded = decodeCommands(peer, entry);
    const readiness = checkReadiness(peer, decoded);
    if (readiness !== 'any' && commands.length > 0) break;
    if (readiness === 'ownPass') return { peer, commands: [decoded], isClientOnly: false, needsOwnPass: true };
    if (readiness !== 'any') return readiness;
    commands = appendCompact(commands, decoded);
    isClientOnly &&= entry.type === EntryType.EntryNormal && areClientCommands(decoded);
    capacity.bytes -= entry.data.length;
    capacity.entries -= Math.max(1, decoded.length);
    if (isUsedUp(capacity)) break;
  }
  return { peer, commands, isClientOnly, needsOwnPass: false };
}

function decodeCommands(peer: Replica, entry: LogEntry): readonly Command[] {
  if (entry.type !== EntryType.EntryNormal || entry.data.length === 0) return noCommands;
  // The proposer still has the original commands, so it does not need to decode them.
  return peer.proposedCommands(entry.index, entry.term) ?? decodeEntryPayload(entry.data);
}

function checkReadiness(peer: Replica, commands: readonly Command[]): Readiness {
  if (peer.stopped || areClientCommands(commands)) return 'any';
  return peer.stateMachine.readiness?.(commands) ?? 'any';
}

/** An entry that needs its own pass depends on other groups, which have gone on while it was suspended. */
function isStillReady({ peer, commands, needsOwnPass }: ApplyJob): boolean {
  return !needsOwnPass || checkReadiness(peer, must(commands[0], 'an entry')) === 'ownPass';
}

function hasOnlyClientCommands({ type, data }: LogEntry): boolean {
  return type === EntryType.EntryNormal && !hasAdminCommand(data);
}

const isClientJob = ({ isClientOnly }: ApplyJob): boolean => isClientOnly;
const isUsedUp = ({ bytes, entries }: PassCapacity): boolean => bytes <= 0 || entries <= 0;
