import { BucketCounts } from '../../src/base/bucket_counts.js';
import { delayBoundsMs } from '../../src/model/delay_buckets.js';
import type { Logger } from '../../src/base/logger.js';
import { noKey } from '../../src/model/encoded_key.js';
import { zeroCounts } from '../../src/model/request_counts.js';
import { sumPhasesUs } from '../../src/model/request_phases.js';
import type { Runtime } from '../../src/base/runtime.js';
import type { TypedError } from '../../src/model/wire_errors.js';
import type { RequestCounts, RequestPhases, ScopedCounts } from '../../src/gen/skerry/v1/activity.js';
import { contentBytes, decodeScanOp, OpKind, type WireOp } from '../../src/net/wire/kv_codec.js';
import { EngineReadTimer } from './engine_read_timer.js';
import { KeySampler, type MeasuredShard, type SampledWrite } from './key_sampler.js';
import { CallbackClock } from './request_timer.js';
import { type SlowRequestDetails, SlowRequestLog } from './slow_request_log.js';

/** An admitted request, with the time that it has spent in each phase. */
export interface MeasuredRequest extends RequestPhases {
  readonly op: WireOp;
  readonly machine: MeasuredShard;
  /** The engine key that the request waited for, or else its first one. */
  readonly key: Buffer | undefined;
  /** True if the request has waited for a transaction. */
  readonly hasWaited: boolean;
  /** True if it was passed on to the leader, which measures it. */
  readonly isForwarded: boolean;
  /** The number of writes that it has submitted. They count once it has completed without an error. */
  writes: number;
}

/** The operations that are timed. The others wait for events by design, or transfer bulk data. */
const timedOperations: Partial<Record<OpKind, string>> = {
  [OpKind.write]: 'write',
  [OpKind.get]: 'get',
  [OpKind.exists]: 'exists',
  [OpKind.batchGet]: 'batchGet',
  [OpKind.scan]: 'scan',
};

/** The errors that only redirect a client. It retries them without the application noticing. */
const redirections: ReadonlySet<string> = new Set([
  'notLeader',
  'epochNotMatch',
  'shardNotFound',
  'keyNotInShard',
  'storeNotMatch',
]);

/** Whether an outcome is an error that a client can expect in a healthy cluster, and retries. */
export function isRoutineError(kind: string): boolean {
  return redirections.has(kind) || kind === 'keyLocked';
}

export function errorKind(error: TypedError): string {
  return error.detail?.$case ?? 'error';
}

/**
 * Measures the requests of a store: counts per shard, samples of keys, latencies, errors and slow requests.
 * activity_reports.ts collects the results once per interval.
 *
 * This is on the path of every request. Unless a request is sampled, slow or contended, it allocates nothing
 * and does not read the clock for it.
 */
export class RequestMeter {
  readonly clock: CallbackClock;
  readonly keys = new KeySampler();
  readonly slowLog: SlowRequestLog;
  readonly engineReads: EngineReadTimer;
  /** The latencies of reads and the durations of lock waits since the store started, in milliseconds. */
  readonly reads = new BucketCounts(delayBoundsMs);
  readonly lockWaits = new BucketCounts(delayBoundsMs);
  /** Failed requests since the store started, by the kind of the error, without routine errors. */
  readonly errors = new Map<string, number>();
  /** The counts of this interval. Idle shards have none. */
  #shards = new Map<number, ScopedCounts & { readonly counts: RequestCounts }>();
  /** The reads that the current callback has served from memory. Their responses are sent when it ends. */
  #cachedReads = 0;

  constructor(runtime: Runtime, logger: Logger, slowRequestMs: number) {
    this.engineReads = new EngineReadTimer(runtime);
    this.slowLog = new SlowRequestLog(runtime, logger, slowRequestMs);
    this.clock = new CallbackClock(runtime, () => {
      if (this.#cachedReads > 0) this.reads.add(this.clock.elapsedMs(), this.#cachedReads);
      this.#cachedReads = 0;
    });
  }

  /** Counts and times a read that was served synchronously. */
  countCachedRead(machine: MeasuredShard, engineKeys: readonly Buffer[], rows: readonly (Buffer | null)[]): void {
    if (this.#cachedReads++ === 0) this.clock.nowUs();
    this.countRead(machine, engineKeys, rows);
  }

  countRead(machine: MeasuredShard, engineKeys: readonly Buffer[], rows: readonly (Buffer | null)[]): void {
    const counts = this.#countsFor(machine);
    counts.reads++;
    for (const row of rows) counts.readBytes += row?.length ?? 0;
    this.keys.read(machine, engineKeys, rows);
  }

  /** Samples the keys of a write, or of a batch of `writes` writes to the same keys. */
  countWrite(request: MeasuredRequest, write: SampledWrite, writes: number): void {
    request.writes = writes;
    this.keys.write(request.machine, write, writes, contentBytes(request.op));
  }

  countConflict(machine: MeasuredShard, engineKey: Buffer | undefined): void {
    this.#countsFor(machine).conflicts++;
    const counts = engineKey === undefined ? null : this.keys.contended(machine, engineKey);
    if (counts !== null) counts.conflicts++;
  }

  countError(error: TypedError): void {
    const kind = errorKind(error);
    if (!isRoutineError(kind)) this.errors.set(kind, (this.errors.get(kind) ?? 0) + 1);
  }

  /** Records a request whose last phase has ended. */
  completed(request: MeasuredRequest, responseBytes: number, error: TypedError | null): void {
    if (error !== null) this.countError(error);
    if (request.isForwarded) return;
    const { kind } = request.op;
    if (request.writes > 0 && error === null) {
      const counts = this.#countsFor(request.machine);
      counts.writes += request.writes;
      counts.writtenBytes += contentBytes(request.op);
    }
    if (kind === OpKind.scan || kind === OpKind.copy) {
      const counts = this.#countsFor(request.machine);
      counts.reads++;
      counts.readBytes += responseBytes;
    }
    if (request.hasWaited) this.#countLockWait(request);
    const totalUs = sumPhasesUs(request);
    if (kind !== OpKind.write && timedOperations[kind] !== undefined) this.reads.add(totalUs / 1_000);
    if (totalUs >= this.slowLog.thresholdUs) this.#logSlow(request, responseBytes, error);
  }

  /** Ends the interval, and returns the counts of the shards that had requests. */
  takeShards(): ScopedCounts[] {
    const shards = [...this.#shards.values()];
    this.#shards = new Map();
    return shards;
  }

  #countLockWait({ machine, key, lockWaitUs }: MeasuredRequest): void {
    this.lockWaits.add(lockWaitUs / 1_000);
    for (const counts of [this.#countsFor(machine), key === undefined ? null : this.keys.contended(machine, key)]) {
      if (counts === null) continue;
      counts.lockWaits++;
      counts.lockWaitUs += lockWaitUs;
    }
  }

  #logSlow(request: MeasuredRequest, responseBytes: number, error: TypedError | null): void {
    const { op, machine } = request;
    const operation = timedOperations[op.kind];
    if (operation === undefined) return;
    const describe = (): SlowRequestDetails => ({
      keyspaceId: machine.shard.keyspaceId,
      shardId: machine.shardId,
      operation,
      // The key is copied, because it may be a view of a whole frame.
      key: Buffer.from(findUserKey(request)),
      bytes: contentBytes(op) + responseBytes,
      outcome: error === null ? 'ok' : errorKind(error),
    });
    this.slowLog.add(request, describe);
  }

  #countsFor(machine: MeasuredShard): RequestCounts {
    const { shardId } = machine;
    const known = this.#shards.get(shardId);
    if (known !== undefined) return known.counts;
    const counts = zeroCounts();
    this.#shards.set(shardId, { keyspaceId: machine.shard.keyspaceId, shardId, key: noKey, counts });
    return counts;
  }
}

function findUserKey({ op, machine, key }: MeasuredRequest): Buffer {
  if (key !== undefined) return machine.shardKeys.userKey(key);
  if (op.kind !== OpKind.scan) return noKey;
  const { prefix, startKey } = decodeScanOp(op.body);
  return prefix.length > 0 ? prefix : machine.shardKeys.userKey(machine.shardKeys.fromEncoded(startKey));
}
