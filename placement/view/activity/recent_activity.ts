import { addDelays } from '../../../src/model/delay_buckets.js';
import { addCounts, zeroCounts } from '../../../src/model/request_counts.js';
import type { RequestCounts, ScopedCounts, StoreActivity } from '../../../src/gen/skerry/v1/activity.js';
import type { StoreLoad } from '../../../src/gen/skerry/v1/placement.js';
import { activityWindowMs } from '../../limits.js';
import { finish, type Steps } from '../../paced_work.js';
import type { ClusterView } from '../cluster_view.js';

type Scope = 'keyspaces' | 'shards' | 'keys';

/** One report of a store. */
interface Interval {
  readonly atMs: number;
  readonly activity: StoreActivity;
  readonly load: StoreLoad | undefined;
}

/** The load of a store during the window. */
export interface StoreSummary {
  readonly perSecond: RequestCounts;
  readonly errorsPerS: number;
  readonly slowPerS: number;
  /** Latency histograms (delay_buckets.ts). */
  readonly readBuckets: readonly number[];
  readonly writeBuckets: readonly number[];
  /** The mean duration of a sync, or null if there was none. */
  readonly syncMs: number | null;
  /** The highest 99th percentile of the event loop delay in any interval. */
  readonly lagMs: number;
  /** null if the store does not report them. */
  readonly cpuCores: number | null;
  readonly residentBytes: number | null;
}

/** Requests per second. */
export type ShardLoad = Pick<RequestCounts, 'reads' | 'writes'>;

/** The load of a keyspace, shard or key during the window, on all stores together. */
export interface ScopedLoad extends Omit<ScopedCounts, 'counts'> {
  readonly perSecond: RequestCounts;
}

/**
 * The activity reports of the last few seconds. Like the rest of the view, they are not replicated. Rates are
 * computed on demand, so that the reports cost almost nothing unless they are queried.
 */
export class RecentActivity {
  /** The counts of each keyspace since this view started. */
  readonly keyspaceTotals = new Map<number, RequestCounts>();
  /** The failed requests since this view started, by the kind of the error. */
  readonly errorTotals = new Map<string, { readonly count: number; readonly lastAtMs: number }>();
  readonly #view: ClusterView;
  readonly #windowMs: number;
  /** By store, oldest first. */
  readonly #intervals = new Map<number, Interval[]>();

  constructor(view: ClusterView, windowMs = activityWindowMs) {
    this.#view = view;
    this.#windowMs = windowMs;
  }

  record(storeId: number, activity: StoreActivity, load: StoreLoad | undefined): void {
    const { nowMs, state } = this.#view;
    const recent = (this.#intervals.get(storeId) ?? []).filter(({ atMs }) => nowMs - atMs < this.#windowMs);
    recent.push({ atMs: nowMs, activity: { ...activity, slowRequests: [] }, load });
    // Reports that have waited for the leader arrive together, and may cover far more than the window.
    while (1_000 * sumSeconds(recent.slice(1)) >= this.#windowMs) recent.shift();
    this.#intervals.set(storeId, recent);
    for (const [kind, count] of Object.entries(activity.errorCounts?.byKind ?? {})) {
      this.errorTotals.set(kind, { count: count + (this.errorTotals.get(kind)?.count ?? 0), lastAtMs: nowMs });
    }
    for (const { keyspaceId, counts } of activity.keyspaces) {
      if (state.keyspaces.get(keyspaceId) === undefined) continue;
      const total = this.keyspaceTotals.get(keyspaceId) ?? zeroCounts();
      this.keyspaceTotals.set(keyspaceId, total);
      addCounts(total, counts);
    }
  }

  /** Called when a store's session ends. Other stores take over its load, which must not count twice. */
  forgetStore(storeId: number): void {
    this.#intervals.delete(storeId);
  }

  /** Returns the last report of a connected store. */
  latest(storeId: number): StoreActivity | undefined {
    return this.#window(storeId).at(-1)?.activity;
  }

  /** Returns null if the store is not connected or has not measured its load yet. */
  summarize(storeId: number): StoreSummary | null {
    const intervals = this.#window(storeId);
    if (intervals.length === 0) return null;
    const seconds = sumSeconds(intervals);
    const sum = (read: (activity: StoreActivity) => number): number =>
      intervals.reduce((total, { activity }) => total + read(activity), 0);
    const perSecond = zeroCounts();
    const readBuckets: number[] = [];
    const writeBuckets: number[] = [];
    for (const { activity, load } of intervals) {
      addCounts(perSecond, activity.total, 1 / seconds);
      addDelays(readBuckets, activity.readBuckets);
      addDelays(writeBuckets, load?.writeBuckets ?? []);
    }
    const withSyncs = sum(({ syncUs }) => (syncUs === undefined ? 0 : 1));
    return {
      perSecond,
      errorsPerS: sum(({ errors }) => errors) / seconds,
      slowPerS: sum(({ slowCount }) => slowCount) / seconds,
      readBuckets,
      writeBuckets,
      syncMs: withSyncs === 0 ? null : sum(({ syncUs = 0 }) => syncUs) / withSyncs / 1_000,
      lagMs: Math.max(...intervals.map(({ load }) => load?.eventLoopLagP99Us ?? 0)) / 1_000,
      cpuCores: sum(({ cpuUs }) => cpuUs) / 1e6 / seconds,
      residentBytes: intervals.at(-1)?.activity.residentBytes ?? 0,
    };
  }

  /** Combines the counts of all stores, or of one. Stores report only their hottest shards and keys. */
  combine(scope: Scope, onlyStoreId = 0): ScopedLoad[] {
    return finish(this.#combine(scope, onlyStoreId === 0 ? [...this.#intervals.keys()] : [onlyStoreId]));
  }

  *#combine(scope: Scope, storeIds: readonly number[]): Steps<ScopedLoad[]> {
    const combined = new Map<string, ScopedLoad>();
    for (const storeId of storeIds) {
      const intervals = this.#window(storeId);
      const seconds = sumSeconds(intervals);
      const listed = intervals.flatMap(({ activity }) => activity[scope]);
      for (const { keyspaceId, shardId, key, counts } of listed) {
        // A key keeps its identity when its shard is split.
        const name = `${keyspaceId}/${scope === 'keys' ? Buffer.from(key).toString('latin1') : shardId}`;
        const perSecond = combined.get(name)?.perSecond ?? zeroCounts();
        addCounts(perSecond, counts, 1 / seconds);
        combined.set(name, { keyspaceId, shardId, key, perSecond });
      }
      yield listed.length;
    }
    const { keyspaces } = this.#view.state;
    return [...combined.values()].filter(({ keyspaceId }) => keyspaces.get(keyspaceId) !== undefined);
  }

  /**
   * Returns a function that gives the current load of a shard. The load in its status is a moving average for
   * scheduling, which outlasts the requests and includes rejected ones. It only serves for the shards that
   * are not among the hottest of their store, and is limited to the load that those leave unexplained.
   */
  *measureShards(): Steps<(shardId: number) => ShardLoad> {
    const view = this.#view;
    const storeIds = [...this.#intervals.keys()];
    const listed = yield* this.#combine('shards', storeIds);
    const hottest = new Map(listed.map(({ shardId, perSecond }) => [shardId, perSecond]));
    const unexplained = new Map(storeIds.map((storeId) => [storeId, this.#findUnlisted(storeId)]));
    return (shardId) => {
      const { reads = 0, writes = 0 } = hottest.get(shardId) ?? {};
      const { readsPerS = 0, writesPerS = 0 } = view.status(shardId) ?? {};
      const rest = unexplained.get(view.findLeader(shardId)?.leaderStoreId ?? 0);
      return {
        reads: Math.max(reads, Math.min(readsPerS, rest?.reads ?? Infinity)),
        writes: Math.max(writes, Math.min(writesPerS, rest?.writes ?? Infinity)),
      };
    };
  }

  /** The load of a store that is in none of the shards that it has listed. */
  #findUnlisted(storeId: number): ShardLoad {
    const intervals = this.#window(storeId);
    const rest = zeroCounts();
    for (const { activity } of intervals) {
      addCounts(rest, activity.total);
      for (const { counts } of activity.shards) addCounts(rest, counts, -1);
    }
    const seconds = sumSeconds(intervals);
    return { reads: rest.reads / seconds, writes: rest.writes / seconds };
  }

  #window(storeId: number): readonly Interval[] {
    const intervals = this.#intervals.get(storeId) ?? [];
    const last = intervals.at(-1);
    const isCurrent = last !== undefined && this.#view.nowMs - last.atMs < this.#windowMs + last.activity.intervalMs;
    return isCurrent && this.#view.isConnected(storeId) ? intervals : [];
  }
}

function sumSeconds(intervals: readonly Interval[]): number {
  const totalMs = intervals.reduce((sum, { activity }) => sum + activity.intervalMs, 0);
  return Math.max(1, totalMs) / 1_000;
}
