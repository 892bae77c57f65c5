import type { MemoryAccount } from '../../src/base/memory_account.js';
import { type Footprint, type FootprintRange, emptyKeySet } from '../../src/model/footprint.js';
import { reservationMs } from '../../src/base/limits.js';
import { inMicrotask } from '../../src/base/microtask.js';
import type { Runtime } from '../../src/base/runtime.js';
import { Claim, WaitQueue } from '../../src/model/wait_queue.js';
import { keyLocked, serverIsBusy } from '../../src/model/wire_errors.js';
import { toEncodedKey } from '../../src/storage/keys.js';
import type { EncodedRange, Loss, ReserveStep } from '../../src/gen/skerry/v1/kv.js';
import { encodeWriteResult, ResultKind } from '../../src/net/wire/kv_codec.js';
import { readRevision } from '../../src/net/wire/row_codec.js';
import type { KvCall, LockNeeds } from '../kv/kv_call.js';
import { type DeadlineWheel, type DeadlineEntry, notInWheel } from '../kv/deadline_wheel.js';
import { findPriority } from '../kv/write_priority.js';
import { leaderError } from '../kv/wrong_replica.js';
import { busyRetryAfterMs, lockWaitMs, opOverheadBytes, outdatedChecksMax, reservationHoldMsMax } from '../limits.js';
import type { ShardWrite } from '../shard/shard_write.js';
import { findLockOwner, takesLocks } from './keyed_step.js';
import { LockBarriers } from './lock_barriers.js';
import type { LockConflict } from './lock_table.js';
import { type Attempt, findWriter, RetryHolds, toAttempt, writerName } from './retry_holds.js';
import { toMapKey } from '../../src/model/encoded_key.js';
import { asBuffer } from '../../src/net/wire/generated_messages.js';

/** The claim of one transaction in one shard. */
interface Reservation extends DeadlineEntry {
  readonly shardId: number;
  readonly name: string;
  readonly claim: Claim;
  readonly bytes: number;
  /** When the claim was granted, on the monotonic clock, or null while it waits. */
  grantedMs: number | null;
  /** The request that waits for the grant. */
  call: KvCall | null;
  /** The encoded key whose row is sent with the grant, if the client has asked for that. */
  readonly rowKey: Uint8Array | undefined;
}

const emptyResult = { applied: true, current: null, revision: 0, failedChecks: [], findings: [] } as const;

/** A write that waits for a claim. */
interface DelayedWrite {
  readonly footprint: Footprint;
  /** Proposes the write, unless that has happened already. */
  readonly start: () => void;
}

/** Returns the row of an encoded key if the shard can serve a linearizable read of it from memory. */
type ReadNow = (call: KvCall, encodedKey: Uint8Array) => Buffer | null;

/**
 * The fair wait queues of the shards that this store leads. A queue has three kinds of claims: the
 * reservations of transactions, the retry holds of checked writes (retry_holds.ts), and the writes that wait
 * for either or for locks. docs/internals/waiting.md is the overview of all waiting for keys.
 *
 * Claims exist only in the leader's memory, so they cost no Raft round. They affect only the order of writes.
 * Isolation comes from the checks and locks of the commit. A reservation ends when its transaction releases
 * it or stops renewing it, so a dead client delays others for at most reservationMs.
 *
 * Two kinds of writes never wait here, which rules out deadlocks. A write that has a reservation or a hold
 * proceeds immediately. A step of two-phase commit without one fails, because it may hold locks elsewhere.
 * Renewals do not wait either, because a slow reader would otherwise end leases and locks. They cause no
 * conflict, because they keep the revision of their entry or change only a queue's hidden rows.
 */
export class Reservations {
  readonly barriers: LockBarriers;
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  readonly #deadlines: DeadlineWheel;
  readonly #readNow: ReadNow;
  /** Only shards with claims have a queue. */
  readonly #queues = new Map<number, WaitQueue>();
  readonly #reservations = new Map<string, Reservation>();
  readonly #holds: RetryHolds;
  /** The claims of the granted holds, by writer. */
  readonly #held = new Map<string, Set<Claim>>();
  /** The claims that end with a call. */
  readonly #callClaims = new Map<KvCall, Set<Claim>>();
  /** When the claims of calls and reservations joined their queue. */
  readonly #joinedMs = new WeakMap<Claim, number>();
  /** The writes that wait, by writer. */
  readonly #delayed = new Map<string, Set<DelayedWrite>>();
  readonly #memory: MemoryAccount;

  constructor(runtime: Pick<Runtime, 'nowMs'>, deadlines: DeadlineWheel, memory: MemoryAccount, readNow: ReadNow) {
    this.#memory = memory;
    this.#readNow = readNow;
    this.#runtime = runtime;
    this.#deadlines = deadlines;
    this.#holds = new RetryHolds(runtime, deadlines, (attempt, onGranted) => this.#claimForHold(attempt, onGranted));
    this.barriers = new LockBarriers(deadlines, memory);
  }

  execute(call: KvCall, step: ReserveStep): void {
    if (step.loss !== undefined) {
      this.#executeLoss(call, step.loss, step.writes);
      return;
    }
    const name = reservationName(call.op.shardId, step.id?.sessionId ?? 0, step.id?.number ?? 0);
    const existing = this.#reservations.get(name);
    if (existing !== undefined && step.renew) this.#renew(existing);
    // After a merge, a transaction can reserve one shard twice. Its first claim would block its second.
    else if (existing !== undefined) this.#end(existing);
    if (!step.renew && !step.release) this.#reserve(call, name, step);
    else call.complete(ResultKind.write, encodeWriteResult({ ...emptyResult, applied: existing !== undefined }));
  }

  #executeLoss(call: KvCall, loss: Loss, writes: ReserveStep['writes']): void {
    const { shardId } = call.op;
    const writer = writerName(shardId, loss.writer);
    const keys = new Set(writes.map(bytesToMapKey));
    call.key = writes[0] && call.machine.shardKeys.fromEncoded(writes[0]);
    this.#holds.recordLoss(call, { shardId, writer, keys, version: loss.revision, isReported: true }, (applied) =>
      call.complete(ResultKind.write, encodeWriteResult({ ...emptyResult, applied })),
    );
  }

  /** True if no write has to wait, which is the usual case. */
  get isIdle(): boolean {
    return this.#queues.size === 0 && this.barriers.isEmpty;
  }

  /** Calls `propose` when the write is not blocked, or fails the call. */
  admit(call: KvCall, write: ShardWrite, propose: () => void): void {
    if (write.step === null) this.barriers.resume(call, write);
    if (!this.blocks(call, write)) propose();
    else if (write.step !== null) call.failAsLocked(call.key);
    else this.#delay(call, write, propose);
  }

  /**
   * Whether a barrier or a granted claim blocks the write. Claims that are still waiting do not stop a
   * write, because it cannot delay them, and the transaction that they wait for may be waiting for it. A lock
   * can delay them, so a claim that has waited for lockWaitMs stops the steps that take locks.
   */
  blocks(call: KvCall, write: ShardWrite): boolean {
    const { shardId } = call.op;
    const owner = this.barriers.isEmpty ? undefined : findLockOwner(write.step);
    if (owner !== undefined && this.barriers.stops(shardId, owner, toFootprint(write))) return true;
    // The retry has had its turn, and the holder of a reservation may be waiting for its barrier.
    if (this.barriers.isRetry(call)) return false;
    const queue = this.#queues.get(shardId);
    if (queue === undefined || write.command.reservation !== undefined) return false;
    if (write.step === null && findPriority(write) === 'upkeep') return false;
    const footprint = toFootprint(write);
    const overdueMs = this.#runtime.nowMs() - lockWaitMs;
    const stopsLocks = (claim: Claim): boolean =>
      claim.state === 'granted' || (this.#joinedMs.get(claim) ?? Infinity) <= overdueMs;
    if (!queue.isHeldAgainst(footprint, takesLocks(write.step) ? stopsLocks : undefined)) return false;
    // A hold admits all writes of its writer, because the retry may be queued behind them in the client.
    const held = this.#held.get(findWriter(shardId, write)) ?? [];
    return ![...held].some((claim) => usesClaimedKey(footprint, claim)) && !this.#isOutdated(call, write);
  }

  #delay(call: KvCall, write: ShardWrite, propose: () => void): void {
    const writer = findWriter(call.op.shardId, write);
    const start = (): void => {
      if (!removeFrom(this.#delayed, writer, delayed)) return;
      if (this.#isOutdated(call, write)) this.#releaseClaims(call);
      propose();
    };
    const delayed = { footprint: toFootprint(write), start };
    addTo(this.#delayed, writer, delayed);
    call.onDone(() => removeFrom(this.#delayed, writer, delayed));
    call.beginLockWait(call.key);
    this.#claimFor(call, delayed.footprint, start);
  }

  /** Whether a check of the write is certain to fail. The write then disturbs no reservation. */
  #isOutdated(call: KvCall, { command, checkKeys }: ShardWrite): boolean {
    return checkKeys.slice(0, outdatedChecksMax).some((key, at) => {
      const revision = command.checks?.[at]?.revision ?? 0;
      const row = revision === 0 ? null : this.#readNow(call, toEncodedKey(key));
      return row !== null && readRevision(row) > revision;
    });
  }

  /** Ends the hold or the reservation of a write that was applied, without waiting for its client. */
  recordApplied(shardId: number, write: ShardWrite, proposedMs: number): void {
    const { reservation: number, sessionId, writer } = write.command;
    const attempt = this.#holds.isEmpty || writer === 0 ? null : toAttempt(shardId, write);
    if (attempt !== null) this.#holds.recordWin(attempt, proposedMs);
    if (number === undefined || write.step !== null) return;
    const reservation = this.#reservations.get(reservationName(shardId, sessionId, number));
    if (reservation !== undefined) this.#end(reservation);
  }

  /** Counts a failed check or swap, unless its client does that. `respond` may have to wait for a hold. */
  recordConflict(call: KvCall, write: ShardWrite, failedChecks: readonly number[], respond: () => void): void {
    const { shard, shardKeys } = call.machine;
    // As for a reported loss, a user must be allowed to write the keys whose other writers it delays.
    const mayHold = (key: Buffer): boolean =>
      call.permissions?.forKeyspace(shard.keyspaceId).write.has(shardKeys.userKey(key)) ?? true;
    const attempt = isUnreportedLoss(write, failedChecks)
      ? toAttempt(call.op.shardId, write, failedChecks, mayHold)
      : null;
    // The hold would wait behind the claims of its own call.
    this.barriers.leave(call);
    this.#releaseClaims(call);
    if (attempt === null) respond();
    else this.#holds.recordLoss(call, attempt, respond);
  }

  /**
   * Gives a call that has repeatedly waited for locks a turn in the queue, until it is complete. A client that
   * does not read its responses can put that off, so the claim also expires.
   */
  protect(call: KvCall, needs: LockNeeds): void {
    const claim = this.#claimFor(call, toNeededFootprint(needs), null);
    const timeout = { ...notInWheel, expire: (): void => this.#release(call.op.shardId, claim) };
    this.#deadlines.add(timeout, reservationMs);
    call.onDone(() => this.#deadlines.remove(timeout));
  }

  /** Blocks new locks on the keys of a call that has waited for one in vain, until its retry has an outcome. */
  protectRetry(call: KvCall, needs: LockNeeds, { lock }: LockConflict): void {
    if (!call.group.isLeader() || needs.engineKeys.length + needs.ranges.length === 0) return;
    this.barriers.raise(call, toNeededFootprint(needs), lock.id, needs.write);
  }

  #claimFor(call: KvCall, footprint: Footprint, start: (() => void) | null): Claim {
    const { shardId } = call.op;
    const claim = new Claim(footprint, () =>
      inMicrotask(() => {
        if (!call.isDone) start?.();
      }),
    );
    this.#joinedMs.set(claim, this.#runtime.nowMs());
    addTo(this.#callClaims, call, claim);
    call.onDone(() => this.#releaseClaims(call));
    this.#getQueue(shardId).add(claim);
    return claim;
  }

  #releaseClaims(call: KvCall): void {
    for (const claim of this.#callClaims.get(call) ?? []) this.#release(call.op.shardId, claim);
    this.#callClaims.delete(call);
  }

  #claimForHold({ shardId, writer, keys }: Attempt, onGranted: () => void): () => void {
    const grant = (): void => {
      if (claim.state === 'released') return;
      addTo(this.#held, writer, claim);
      for (const { footprint, start } of this.#delayed.get(writer) ?? []) if (usesClaimedKey(footprint, claim)) start();
      onGranted();
    };
    const claim = new Claim({ reads: keys, ranges: [], writes: keys }, () => inMicrotask(grant));
    if (this.#getQueue(shardId).add(claim)) inMicrotask(grant);
    return () => {
      removeFrom(this.#held, writer, claim);
      this.#release(shardId, claim);
    };
  }

  #reserve(call: KvCall, name: string, step: ReserveStep): void {
    const { reads, writes, ranges, returnRow } = step;
    const { shardId, body } = call.op;
    const bytes = body.length + (1 + reads.length + writes.length + ranges.length) * opOverheadBytes;
    if (!this.#memory.fits(bytes)) {
      call.fail(serverIsBusy('reservations', busyRetryAfterMs));
      return;
    }
    const footprint = {
      reads: new Set(reads.map(bytesToMapKey)),
      writes: new Set(writes.map(bytesToMapKey)),
      ranges: ranges.map(footprintRange),
    };
    // Released clients do not mark the commits of transactions, so this one may have received a hold.
    this.#holds.cancel(writerName(shardId, step.id?.sessionId ?? 0), footprint.reads);
    const claim = new Claim(footprint, () => inMicrotask(() => this.#grant(reservation)));
    const expire = (): void => this.#end(reservation);
    const rowKey = returnRow && reads.length === 1 ? reads[0] : undefined;
    const reservation: Reservation = {
      ...notInWheel,
      expire,
      shardId,
      name,
      claim,
      bytes,
      grantedMs: null,
      call,
      rowKey,
    };
    this.#joinedMs.set(claim, this.#runtime.nowMs());
    this.#reservations.set(name, reservation);
    this.#memory.add(bytes);
    call.onDone(() => {
      if (reservation.grantedMs === null) this.#end(reservation);
    });
    if (this.#getQueue(shardId).add(claim)) this.#grant(reservation);
    else {
      const key = writes[0] ?? reads[0] ?? ranges[0]?.startKey;
      call.beginLockWait(key === undefined ? undefined : call.machine.shardKeys.fromEncoded(key));
    }
  }

  #grant(reservation: Reservation): void {
    const { call } = reservation;
    if (call === null) return;
    // The second condition means that the client's connection has closed.
    if (!call.group.isLeader() || call.caller.watches === null) {
      call.fail(leaderError(call.machine, call.group));
      return;
    }
    reservation.call = null;
    reservation.grantedMs = this.#runtime.nowMs();
    this.#deadlines.add(reservation, reservationMs);
    const current =
      reservation.rowKey !== undefined && call.hasCapacity ? this.#readNow(call, reservation.rowKey) : null;
    call.complete(ResultKind.write, encodeWriteResult({ ...emptyResult, current }));
  }

  #renew(reservation: Reservation): void {
    const { grantedMs } = reservation;
    if (grantedMs === null || this.#runtime.nowMs() - grantedMs > reservationHoldMsMax) return;
    this.#deadlines.remove(reservation);
    this.#deadlines.add(reservation, reservationMs);
  }

  #end(reservation: Reservation): void {
    if (this.#reservations.get(reservation.name) !== reservation) return;
    this.#reservations.delete(reservation.name);
    this.#memory.add(-reservation.bytes);
    this.#deadlines.remove(reservation);
    this.#release(reservation.shardId, reservation.claim);
    const { call } = reservation;
    reservation.call = null;
    call?.fail(keyLocked());
  }

  #getQueue(shardId: number): WaitQueue {
    const queue = this.#queues.get(shardId) ?? new WaitQueue();
    this.#queues.set(shardId, queue);
    return queue;
  }

  #release(shardId: number, claim: Claim): void {
    const queue = this.#queues.get(shardId);
    queue?.release(claim);
    if (queue?.size === 0) this.#queues.delete(shardId);
  }
}

function reservationName(shardId: number, sessionId: number, number: number): string {
  return `${shardId}/${sessionId}/${number}`;
}

/** Whether a write has lost against another writer, and its client will neither report that nor reserve. */
function isUnreportedLoss(write: ShardWrite, failedChecks: readonly number[]): boolean {
  const { writer, reservation, sessionId, checks = [] } = write.command;
  if (writer !== undefined || reservation !== undefined || write.step !== null) return false;
  if (sessionId === 0 || write.mutations.length === 0 || findPriority(write) === 'upkeep') return false;
  // Reading again does not help a write that requires the absence of a key.
  return failedChecks.every((at) => checks[at]?.revision !== 0);
}

function toFootprint({ step, keys, checkKeys }: ShardWrite): Footprint {
  return {
    // Every lock would block a waiting writer, so all keys of a step that takes locks count as read.
    reads: takesLocks(step) ? toMapKeys([...keys, ...checkKeys]) : emptyKeySet,
    ranges: step?.content.$case === 'lockRanges' ? step.content.value.ranges.map(footprintRange) : [],
    writes: toMapKeys(keys),
  };
}

function toNeededFootprint({ engineKeys, ranges, write }: LockNeeds): Footprint {
  const reads = toMapKeys(engineKeys);
  return { reads, ranges: ranges.map(footprintRange), writes: write === undefined ? emptyKeySet : reads };
}

function usesClaimedKey({ reads, writes }: Footprint, claim: Claim): boolean {
  for (const keys of [writes, reads]) for (const key of keys) if (claim.footprint.writes.has(key)) return true;
  return false;
}

function addTo<Name, T>(index: Map<Name, Set<T>>, name: Name, item: T): void {
  index.set(name, (index.get(name) ?? new Set<T>()).add(item));
}

/** Returns whether the item was there. */
function removeFrom<T>(index: Map<string, Set<T>>, name: string, item: T): boolean {
  const items = index.get(name);
  if (items?.delete(item) !== true) return false;
  if (items.size === 0) index.delete(name);
  return true;
}

function toMapKeys(engineKeys: readonly Buffer[]): Set<string> {
  return new Set(engineKeys.map((key) => toMapKey(toEncodedKey(key))));
}

function footprintRange({ startKey, endKey, prefix }: EncodedRange): FootprintRange {
  return { start: bytesToMapKey(startKey), end: bytesToMapKey(endKey), prefix: bytesToMapKey(prefix) };
}

function bytesToMapKey(bytes: Uint8Array): string {
  return toMapKey(asBuffer(bytes));
}
