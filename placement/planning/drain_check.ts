import { plural } from '../../src/base/plural.js';
import { failedPrecondition, type TypedError } from '../../src/model/wire_errors.js';
import { findRejection } from './choose_target.js';
import type { ClusterView } from '../view/cluster_view.js';
import { describeRejections, type Rejection } from './blocking_reason.js';
import { distinctHosts } from './isolation.js';
import type { LabelRule } from '../../src/gen/skerry/v1/admin.js';
import { hasLabels, labelsText, type PlacementRules } from './rules/placement_rules.js';
import type { StoreLoads } from '../view/store_loads.js';
import { namePolicy } from './rules/shard_policy.js';

/**
 * Returns an error if the remaining stores could not accept all replicas of this store, and otherwise null.
 */
export function findDrainError(view: ClusterView, loads: StoreLoads, storeId: number): TypedError | null {
  const checked = new Set<PlacementRules>();
  for (const shardId of view.state.shards.idsOn(storeId)) {
    const shard = view.state.shards.find(shardId);
    const policy = view.policyOf(shard);
    if (checked.has(policy.rules)) continue;
    checked.add(policy.rules);
    const problem = findHostShortage(view, loads, policy.rules, storeId);
    if (problem === null) continue;
    const { name } = view.state.keyspaces.find(shard.keyspaceId);
    const what =
      policy.rules.voters === policy.policyVoters ? namePolicy({ range: policy.range }, name) : `shard ${shardId}`;
    return failedPrecondition('TOO_FEW_STORES', `store ${storeId} cannot be drained: ${what} ${problem}`);
  }
  return null;
}

/**
 * Each kind of replica needs enough hosts with its labels, and all replicas together need one host each.
 * `storeId` is a store that is about to leave, or 0.
 */
export function findHostShortage(
  view: ClusterView,
  loads: StoreLoads,
  rules: PlacementRules,
  storeId: number,
): string | null {
  const { voters, votersOn, learners } = rules;
  const needs: { count: number; on: readonly LabelRule[] }[] = [{ count: voters, on: votersOn }, ...learners];
  needs.push({ count: needs.reduce((sum, need) => sum + need.count, 0), on: [] });
  const others = [...loads.values()].filter(({ store }) => store.storeId !== storeId);
  for (const { count, on } of needs) {
    const fitting = others.filter(({ store }) => hasLabels(store, on));
    const hosts = distinctHosts(fitting.filter((load) => load.acceptsReplicas).map(({ store }) => store));
    if (hosts >= count) continue;
    const rejected = fitting.flatMap((load): Rejection[] => {
      const kind = findRejection(view, load);
      return kind === null ? [] : [{ storeId: load.store.storeId, kind }];
    });
    const labels = on.length === 0 ? '' : ` with ${labelsText(on)}`;
    const reason = rejected.length === 0 ? '' : ` (${describeRejections(rejected)})`;
    const left = storeId === 0 ? `the cluster has ${hosts}` : `only ${hosts} would be left`;
    return `needs ${plural(count, 'host')}${labels} for its replicas, but ${left}${reason}`;
  }
  return null;
}
