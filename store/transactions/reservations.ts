import type { MemoryAccount } from '../../src/base/memory_account.js';
import { type Footprint, type FootprintRange, emptyKeySet } from '../../src/model/footprint.js';
import { reservationMs } from '../../src/base/limits.js';
import { inMicrotask } from '../../src/base/microtask.js';
import type { Runtime } from '../../src/base/runtime.js';
import { Claim, WaitQueue } from '../../src/model/wait_queue.js';
import { keyLocked, serverIsBusy } from '../../src/model/wire_errors.js';
import { toEncodedKey } from '../../src/storage/keys.js';
import type { EncodedRange, ReserveStep } from '../../src/gen/skerry/v1/kv.js';
import { encodeWriteResult, encodeWritten, OpKind, ResultKind } from '../../src/net/wire/kv_codec.js';
import { readRevision } from '../../src/net/wire/row_codec.js';
import type { KvCall } from '../kv/kv_call.js';
import { type DeadlineWheel, type DeadlineEntry, notInWheel } from '../kv/deadline_wheel.js';
import { findPriority } from '../kv/write_priority.js';
import { leaderError } from '../kv/wrong_replica.js';
import { busyRetryAfterMs, opOverheadBytes, outdatedChecksMax, reservationHoldMsMax } from '../limits.js';
import type { ShardWrite } from '../shard/shard_write.js';
import { findLockOwner, takesLocks } from './keyed_step.js';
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
  /** Names the session or the writer for whose retry it holds the keys. Null for a transaction. */
  readonly heldFor: string | null;
}

const emptyResult = { applied: true, current: null, revision: 0, failedChecks: [], findings: [] } as const;

/** A write that waits for a reservation. */
interface DelayedWrite {
  readonly footprint: Footprint;
  /** Proposes the write, unless that has happened already. */
  readonly start: () => void;
}

/** Returns the row of an encoded key if the shard can serve a linearizable read of it from memory. */
type ReadNow = (call: KvCall, encodedKey: Uint8Array) => Buffer | null;

/**
 * The fair wait queues of the shards that this store leads. A transaction that has lost a conflict reserves
 * its keys here before it reads them again. Other writes to those keys then wait until it has committed.
 *
 * Reservations exist only in the leader's memory, so they cost no Raft round. They only order the waiting
 * transactions. Isolation comes from the checks and locks of the commit. A reservation ends when its
 * transaction releases it or stops renewing it, so a dead client delays others for at most reservationMs.
 *
 * Two kinds of writes never wait here, which rules out deadlocks. A write of a transaction that has a
 * reservation proceeds immediately. A step of two-phase commit without one fails, because it may hold locks
 * elsewhere. Renewals do not wait either, because a slow reader would otherwise end leases and locks. They
 * cause no conflict, because they keep the revision of their entry or change only a queue's hidden rows.
 *
 * A client also reserves keys for a caller whose checked writes keep failing (retry_turns.ts). Such a
 * reservation can admit every write of its session to those keys, because the caller's retry waits behind
 * them in the client. It can also name its writer, so that the gateway of another store can use it.
 */
export class Reservations {
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  readonly #deadlines: DeadlineWheel;
  readonly #readNow: ReadNow;
  /** Only shards with claims have a queue. */
  readonly #queues = new Map<number, WaitQueue>();
  readonly #reservations = new Map<string, Reservation>();
  /** The granted reservations by `heldFor`. */
  readonly #turns = new Map<string, Set<Reservation>>();
  /** The writes that wait, by shard and session. */
  readonly #delayed = new Map<string, Set<DelayedWrite>>();
  readonly #memory: MemoryAccount;

  constructor(runtime: Pick<Runtime, 'nowMs'>, deadlines: DeadlineWheel, memory: MemoryAccount, readNow: ReadNow) {
    this.#memory = memory;
    this.#readNow = readNow;
    this.#runtime = runtime;
    this.#deadlines = deadlines;
  }

  /** The number of reservations that are granted or waiting. */
  get size(): number {
    return this.#reservations.size;
  }

  execute(call: KvCall, step: ReserveStep): void {
    if (step.writer !== 0 && (step.renew || step.release)) {
      this.#executeForWriter(call, step);
      return;
    }
    const name = reservationName(call.op.shardId, step.id?.sessionId ?? 0, step.id?.number ?? 0);
    const existing = this.#reservations.get(name);
    if (existing !== undefined && step.renew) this.#renew(existing);
    // A second request after a merge would otherwise wait behind claims that wait for the first.
    else if (existing !== undefined) this.#end(existing);
    if (!step.renew && !step.release) this.#reserve(call, name, step);
    else call.complete(ResultKind.write, encodeWriteResult({ ...emptyResult, applied: existing !== undefined }));
  }

  #executeForWriter(call: KvCall, { writer, writes, release }: ReserveStep): void {
    const footprint = { reads: emptyKeySet, ranges: [], writes: new Set(writes.map(bytesToMapKey)) };
    const turn = this.#findTurn(writerName(call.op.shardId, writer), footprint);
    const grantedMs = turn?.grantedMs ?? null;
    if (turn !== undefined && release) this.#end(turn);
    const revision = grantedMs === null ? 0 : 1 + Math.floor(this.#runtime.nowMs() - grantedMs);
    call.complete(ResultKind.write, encodeWritten(revision));
  }

  /** True if no write has to wait, which is the usual case. */
  get isIdle(): boolean {
    return this.#queues.size === 0;
  }

  /**
   * Calls `propose` when no granted claim blocks the write, or fails the call. Claims that are still waiting
   * do not stop a write, because it cannot delay them, and the transaction that they wait for may be waiting
   * for it.
   */
  admit(call: KvCall, write: ShardWrite, propose: () => void): void {
    const queue = this.#queues.get(call.op.shardId);
    const { step } = write;
    if (step === null && findPriority(write) === 'upkeep') {
      propose();
      return;
    }
    const footprint = {
      // Read locks would block a waiting writer, just as write locks block a reader.
      reads: takesLocks(step) ? toMapKeys(write.checkKeys) : emptyKeySet,
      ranges: step?.content.$case === 'lockRanges' ? step.content.value.ranges.map(footprintRange) : [],
      writes: toMapKeys(write.keys),
    };
    if (queue === undefined || write.command.reservation !== undefined || !queue.isHeldAgainst(footprint)) {
      propose();
      return;
    }
    const session = sessionName(call.op.shardId, findLockOwner(step)?.sessionId ?? write.command.sessionId);
    if (this.#findTurn(session, footprint) !== undefined || this.#isOutdated(call, write)) propose();
    else if (step !== null) call.failAsLocked(call.key);
    else this.#delay(call, session, footprint, propose);
  }

  #delay(call: KvCall, session: string, footprint: Footprint, propose: () => void): void {
    const start = (): void => {
      if (removeFrom(this.#delayed, session, delayed)) propose();
    };
    const delayed = { footprint, start };
    addTo(this.#delayed, session, delayed);
    call.onDone(() => removeFrom(this.#delayed, session, delayed));
    call.beginLockWait(call.key);
    this.#claimFor(call, footprint, start);
  }

  #findTurn(heldFor: string, footprint: Footprint): Reservation | undefined {
    for (const one of this.#turns.get(heldFor) ?? []) if (usesReservedKey(footprint, one)) return one;
    return undefined;
  }

  /** Whether a check of the write is certain to fail. The write then disturbs no reservation. */
  #isOutdated(call: KvCall, { command, checkKeys }: ShardWrite): boolean {
    return checkKeys.slice(0, outdatedChecksMax).some((key, at) => {
      const revision = command.checks?.[at]?.revision ?? 0;
      const row = revision === 0 ? null : this.#readNow(call, toEncodedKey(key));
      return row !== null && readRevision(row) > revision;
    });
  }

  /** Ends the reservation of a transaction that has committed, without waiting for its client to do so. */
  committed(shardId: number, { command, keys }: ShardWrite): void {
    if (command.reservation === undefined) return;
    const reservation = this.#reservations.get(reservationName(shardId, command.sessionId, command.reservation));
    // The gateway records a failed check under another key, and keeps the reservation for the retry.
    const footprint = { reads: emptyKeySet, ranges: [], writes: toMapKeys(keys) };
    if (reservation !== undefined && usesReservedKey(footprint, reservation)) this.#end(reservation);
  }

  /** Blocks new locks on the keys of a call that has repeatedly waited for locks, until it is complete. */
  protect(call: KvCall, engineKeys: readonly Buffer[], ranges: readonly EncodedRange[]): void {
    const reads = toMapKeys(engineKeys);
    const writes = call.op.kind === OpKind.write ? reads : emptyKeySet;
    this.#claimFor(call, { reads, ranges: ranges.map(footprintRange), writes }, null);
  }

  #claimFor(call: KvCall, footprint: Footprint, start: (() => void) | null): void {
    const { shardId } = call.op;
    const claim = new Claim(footprint, () =>
      inMicrotask(() => {
        if (!call.isDone) start?.();
      }),
    );
    call.onDone(() => this.#release(shardId, claim));
    this.#getQueue(shardId).add(claim);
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
      heldFor: toHeldFor(shardId, step),
    };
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
    if (reservation.heldFor === null) return;
    addTo(this.#turns, reservation.heldFor, reservation);
    for (const { footprint, start } of this.#delayed.get(reservation.heldFor) ?? []) {
      if (usesReservedKey(footprint, reservation)) start();
    }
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
    if (reservation.heldFor !== null) removeFrom(this.#turns, reservation.heldFor, reservation);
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

function sessionName(shardId: number, sessionId: number): string {
  return `${shardId}/${sessionId}`;
}

function writerName(shardId: number, writer: number): string {
  return `${shardId}/writer ${writer}`;
}

function toHeldFor(shardId: number, { id, admitsSession, writer }: ReserveStep): string | null {
  if (admitsSession) return sessionName(shardId, id?.sessionId ?? 0);
  return writer === 0 ? null : writerName(shardId, writer);
}

function usesReservedKey({ reads, writes }: Footprint, { claim }: Reservation): boolean {
  for (const keys of [writes, reads]) for (const key of keys) if (claim.footprint.writes.has(key)) return true;
  return false;
}

function addTo<T>(index: Map<string, Set<T>>, name: string, item: T): void {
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
