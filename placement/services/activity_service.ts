import { delayAtQuantile } from '../../src/model/delay_buckets.js';
import { type Ranking, rankings, selectHighest, zeroCounts } from '../../src/model/request_counts.js';
import { noPhases, sumPhasesUs } from '../../src/model/request_phases.js';
import {
  ActivityOrder,
  type RequestCounts,
  type RequestRates,
  type SlowRequest,
  type StoreRates,
} from '../../src/gen/skerry/v1/activity.js';
import type {
  GetActivityRequest,
  GetActivityResponse,
  ListSlowRequestsRequest,
  ListSlowRequestsResponse,
} from '../../src/gen/skerry/v1/admin.js';
import { hottestListedDefault, hottestListedMax, slowRequestsListedDefault, slowRequestsListedMax } from '../limits.js';
import type { StoreRecord } from '../state/state_records.js';
import { rejectArgument } from '../typed_failure.js';
import type { ScopedLoad } from '../view/activity/recent_activity.js';
import { findSlowCauses } from '../reports/activity_findings.js';
import { revealKey } from '../calls/key_visibility.js';
import type { LeaderContext } from '../calls/unary.js';

/** Serves `skerry top`, `skerry slow` and the corresponding pages of the dashboard. */

type ActivityContext = Pick<LeaderContext, 'work' | 'caller'>;
type Filter = Pick<GetActivityRequest, 'keyspace' | 'storeId' | 'shardId'>;

const rankingByOrder: Partial<Record<ActivityOrder, Ranking>> = {
  [ActivityOrder.UNSPECIFIED]: 'requests',
  [ActivityOrder.READS]: 'reads',
  [ActivityOrder.WRITES]: 'writes',
  [ActivityOrder.BYTES]: 'bytes',
  [ActivityOrder.CONTENTION]: 'contention',
};

/** @throws TypedFailure */
export function getActivity(context: ActivityContext, request: GetActivityRequest): Omit<GetActivityResponse, 'error'> {
  const { work } = context;
  const ranking = rankingByOrder[request.order] ?? rejectArgument('order', 'UNKNOWN', 'the order is unknown');
  const stores = work.view.state.stores
    .withoutTombstones()
    .filter(({ storeId }) => request.storeId === 0 || storeId === request.storeId);
  return {
    stores: stores.map((store) => describeStore(work, store)),
    ...listHottest(context, request, ranking),
    findings: findSlowCauses(context).map(({ text }) => text),
  };
}

/** @throws TypedFailure */
export function listHottest(
  { work, caller }: ActivityContext,
  request: Filter & { readonly limit: number },
  ranking: Ranking,
): Pick<GetActivityResponse, 'shards' | 'keys'> {
  const { view, activity } = work.monitor;
  const matches = compileFilter(work, request);
  const limit = request.limit === 0 ? hottestListedDefault : Math.min(request.limit, hottestListedMax);
  const rank = (scope: 'shards' | 'keys'): ScopedLoad[] => {
    const loads = activity.combine(scope, request.storeId).filter(matches);
    return selectHighest(loads, limit, ({ perSecond }) => rankings[ranking](perSecond));
  };
  const describe = ({ keyspaceId, shardId, perSecond }: ScopedLoad) => {
    return { shardId, keyspace: view.state.keyspaces.get(keyspaceId)?.name ?? '', rates: toRates(perSecond) };
  };
  return {
    shards: rank('shards').map((load) => {
      return { ...describe(load), leaderStoreId: view.findShownLeader(load.shardId)?.leaderStoreId ?? 0 };
    }),
    keys: rank('keys').map((load) => ({ ...describe(load), ...revealKey(caller, load) })),
  };
}

/** @throws TypedFailure */
export function listSlowRequests(
  { work, caller }: ActivityContext,
  request: Omit<ListSlowRequestsRequest, 'clusterId'>,
): Omit<ListSlowRequestsResponse, 'error'> {
  const matches = compileFilter(work, request);
  const limit = request.limit === 0 ? slowRequestsListedDefault : Math.min(request.limit, slowRequestsListedMax);
  const score = ({ phases = noPhases, timeMs }: SlowRequest): number =>
    request.slowestFirst ? sumPhasesUs(phases) : timeMs;
  const requests = work.monitor.slowRequests
    .all()
    .filter((one) => matches(one) && (request.storeId === 0 || one.storeId === request.storeId))
    .sort((a, b) => score(b) - score(a))
    .slice(0, limit);
  const thresholds = [...work.view.state.stores.all()]
    .map(({ storeId }) => work.monitor.activity.latest(storeId)?.slowThresholdMs ?? 0)
    .filter((thresholdMs) => thresholdMs > 0);
  return {
    requests: requests.map((one) => ({ ...one, ...revealKey(caller, one) })),
    thresholdMs: thresholds.length === 0 ? 0 : Math.min(...thresholds),
  };
}

/** Rejects an unknown keyspace or store. A shard need not exist, because it may have been merged since. */
function compileFilter(
  { view: { state } }: ActivityContext['work'],
  { keyspace, storeId, shardId }: Filter,
): (item: Pick<ScopedLoad, 'keyspaceId' | 'shardId'>) => boolean {
  const keyspaceId = keyspace === '' ? 0 : state.keyspaces.findNamed(keyspace).keyspaceId;
  if (storeId !== 0) state.stores.find(storeId);
  return (item) => (keyspaceId === 0 || item.keyspaceId === keyspaceId) && (shardId === 0 || item.shardId === shardId);
}

function describeStore(
  { view, monitor: { activity } }: ActivityContext['work'],
  { storeId, address }: StoreRecord,
): StoreRates {
  const summary = activity.summarize(storeId);
  return {
    storeId,
    address,
    connected: summary !== null || view.isPresent(storeId),
    leaders: view.countShownLeaders(storeId),
    rates: toRates(summary?.perSecond ?? zeroCounts()),
    errorsPerS: summary?.errorsPerS ?? 0,
    slowRequestsPerS: summary?.slowPerS ?? 0,
    readP99Ms: delayAtQuantile(summary?.readBuckets ?? [], 0.99) ?? undefined,
    writeP99Ms: delayAtQuantile(summary?.writeBuckets ?? [], 0.99) ?? undefined,
    syncMs: summary?.syncMs ?? undefined,
    eventLoopLagP99Ms: summary?.lagMs ?? 0,
    cpuCores: summary?.cpuCores ?? 0,
    residentBytes: summary?.residentBytes ?? 0,
    memoryBudgetBytes: activity.latest(storeId)?.memoryBudgetBytes,
  };
}

function toRates(perSecond: RequestCounts): RequestRates {
  return {
    readsPerS: perSecond.reads,
    writesPerS: perSecond.writes,
    readBytesPerS: perSecond.readBytes,
    writtenBytesPerS: perSecond.writtenBytes,
    lockWaitsPerS: perSecond.lockWaits,
    lockWaitMsPerS: perSecond.lockWaitUs / 1_000,
    conflictsPerS: perSecond.conflicts,
  };
}
