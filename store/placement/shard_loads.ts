import type { Runtime } from '../../src/base/runtime.js';
import type { ShardReport } from '../../src/gen/skerry/v1/placement.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';

/** The time constant of the moving average of the load, in milliseconds. */
const loadMemoryMs = 10_000;
/** The shortest time between two measurements, in milliseconds. */
const loadCheckMs = 500;
/** The absolute (operations per second) and relative change in load that triggers a new report. */
const loadChangeMin = 1;
const loadChangeRatio = 0.25;
/**
 * Placement balances busy shards, so it needs their load more precisely. A smaller change of a load of at
 * least `busyPerS` is reported too, but at most once per `loadMemoryMs`.
 */
const busyPerS = 200;
const busyChangeRatio = 0.03;
/** Operations per second below which a shard is reported as idle. */
const idlePerS = 0.5;
/** A shard without any operation for this many milliseconds is idle, whatever its average still is. */
const idleAfterMs = 10_000;

/** Operations per second. */
type ShardLoad = Pick<ShardReport, 'readsPerS' | 'writesPerS'>;

interface LoadSample extends ShardLoad {
  reads: number;
  writes: number;
  atMs: number;
  /** When the counters were last seen to change. */
  activeAtMs: number;
  /** The last reported sum of reads and writes per second. */
  reportedPerS: number;
  reportedAtMs: number;
  /** The version of the shard's epoch, and when the measurement of that range of keys began. */
  version: number;
  sinceMs: number;
}

const noLoad: ShardLoad = Object.freeze({ readsPerS: 0, writesPerS: 0 });

/**
 * Tracks the operations per second of the shards that this store leads, as exponentially weighted moving
 * averages. An operation only increments a counter, and the counters are sampled periodically.
 */
export class ShardLoads {
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  readonly #samples = new Map<number, LoadSample>();

  constructor(runtime: Pick<Runtime, 'nowMs'>) {
    this.#runtime = runtime;
  }

  /** Reads one shard's counters. `version` is that of its epoch. */
  sample(
    { shardId, readCount, writeCount }: Pick<ShardStateMachine, 'shardId' | 'readCount' | 'writeCount'>,
    version = 0,
  ): void {
    const nowMs = this.#runtime.nowMs();
    const previous = this.#samples.get(shardId);
    if (previous === undefined) {
      // The first sample is only a baseline, because the period of the earlier operations is unknown.
      const fresh = {
        reads: readCount,
        writes: writeCount,
        atMs: nowMs,
        activeAtMs: nowMs,
        ...noLoad,
        reportedPerS: 0,
        reportedAtMs: nowMs,
        version,
        sinceMs: nowMs,
      };
      if (readCount + writeCount > 0) this.#samples.set(shardId, fresh);
      return;
    }
    if (version !== previous.version) {
      // The counters include requests from before a split or merge. The next sample replaces the average.
      Object.assign(previous, { reads: readCount, writes: writeCount, atMs: nowMs, version, sinceMs: nowMs });
      return;
    }
    const elapsedMs = nowMs - previous.atMs;
    if (elapsedMs < loadCheckMs) return;
    if (readCount !== previous.reads || writeCount !== previous.writes) previous.activeAtMs = nowMs;
    // The division keeps a young average from being biased towards its initial value.
    const decay = (ms: number): number => 1 - Math.exp(-ms / loadMemoryMs);
    const weight = nowMs - previous.activeAtMs >= idleAfterMs ? 1 : decay(elapsedMs) / decay(nowMs - previous.sinceMs);
    previous.readsPerS += weight * (((readCount - previous.reads) * 1000) / elapsedMs - previous.readsPerS);
    previous.writesPerS += weight * (((writeCount - previous.writes) * 1000) / elapsedMs - previous.writesPerS);
    previous.reads = readCount;
    previous.writes = writeCount;
    previous.atMs = nowMs;
  }

  /** True when the load differs enough from the reported one to be reported again. */
  hasChanged(shardId: number): boolean {
    const previous = this.#samples.get(shardId);
    if (previous === undefined) return false;
    const perS = previous.readsPerS + previous.writesPerS;
    if (perS < idlePerS) return previous.reportedPerS >= idlePerS;
    const isPrecise = perS >= busyPerS && previous.atMs - previous.reportedAtMs >= loadMemoryMs;
    const ratio = isPrecise ? busyChangeRatio : loadChangeRatio;
    return (
      Math.abs(perS - previous.reportedPerS) > Math.max(loadChangeMin, ratio * Math.max(perS, previous.reportedPerS))
    );
  }

  /** The load to report now. */
  report(shardId: number): ShardLoad {
    const previous = this.#samples.get(shardId);
    if (previous === undefined) return noLoad;
    const { readsPerS, writesPerS } = previous;
    previous.reportedPerS = readsPerS + writesPerS;
    previous.reportedAtMs = previous.atMs;
    return previous.reportedPerS < idlePerS ? noLoad : { readsPerS, writesPerS };
  }

  /** Called when this store no longer leads the shard. */
  forget(shardId: number): void {
    this.#samples.delete(shardId);
  }

  /** The number of tracked shards, which are those that this store leads and that have had an operation. */
  get size(): number {
    return this.#samples.size;
  }
}
