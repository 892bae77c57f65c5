import { must } from '../../src/base/assert.js';
import { appendTo } from '../../src/base/maps.js';
import { keyNotInShard, serverIsBusy, shardNotFound, type TypedError } from '../../src/model/wire_errors.js';
import { cacheOf } from '../../src/storage/cached_engine.js';
import { EngineError, isCorruptionError } from '../../src/storage/engine.js';
import { getManyKeysMax } from '../../src/storage/limits.js';
import { countFittingValues } from '../../src/storage/scan_options.js';
import { Consistency } from '../../src/gen/skerry/v1/kv.js';
import type { Group } from '../../src/consensus/host/host.js';
import { OpKind } from '../../src/net/wire/kv_codec.js';
import type { EngineReadTimer } from '../activity/engine_read_timer.js';
import { busyRetryAfterMs, existsBytesMax, fetchBytesMax, fetchesInFlightMax, scansInFlightMax } from '../limits.js';
import type { Replicas } from '../replicas/replicas.js';
import { findKeysBlocker, findRowsBlocker } from '../transactions/visibility.js';
import type { LockConflict } from '../transactions/lock_table.js';
import type { Rows } from './expiry_filter.js';
import { type Fetch, FetchQueue, type ShardRead } from './fetch_queue.js';
import { readError, unreadableError } from './wrong_replica.js';

/**
 * Batches concurrent reads:
 *
 * 1. It requests one read index per shard for all reads of a frame.
 * 2. It serves cached values immediately.
 * 3. It reads the rest with one getMany, across all shards whose read index arrived in the same turn.
 *
 * The shard is checked again after step 1, because it may have been split, moved or replaced by a snapshot in
 * the meantime.
 *
 * The size of the values is unknown until they are read. A getMany therefore ends at a size limit, and the
 * reads that it has not completed return to the front of the queue.
 */
export class ReadBatcher {
  readonly #replicas: Pick<Replicas, 'engine' | 'reportCorruption' | 'findDamageError'>;
  readonly #timer: EngineReadTimer;
  readonly #fatal: (error: unknown) => void;
  /** Reads that wait for the end of their frame, by group. */
  #batched = new Map<Group, ShardRead[]>();
  readonly #values = this.#createQueue(fetchesInFlightMax, getManyKeysMax);
  readonly #exists = this.#createQueue(1, getManyKeysMax);
  readonly #scans = this.#createQueue(scansInFlightMax, 1);
  readonly #responses = new FetchQueue({
    inFlightMax: 1,
    keysMax: 1,
    begin: async ([read]) => read?.finish([], read.call.machine.timeUs),
  });

  constructor(
    replicas: Pick<Replicas, 'engine' | 'reportCorruption' | 'findDamageError'>,
    timer: EngineReadTimer,
    fatal: (error: unknown) => void,
  ) {
    this.#timer = timer;
    this.#replicas = replicas;
    this.#fatal = fatal;
  }

  /** Adds a read that needs a read index. It starts at the next flush(). */
  add(read: ShardRead): void {
    const { group } = read.call;
    read.call.enter('commit');
    appendTo(this.#batched, group, read);
  }

  /** Requests a read index for the added reads. Called synchronously at the end of every frame. */
  flush(): void {
    if (this.#batched.size === 0) return;
    const batched = this.#batched;
    this.#batched = new Map();
    for (const [group, reads] of batched) {
      group.readIndex((failure) => {
        for (const read of reads) {
          if (failure === null) this.run(read);
          else read.call.fail(readError(read.call.machine, group, failure));
        }
      });
    }
  }

  /** Continues a read that has its read index or needs none. */
  run(read: ShardRead): void {
    const { call, engineKeys } = read;
    if (call.isDone) return;
    call.machine.readCount++;
    call.enter('queue');
    if (!this.#mayRead(read)) return;
    const cached =
      engineKeys.length > 0 && call.hasCapacity
        ? cacheOf(this.#replicas.engine).getNow(engineKeys, fetchBytesMax)
        : null;
    if (cached !== null) {
      void this.#finish(read, cached, call.machine.timeUs);
      return;
    }
    this.#queueFor(read).add(read);
  }

  /** Sends a possibly large response from memory once its client has capacity for it. */
  respondFromMemory(read: ShardRead): void {
    if (read.call.hasCapacity) void read.finish([], read.call.machine.timeUs);
    else this.#responses.add(read);
  }

  /** Resumes the parked reads after clients have read responses. */
  resume(): void {
    for (const queue of [this.#responses, this.#values, this.#exists, this.#scans]) queue.resume();
  }

  #createQueue(inFlightMax: number, keysMax: number): FetchQueue {
    return new FetchQueue({ inFlightMax, keysMax, begin: (reads) => this.#fetch(reads) });
  }

  #queueFor({ call, engineKeys }: ShardRead): FetchQueue {
    if (engineKeys.length === 0) return this.#scans;
    return call.op.kind === OpKind.exists ? this.#exists : this.#values;
  }

  async #fetch(fetched: Fetch): Promise<void> {
    // They may have waited, so their shards are checked again.
    const reads = fetched.filter((read) => this.#mayRead(read));
    for (const { call } of reads) call.enter('engine');
    const keys: Buffer[] = [];
    for (const { engineKeys } of reads) for (const key of engineKeys) keys.push(key);
    const bytesMax = reads[0]?.call.op.kind === OpKind.exists ? existsBytesMax : fetchBytesMax;
    const clocks = reads.map(({ call }) => call.machine.timeUs);
    try {
      let values: Rows = [];
      const startedMs = this.#timer.start();
      try {
        if (keys.length > 0) values = await this.#replicas.engine.getMany(keys, bytesMax);
      } finally {
        this.#timer.finish(startedMs, values);
      }
      let at = 0;
      for (const [index, read] of reads.entries()) {
        const from = at;
        at += read.engineKeys.length;
        const own = values.slice(from, at);
        const fitting = countFittingValues(own, fetchBytesMax);
        // A read gets only a part of its values if they do not fit in one response.
        if (at > values.length && fitting === own.length) {
          // In halves, so that the keys of a long queue are not sent to the engine for every few large values.
          const middle = (index + reads.length + 1) >> 1;
          this.#queueFor(read).addParts([reads.slice(index, middle), reads.slice(middle)].filter(isNotEmpty));
          return;
        }
        const reading = this.#finish(read, fitting < own.length ? own.slice(0, fitting) : own, clocks[index] ?? 0);
        // Only a scan is asynchronous here. Not awaiting the others lets their responses share one frame.
        if (reading !== undefined) await reading;
      }
    } catch (error) {
      this.#fail(reads, error);
    }
  }

  /** Returns false if the shard cannot serve the read now. The read has then failed or is waiting for a lock. */
  #mayRead(read: ShardRead): boolean {
    const rejection = findRejection(read);
    if (rejection !== null) read.call.fail(rejection);
    const conflict =
      rejection === null && seesLocks(read)
        ? findKeysBlocker(read.call.machine.locks, read.engineKeys, read.lockHorizon)
        : null;
    if (conflict !== null) this.waitForLock(read, conflict);
    return rejection === null && conflict === null;
  }

  #finish(read: ShardRead, values: Rows, timeUs: number): void | Promise<void> {
    const conflict = seesLocks(read) ? findRowsBlocker(read.call.machine.locks, read.engineKeys, values, timeUs) : null;
    if (conflict === null) return read.finish(values, timeUs);
    this.waitForLock(read, conflict);
  }

  /** Repeats the read when a lock is released. Its read index remains valid. */
  waitForLock(read: ShardRead, conflict: LockConflict): void {
    const { call, engineKeys, range } = read;
    call.waitForLock(conflict, () => this.run(read), { engineKeys, ranges: range === undefined ? [] : [range] });
  }

  #fail(reads: Fetch, error: unknown): void {
    if (isCorruptionError(error)) this.#isolateCorruption(reads);
    else if (error instanceof EngineError && (error.code === 'busy' || error.code === 'closed')) {
      const rejection = serverIsBusy(error.code === 'busy' ? 'engine_reads' : 'stopping', busyRetryAfterMs);
      for (const read of reads) read.call.fail(rejection);
    } else this.#fatal(error);
  }

  /** Retries reads one by one after corruption was detected, and reports the replica that is affected. */
  #isolateCorruption(reads: Fetch): void {
    const read = must(reads[0], 'a read of lost rows');
    if (reads.length > 1) {
      this.#queueFor(read).addParts(reads.map((one) => [one]));
      return;
    }
    const { shardId, replicaId } = read.call.machine;
    this.#replicas.reportCorruption(shardId, replicaId);
    read.call.fail(this.#replicas.findDamageError(shardId) ?? shardNotFound(shardId));
  }
}

const isNotEmpty = (reads: Fetch): boolean => reads.length > 0;

function seesLocks({ call }: ShardRead): boolean {
  return call.op.consistency !== Consistency.STALE;
}

/** Returns the error if the shard cannot serve a read, or null. */
function findRejection({ call: { machine, op }, engineKeys }: ShardRead): TypedError | null {
  const obstacle = machine.findReadObstacle();
  if (obstacle !== null && obstacle !== 'incomplete') return unreadableError(machine, obstacle);
  const outside = engineKeys.find((key) => !machine.shardKeys.contains(key));
  if (outside !== undefined) return keyNotInShard(machine.shard, machine.shardKeys.userKey(outside));
  // Some history operations read no entries, and a mirror needs them during its copy.
  return obstacle === null || op.kind === OpKind.history ? null : unreadableError(machine, obstacle);
}
