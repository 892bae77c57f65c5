import { addCounts, rankings, selectHighest, zeroCounts } from '../../src/model/request_counts.js';
import type { ChangeLogUse, RequestCounts, ScopedCounts, StoreActivity } from '../../src/gen/skerry/v1/activity.js';
import type { StoreParts } from '../store_parts.js';
import { activityIntervalMsMin, hottestReportedMax, keyspacesReportedMax } from './limits.js';
import type { RequestMeter } from './request_meter.js';
import type { RoundTrips } from './round_trips.js';

interface ActivitySources extends Pick<StoreParts, 'runtime' | 'raftLog' | 'processUsage' | 'memory'> {
  readonly meter: RequestMeter;
  readonly roundTrips: Pick<RoundTrips, 'take'>;
  readonly changeLogs: () => ChangeLogUse[];
}

/** The cumulative measurements at one time. A report is the difference between two of these. */
interface Reading {
  readonly atMs: number;
  readonly readBuckets: readonly number[];
  readonly errors: ReadonlyMap<string, number>;
  readonly slowCount: number;
  readonly syncs: number;
  readonly syncSeconds: number;
  readonly cpuUs: number;
  readonly residentBytes: number;
}

/**
 * Builds the store's activity reports (activity.proto). Placement combines the reports of the last few
 * seconds for `skerry top` and the dashboard. The size of a report does not depend on the load.
 */
export class ActivityReports {
  /** The counts of all completed intervals. */
  readonly total = zeroCounts();
  readonly #sources: ActivitySources;
  readonly #startedMs: number;
  #before: Reading;

  constructor(sources: ActivitySources) {
    this.#sources = sources;
    this.#before = this.#read();
    this.#startedMs = this.#before.atMs;
  }

  /** Ends the interval and reports it. Returns undefined if the interval is still too short. */
  take(): StoreActivity | undefined {
    const { runtime, meter, roundTrips, changeLogs } = this.#sources;
    const before = this.#before;
    if (runtime.nowMs() - before.atMs < activityIntervalMsMin) return undefined;
    const now = (this.#before = this.#read());
    const shards = meter.takeShards();
    const total = zeroCounts();
    for (const { counts } of shards) addCounts(total, counts);
    addCounts(this.total, total);
    const { thresholdUs } = meter.slowLog;
    const errors = [...now.errors]
      .map(([kind, count]) => [kind, count - (before.errors.get(kind) ?? 0)] as const)
      .filter(([, count]) => count > 0);
    return {
      intervalMs: Math.round(now.atMs - before.atMs),
      total,
      errors: errors.reduce((sum, [, count]) => sum + count, 0),
      ...(errors.length > 0 && { errorCounts: { byKind: Object.fromEntries(errors) } }),
      readBuckets: now.readBuckets.map((count, n) => count - (before.readBuckets[n] ?? 0)),
      keyspaces: sumByKeyspace(shards),
      shards: selectHottest(shards),
      keys: selectHottest(meter.keys.take()),
      slowRequests: meter.slowLog.take(),
      slowCount: now.slowCount - before.slowCount,
      slowThresholdMs: thresholdUs === Infinity ? 0 : thresholdUs / 1_000,
      syncUs: this.#syncUs(before, now),
      cpuUs: now.cpuUs - before.cpuUs,
      residentBytes: now.residentBytes,
      memoryBudgetBytes: this.#sources.memory.total.bytesMax,
      uptimeMs: Math.round(now.atMs - this.#startedMs),
      changeLogs: changeLogs().slice(0, keyspacesReportedMax),
      delays: { engineReadUs: meter.engineReads.takeMeanUs(), peers: roundTrips.take() },
    };
  }

  /** Makes the next report include the earlier slow requests, for a new session with placement. */
  resend(): void {
    this.#sources.meter.slowLog.resend();
  }

  /** A stalled disk completes no sync, so its latency is the age of the pending one. */
  #syncUs(before: Reading, now: Reading): number | undefined {
    const syncs = now.syncs - before.syncs;
    if (syncs > 0) return Math.round(((now.syncSeconds - before.syncSeconds) * 1e6) / syncs);
    const { pendingSinceMs } = this.#sources.raftLog;
    return pendingSinceMs === null ? undefined : Math.round((now.atMs - pendingSinceMs) * 1_000);
  }

  #read(): Reading {
    const { runtime, meter, raftLog, processUsage } = this.#sources;
    const { syncs, syncSeconds } = raftLog.stats();
    return {
      atMs: runtime.nowMs(),
      readBuckets: meter.reads.counts(),
      errors: new Map(meter.errors),
      slowCount: meter.slowLog.count,
      syncs,
      syncSeconds: syncSeconds.sum,
      ...(processUsage?.() ?? { cpuUs: 0, residentBytes: 0 }),
    };
  }
}

const noCounts: RequestCounts = zeroCounts();

/** Returns the items that are among the highest in any ranking. */
function selectHottest(items: readonly ScopedCounts[]): ScopedCounts[] {
  const hottest = Object.values(rankings).flatMap((score) =>
    selectHighest(items, hottestReportedMax, ({ counts = noCounts }) => score(counts)),
  );
  return [...new Set(hottest)];
}

function sumByKeyspace(shards: readonly ScopedCounts[]): ScopedCounts[] {
  const sums = new Map<number, RequestCounts>();
  for (const { keyspaceId, counts } of shards) {
    const sum = sums.get(keyspaceId) ?? zeroCounts();
    sums.set(keyspaceId, sum);
    addCounts(sum, counts);
  }
  return [...sums]
    .sort(([, a], [, b]) => rankings.requests(b) - rankings.requests(a))
    .slice(0, keyspacesReportedMax)
    .map(([keyspaceId, counts]) => ({ keyspaceId, shardId: 0, key: Buffer.alloc(0), counts }));
}
