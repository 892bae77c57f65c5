import type { Runtime } from '../../src/base/runtime.js';
import type { EntryStamp } from '../../src/net/wire/entry_codec.js';
import type { ShardClock } from '../shard/shard_clock.js';
import type { ClusterClock } from './cluster_clock.js';
import { slewRate } from './limits.js';

/** The store's clock, as a leader uses it to stamp log entries. */
export interface TimeSource {
  readonly runtime: Pick<Runtime, 'nowMs'>;
  readonly clock: Pick<ClusterClock, 'isVerified' | 'nowMs'>;
  readonly clusterVersion: { readonly current: { readonly active: number } };
}

/**
 * The time that the leader of a shard puts on its log entries. It is not replicated and lasts for one term.
 *
 * Normally it is the cluster time. If that is unverified, or behind the shard's time, the leader extrapolates
 * from the shard's time with its monotonic clock, so that entries still expire. The extrapolation runs
 * slightly slow, which lets the cluster time catch up. It starts when the term begins, because an earlier
 * leader may have written entries whose lifetime began only then.
 */
export class LeaderClock {
  readonly #source: TimeSource;
  /** The extrapolated time minus the slowed monotonic clock. */
  #baseMs = -Infinity;
  #epoch = 0;

  constructor(source: TimeSource, shard: ShardClock) {
    this.#source = source;
    this.#count(shard);
  }

  stamp(shard: ShardClock): EntryStamp {
    const { clock, clusterVersion } = this.#source;
    const timeMs = clock.isVerified ? Math.max(0, clock.nowMs()) : 0;
    const countedMs = this.#count(shard);
    const isAhead = countedMs > timeMs;
    return {
      timeMs,
      clusterVersion: clusterVersion.current.active,
      shardTimeMs: isAhead ? countedMs : 0,
      timeEpoch: isAhead ? shard.epoch : 0,
    };
  }

  /** The time that the shard would have after a write now, in milliseconds since the Unix epoch. */
  nowMs(shard: ShardClock): number {
    const { timeMs, shardTimeMs } = this.stamp(shard);
    return Math.max(shard.timeMs, timeMs, shardTimeMs);
  }

  #count(shard: ShardClock): number {
    const slowedMs = (1 - slewRate) * this.#source.runtime.nowMs();
    if (shard.epoch !== this.#epoch) this.#baseMs = -Infinity;
    this.#epoch = shard.epoch;
    this.#baseMs = Math.max(this.#baseMs, shard.timeMs - slowedMs);
    return Math.floor(this.#baseMs + slowedMs);
  }
}
