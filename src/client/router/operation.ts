import { assert } from '../../base/assert.js';
import { lastKeyBelow } from '../../base/encoded_key.js';
import {
  decodeWriteResult,
  encodeWriteCommand,
  type Mutation,
  OpKind,
  ResultKind,
  type WireOp,
  type WriteCommand,
  type WriteResult,
} from '../../wire/kv_codec.js';
import type { SkerryError } from '../errors.js';
import type { KeyPlace, QueuedWrite } from './key_queues.js';
import type { FailureKind } from './retry_table.js';
import type { Session, SequencedWrite, WritePlace } from './session.js';
import type { CachedShard, ShardCache } from './shard_cache.js';
import type { WheelEntry } from '../../base/timing_wheel.js';

/**
 * One operation from the caller's call to its answer, over all attempts. To cost only one object and one
 * promise, it is also the wire's BatchOp, the timing wheel's entry, the session's write and its key's place
 * in the order of writes.
 *
 *   waiting ─▶ routing ⇄ sent ─▶ done
 *                 ▲         │
 *                 └ resting ┘
 *
 *   waiting   for room in flight, for the session's id, or for an earlier write of its key
 *   routing   for a look-up of its key
 *   resting   a pause before the next attempt
 *
 * A write that takes effect as a whole, and whose keys are in several shards, is `coordinated` instead of
 * sent: a transaction carries it out (src/client/transactions).
 */
type OperationState = 'waiting' | 'routing' | 'resting' | 'sent' | 'coordinated' | 'done';

/** What went wrong with the last attempt; becomes the cause of the final error. */
export interface LastFailure {
  readonly kind: FailureKind;
  readonly storeId: number;
  readonly message: string;
}

export const noKeys: readonly Buffer[] = [];
const noSequences: readonly number[] = [];
const noBody: Buffer = Buffer.alloc(0);

export interface OperationInit {
  /** Encoded key by which the operation is routed. */
  readonly key: Buffer;
  readonly consistency: number;
  /** On the runtime's monotonic clock. */
  readonly deadlineMs: number;
  /** Key and value bytes, for the limit on bytes in flight. */
  readonly bytes: number;
  readonly reject: (error: SkerryError) => void;
}

export abstract class Operation implements WireOp, WheelEntry {
  abstract readonly kind: OpKind;

  // For the wire; filled in for each attempt.
  id = 0;
  shardId = 0;
  confVer = 0;
  version = 0;
  timeoutMs = 0;
  readonly consistency: number;
  readonly allowForward = false;
  body: Buffer = noBody;

  // For the timing wheel.
  wheelNext: WheelEntry | null = null;
  wheelPrevious: WheelEntry | null = null;
  dueTick = -1;

  readonly key: Buffer;
  readonly deadlineMs: number;
  readonly bytes: number;
  readonly reject: (error: SkerryError) => void;

  state: OperationState = 'waiting';
  /** True while it counts as in flight. */
  admitted = false;
  apart = false;
  /** Attempts so far. */
  attempts = 0;
  /** The route of the present attempt. */
  shard: CachedShard | null = null;
  storeId = 0;
  /** True from the moment that the attempt's bytes were given to a stream until its answer. */
  written = false;
  /** When the present attempt was written, on the runtime's monotonic clock. */
  writtenMs = 0;
  /** True once an attempt ended without certainty that it had no effect. Never goes back. */
  maybeApplied = false;
  /** Pauses so far. */
  pauses = 0;
  /** Attempts since the last pause. */
  attemptsSincePause = 0;
  /** True: look the route up after the pause, even if a route is known. */
  wantsLookUp = false;
  lastFailure: LastFailure | null = null;
  /** Stops following the caller's signal. */
  detach: (() => void) | null = null;
  /**
   * Makes the parts that replace this operation when its keys are in several shards. Each group has its shard
   * and indexes into [key, ...moreKeys]. null: it takes effect as a whole, or not at all.
   */
  divide: ((groups: readonly (readonly number[])[], shards: readonly CachedShard[]) => Operation[]) | null = null;

  constructor(init: OperationInit) {
    this.key = init.key;
    this.consistency = init.consistency;
    this.deadlineMs = init.deadlineMs;
    this.bytes = init.bytes;
    this.reject = init.reject;
  }

  /** True for a step of a transaction: when it meets a lock it fails, because it has locks itself. */
  readonly givesWay: boolean = false;

  /** Encoded keys besides `key`. The operation is sent whole only if all keys are in one shard. */
  moreKeys: readonly Buffer[] = noKeys;

  get done(): boolean {
    return this.state === 'done';
  }

  /** The shard to ask; null: not known. */
  locate(cache: ShardCache): CachedShard | null {
    return cache.find(this.key);
  }

  /** Fills `body` for the present attempt. */
  abstract encode(session: Session): void;

  /** Passes the result to the caller. False: the result has the wrong kind. @throws WireError */
  abstract accept(kind: ResultKind, body: Buffer): boolean;
}

/** What a write has besides its mutations. */
export type WriteConditions = Pick<WriteCommand, 'checks' | 'report' | 'transaction' | 'rangeEnd' | 'after'>;
const noConditions: WriteConditions = Object.freeze({});

/** A small value is copied, so that it does not keep its whole frame in memory. */
export function detached(value: Buffer): Buffer {
  return value.length * 2 >= value.buffer.byteLength ? value : Buffer.from(value);
}

/** The writes that are sent along with one attempt of a write: see write_run.ts. */
export interface AttemptRun {
  readonly followers: readonly WriteOperation[];
  /** From the store's answer: the revisions of the followers that took effect. */
  revisions: readonly number[];
  end(isUncertain: boolean): void;
  separate(): void;
}

export class WriteOperation extends Operation implements SequencedWrite, QueuedWrite {
  readonly kind = OpKind.write;
  sequence = 0;
  partOf: readonly number[] = noSequences;
  /** The shard for which it was numbered. */
  sequenceShardId = 0;
  place: WritePlace | null = null;
  morePlaces: WritePlace[] | null = null;
  givenUp = false;
  readonly holder = this;
  keyHash = -1;
  nextKey: KeyPlace | null = null;
  ahead: KeyPlace | null = null;
  behind: KeyPlace | null = null;
  moreKeyPlaces: readonly KeyPlace[] | null = null;
  turnsMissing = 0;
  /** The writes that follow it in the attempt that is in flight. */
  run: AttemptRun | null = null;
  /** True while it is in flight in the run of an earlier write. */
  isFollowing = false;
  /** True: it begins no run. */
  isSentAlone = false;
  /** It waits for the client's earlier writes to its keys. */
  readonly takesTurns: boolean = true;
  /** Begins a transaction for a write with keys in several shards: groups as for divide. null: it fails. */
  coordinate: ((groups: readonly (readonly number[])[]) => void) | null = null;
  /** While a transaction carries it out, it keeps its turn, even if its caller already has an error. */
  isCoordinated = false;
  readonly #mutations: readonly Mutation[];
  readonly #conditions: WriteConditions;
  /** Passes the result to the caller. It need not come from a store's answer to this operation. */
  readonly settle: (result: WriteResult) => void;

  constructor(
    init: OperationInit,
    moreKeys: readonly Buffer[],
    mutations: readonly Mutation[],
    settle: (result: WriteResult) => void,
    conditions = noConditions,
  ) {
    super(init);
    this.moreKeys = moreKeys;
    this.#mutations = mutations;
    this.#conditions = conditions;
    this.settle = settle;
  }

  get mutations(): readonly Mutation[] {
    return this.#mutations;
  }

  protected get conditions(): WriteConditions {
    return this.#conditions;
  }

  get followingWrites(): readonly Buffer[] | undefined {
    return this.run?.followers.map(({ body }) => body);
  }

  /** True for a single unconditional set or delete, which may be a part of a run. */
  get isPlain(): boolean {
    const { mutations } = this;
    if (mutations.length !== 1 || this.#conditions !== noConditions || this.partOf.length > 0) return false;
    return mutations[0]?.kind === 'set' || mutations[0]?.kind === 'delete';
  }

  override encode(session: Session): void {
    const ackedBelow = session.ackedBelow(this.shardId);
    assert(this.sequence > 0 && ackedBelow <= this.sequence, 'a write is outstanding in the shard that it is sent to');
    this.body = encodeWriteCommand({
      sessionId: session.id,
      sequence: this.sequence,
      ackedBelow,
      retry: this.maybeApplied,
      mutations: this.mutations,
      partOf: this.partOf,
      ...this.conditions,
    });
  }

  override accept(kind: ResultKind, body: Buffer): boolean {
    if (kind !== ResultKind.write) return false;
    const result = decodeWriteResult(body);
    if (this.run !== null) this.run.revisions = result.followingRevisions ?? [];
    this.settle(result.current === null ? result : { ...result, current: detached(result.current) });
    return true;
  }
}

/**
 * Deletes encoded keys from `key` up to a bound. The first shard that it is sent to fixes its end: further
 * attempts delete just that range, in parts if the shard was split.
 */
export class DeleteRangeOperation extends WriteOperation {
  /** The keys of a range are not known. */
  override readonly takesTurns = false;
  #end: Buffer;
  /** Where the range ends as it was asked for, if it was cut. */
  #rangeEnd: Buffer | null = null;

  /** `end` empty: the keyspace's. `whole`: do not cut the range. `resolve` gets the end that it came to. */
  constructor(init: OperationInit, end: Buffer, whole: boolean, resolve: (end: Buffer) => void) {
    super(init, whole ? [lastKeyBelow(end)] : noKeys, [], () => resolve(this.#end));
    this.#end = end;
  }

  get end(): Buffer {
    return this.#end;
  }

  override get mutations(): readonly Mutation[] {
    return [{ kind: 'deleteRange', key: this.key, end: this.#end }];
  }

  /** The store has to know all of the range, to judge whether the user may delete it. */
  protected override get conditions(): WriteConditions {
    return this.#rangeEnd === null ? super.conditions : { rangeEnd: this.#rangeEnd };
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
