import type { Permissions } from '../../src/access/permissions.js';
import { assert } from '../../src/base/assert.js';
import type { WheelEntry } from '../../src/base/timing_wheel.js';
import { deadlineExceeded, keyLocked, type TypedError, undetermined } from '../../src/model/wire_errors.js';
import { contentBytes, encodeErrorResult, OpKind, ResultKind, type WireOp } from '../../src/net/wire/kv_codec.js';
import type { Requester } from '../access/store_access.js';
import type { MeasuredRequest, RequestMeter } from '../activity/request_meter.js';
import { RequestTimer } from '../activity/request_timer.js';
import { lockWaitMs, opTimeoutDefaultMs, opTimeoutMaxMs } from '../limits.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { ShardWrite } from '../shard/shard_write.js';
import type { ShardGroup } from '../shard/write_outcome.js';
import type { ConnectionLocks } from '../transactions/connection_locks.js';
import type { LockConflict } from '../transactions/lock_table.js';
import type { StoreAdmission, Load } from './store_admission.js';
import type { EncodedRange } from '../../src/gen/skerry/v1/kv.js';
import { type DeadlineEntry, type DeadlineWheel, notInWheel } from './deadline_wheel.js';

/** The handle through which a client's stream controls a watch. */
export interface OpenWatch {
  /** Grants credit for this many more results. */
  allow(results: number): void;
  /** Cancels the watch. */
  end(): void;
}

/** The sender of an operation. */
export interface Caller extends Requester {
  /** The load of its stream. Null for a unary call, which counts only against the shard and store limits. */
  readonly load: Load | null;
  /** True if another store has received the operation and forwarded it here. */
  readonly isRelayed?: boolean;
  /** Its watches by operation id. Absent if it cannot have watches, and null once its stream is closing. */
  readonly watches?: Map<number, OpenWatch> | null;
  /** The locks that it has taken. Absent if it has no connection of its own. */
  readonly locks?: Pick<ConnectionLocks, 'add'>;
  /** Receives the result of an operation. A watch has many results. `tail` is the rest of a large body. */
  respond(op: Pick<WireOp, 'id'>, kind: ResultKind, body: Buffer, tail?: readonly Buffer[]): void;
}

/** Counts for metrics. */
export const noKvCounts = {
  writes: 0,
  reads: 0,
  followerReads: 0,
  staleReads: 0,
  boundedReads: 0,
  scans: 0,
  forwards: 0,
  busy: 0,
  expired: 0,
};
export type KvCounters = typeof noKvCounts;

/** Called when a request hits a lock, whose coordinator may have crashed. */
export type LockListener = (machine: ShardStateMachine, conflict: LockConflict) => void;

/** Everything on which a lock would block a call. */
export interface LockNeeds {
  readonly engineKeys: readonly Buffer[];
  readonly ranges: readonly EncodedRange[];
  /** The first write of the call. Absent for a read. */
  readonly write?: ShardWrite;
}

const noNeeds: LockNeeds = { engineKeys: [], ranges: [] };

/** The state that all calls share. */
export interface KvCallContext {
  readonly admission: StoreAdmission;
  readonly deadlines: DeadlineWheel;
  readonly counters: KvCounters;
  readonly meter: RequestMeter;
  readonly lockConflict: LockListener;
  readonly settlements: { release(shardId: number): void };
  readonly reservations: {
    protect(call: KvCall, needs: LockNeeds): void;
    protectRetry(call: KvCall, needs: LockNeeds, conflict: LockConflict): void;
    readonly barriers: { resume(call: KvCall): void; recordServed(op: WireOp): void };
  };
}

export function opTimeoutMs(op: Pick<WireOp, 'timeoutMs'>): number {
  return op.timeoutMs === 0 ? opTimeoutDefaultMs : Math.min(op.timeoutMs, opTimeoutMaxMs);
}

/** An admitted operation. It completes exactly once, with its outcome or at its deadline. */
export class KvCall extends RequestTimer implements DeadlineEntry, MeasuredRequest {
  wheelNext: WheelEntry | null = null;
  wheelPrevious: WheelEntry | null = null;
  dueTick = -1;
  /** The permissions with which a write was admitted, or null if its caller is unrestricted. */
  permissions: Permissions | null = null;
  readonly op: WireOp;
  readonly caller: Caller;
  readonly machine: ShardStateMachine;
  readonly group: ShardGroup;
  /** True once a write may be applied regardless of what happens to this call. */
  proposed = false;
  isDone = false;
  key: Buffer | undefined = undefined;
  hasWaited = false;
  isForwarded = false;
  writes = 0;
  readonly #context: KvCallContext;
  #lockWaits = 0;
  #error: TypedError | null = null;
  #cleanups: ((kind: ResultKind, body: Buffer) => void)[] | null = null;

  constructor(context: KvCallContext, op: WireOp, caller: Caller, machine: ShardStateMachine, group: ShardGroup) {
    super(context.meter.clock);
    this.#context = context;
    this.op = op;
    this.caller = caller;
    this.machine = machine;
    this.group = group;
  }

  /** Whether the client has read enough of its earlier responses to be sent this one. */
  get hasCapacity(): boolean {
    return this.#context.admission.hasCapacityFor(this.caller.load);
  }

  complete(kind: ResultKind, body: Buffer, tail?: readonly Buffer[]): void {
    if (this.isDone) return;
    this.isDone = true;
    const { op, caller } = this;
    const context = this.#context;
    context.deadlines.remove(this);
    context.admission.release(caller.load, op.shardId, contentBytes(op));
    this.enter('queue');
    context.meter.completed(this, body.length, this.#error);
    caller.respond(op, kind, body, tail);
    if (this.#cleanups !== null) for (const cleanup of this.#cleanups) cleanup(kind, body);
  }

  onDone(cleanup: (kind: ResultKind, body: Buffer) => void): void {
    (this.#cleanups ??= []).push(cleanup);
  }

  fail(error: TypedError): void {
    this.#error = error;
    this.complete(ResultKind.error, encodeErrorResult(error));
  }

  /** Fails a transaction step that may not wait for the transaction that holds this engine key. */
  failAsLocked(key: Buffer | undefined): void {
    this.#context.meter.countConflict(this.machine, key);
    this.fail(keyLocked());
  }

  /** Marks the start of a wait for a transaction that holds or has reserved this engine key. */
  beginLockWait(key: Buffer | undefined): void {
    this.key = key;
    this.hasWaited = true;
    this.enter('lockWait');
  }

  expire(): void {
    assert(!this.isDone, 'a settled call has no deadline');
    this.#context.counters.expired++;
    const mayTakeEffect = this.proposed && this.op.kind === OpKind.write;
    this.fail(mayTakeEffect ? undetermined(this.op.shardId, 0) : deadlineExceeded());
  }

  /**
   * Calls `retry` once a transaction's lock is released, which usually takes a few milliseconds. If the lock
   * stays, its coordinator may have crashed (lock_resolver.ts). The call then fails with `keyLocked`, and
   * the client retries. No new lock is placed on what it `needs` meanwhile (lock_barriers.ts).
   *
   * A call on many keys could also hit a new lock after each short wait. From its second wait on, it therefore
   * reserves what it needs.
   */
  waitForLock(conflict: LockConflict, retry: () => void, needs = noNeeds): void {
    if (this.isDone) return;
    const { machine } = this;
    const context = this.#context;
    this.beginLockWait(conflict.key);
    context.settlements.release(machine.shardId);
    if (++this.#lockWaits === 2) context.reservations.protect(this, needs);
    const recheck = (): void => {
      if (this.isDone) return;
      if (machine.locks.has(conflict)) machine.locks.addWaiter(recheck);
      else {
        context.deadlines.remove(timeout);
        retry();
      }
    };
    const expire = (): void => {
      machine.locks.removeWaiter(recheck);
      context.lockConflict(machine, conflict);
      if (!this.isDone) context.reservations.protectRetry(this, needs, conflict);
      this.fail(keyLocked());
    };
    const timeout = { ...notInWheel, expire };
    context.deadlines.add(timeout, lockWaitMs);
    // A scan reports the locks that existed when it began. If this lock was already released, nothing would
    // wake the call.
    recheck();
  }
}
