import { formatDuration } from '../../src/base/duration_text.js';
import { plural } from '../../src/base/plural.js';
import type { HealthWarning } from '../../src/gen/skerry/v1/admin.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { replicaOn } from '../../src/model/shard_rules.js';
import type { LeaderWork } from '../leader/leader_work.js';
import { listedIssuesMax } from '../limits.js';
import { planAddition } from '../planning/checkers/layout_repair.js';
import type { PlanningContext } from '../planning/planning_context.js';
import { ShardLayout } from '../planning/shard_layout.js';
import type { ClusterView } from '../view/cluster_view.js';
import { hasLiveMajority } from '../view/live_majority.js';
import { nameStores } from '../list_text.js';

/** A plan is made for each layout. Health claims nothing about the shards of further ones. */
const plannedLayoutsMax = 64;

/** Some of the shards that lack a voter, and the stores that are the reason. */
class Outlook {
  shards = 0;
  readonly storeIds = new Set<number>();

  add(shards: number, storeIds: readonly number[]): void {
    if (storeIds.length > 0) this.shards += shards;
    for (const storeId of storeIds) this.storeIds.add(storeId);
  }
}

/** What will become of the shards that lack a voter because of silent stores. */
export interface RepairOutlook {
  /** A silent store may only be restarting, so their repair starts when it counts as down. */
  readonly waiting: Outlook;
  /** No store can take their replicas. */
  readonly stranded: Outlook;
  /** The drained stores that could take the stranded replicas if their drains were canceled. */
  readonly neededStoreIds: readonly number[];
}

function canReplace(layout: ShardLayout, from: number): boolean {
  const addition = { role: 'voter', from, purpose: 'repair' } as const;
  if (layout.isLost(from)) return planAddition(layout, { kind: '', reason: '' }, addition).kind === 'plan';
  // The planner's search would keep the voter of a store that is not down yet.
  return layout.findTarget(addition) !== null || layout.findLearnerToPromote(addition) !== undefined;
}

/** Asks the planner what it would do, so that health promises only a repair that it can start. */
export function forecastRepairs({ view, planner }: LeaderWork): RepairOutlook {
  const [waiting, stranded, needed] = [new Outlook(), new Outlook(), new Set<number>()];
  let context: PlanningContext | undefined;
  for (const shardIds of view.isWarmedUp() ? view.census.underReplicatedLayouts.take(plannedLayoutsMax) : []) {
    const [shardId = 0] = shardIds;
    const shard = view.state.shards.get(shardId);
    if (shard === undefined || !hasLiveMajority(view, shard) || view.findContradicted(shard) !== undefined) continue;
    const layout = new ShardLayout((context ??= planner.context()), shard);
    const silent = shard.replicas.filter(
      ({ role, storeId }) => role !== ReplicaRole.LEARNER && !view.isReachable(storeId),
    );
    const [repairable, others] = [[] as number[], [] as number[]];
    for (const { storeId: from } of silent) {
      if (!canReplace(layout, from)) others.push(from);
      else if (!layout.isLost(from)) repairable.push(from);
    }
    waiting.add(shardIds.size, repairable);
    stranded.add(shardIds.size, others);
    for (const store of others.length === 0 ? [] : view.state.stores.withoutTombstones()) {
      const isLeaving = store.state !== 'up' && view.isReachable(store.storeId);
      if (isLeaving && replicaOn(shard, store.storeId) === undefined && layout.mayVoteOn(store))
        needed.add(store.storeId);
    }
  }
  return { waiting, stranded, neededStoreIds: [...needed] };
}

/** Returns what health says after the number of shards that lack voters, if it knows their outlook. */
export function describeRepairs(view: ClusterView, outlook: RepairOutlook, count: number): HealthWarning | null {
  const { waiting, stranded, neededStoreIds } = outlook;
  const ofPart = ({ shards }: Outlook): string => (shards === count ? '' : ` of ${plural(shards, 'shard')}`);
  const parts: string[] = [];
  if (waiting.shards > 0) {
    const delayMs = Math.min(...waiting.storeIds.values().map((storeId) => view.msUntilDown(storeId)));
    const delay = delayMs < 120_000 ? formatDuration(delayMs) : `${Math.ceil(delayMs / 60_000)} min`;
    const returns = `${nameStores(waiting.storeIds)} ${waiting.storeIds.size === 1 ? 'returns' : 'return'}`;
    parts.push(`the repair${ofPart(waiting)} starts in ${delay}, unless ${returns}`);
  }
  const [needed] = neededStoreIds;
  if (stranded.shards > 0) {
    const remedy = needed === undefined ? 'add a store' : `cancel the drain of store ${needed}, or add a store`;
    parts.push(`no store can take the replicas${ofPart(stranded)} from ${nameStores(stranded.storeIds)}: ${remedy}`);
  }
  if (parts.length === 0) return null;
  const command = needed === undefined ? 'skerry store list' : `skerry store drain ${needed} --cancel`;
  return { problem: parts.join('; '), command };
}

/** Names the next step for the drained stores that no repair needs. */
export function findDrainedWarnings(view: ClusterView, { neededStoreIds }: RepairOutlook): HealthWarning[] {
  const drained = view.state.stores
    .withoutTombstones()
    .filter(({ storeId }) => view.isDrained(storeId) && !neededStoreIds.includes(storeId));
  return drained.slice(0, listedIssuesMax).map(({ storeId }) => ({
    problem: `store ${storeId} is drained: ${view.isReachable(storeId) ? 'stop it, then remove it' : 'remove it'}`,
    command: `skerry store remove ${storeId}`,
  }));
}
