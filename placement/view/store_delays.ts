import { appendTo } from '../../src/base/maps.js';
import type { RoundTripRow } from '../../src/model/dashboard_responses.js';
import type { PeerRoundTrips, StoreActivity } from '../../src/gen/skerry/v1/activity.js';
import type { StoreLoad } from '../../src/gen/skerry/v1/placement.js';
import {
  busyCpuCores,
  delayMemoryMs,
  lateShareMin,
  linkWindowMs,
  loopPauseMs,
  outlierFactor,
  receiverHoldMsMax,
  receiverLagMs,
  slowAfterMs,
  slowCheckMs,
  slowDiskSyncMs,
  slowLoopLagMs,
  slowReadMs,
  slowSamplesMin,
  storeWarmUpMs,
} from '../limits.js';
import type { SlowCause } from '../state/slow_marks.js';

/** Why a store is an outlier. `evidence` compares its measurement with that of the other stores. */
export interface Outlier {
  readonly cause: SlowCause;
  readonly evidence: string;
}

/** One report of a store. A measurement is undefined if there was nothing to measure. */
interface Interval {
  readonly atMs: number;
  readonly durationMs: number;
  readonly cpu: number | undefined;
  readonly disk: number | undefined;
  readonly reads: number | undefined;
  /** How much of the event loop's lag the store's own work explains. */
  readonly ownLagMs: number;
  /** True if the event loop paused for long enough to make round trips late. */
  readonly hasPaused: boolean;
  readonly peers: readonly PeerRoundTrips[];
  /** True if a round trip was late. */
  readonly isLate: boolean;
}

/** The round trips between two stores, as measured from both ends. */
interface Link {
  readonly ends: readonly [number, number];
  count: number;
  lateCount: number;
}

/** The links in ascending order of their share of late round trips. */
interface RankedLinks {
  readonly shares: readonly number[];
  /** The positions of each store's links in `shares`, in ascending order. */
  readonly positions: ReadonlyMap<number, readonly number[]>;
  /** The stores that have a link with a late round trip. */
  readonly lateEnds: ReadonlySet<number>;
}

/** The event loop comes first, because its lag also delays everything else. */
const timedCauses = [
  { cause: 'cpu', floorMs: slowLoopLagMs, subject: 'its event loop lags by' },
  { cause: 'disk', floorMs: slowDiskSyncMs, subject: 'a sync takes' },
  { cause: 'reads', floorMs: slowReadMs, subject: 'a table read takes' },
] as const;
type TimedCause = (typeof timedCauses)[number]['cause'];

/**
 * Keeps the delays that the stores have recently measured, and finds the outliers among them. An outlier is
 * above an absolute floor, several times worse than the median of the other stores, and has been so in
 * several reports. An overload of the whole cluster raises the median, and so has no outliers.
 */
export class StoreDelays {
  /** Oldest first. */
  readonly #intervals = new Map<number, Interval[]>();
  /** The intervals in which the event loop paused, which are usually none. */
  readonly #pauses = new Map<number, Interval[]>();
  /** The latest period in which each store received snapshots. Short gaps between them do not end it. */
  readonly #receptions = new Map<number, { readonly fromMs: number; readonly toMs: number }>();

  /** Must be called at least every slowCheckMs while the store receives or installs a snapshot. */
  noteReceiving(storeId: number, nowMs: number): void {
    const last = this.#receptions.get(storeId);
    const fromMs = last !== undefined && nowMs - last.toMs < delayMemoryMs ? last.fromMs : nowMs;
    this.#receptions.set(storeId, { fromMs, toMs: nowMs });
  }

  /**
   * Whether new leaders should wait for the store's snapshots to end. The store would serve them badly, and the
   * snapshots would yield to their callers.
   */
  isBusyReceiving(storeId: number, nowMs: number): boolean {
    const reception = this.#receptions.get(storeId);
    if (reception === undefined || nowMs - reception.toMs > 2 * slowCheckMs) return false;
    return nowMs - reception.fromMs < receiverHoldMsMax;
  }

  record(storeId: number, activity: StoreActivity, load: StoreLoad | undefined, nowMs: number): void {
    if (activity.delays === undefined) return;
    const { intervalMs, uptimeMs, cpuUs, syncUs, delays } = activity;
    const toMs = (us: number | undefined): number | undefined => (us === undefined ? undefined : us / 1_000);
    const intervals = this.#since(storeId, nowMs - delayMemoryMs);
    const isBusy = uptimeMs < storeWarmUpMs || cpuUs / 1_000 >= busyCpuCores * intervalMs;
    const hasReceived = nowMs - (this.#receptions.get(storeId)?.toMs ?? -Infinity) <= intervalMs + slowCheckMs;
    const receivingLagMs = hasReceived ? receiverLagMs : 0;
    intervals.push({
      atMs: nowMs,
      durationMs: intervalMs,
      cpu: toMs(load?.eventLoopLagMeanUs),
      disk: toMs(syncUs),
      reads: toMs(delays.engineReadUs),
      ownLagMs: isBusy ? Infinity : receivingLagMs,
      hasPaused: (load?.eventLoopLagP99Us ?? 0) / 1_000 >= loopPauseMs,
      peers: delays.peers,
      isLate: delays.peers.some(({ lateCount }) => lateCount > 0),
    });
    this.#intervals.set(storeId, intervals);
    this.#pauses.set(
      storeId,
      intervals.filter(({ hasPaused }) => hasPaused),
    );
  }

  forget(storeId: number): void {
    this.#intervals.delete(storeId);
    this.#pauses.delete(storeId);
    this.#receptions.delete(storeId);
  }

  /** Whether the store has recently measured what `cause` is about. */
  isMeasured(storeId: number, cause: SlowCause, nowMs: number): boolean {
    const intervals = this.#since(storeId, nowMs - linkWindowMs);
    return intervals.some((one) => (cause === 'network' ? one.peers.length > 0 : one[cause] !== undefined));
  }

  listLinks(storeId: number, nowMs: number): RoundTripRow[] {
    const sums = new Map<number, { count: number; lateCount: number; sumUs: number }>();
    for (const peer of this.#since(storeId, nowMs - linkWindowMs).flatMap(({ peers }) => peers)) {
      const { count, lateCount, sumUs } = sums.get(peer.storeId) ?? { count: 0, lateCount: 0, sumUs: 0 };
      sums.set(peer.storeId, {
        count: count + peer.count,
        lateCount: lateCount + peer.lateCount,
        sumUs: sumUs + peer.meanUs * peer.count,
      });
    }
    return [...sums].map(([peerId, { count, lateCount, sumUs }]) => ({
      storeId: peerId,
      meanMs: sumUs / count / 1_000,
      lateShare: lateCount / count,
    }));
  }

  /** Compares the given stores with each other. `scale` multiplies the thresholds. */
  findOutliers(storeIds: readonly number[], nowMs: number, scale: number): Map<number, Outlier> {
    const outliers = new Map<number, Outlier>();
    for (const { cause, floorMs, subject } of timedCauses) {
      // Usually no store is above the floor, and nothing needs to be compared.
      if (!storeIds.some((storeId) => this.#lastUnexplainedMs(storeId, cause) >= scale * floorMs)) continue;
      const measured = storeIds.map((storeId) => ({ storeId, intervals: this.#latest(storeId, cause, nowMs) }));
      const typical = measured
        .filter(({ intervals }) => intervals.length > 0)
        .map(({ storeId, intervals }) => ({ storeId, ms: median(intervals.map((one) => one[cause] ?? 0)) }));
      for (const { storeId, intervals } of measured) {
        if (outliers.has(storeId) || !isLongEnough(intervals)) continue;
        const ownMs = Math.min(...intervals.map((one) => unexplainedMs(one, cause)));
        if (ownMs < scale * floorMs) continue;
        const othersMs = median(typical.filter((other) => other.storeId !== storeId).map(({ ms }) => ms));
        if (ownMs < scale * outlierFactor * othersMs) continue;
        const evidence = `${subject} ${Math.round(ownMs)} ms, against ${Math.round(othersMs)} ms on the other stores`;
        outliers.set(storeId, { cause, evidence });
      }
    }
    const isLate = (one: Interval): boolean => one.isLate && one.atMs > nowMs - linkWindowMs;
    if (!storeIds.some((storeId) => this.#intervals.get(storeId)?.some(isLate) === true)) return outliers;
    const links = rankLinks(this.#sumLinks(storeIds, nowMs));
    for (const storeId of links.lateEnds) {
      const outlier = outliers.has(storeId) ? null : this.#judgeLinks(storeId, links, nowMs, scale);
      if (outlier !== null) outliers.set(storeId, outlier);
    }
    return outliers;
  }

  /**
   * A link has two ends, so a store is blamed only if most of its links are much worse than the links between
   * the other stores.
   */
  #judgeLinks(storeId: number, { shares, positions }: RankedLinks, nowMs: number, scale: number): Outlier | null {
    const late = this.#since(storeId, nowMs - linkWindowMs).filter(
      (interval) => interval.isLate && this.#withoutPauses(interval).some(({ lateCount }) => lateCount > 0),
    );
    if (!isLongEnough(late)) return null;
    const ownPositions = positions.get(storeId) ?? [];
    const own = shares[ownPositions[(ownPositions.length - 1) >> 1] ?? -1] ?? 0;
    if (own < scale * lateShareMin) return null;
    // Finds the upper median of the other links by skipping this store's, instead of sorting them again.
    let middle = (shares.length - ownPositions.length) >> 1;
    for (const position of ownPositions) if (position <= middle) middle++;
    const others = shares[middle] ?? Infinity;
    if (own < scale * outlierFactor * others) return null;
    const percent = (share: number): string => `${Math.round(100 * share)}%`;
    const evidence = `${percent(own)} of its round trips are late, against ${percent(others)} between the other stores`;
    return { cause: 'network', evidence };
  }

  #sumLinks(storeIds: readonly number[], nowMs: number): Link[] {
    const numbers = new Map(storeIds.map((storeId, at) => [storeId, at]));
    const links = new Map<number, Link>();
    for (const [storeId, own] of numbers) {
      for (const interval of this.#since(storeId, nowMs - linkWindowMs)) {
        for (const peer of this.#withoutPauses(interval)) {
          const other = numbers.get(peer.storeId);
          if (other === undefined) continue;
          const key = Math.min(own, other) * numbers.size + Math.max(own, other);
          let link = links.get(key);
          if (link === undefined) {
            const ends = [Math.min(storeId, peer.storeId), Math.max(storeId, peer.storeId)] as const;
            links.set(key, (link = { ends, count: 0, lateCount: 0 }));
          }
          link.count += peer.count;
          link.lateCount += peer.lateCount;
        }
      }
    }
    return [...links.values()];
  }

  /** A round trip waits for the event loops at both ends, so it measures the link only if neither paused. */
  #withoutPauses({ atMs, durationMs, hasPaused, peers }: Interval): PeerRoundTrips[] {
    const overlaps = (pause: Interval): boolean =>
      pause.atMs > atMs - durationMs && pause.atMs - pause.durationMs < atMs;
    return hasPaused ? [] : peers.filter(({ storeId }) => this.#pauses.get(storeId)?.some(overlaps) !== true);
  }

  #lastUnexplainedMs(storeId: number, cause: TimedCause): number {
    const last = this.#intervals.get(storeId)?.findLast((one) => one[cause] !== undefined);
    return last === undefined ? 0 : unexplainedMs(last, cause);
  }

  /** Returns just enough of the newest intervals with this measurement for a verdict, or all if too few. */
  #latest(storeId: number, cause: TimedCause, nowMs: number): Interval[] {
    const latest: Interval[] = [];
    for (const interval of this.#since(storeId, nowMs - delayMemoryMs).reverse()) {
      if (isLongEnough(latest)) break;
      if (interval[cause] !== undefined) latest.push(interval);
    }
    return latest;
  }

  #since(storeId: number, sinceMs: number): Interval[] {
    return (this.#intervals.get(storeId) ?? []).filter(({ atMs }) => atMs > sinceMs);
  }
}

function rankLinks(links: Link[]): RankedLinks {
  const lateEnds = new Set(links.filter((link) => link.lateCount > 0).flatMap(({ ends }) => ends));
  const share = ({ lateCount, count }: Link): number => lateCount / count;
  const positions = new Map<number, number[]>();
  links.sort((a, b) => share(a) - share(b));
  for (const [at, { ends }] of links.entries()) {
    for (const storeId of ends) appendTo(positions, storeId, at);
  }
  return { shares: links.map(share), positions, lateEnds };
}

function isLongEnough(intervals: readonly Interval[]): boolean {
  const durationMs = intervals.reduce((sum, interval) => sum + interval.durationMs, 0);
  return intervals.length >= slowSamplesMin && durationMs >= slowAfterMs;
}

/** The part of a measurement that the store's own work does not explain. */
function unexplainedMs(interval: Interval, cause: TimedCause): number {
  const lagMs = interval.cpu ?? 0;
  if (cause === 'cpu') return lagMs > interval.ownLagMs ? lagMs : 0;
  // A completed call waits for up to one iteration of the event loop, which is twice the mean lag.
  return (interval[cause] ?? 0) - 2 * lagMs;
}

/** The upper median. Without values it is infinite, so that nothing stands out. */
function median(values: number[]): number {
  return values.sort((a, b) => a - b)[values.length >> 1] ?? Infinity;
}
