import { encodeKey } from '../../src/model/encoded_key.js';
import {
  clusterMismatch,
  keyspaceRateLimit,
  serverIsBusy,
  storeNotMatch,
  type TypedError,
} from '../../src/model/wire_errors.js';
import type { UnconfirmedRead } from '../../src/net/rpc/own_store.js';
import { Consistency } from '../../src/gen/skerry/v1/kv.js';
import { decodeOp, encodeErrorResult, encodeResult, ResultKind, type WireOp } from '../../src/net/wire/kv_codec.js';
import type { StoreAccess, Requester } from '../access/store_access.js';
import type { AuditRecords } from '../activity/audit_records.js';
import type { RequestMeter } from '../activity/request_meter.js';
import type { ResponseTime } from '../../src/net/wire/kv_codec.js';
import { type ClusterClock, withClusterTime } from '../clock/cluster_clock.js';
import { RevisionBounds } from '../clock/revision_bounds.js';
import { HistoryService } from '../history/history_service.js';
import { ReadSnapshots } from '../history/read_snapshots.js';
import type { RestoredReplicas } from '../history/restored_replicas.js';
import { busyRetryAfterMs } from '../limits.js';
import { LoadMeter } from '../load_meter.js';
import { KeyspaceLimiters } from '../quotas/keyspace_limiter.js';
import type { Replicas } from '../replicas/replicas.js';
import type { StaleGuards } from '../collections/stale_guards.js';
import type { StoreParts } from '../store_parts.js';
import type { AbandonLocks } from '../transactions/connection_locks.js';
import type { LockSweeper } from '../transactions/lock_sweeper.js';
import { Reservations } from '../transactions/reservations.js';
import { Watches } from '../watches/watches.js';
import { DeadlineWheel } from './deadline_wheel.js';
import { decodeCaller, type Forward } from './forward_call.js';
import { Freshness } from './freshness.js';
import { type Caller, type LockListener, noKvCounts } from './kv_call.js';
import { KvReads } from './kv_reads.js';
import { WaitingSettlements } from '../transactions/waiting_settlements.js';
import { KvWrites } from './kv_writes.js';
import { buildOperationTable } from './operations/operation_table.js';
import { ReadBatcher } from './read_batcher.js';
import { RequestPipeline } from './request_pipeline.js';
import { SessionArchiver } from './session_archiver.js';
import { SessionQuota } from './session_quota.js';
import { type Load, StoreAdmission } from './store_admission.js';

const linearizableGet = { consistency: Consistency.LINEARIZABLE };

export interface KvServiceOptions extends Pick<
  StoreParts,
  'clusterId' | 'storeId' | 'runtime' | 'uptimeMs' | 'ancestry' | 'memory' | 'clusterVersion'
> {
  readonly clock: ClusterClock;
  readonly replicas: Replicas;
  readonly restored: Pick<RestoredReplicas, 'awaitsTimeline'>;
  readonly access: StoreAccess;
  readonly meter: RequestMeter;
  readonly audit: AuditRecords;
  readonly lockConflict: LockListener;
  readonly staleGuards: StaleGuards;
  readonly lockSweeper: Pick<LockSweeper, 'abandon'>;
  /** Reserves the disk space of a write, or returns false if there is none at present. */
  readonly reserveSpace: (bytes: number) => boolean;
  /** The size of the store's disk. */
  readonly diskBytes: () => number;
  readonly forward: Forward;
  readonly fatal: (error: unknown) => void;
}

/**
 * The entry point for key-value operations from batch streams, unary calls and other stores. It owns the
 * parts that serve them, authenticates the caller, and passes each operation to the pipeline
 * (request_pipeline.ts).
 */
export class KvService {
  readonly clusterId: number;
  readonly storeId: number;
  readonly counters = { ...noKvCounts };
  readonly load: LoadMeter;
  readonly meter: RequestMeter;
  readonly admission: StoreAdmission;
  readonly limiters: KeyspaceLimiters;
  readonly deadlines: DeadlineWheel;
  readonly watches: Watches;
  readonly history: HistoryService;
  readonly readSnapshots: ReadSnapshots;
  readonly reservations: Reservations;
  readonly sessionArchiver: SessionArchiver;
  readonly sessionQuota: SessionQuota;
  readonly abandonLocks: AbandonLocks;
  /** Returns the time that responses carry. */
  readonly readTime: () => ResponseTime;
  /** True while only the disk reserve is left. Writes that need space are rejected. */
  diskFull = false;
  /** When true, new operations are rejected and those in flight continue. */
  stopping = false;
  readonly #replicas: Replicas;
  readonly #access: StoreAccess;
  readonly #batcher: ReadBatcher;
  readonly #freshness: Freshness;
  readonly #reads: KvReads;
  readonly #pipeline: RequestPipeline;

  constructor(options: KvServiceOptions) {
    const { runtime, clock, ancestry, memory, replicas, restored } = options;
    const { access, meter, audit, lockConflict, forward, fatal } = options;
    const clusterRuntime = withClusterTime(runtime, clock);
    this.readTime = () => ({ timeMs: Math.max(1, clusterRuntime.wallMs()), isVerified: clock.isVerified });
    this.admission = new StoreAdmission(memory);
    this.clusterId = options.clusterId;
    this.storeId = options.storeId;
    this.#replicas = replicas;
    this.#access = access;
    this.abandonLocks = (shardId, sessionId) => options.lockSweeper.abandon(shardId, sessionId);
    this.meter = meter;
    this.load = new LoadMeter(this.counters, runtime.nowMs());
    this.limiters = new KeyspaceLimiters(runtime);
    this.deadlines = new DeadlineWheel(runtime);
    this.reservations = new Reservations(
      runtime,
      this.deadlines,
      memory.reservations,
      ({ machine, group }, encodedKey) => {
        const key = machine.shardKeys.fromEncoded(encodedKey);
        if (!machine.shardKeys.contains(key)) return null;
        // The commit of the reservation's holder validates this row, so it needs no confirmation.
        return this.#reads.cachedRows(linearizableGet, machine, group, [key], group.readsAhead())?.[0] ?? null;
      },
    );
    this.#batcher = new ReadBatcher(replicas, meter.engineReads, fatal);
    this.watches = new Watches(replicas, access, this.admission, memory.watches);
    this.#freshness = new Freshness(() => runtime.nowMs(), options.uptimeMs);

    const { admission, counters, deadlines, limiters, load, reservations, watches } = this;
    const batcher = this.#batcher;
    const settlements = new WaitingSettlements(deadlines, (shardId) => watches.hasShard(shardId));
    const context = { admission, counters, deadlines, load, lockConflict, meter, reservations, settlements };
    this.#reads = new KvReads({ runtime, clock, replicas, context, batcher, freshness: this.#freshness, watches });
    const revisionBounds = new RevisionBounds(clock);
    this.history = new HistoryService({
      runtime,
      clock,
      ancestry,
      clusterVersion: options.clusterVersion,
      replicas,
      restored,
      access,
      audit,
      batcher,
      deadlines,
      revisionBounds,
    });
    this.readSnapshots = new ReadSnapshots({ runtime, memory, replicas, admission, deadlines, fatal });
    this.sessionQuota = new SessionQuota({ runtime, diskBytes: options.diskBytes, replicas, access, fatal });
    this.sessionArchiver = new SessionArchiver({ replicas, access });
    const operations = buildOperationTable({
      clock,
      memory,
      replicas,
      restored,
      revisionBounds,
      reservations,
      watches,
      batcher,
      sessionArchiver: this.sessionArchiver,
      sessionQuota: this.sessionQuota,
      staleGuards: options.staleGuards,
      history: this.history,
      readSnapshots: this.readSnapshots,
      reads: this.#reads,
      writes: new KvWrites({ runtime, replicas, context, batcher, fatal }),
      isDiskFull: () => this.diskFull,
      reserveSpace: options.reserveSpace,
    });
    this.#pipeline = new RequestPipeline({ operations, context, replicas, limiters, audit, forward, fatal });
  }

  /** Authenticates the sender of a frame and checks its cluster and store ids. A store id of 0 is not checked. */
  checkTarget(clusterId: number, storeId: number, requester: Requester): TypedError | null {
    const { error } = this.#access.admit(requester);
    if (error !== undefined) return error;
    if (clusterId !== this.clusterId) return clusterMismatch(clusterId, this.clusterId);
    if (storeId !== 0 && storeId !== this.storeId) return storeNotMatch(storeId, this.storeId);
    return null;
  }

  /** Returns the local shard that holds a user key, or 0. It serves callers that do not specify a shard. */
  findShard(keyspaceId: number, userKey: Buffer): number {
    const any = this.#replicas.ranges.anyShard(keyspaceId);
    const partitioning = any === undefined ? undefined : this.#replicas.machine(any.shardId)?.shard.partitioning;
    if (partitioning === undefined) return 0;
    return this.#replicas.ranges.find(keyspaceId, encodeKey(partitioning, userKey))?.shardId ?? 0;
  }

  /**
   * Like findShard(), for an encoded key. With `reverse`, it finds the shard just below the key, and an empty
   * key means the end of the keyspace.
   */
  findShardByEncodedKey(keyspaceId: number, encodedKey: Buffer, reverse = false): number {
    const { ranges } = this.#replicas;
    return (reverse ? ranges.below(keyspaceId, encodedKey) : ranges.find(keyspaceId, encodedKey))?.shardId ?? 0;
  }

  /** See OwnStore. */
  getNow(keyspaceId: number, userKey: Buffer, unconfirmed: UnconfirmedRead[]): Buffer | null | undefined {
    return this.stopping ? undefined : this.#pipeline.getNow(this.findShard(keyspaceId, userKey), userKey, unconfirmed);
  }

  /** Executes one operation. The response may be synchronous. The caller must call flush() before it yields. */
  execute(op: WireOp, caller: Caller): void {
    const error = this.#tryExecute(op, caller);
    if (error === null) return;
    // A keyspace at its rate limit does not mean that the store is overloaded.
    if (error.detail?.$case === 'serverIsBusy' && error.detail.value.limit !== keyspaceRateLimit) this.counters.busy++;
    this.meter.countError(error);
    caller.respond(op, ResultKind.error, encodeErrorResult(error));
  }

  /** Starts the reads of the current frame. */
  flush(): void {
    this.#freshness.endFrame();
    this.#batcher.flush();
  }

  /** Accounts for response bytes that a client has not read yet. A negative number releases them. */
  trackResponseBytes(stream: Load, bytes: number): void {
    this.admission.trackResponseBytes(stream, bytes);
    if (bytes >= 0) return;
    this.#batcher.resume();
    this.watches.resume();
  }

  /** Executes an operation that another store forwarded, as the client's own. It is never forwarded again. */
  forwarded(payload: Buffer): Promise<Buffer> {
    return new Promise((resolve) => {
      const respond = ({ id }: WireOp, kind: ResultKind, body: Buffer, tail: readonly Buffer[] = []): void =>
        resolve(encodeResult({ id, kind, body: tail.length === 0 ? body : Buffer.concat([body, ...tail]) }));
      const op = { ...decodeOp(payload), allowForward: false };
      this.execute(op, { ...decodeCaller(payload), isRelayed: true, load: null, respond });
      this.flush();
    });
  }

  #tryExecute(op: WireOp, caller: Caller): TypedError | null {
    if (this.stopping) return serverIsBusy('stopping', busyRetryAfterMs);
    const { error, permissions } = this.#access.admit(caller);
    if (error !== undefined) return error;
    return this.#pipeline.execute(op, caller, permissions);
  }
}
