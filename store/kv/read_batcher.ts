import { inMicrotask } from '../../src/base/microtask.js';
import { must } from '../../src/base/assert.js';
import { keyNotInShard, serverIsBusy, shardNotFound, type TypedError } from '../../src/base/wire_errors.js';
import { EngineError, isDamage } from '../../src/engine/engine.js';
import { getManyKeysMax } from '../../src/engine/limits.js';
import { keyAfter } from '../../src/engine/scan_options.js';
import { Consistency } from '../../src/gen/skerry/v1/kv.js';
import type { Group, ReadFailure } from '../../src/multiraft/host.js';
import { OpKind } from '../../src/wire/kv_codec.js';
import { rowHeadBytesMax } from '../../src/wire/row_codec.js';
import { busyRetryAfterMs, existsBytesMax, fetchBytesMax, fetchesInFlightMax, scansInFlightMax } from '../limits.js';
import type { Replicas } from '../replicas/replicas.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import { expiredMeanwhile } from '../transactions/apply_step.js';
import type { LockConflict } from '../transactions/lock_table.js';
import type { KvCall } from './kv_call.js';
import type { Rows } from './expiry_filter.js';
import { leaderError } from './wrong_replica.js';

/** A read that passed all checks. */
export interface ShardRead {
  readonly call: KvCall;
  /** The engine keys to read; none for a scan. */
  readonly engineKeys: readonly Buffer[];
  /**
   * Gets the values of engineKeys, or only of the first ones when all are too large for one answer. A scan
   * does its reading here. `timeUs`: the shard's clock from right before they were read.
   */
  finish(values: Rows, timeUs: number): void | Promise<void>;
}

/** Reads that go to the engine together. */
type Fetch = readonly ShardRead[];

interface FetchQueueOptions {
  /** Fetches that run at a time. */
  readonly inFlightMax: number;
  /** Keys of one fetch. A read with more keys goes alone. */
  readonly keysMax: number;
  /** Starts the reads. Settles when they are answered; never rejects. */
  readonly begin: (reads: Fetch) => Promise<void>;
}

/**
 * Reads on their way to the engine. Few fetches run at a time, and reads that come meanwhile go together in
 * the next one. A read whose client has no room for its answer (StoreAdmission) lets others pass. One whose
 * deadline has passed is dropped when its turn comes.
 */
export class FetchQueue {
  private readonly options: FetchQueueOptions;
  /** Parts of fetches that were too large. */
  private parts: Fetch[] = [];
  private waiting: ShardRead[] = [];
  /** Reads whose clients have no room for the answers. */
  private parked: Fetch[] = [];
  private underWay = 0;
  /** resume() follows with the next microtask. */
  private isPlanned = false;

  constructor(options: FetchQueueOptions) {
    this.options = options;
  }

  add(read: ShardRead): void {
    // All callbacks of a host's turn run before the next microtask. So their reads share one fetch. This also
    // drops parked reads whose deadline has passed.
    if (!this.isPlanned) inMicrotask(() => this.resume());
    this.isPlanned = true;
    this.waiting.push(read);
  }

  /** Adds parts of a fetch that was too large. They go first, one by one, since it already was their turn. */
  addParts(parts: readonly Fetch[]): void {
    this.parts.unshift(...parts);
    this.goOn();
  }

  /** Tries again the reads whose clients had no room. */
  resume(): void {
    this.isPlanned = false;
    if (this.parked.length > 0) {
      this.parts.push(...this.parked);
      this.parked = [];
    }
    this.goOn();
  }

  private goOn(): void {
    while (this.underWay < this.options.inFlightMax) {
      const next = this.parts.shift() ?? this.takeWaiting();
      if (next.length === 0) return;
      const able: ShardRead[] = [];
      const unable: ShardRead[] = [];
      for (const read of next) {
        if (!read.call.settled) (read.call.hasRoom ? able : unable).push(read);
      }
      if (unable.length > 0) this.parked.push(unable);
      if (able.length === 0) continue;
      this.underWay++;
      void this.options.begin(able).then(() => {
        this.underWay--;
        this.goOn();
      });
    }
  }

  private takeWaiting(): Fetch {
    let count = 0;
    let keys = 0;
    for (const { engineKeys } of this.waiting) {
      keys += Math.max(1, engineKeys.length);
      if (count > 0 && keys > this.options.keysMax) break;
      count++;
    }
    return this.waiting.splice(0, count);
  }
}

/**
 * Gathers the reads of one turn:
 *
 * 1. One readIndex per shard, for all reads of a frame.
 * 2. What is in memory is answered at once.
 * 3. One getMany reads the rest, over all shards whose read point came in the same turn.
 *
 * Between the first step and the others the shard is checked again. It may have been split, moved away or
 * replaced by a snapshot in the meantime.
 *
 * The size of values is known only once they are read. So a getMany has a bound, and what exceeds it is read
 * again in halves.
 */
export class ReadBatcher {
  private readonly replicas: Pick<Replicas, 'engine' | 'damaged'>;
  private readonly fatal: (error: unknown) => void;
  /** Reads that wait for the end of their frame, by group. */
  private gathered = new Map<Group, ShardRead[]>();
  private readonly values = this.queueOf(fetchesInFlightMax, getManyKeysMax);
  private readonly exists = this.queueOf(1, getManyKeysMax);
  private readonly scans = this.queueOf(scansInFlightMax, 1);
  private readonly answers = new FetchQueue({
    inFlightMax: 1,
    keysMax: 1,
    begin: async ([read]) => read?.finish([], read.call.machine.timeUs),
  });

  constructor(replicas: Pick<Replicas, 'engine' | 'damaged'>, fatal: (error: unknown) => void) {
    this.replicas = replicas;
    this.fatal = fatal;
  }

  /** Adds a read that needs a read point. It starts at the next flush(). */
  add(read: ShardRead): void {
    const { group } = read.call;
    const reads = this.gathered.get(group);
    if (reads === undefined) this.gathered.set(group, [read]);
    else reads.push(read);
  }

  /** Asks for the read points of the added reads. Called at the end of every frame, in the same turn. */
  flush(): void {
    if (this.gathered.size === 0) return;
    const { gathered } = this;
    this.gathered = new Map();
    for (const [group, reads] of gathered) {
      group.readIndex((failure) => {
        for (const read of reads) {
          if (failure === null) this.run(read);
          else read.call.fail(readError(read.call, failure));
        }
      });
    }
  }

  /** Continues a read that has its read point, or needs none. */
  run(read: ShardRead): void {
    const { call, engineKeys } = read;
    if (call.settled) return;
    call.machine.readsTaken++;
    if (!this.mayRead(read)) return;
    const atHand =
      engineKeys.length > 0 && call.hasRoom ? this.replicas.engine.getNow(engineKeys, fetchBytesMax) : null;
    if (atHand !== null) {
      void this.finish(read, atHand, call.machine.timeUs);
      return;
    }
    this.queueFor(read).add(read);
  }

  /** Gives an answer that is in memory and may be large, once its client has room for it. */
  answer(read: ShardRead): void {
    if (read.call.hasRoom) void read.finish([], read.call.machine.timeUs);
    else this.answers.add(read);
  }

  /** Clients took answers. Reads that waited for room may go on. */
  resume(): void {
    for (const queue of [this.answers, this.values, this.exists, this.scans]) queue.resume();
  }

  private queueOf(inFlightMax: number, keysMax: number): FetchQueue {
    return new FetchQueue({ inFlightMax, keysMax, begin: (reads) => this.fetch(reads) });
  }

  private queueFor({ call, engineKeys }: ShardRead): FetchQueue {
    if (engineKeys.length === 0) return this.scans;
    return call.op.kind === OpKind.exists ? this.exists : this.values;
  }

  private async fetch(fetched: Fetch): Promise<void> {
    // They may have waited, so their shards are checked again.
    const reads = fetched.filter((read) => this.mayRead(read));
    const keys = reads.flatMap((read) => read.engineKeys);
    const bytesMax = reads[0]?.call.op.kind === OpKind.exists ? existsBytesMax : fetchBytesMax;
    const clocks = reads.map(({ call }) => call.machine.timeUs);
    try {
      const values = keys.length === 0 ? [] : await this.replicas.engine.getMany(keys, bytesMax);
      let at = 0;
      for (const [index, read] of reads.entries()) {
        const from = at;
        at += read.engineKeys.length;
        const reading = this.finish(read, values.slice(from, at), clocks[index] ?? 0);
        // Only a scan goes on reading. Without a pause between them, all answers leave in one frame.
        if (reading !== undefined) await reading;
      }
    } catch (error) {
      if (error instanceof EngineError && error.code === 'tooLarge') this.divide(reads);
      else this.fail(reads, error);
    }
  }

  /** False: the shard cannot serve the read now. It is answered with the reason, or waits for a lock. */
  private mayRead(read: ShardRead): boolean {
    const refusal = refusalOf(read);
    if (refusal !== null) read.call.fail(refusal);
    const met = refusal === null && seesLocks(read) ? lockOnKeys(read.call.machine, read.engineKeys) : null;
    if (met !== null) this.waitForLock(read, met);
    return refusal === null && met === null;
  }

  private finish(read: ShardRead, values: Rows, timeUs: number): void | Promise<void> {
    const met = seesLocks(read) ? lockOnExpired(read.call.machine, read.engineKeys, values, timeUs) : null;
    if (met === null) return read.finish(values, timeUs);
    this.waitForLock(read, met);
  }

  /** Reads again once a lock is gone. The read point that the read has stays good. */
  waitForLock(read: ShardRead, met: LockConflict): void {
    read.call.waitForLock(met, () => this.run(read));
  }

  /** Divides reads whose values are too large to be read at once. */
  private divide(reads: Fetch): void {
    const read = must(reads[0], 'the oversized read');
    const { engineKeys } = read;
    if (reads.length > 1) {
      const middle = reads.length >> 1;
      this.queueFor(read).addParts([reads.slice(0, middle), reads.slice(middle)]);
    } else if (engineKeys.length > 1) {
      this.values.addParts([[{ ...read, engineKeys: engineKeys.slice(0, engineKeys.length >> 1) }]]);
    } else {
      // A single value always fits an answer. Only a read that asks for mere existence has a lower bound.
      void this.readHead(read);
    }
  }

  /** Reads only the head of a row: it tells whether the entry has expired. */
  private async readHead(read: ShardRead): Promise<void> {
    const start = must(read.engineKeys[0], 'a key');
    if (!this.mayRead(read)) return;
    const { timeUs } = read.call.machine;
    try {
      const bounds = { limit: 1, maxBytes: 1, valueBytesMax: rowHeadBytesMax };
      const { rows } = await this.replicas.engine.scan({ start, end: keyAfter(start), reverse: false, ...bounds });
      await this.finish(read, [rows[0]?.value ?? null], timeUs);
    } catch (error) {
      this.fail([read], error);
    }
  }

  private fail(reads: Fetch, error: unknown): void {
    if (isDamage(error)) this.findDamage(reads);
    else if (error instanceof EngineError && (error.code === 'busy' || error.code === 'closed')) {
      const refusal = serverIsBusy(error.code === 'busy' ? 'engine_reads' : 'stopping', busyRetryAfterMs);
      for (const read of reads) read.call.fail(refusal);
    } else this.fatal(error);
  }

  /** Some of these reads want rows that are lost. Their replica is given up, the others are read again. */
  private findDamage(reads: Fetch): void {
    const read = must(reads[0], 'a read of lost rows');
    if (reads.length > 1) {
      this.queueFor(read).addParts(reads.map((one) => [one]));
      return;
    }
    const { shardId, replicaId } = read.call.machine;
    this.replicas.damaged(shardId, replicaId);
    read.call.fail(shardNotFound(shardId));
  }
}

/** The first lock because of which these keys cannot be read now; null: none. */
export function lockOnKeys({ locks }: ShardStateMachine, engineKeys: readonly Buffer[]): LockConflict | null {
  if (locks.isEmpty) return null;
  for (const key of engineKeys) {
    const met = locks.inWayOfReader(key);
    if (met !== null) return met;
  }
  return null;
}

/** A lock on an entry that was read and has expired, because of which nobody may see it gone; null: none. */
export function lockOnExpired(
  { locks }: ShardStateMachine,
  engineKeys: readonly Buffer[],
  rows: Rows,
  timeUs: number,
): LockConflict | null {
  if (locks.isEmpty) return null;
  for (const [at, row] of rows.entries()) {
    const key = engineKeys[at];
    const met = key === undefined ? null : expiredMeanwhile(key, row, timeUs, locks);
    if (met !== null) return met;
  }
  return null;
}

function seesLocks({ call }: ShardRead): boolean {
  return call.op.consistency !== Consistency.STALE;
}

/** Why the shard cannot serve a read, or cannot any more. */
function refusalOf({ call: { machine }, engineKeys }: ShardRead): TypedError | null {
  if (machine.phase === 'installing') return serverIsBusy('snapshot', busyRetryAfterMs);
  if (machine.phase !== 'normal') return shardNotFound(machine.shardId);
  // Its neighbour may already serve these keys (INV-46).
  if (machine.isMerging) return serverIsBusy('shard_merging', busyRetryAfterMs);
  const outside = engineKeys.find((key) => !machine.shardKeys.contains(key));
  return outside === undefined ? null : keyNotInShard(machine.shard, machine.shardKeys.userKey(outside));
}

function readError({ machine, group }: KvCall, { reason, leaderId }: ReadFailure): TypedError {
  if (reason === 'busy') return serverIsBusy('shard_reads', busyRetryAfterMs);
  return leaderError(machine, group, reason === 'timeout' ? 0 : leaderId);
}
