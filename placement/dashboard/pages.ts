import { delayAtQuantile } from '../../src/base/delay_buckets.js';
import type {
  Answers,
  Drain,
  OperatorRow,
  Overview,
  Page,
  ShardDetail,
  StoreDetail,
  StoreList,
  StoreRow,
  Wish,
} from '../../src/dashboard/answers.js';
import { Partitioning, ReplicaRole, StoreState } from '../../src/gen/skerry/v1/meta.js';
import { rowsShownMax } from '../limits.js';
import { isFinished, lockedShards, type Operator } from '../operators/operator.js';
import { describeStep } from '../operators/step.js';
import { type Decision, explainShard, explainStore } from '../planning/explain.js';
import { describeBlockingReason } from '../planning/blocking_reason.js';
import { examineCluster } from '../services/cluster_status.js';
import type { LeaderContext } from '../services/unary.js';
import type { StoreRecord } from '../state/state_records.js';
import { rejectArgument } from '../typed_failure.js';
import { buildKeyMap, buildShardRow } from './key_map.js';

/** The query parameters of a page, as the browser sent them. */
export type PageQuery = Readonly<Record<string, string>>;
type PageContext = Pick<LeaderContext, 'member' | 'work'>;
/** The pages whose content is the same for every authorized caller. */
type ViewPage = Exclude<Page, 'data'>;

/** The handlers of the pages. They only read the leader's state and view. */
const pages: { readonly [P in ViewPage]: (context: PageContext, query: PageQuery) => Answers[P] } = {
  overview: buildOverview,
  stores: buildStoreList,
  store: buildStoreDetail,
  keys: ({ work }, query) => buildKeyMap(work, query),
  shard: buildShardDetail,
  moves: buildMovesPage,
};

/** @throws TypedFailure */
export function buildPage(context: PageContext, page: string, query: PageQuery): Answers[ViewPage] {
  if (!Object.hasOwn(pages, page)) rejectArgument('page', 'UNKNOWN', `unknown page: ${page}`);
  return pages[page as ViewPage](context, query);
}

function buildOverview({ member, work }: PageContext): Overview {
  const { view, history, planner } = work;
  const { issues } = examineCluster(member, work);
  const stores = presentStores(member.state.stores.all());
  const reports = stores.map(({ storeId }) => view.report(storeId));
  return {
    clusterId: member.state.clusterId,
    health: !view.isWarmedUp() ? 'not known yet' : issues.length === 0 ? 'sound' : 'unsound',
    problems: issues.slice(0, problemsShownMax),
    problemsLeftOut: Math.max(0, issues.length - problemsShownMax),
    drains: listDrains({ member, work }).slice(0, drainsShownMax),
    insecure: member.options.insecure ?? false,
    storesUp: stores.filter(({ storeId }) => view.isConnected(storeId)).length,
    stores: stores.length,
    shards: member.state.shards.size,
    operatorsRunning: planner.table.size,
    usedBytes: reports.reduce((sum, report) => sum + (report?.usedBytes ?? 0), 0),
    capacityBytes: reports.reduce((sum, report) => sum + (report?.capacityBytes ?? 0), 0),
    samples: history.cluster.samples(15).map(({ atWallMs, readsPerS, writesPerS, writeP50Ms, writeP99Ms }) => ({
      atS: Math.round(atWallMs / 1_000),
      readsPerS: Math.round(readsPerS ?? 0),
      writesPerS: Math.round(writesPerS ?? 0),
      writeP50Ms,
      writeP99Ms,
    })),
  };
}

/** Limits for the overview page. */
const problemsShownMax = 10;
const drainsShownMax = 10;

function presentStores(stores: Iterable<StoreRecord>): StoreRecord[] {
  return [...stores].filter(({ state }) => state !== 'tombstone');
}

function buildStoreList({ member, work }: PageContext, { find = '' }: PageQuery): StoreList {
  const rows = presentStores(member.state.stores.all()).map((store) => buildStoreRow(work, store));
  const matches = ({ storeId, address, labels, state }: StoreRow): boolean =>
    [`store ${storeId}`, address, labels, state].some((text) => text.includes(find));
  const matching = rows.filter(matches);
  matching.sort((a, b) => b.remarks.length - a.remarks.length || a.storeId - b.storeId);
  return { stores: matching.slice(0, rowsShownMax), matching: matching.length };
}

function buildStoreRow({ view }: PageContext['work'], store: StoreRecord): StoreRow {
  const { storeId, address, labels } = store;
  const report = view.report(storeId);
  const isConnected = view.isConnected(storeId);
  const load = isConnected ? report?.load : undefined;
  return {
    storeId,
    address,
    labels: labels.map(({ key, value }) => `${key}=${value}`).join(' '),
    state: enumName(StoreState, view.storeState(store)),
    usedBytes: report?.usedBytes ?? 0,
    capacityBytes: report?.capacityBytes ?? 0,
    leaders: view.leaders.countOn(storeId),
    replicas: view.state.shards.idsOn(storeId).size,
    readsPerS: Math.round(load?.readsPerS ?? 0),
    writesPerS: Math.round(load?.writesPerS ?? 0),
    writeP99Ms: delayAtQuantile(load?.writeBuckets ?? [], 0.99),
    syncP99Ms: (report?.fsyncP99Us ?? 0) / 1_000,
    lagP99Ms: (load?.eventLoopLagP99Us ?? 0) / 1_000,
    remarks: [
      ...(isConnected || !view.isWarmedUp()
        ? []
        : [`no heartbeat for ${Math.round(view.heartbeatAgeMs(storeId) / 1_000)} s`]),
      ...(report?.diskFull === true ? ['its disk is full'] : []),
      ...(view.isStalled(storeId) ? ['its disk does not sync'] : []),
      ...(view.isSlow(storeId) ? ['its disk is slow'] : []),
      ...(view.clockErrorS(storeId) === 0 ? [] : ['its clock is wrong']),
      ...(view.isFlapping(storeId) ? ['it disconnects repeatedly'] : []),
      ...((report?.quarantinedCount ?? 0) > 0 ? ['it has replicas that lost data'] : []),
    ],
  };
}

function buildStoreDetail({ member, work }: PageContext, query: PageQuery): StoreDetail {
  const store = member.state.stores.find(Number(query['store']));
  return {
    storeId: store.storeId,
    wishes: listPendingChanges(work, explainStore(work.planner.explainContext(), store)),
  };
}

/** Omits decisions that have neither a goal nor a blocking reason. */
function listPendingChanges({ view }: PageContext['work'], decisions: readonly Decision[]): Wish[] {
  const notable = decisions.filter(({ wants, blocker }) => wants !== '' || blocker !== null);
  return notable.slice(0, rowsShownMax).map(({ by, wants, blocker }) => ({
    by,
    wants,
    heldBy: blocker === null ? '' : describeBlockingReason(blocker, view.nowMs),
  }));
}

function buildShardDetail({ member, work }: PageContext, query: PageQuery): ShardDetail {
  const shard = member.state.shards.find(Number(query['shard']));
  const { shardId } = shard;
  const { view, planner } = work;
  const leader = view.findLeader(shardId);
  const { table } = planner;
  const history = [...table.history(), ...table.running()].filter(({ plan }) => lockedShards(plan).includes(shardId));
  return {
    shard: buildShardRow(view, shard),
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
      .map((operator) => buildOperatorRow(operator, view.nowMs)),
  };
}

function buildOperatorRow(operator: Operator, nowMs: number): OperatorRow {
  const { operatorId, plan, currentStep, state, reason, createdAtMs, finishedAtMs } = operator;
  const step = plan.steps[currentStep];
  const hasEnded = isFinished(operator);
  return {
    operatorId,
    shardId: plan.shardId,
    kind: plan.kind,
    state,
    source: plan.source,
    reason,
    step: hasEnded || step === undefined ? '' : describeStep(step),
    stepNumber: Math.min(currentStep + 1, plan.steps.length),
    steps: plan.steps.length,
    ageMs: Math.round(nowMs - createdAtMs),
    endedAgeMs: hasEnded ? Math.round(nowMs - finishedAtMs) : null,
  };
}

function listDrains({ member, work: { drains } }: PageContext): Drain[] {
  return presentStores(member.state.stores.all()).flatMap((store): Drain[] => {
    const progress = drains.progress(store.storeId);
    if (progress === null) return [];
    return [{ storeId: store.storeId, state: store.state, ...progress.left, remainingMs: progress.remainingMs }];
  });
}

function buildMovesPage({ member, work }: PageContext): Answers['moves'] {
  const { view, planner } = work;
  const running = [...planner.table.running()];
  const rows = (operators: readonly Operator[]): OperatorRow[] =>
    operators.map((operator) => buildOperatorRow(operator, view.nowMs));
  return {
    running: rows(running.slice(0, rowsShownMax)),
    runningLeftOut: Math.max(0, running.length - rowsShownMax),
    ended: rows(planner.table.history().slice(-rowsShownMax).reverse()),
    drains: listDrains({ member, work }).slice(0, rowsShownMax),
  };
}

/** Returns the display name of a protobuf enum value. */
function enumName(values: Readonly<Record<string, number>>, value: number): string {
  const found = Object.entries(values).find(([, known]) => known === value);
  return (found?.[0] ?? 'unknown').toLowerCase().replaceAll('_', ' ');
}
