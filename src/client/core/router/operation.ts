import { assert, must } from '../../../base/assert.js';
import { lastKeyBelow } from '../../../model/encoded_key.js';
import type { Error as ErrorReply } from '../../../gen/skerry/v1/error.js';
import {
  decodeWriteResult,
  encodeWriteCommand,
  fenceRevision,
  type Mutation,
  OpKind,
  ResultKind,
  type WireOp,
  type WireResult,
  type WriteCommand,
  type WriteResult,
} from '../../../net/wire/kv_codec.js';
import { mayBeInRun } from '../../../net/wire/write_run_rules.js';
import type { SkerryError } from '../../errors.js';
import { writeFramingBytesMax } from '../../limits.js';
import type { FlowRequest, Lane, ShardQueue } from '../load/shard_queue.js';
import { KeyQueueEntry } from './key_queues.js';
import { OperationState } from './operation_state.js';
import type { FailureKind } from './retry_table.js';
import { type Session, SessionEntry } from './session.js';
import type { CachedShard, ShardCache } from './shard_cache.js';
import type { Ticket } from './ticket.js';
import type { WheelEntry } from '../../../base/timing_wheel.js';

export type { Lane };

/** The failure of the last attempt. It becomes the cause of the final error. */
export interface LastFailure {
  readonly kind: FailureKind;
  readonly storeId: number;
  readonly message: string;
}

export const noKeys: readonly Buffer[] = [];
export const noStoreIds: readonly number[] = [];
const noBody: Buffer = Buffer.alloc(0);

/**
 * What a call does about a shard that does not respond. It waits until its deadline, or fails once the router has
 * found the shard silent (shard_health.ts). A group commit can instead shrink to a group that does not
 * need the shard, and the router lets its steps wait.
 */
export type OnSilentShard = 'wait' | 'fail' | 'shrink';

/** How the operations of a call wait. */
export interface WaitOptions {
  readonly signal?: AbortSignal | undefined;
  /** Default: `wait`. */
  readonly onSilentShard?: OnSilentShard | undefined;
  /** With `fail`, a read fails with KEY_LOCKED once the store has waited briefly. Default: `wait`. */
  readonly onLockedKey?: 'wait' | 'fail' | undefined;
}

/** What the operations of one call share, so that flow control admits or refuses them together. */
export interface CallAdmission {
  isAdmitted: boolean;
}

export interface SubmitOptions extends WaitOptions {
  /** Default: `queued`. */
  readonly lane?: Lane | undefined;
  /** By default, the operation is a call by itself. */
  readonly call?: CallAdmission | undefined;
}

export interface OperationInit {
  /** The encoded key by which the operation is routed. */
  readonly key: Buffer;
  readonly consistency: number;
  readonly maxStalenessMs?: number | undefined;
  readonly isProvisional?: boolean | undefined;
  /** The deadline on the runtime's monotonic clock. */
  readonly deadlineMs: number;
  /** Key and value bytes, for the limit on bytes in flight. */
  readonly bytes: number;
  readonly reject: (error: SkerryError) => void;
  /** Notified if the operation is a write and is abandoned. */
  readonly owner?: WriteOwner | undefined;
}

/** Needs to know whether a write that has failed may still be applied (session.ts). */
export interface WriteOwner {
  partAbandoned(): void;
  /** The abandoned write can no longer be applied. */
  abandonedPartFinished(): void;
}

/**
 * An Operation represents one call from submission to completion, across all attempts. To allocate only one
 * object and one promise per read, it also serves as the wire message (BatchOp) and the timing wheel entry.
 */
export abstract class Operation extends OperationState implements WireOp, WheelEntry, FlowRequest<Operation> {
  abstract readonly kind: OpKind;

  // Wire fields, which are set for each attempt.
  id = 0;
  shardId = 0;
  confVer = 0;
  version = 0;
  timeoutMs = 0;
  readonly consistency: number;
  readonly maxStalenessMs: number | undefined;
  readonly isProvisional: boolean | undefined;
  readonly allowForward = false;
  body: Buffer = noBody;

  // Timing wheel fields.
  wheelNext: WheelEntry | null = null;
  wheelPrevious: WheelEntry | null = null;
  dueTick = -1;

  // Queue fields, which belong to ShardQueue.
  queue: ShardQueue<Operation> | null = null;
  hasSlot = false;
  spansShards = false;
  queuePrevious: Operation | null = null;
  queueNext: Operation | null = null;

  readonly key: Buffer;
  readonly deadlineMs: number;
  readonly bytes: number;
  readonly reject: (error: SkerryError) => void;

  lane: Lane = 'queued';
  /** An operation that is a whole call holds its own admission, which saves an object. */
  call: CallAdmission = this;
  isAdmitted = false;
  onLockedKey: 'wait' | 'fail' = 'wait';
  /** True if it begins a call, which is refused if the operation's queue is overloaded. */
  isRefusable = false;
  /** When it was submitted. */
  queuedMs = 0;
  /** True if it continues an operation that had a slot, and so need not wait for one. */
  isPart = false;
  /** True if a store may hold it for long. It then takes no in-flight slot and is no latency sample. */
  isBackground = false;
  onSilentShard: OnSilentShard = 'wait';
  /** True once a search for unresponsive shards has found it unfinished. */
  isOverdue = false;
  /** If not 0, only this store can serve it, and it fails if the store is unreachable. */
  pinnedStoreId = 0;
  /** True if a stale read goes to a healthy leader instead of the nearest replica. */
  prefersLeader = false;
  #maybeApplied = false;
  lastFailure: LastFailure | null = null;
  /** The stores that have failed to serve this follower or stale read, the latest last. */
  failedStoreIds: readonly number[] = noStoreIds;
  /** Stops listening to the caller's signal. */
  detach: (() => void) | null = null;
  /**
   * Creates the parts that replace this operation if its keys span shards. Each group belongs to one shard
   * and contains indexes into [key, ...moreKeys]. It is null for an operation that must not be split.
   */
  divide: ((groups: readonly (readonly number[])[], shards: readonly CachedShard[]) => Operation[]) | null = null;

  constructor(init: OperationInit) {
    super();
    this.key = init.key;
    this.consistency = init.consistency;
    this.maxStalenessMs = init.maxStalenessMs;
    this.isProvisional = init.isProvisional;
    this.deadlineMs = init.deadlineMs;
    this.bytes = init.bytes;
    this.reject = init.reject;
  }

  /** Encoded keys besides `key`. The operation is sent whole only if all keys are in one shard. */
  moreKeys: readonly Buffer[] = noKeys;

  /** Whether it changes data. The idempotent steps of a commit count as reads, because they have no session. */
  get isWrite(): boolean {
    return this instanceof WriteOperation;
  }

  get isDivisible(): boolean {
    return this.divide !== null;
  }

  get hasBegun(): boolean {
    return this.attempts > 0 || this.state === 'suspended';
  }

  /** Whether it never waits in the queues of its client. */
  get skipsQueues(): boolean {
    return this.isPart || (this.lane !== 'queued' && this.lane !== 'continued');
  }

  /** True once an attempt has ended with an unknown outcome. */
  get maybeApplied(): boolean {
    return this.#maybeApplied;
  }

  /** An attempt, or the write that this one is a part of, has ended with an unknown outcome. */
  markMaybeApplied(): void {
    this.#maybeApplied = true;
  }

  /** The caller must have proof that no attempt was applied, and that none can be applied later. */
  protected markUnapplied(): void {
    assert(this.#maybeApplied, 'only an unknown outcome is resolved');
    this.#maybeApplied = false;
  }

  /** Returns the target shard, or null if it is not in the cache. */
  locate(cache: ShardCache): CachedShard | null {
    return cache.find(this.key);
  }

  /** Returns a key of the shard that locate() looks for. */
  lookupKey(): Buffer {
    return this.key;
  }

  /** Whether it can be sent as one command to the shard that locate() has returned. */
  fitsInto(shard: CachedShard, cache: ShardCache): boolean {
    for (const key of this.moreKeys) if (cache.find(key) !== shard) return false;
    return true;
  }

  /** Groups the indexes of [key, ...moreKeys] by shard. Returns null if a shard is not in the cache. */
  groupKeys(cache: ShardCache): ReadonlyMap<CachedShard, readonly number[]> | null {
    return cache.group([this.key, ...this.moreKeys]);
  }

  /** Returns the ids of the cached shards of `moreKeys`, except `ownId`. They may repeat. */
  findOtherShardIds(cache: ShardCache, ownId: number): number[] {
    return cache.findOtherIds(this.moreKeys, ownId);
  }

  /** Sets `body` for the current attempt. */
  abstract encode(session: Session): void;

  /** Passes the result to the caller. Returns false if the result has the wrong kind. @throws WireError */
  abstract accept(kind: ResultKind, body: Buffer): boolean;
}

/** The fields of a write command other than its mutations and session data. */
export type WriteConditions = Pick<
  WriteCommand,
  'checks' | 'report' | 'transaction' | 'rangeStart' | 'rangeEnd' | 'after' | 'reservation' | 'writer' | 'mirror'
> & { readonly ticket?: Ticket | undefined };
const noConditions: WriteConditions = Object.freeze({});

/** Copies a small value, so that it does not keep its whole frame in memory. */
export function detached(value: Buffer): Buffer {
  return value.length * 2 >= value.buffer.byteLength ? value : Buffer.from(value);
}

/** The writes that are sent together with one attempt of an earlier write. See write_run.ts. */
export interface AttemptRun {
  readonly batchedWrites: readonly WriteOperation[];
  /** The outcomes of the first batched writes, from the store's response. The others were not applied. */
  outcomes: readonly (WriteResult | ErrorReply)[];
  /** Reads the outcomes from a RunResult, and returns the result of the first write. @throws WireError */
  unpack(body: Buffer): WireResult | null;
  end(isUncertain: boolean): void;
  separate(): void;
}

/**
 * A write. Its session and its per-key queues keep their state in separate entries. Only the methods in this
 * diagram change what is known about its outcome:
 *
 *                  markWritten, joinRun
 *     unapplied ─────────────────────────▶ in flight ── a result ──▶ known
 *      ▲  ▲  │  ◀───── a rejection ───────     │                       ▲
 *      │  │  │                                 │ no response:          │ a retry or a fence
 *      │  │  │                                 ▼ markMaybeApplied      │ finds the result
 *      │  │  └──── beginCommit ─────────▶ maybe applied ───────────────┘
 *      │  └─────── commitRefused ──────────┘   │ a retry cannot find the result: beginFence
 *      │                                       ▼
 *      └─ restartAfterFence ── refused ◀── fencing
 *
 * A write that fails while it is unapplied may be repeated by its caller. Any other is UNDETERMINED. These
 * mechanisms let a retry find the result:
 *
 *     sequence  identifies the write in its shard's session table (session.ts)
 *     run       carries several writes in one attempt, each with its own sequence (write_run.ts)
 *     part      continues a non-atomic batch after a split, and also names the batch's sequence
 *     fence     asks for the result of a write that cannot be retried, and bars the write if there is none
 *     ticket    is a sequence of a gateway's caller, which holds across gateways (ticket.ts)
 *
 * An idempotency record of the gateway is an ordinary row of the write, of which the router knows nothing.
 */
export class WriteOperation extends Operation {
  readonly kind = OpKind.write;
  readonly sessionEntry: SessionEntry<WriteOperation> = new SessionEntry(this);
  readonly queueEntry: KeyQueueEntry<WriteOperation> = new KeyQueueEntry(this);
  #run: AttemptRun | null = null;
  #isBatched = false;
  #isSentAlone = false;
  /** True if it was in a run with an unknown outcome, so that later writes may have been applied. */
  #wasInLostRun = false;
  /**
   * A fence (write_codec.ts) takes the place of a write with an unknown outcome if a split has separated its keys,
   * or if the shard rejects its retry. Both halves of a split have the session table, so either can tell. `refused`
   * means that the write was not applied.
   */
  #fence: 'none' | 'sending' | 'refused' = 'none';
  /** Whether it joins the queues of `key` and `moreKeys`. */
  readonly usesKeyQueues: boolean = true;
  readonly owner: WriteOwner | undefined;
  readonly #mutations: readonly Mutation[];
  readonly #conditions: WriteConditions;
  /** Passes the result to the caller. The result may also come from its owner or a write run. */
  readonly resolve: (result: WriteResult) => void;

  constructor(
    init: OperationInit,
    moreKeys: readonly Buffer[],
    mutations: readonly Mutation[],
    resolve: (result: WriteResult) => void,
    conditions = noConditions,
  ) {
    super(init);
    this.owner = init.owner;
    this.moreKeys = moreKeys;
    this.#mutations = mutations;
    this.#conditions = conditions;
    this.resolve = resolve;
  }

  get mutations(): readonly Mutation[] {
    return this.#mutations;
  }

  get conditions(): WriteConditions {
    return this.#conditions;
  }

  /** The writes that follow it in the attempt that is in flight. */
  get run(): AttemptRun | null {
    return this.#run;
  }

  /** True while it is in flight in the run of an earlier write. */
  get isBatched(): boolean {
    return this.#isBatched;
  }

  /** If true, this write does not start a run. */
  get isSentAlone(): boolean {
    return this.#isSentAlone;
  }

  get isFenceRefused(): boolean {
    return this.#fence === 'refused';
  }

  leadRun(run: AttemptRun): void {
    assert(this.state === 'sent' && this.#run === null, 'an attempt has at most one run');
    this.#run = run;
  }

  /** Detaches the run of the attempt that has ended. `isUncertain` means that it may have been applied. */
  takeRun(isUncertain: boolean): AttemptRun | null {
    const run = this.#run;
    this.#run = null;
    if (run !== null && isUncertain) this.#wasInLostRun = true;
    return run;
  }

  joinRun(first: WriteOperation): void {
    assert(this.state === 'waiting' && !this.#isBatched, 'a write joins one run at a time, while it waits');
    this.#isBatched = true;
    this.shardId = first.shardId;
    this.version = first.version;
    this.countAttempt();
  }

  /** `isUncertain` means that the run may have been applied. */
  leaveRun(isUncertain: boolean): void {
    assert(this.#isBatched || this.done, 'a write leaves a run that it has joined');
    this.#isBatched = false;
    if (!isUncertain || this.done) return;
    this.markMaybeApplied();
    this.#wasInLostRun = true;
  }

  sendAlone(): void {
    this.#isSentAlone = true;
  }

  /** Whether a shard can reject it because of the present values. */
  get isConditional(): boolean {
    const { checks = [] } = this.conditions;
    return checks.length > 0 || this.mutations.some(({ kind }) => kind === 'fold' || kind === 'swap');
  }

  get mayBeginFence(): boolean {
    return this.maybeApplied && this.#fence === 'none' && this.fenceKey !== undefined;
  }

  beginFence(): void {
    assert(this.mayBeginFence, 'a fence resolves an unknown outcome');
    this.#fence = 'sending';
  }

  /**
   * Makes the write unapplied again. Returns false if its condition may have failed in a run whose later
   * writes were applied, because it would now come after them.
   */
  restartAfterFence(): boolean {
    assert(this.#fence === 'refused', 'a write restarts only after its fence has barred the earlier attempts');
    this.#fence = 'none';
    this.markUnapplied();
    return !(this.#wasInLostRun && this.isConditional);
  }

  get followingWrites(): readonly Buffer[] | undefined {
    return this.#run?.batchedWrites.map(({ body }) => body);
  }

  /** See write_run_rules.ts. */
  get mayJoinRun(): boolean {
    if (this.sessionEntry.partOf.length > 0 || this.#fence !== 'none' || this.conditions.ticket !== undefined)
      return false;
    return mayBeInRun(this.mutations, this.conditions);
  }

  /** The user key to which a fence goes, if the write can have one. The owner of a ticket sends its own. */
  get fenceKey(): Buffer | undefined {
    const { checks, ticket } = this.conditions;
    return ticket === undefined ? (this.#mutations[0] ?? checks?.[0])?.key : undefined;
  }

  override fitsInto(shard: CachedShard, cache: ShardCache): boolean {
    return this.#fence === 'sending' || super.fitsInto(shard, cache);
  }

  /** An upper bound for the size of the encoded command. */
  get encodedBytesMax(): number {
    return this.bytes + writeFramingBytesMax * (this.mutations.length + (this.conditions.checks?.length ?? 0));
  }

  override encode(session: Session, follows = 0): void {
    const ackedBelow = session.ackedBelow(this.shardId);
    const { sequence, partOf } = this.sessionEntry;
    assert(sequence > 0 && ackedBelow <= sequence, 'a write is outstanding in the shard that it is sent to');
    const command = {
      sessionId: session.id,
      sequence,
      ackedBelow,
      shardVersion: this.version,
      retry: this.maybeApplied,
      isRecent: this.maybeApplied && session.isRecent(this.sessionEntry),
      mutations: this.mutations,
      partOf,
      follows,
      ...this.conditions,
    };
    this.body = encodeWriteCommand(this.#adapt(command));
  }

  #adapt(command: WriteCommand): WriteCommand {
    const { ticket } = this.#conditions;
    if (ticket !== undefined) {
      // Another gateway may have used the ticket, so every attempt is a retry.
      const { sessionId, sequence, ackedBelow } = ticket;
      return { ...command, sessionId, sequence, ackedBelow, retry: true, isRecent: ticket.isRecent() };
    }
    if (this.#fence === 'none') return command;
    const checks = [{ key: must(this.fenceKey, 'the key of a fence'), revision: fenceRevision }];
    const fence = { ...command, mutations: [], checks, wantsReason: command.transaction === undefined };
    delete fence.transaction;
    return fence;
  }

  override accept(kind: ResultKind, body: Buffer): boolean {
    if (kind !== ResultKind.write) return false;
    const result = decodeWriteResult(body);
    if (this.#fence === 'sending' && !result.applied && result.isReason !== true) {
      this.#fence = 'refused';
      // No later write of a run is applied before this one has an outcome.
      if (result.wasUnseen === true) this.#wasInLostRun = false;
      return true;
    }
    if (this.#run !== null && result.followingRevisions !== undefined) {
      const applied = { applied: true, current: null, failedChecks: [], findings: [] };
      this.#run.outcomes = result.followingRevisions.map((revision) => ({ revision, ...applied }));
    }
    this.resolve(result.current === null ? result : { ...result, current: detached(result.current) });
    return true;
  }
}

/**
 * Deletes the encoded keys from `key` up to a bound. The first attempt clamps the range to the end of its
 * shard. Retries delete exactly that range, in parts if the shard has split.
 */
export class DeleteRangeOperation extends WriteOperation {
  /** The whole deletion is ordered by a RangeWrite. */
  override readonly usesKeyQueues = false;
  #end: Buffer;
  /** The end of the range as requested, if it was clamped. */
  #rangeEnd: Buffer | null = null;

  /**
   * An empty `end` means the end of the keyspace. With `whole`, the range is not clamped. `resolve`
   * receives the end of the range that was deleted.
   */
  constructor(
    init: OperationInit,
    end: Buffer,
    whole: boolean,
    resolve: (end: Buffer) => void,
    conditions = noConditions,
  ) {
    super(init, whole ? [lastKeyBelow(end)] : noKeys, [], () => resolve(this.#end), conditions);
    this.#end = end;
  }

  get end(): Buffer {
    return this.#end;
  }

  override get mutations(): readonly Mutation[] {
    return [{ kind: 'deleteRange', key: this.key, end: this.#end }];
  }

  /** The store needs the whole requested range to authorize the deletion. */
  override get conditions(): WriteConditions {
    return this.#rangeEnd === null ? super.conditions : { rangeEnd: this.#rangeEnd, ...super.conditions };
  }

  override encode(session: Session): void {
    if (this.moreKeys.length === 0) {
      assert(this.shard !== null, 'an operation that is sent has a route');
      const { endKey } = this.shard;
      if (endKey.length > 0 && (this.#end.length === 0 || endKey.compare(this.#end) < 0)) {
        this.#rangeEnd = this.#end;
        this.#end = endKey;
      }
      this.moreKeys = [lastKeyBelow(this.#end)];
    }
    super.encode(session);
  }
}
