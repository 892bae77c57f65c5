import { formatDuration } from '../../src/base/duration_text.js';
import { plural } from '../../src/base/plural.js';
import { delayAtQuantile } from '../../src/model/delay_buckets.js';
import type {
  PageResponses,
  HostedShard,
  Overview,
  Page,
  ShardDetail,
  StoreDetail,
  StoreList,
  StoreRow,
} from '../../src/model/dashboard_responses.js';
import { Partitioning, ReplicaRole, StoreState } from '../../src/gen/skerry/v1/meta.js';
import { rowsShownMax, slowDiskSyncMs } from '../limits.js';
import { lockedShards } from '../operators/operator.js';
import type { Steps } from '../paced_work.js';
import { explainShard, explainStore } from '../planning/explain.js';
import { findSlowCauses } from '../reports/activity_findings.js';
import { examineCluster } from '../reports/cluster_status.js';
import type { SlowCause } from '../state/slow_marks.js';
import type { ShardRecord, StoreRecord } from '../state/state_records.js';
import { rejectArgument } from '../typed_failure.js';
import { buildHotKeys, buildSlowList } from './activity_pages.js';
import { buildBackupList } from './backup_page.js';
import { buildKeyMap, buildShardList, buildShardRow, keepFirst } from './key_map.js';
import { buildKeyspaceDetail, buildKeyspaceList } from './keyspace_pages.js';
import { buildBalance, buildMovesPage, buildOperatorRow, listDrains, listPendingChanges } from './moves_page.js';
import { buildPlacementPage } from './placement_page.js';
import { enumName, type PageContext, type PageQuery, parseIdParameter, selectSamples } from './page_query.js';

/** The pages that placement builds without asking a store. */
type ViewPage = Exclude<Page, 'data'>;

/** A page that visits many shards is built in steps. */
type PageBuilder<Response> = (context: PageContext, query: PageQuery) => Response | Steps<Response>;

const pages: { readonly [P in ViewPage]: PageBuilder<PageResponses[P]> } = {
  overview: buildOverview,
  moves: buildMovesPage,
  store: buildStoreDetail,
  shard: buildShardDetail,
  keyspace: buildKeyspaceDetail,
  keys: ({ work }, query) => buildKeyMap(work.monitor, query),
  shards: ({ work }, query) => buildShardList(work.monitor, query),
  stores: buildStoreList,
  keyspaces: buildKeyspaceList,
  hot: buildHotKeys,
  slow: buildSlowList,
  events: buildEventList,
  backups: buildBackupList,
  placement: buildPlacementPage,
};

/** @throws TypedFailure */
export function* buildPage(context: PageContext, page: string, query: PageQuery): Steps<PageResponses[ViewPage]> {
  if (!Object.hasOwn(pages, page)) rejectArgument('page', 'UNKNOWN', `unknown page: ${page}`);
  const built = pages[page as ViewPage](context, query);
  return Symbol.iterator in built ? yield* built : built;
}

function* buildOverview(context: PageContext, query: PageQuery): Steps<Overview> {
  const balance = yield* buildBalance(context);
  const { member, work } = context;
  const { view, planner } = work;
  const { history, activity } = work.monitor;
  const { issues, warnings, isKnown } = examineCluster(member, work);
  const stores = member.state.stores.withoutTombstones();
  const reports = stores.map(({ storeId }) => view.report(storeId));
  return {
    clusterId: member.state.clusterId,
    health: !isKnown ? 'not known yet' : issues.length === 0 ? 'sound' : 'unsound',
    problems: issues.slice(0, problemsShownMax).map(({ problem, command }) => ({ text: problem, cure: command })),
    problemsLeftOut: Math.max(0, issues.length - problemsShownMax),
    warnings: warnings.slice(0, problemsShownMax).map(({ problem, command }) => ({ text: problem, cure: command })),
    findings: findSlowCauses(context).slice(0, problemsShownMax),
    // The problems and warnings say what to do with a drained store.
    drains: listDrains(context, drainsShownMax).filter(({ storeId }) => !view.isDrained(storeId)),
    ...balance,
    insecure: member.options.insecure ?? false,
    storesUp: stores.filter(({ storeId }) => view.isReachable(storeId) && !view.links.isUnreachable(storeId)).length,
    stores: stores.length,
    shards: member.state.shards.size,
    operatorsRunning: planner.table.size,
    usedBytes: reports.reduce((sum, report) => sum + (report?.usedBytes ?? 0), 0),
    capacityBytes: reports.reduce((sum, report) => sum + (report?.capacityBytes ?? 0), 0),
    errors: [...activity.errorTotals]
      .map(([kind, { count, lastAtMs }]) => ({ kind, count, ageMs: Math.round(view.nowMs - lastAtMs) }))
      .sort((a, b) => a.ageMs - b.ageMs || b.count - a.count),
    now: selectSamples(history.cluster, {}).at(-1) ?? null,
    samples: selectSamples(history.cluster, query),
  };
}

/** Limits for the overview page. */
const problemsShownMax = 10;
const drainsShownMax = 10;

function buildStoreList({ member, work }: PageContext, { find = '' }: PageQuery): StoreList {
  const rows = member.state.stores.withoutTombstones().map((store) => buildStoreRow(work, store));
  const wanted = find.trim().toLowerCase();
  const matching = rows.filter(({ storeId, address, labels, state, remarks }) => {
    // People call a dead store down long before it has that state, and also while it is draining.
    const down = work.view.isReachable(storeId) ? '' : 'down';
    return [`store ${storeId}`, address, labels, state, down, ...remarks].join('\n').toLowerCase().includes(wanted);
  });
  matching.sort((a, b) => b.remarks.length - a.remarks.length || a.storeId - b.storeId);
  return { stores: matching.slice(0, rowsShownMax), matching: matching.length };
}

const slowRemarks: Readonly<Record<SlowCause, string>> = {
  cpu: 'it is short of CPU',
  disk: 'its disk is slow',
  reads: 'its table reads are slow',
  network: 'its network loses packets',
};

function buildStoreRow({ view, monitor: { activity } }: PageContext['work'], store: StoreRecord): StoreRow {
  const { storeId, address, labels } = store;
  const report = view.report(storeId);
  const isConnected = view.isReachable(storeId);
  const summary = activity.summarize(storeId);
  const brokenLinks = view.links.broken.get(storeId)?.length ?? 0;
  const slowCause = view.slowStores.get(storeId)?.cause;
  return {
    storeId,
    address,
    labels: labels.map(({ key, value }) => `${key}=${value}`).join(' '),
    state: view.isDrained(storeId) ? 'drained' : enumName(StoreState, view.storeState(store)),
    usedBytes: report?.usedBytes ?? 0,
    capacityBytes: report?.capacityBytes ?? 0,
    space: report?.space ?? null,
    leaders: view.countShownLeaders(storeId),
    replicas: view.state.shards.idsOn(storeId).size,
    readsPerS: summary?.perSecond.reads ?? null,
    writesPerS: summary?.perSecond.writes ?? null,
    readP99Ms: delayAtQuantile(summary?.readBuckets ?? [], 0.99),
    writeP99Ms: delayAtQuantile(summary?.writeBuckets ?? [], 0.99),
    syncMs: summary?.syncMs ?? null,
    lagP99Ms: summary?.lagMs ?? null,
    cpuCores: summary?.cpuCores ?? null,
    remarks: [
      ...(isConnected || !view.isWarmedUp() ? [] : [describeSilence(view.heartbeatAgeMs(storeId))]),
      ...(brokenLinks === 0 ? [] : [`${plural(brokenLinks, 'store')} cannot reach it`]),
      ...(report?.diskFull === true ? ['its disk is full'] : []),
      ...(view.isStalled(storeId) ? ['its disk does not sync'] : []),
      ...(slowCause !== 'disk' && (summary?.syncMs ?? 0) >= slowDiskSyncMs ? [slowRemarks.disk] : []),
      ...(slowCause === undefined ? [] : [`marked as slow: ${slowRemarks[slowCause]}`]),
      ...(view.clockErrorS(storeId) === 0 ? [] : ['its clock is wrong']),
      ...(view.isFlapping(storeId) ? ['it disconnects repeatedly'] : []),
      ...((report?.quarantinedCount ?? 0) > 0 ? ['it has replicas that lost data'] : []),
    ],
  };
}

/** The age is negative if the store has never reported to this placement leader. */
function describeSilence(heartbeatAgeMs: number): string {
  if (heartbeatAgeMs < 0) return 'no heartbeat since this placement leader started';
  return `no heartbeat for ${formatDuration(heartbeatAgeMs)}`;
}

function* buildStoreDetail({ member, work }: PageContext, query: PageQuery): Steps<StoreDetail> {
  const store = member.state.stores.find(parseIdParameter(query, 'store'));
  const { storeId, version, engine } = store;
  const activity = work.monitor.activity.latest(storeId);
  return {
    store: buildStoreRow(work, store),
    version,
    engine,
    isAccelerated: work.view.report(storeId)?.accelerated === true,
    uptimeMs: activity?.uptimeMs ?? null,
    residentBytes: activity?.residentBytes ?? null,
    samples: selectSamples(work.monitor.history.stores.get(storeId), query),
    roundTrips: work.view.slowStores.delays.listLinks(storeId, work.view.nowMs),
    shards: yield* listHostedShards(work, storeId),
    wishes: listPendingChanges(work, yield* explainStore(work.planner.explainContext(), store)),
  };
}

type Rank = Readonly<Record<'busy' | 'size' | 'shardId', number>>;
const byLoad = (a: Rank, b: Rank): number => b.busy - a.busy || b.size - a.size || a.shardId - b.shardId;

/** Lists the busiest shards of a store. Among equally busy ones, the largest come first. */
function* listHostedShards({ view, monitor }: PageContext['work'], storeId: number): Steps<HostedShard[]> {
  const { shards, keyspaces } = view.state;
  const findLoad = yield* monitor.activity.measureShards();
  const ranked: (Rank & { readonly shard: ShardRecord })[] = [];
  for (const shardId of [...shards.idsOn(storeId)]) {
    const shard = shards.get(shardId);
    if (shard === undefined) continue;
    const { reads, writes } = findLoad(shardId);
    const item = { shard, shardId, busy: reads + writes, size: view.status(shardId)?.approximateBytes ?? 0 };
    keepFirst(ranked, item, rowsShownMax, byLoad);
    yield 1;
  }
  return ranked.map(({ shard }) => {
    const { shardId } = shard;
    const role = shard.replicas.find((replica) => replica.storeId === storeId)?.role ?? ReplicaRole.UNSPECIFIED;
    return {
      ...buildShardRow(view, findLoad, shard),
      keyspace: keyspaces.get(shard.keyspaceId)?.name ?? '',
      isHash: shard.partitioning === Partitioning.HASH,
      role: view.findLiveLeader(shardId)?.leaderStoreId === storeId ? 'leader' : enumName(ReplicaRole, role),
    };
  });
}

function* buildShardDetail({ member, work }: PageContext, query: PageQuery): Steps<ShardDetail> {
  const findLoad = yield* work.monitor.activity.measureShards();
  const shard = member.state.shards.find(parseIdParameter(query, 'shard'));
  const { shardId } = shard;
  const { view, planner } = work;
  const leader = view.findLeader(shardId);
  const { table } = planner;
  const history = [...table.history(), ...table.running()].filter(({ plan }) => lockedShards(plan).includes(shardId));
  return {
    shard: buildShardRow(view, findLoad, shard),
    keyspace: member.state.keyspaces.get(shard.keyspaceId)?.name ?? '',
    isHash: shard.partitioning === Partitioning.HASH,
    replicas: shard.replicas.map(({ replicaId, storeId, role }) => ({
      storeId,
      role: leader?.leaderReplicaId === replicaId ? 'leader' : enumName(ReplicaRole, role),
      state: !view.isConnected(storeId) ? 'silent' : view.isCaughtUp(shardId, replicaId) ? 'up to date' : 'behind',
    })),
    wishes: listPendingChanges(work, explainShard(planner.explainContext(), shard)),
    operators: history
      .slice(-rowsShownMax)
      .reverse()
      .map((operator) => buildOperatorRow(operator, view)),
  };
}

function buildEventList({ work }: PageContext): PageResponses['events'] {
  const { events, more } = work.events.list({ limit: rowsShownMax });
  return { events: events.reverse(), more };
}
