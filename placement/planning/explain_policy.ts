import type { ShardRecord, StoreRecord } from '../state/state_records.js';
import type { ClusterView } from '../view/cluster_view.js';
import { findNeverRule, hasLeaderRules, leaderPreferences, leaderRank } from './rules/leader_rank.js';
import { labelsText, labelValue, type PlacementRules, spreadLevels } from './rules/placement_rules.js';
import { describeRules } from './rules/describe_rules.js';
import { findUnmetRule, namePolicy } from './rules/shard_policy.js';
import type { PlanningContext } from './planning_context.js';
import { readLayout } from './rules/fit.js';

export function explainPolicy(context: PlanningContext, shard: ShardRecord): { by: string; proposal: string }[] {
  return [...explainSource(context, shard), ...explainLocations(context.view, shard)];
}

/** Says which range or override applies to the shard if its keyspace has any, and why a rule is not met. */
function explainSource(context: PlanningContext, shard: ShardRecord): { by: string; proposal: string }[] {
  const { view } = context;
  const policy = view.policyOf(shard);
  const keyspace = view.state.keyspaces.get(shard.keyspaceId);
  const unmet = findUnmetRule(view.state, shard, policy, view.findLeader(shard.shardId)?.leaderStoreId ?? 0);
  const isRelevant =
    (keyspace?.ranges ?? policy.override) !== undefined || (unmet !== null && keyspace?.rules !== undefined);
  if (keyspace === undefined || !isRelevant) return [];
  const rules = describeRules(policy.rules, policy.override?.learnerStoreIds);
  const shortage = unmet === null ? null : context.findShortage(policy.rules);
  const verdict = unmet === null ? 'met' : `not met: ${unmet}${shortage === null ? '' : `; the policy ${shortage}`}`;
  const proposal = `${namePolicy(policy, keyspace.name)}: ${rules}; ${verdict}`;
  return [{ by: 'policy', proposal }];
}

/** Says where a shard's voters are and in which order they should lead, if its policy has such rules. */
function explainLocations(view: ClusterView, shard: ShardRecord): { by: string; proposal: string }[] {
  const rules = view.effectiveRules(shard);
  if (!hasLeaderRules(rules) && rules.spreadWithin === undefined) return [];
  const voters = readLayout(view.state, shard).voters;
  const spread = { by: 'spread', proposal: describeSpread(rules, voters) };
  if (!hasLeaderRules(rules)) return [spread];
  const leaderStoreId = view.findLiveLeader(shard.shardId)?.leaderStoreId;
  const order = voters
    .toSorted((a, b) => leaderRank(rules, a) - leaderRank(rules, b) || a.storeId - b.storeId)
    .map((store) => {
      const state = store.storeId === leaderStoreId ? ', leads' : view.acceptsLeaders(store) ? '' : ', cannot lead now';
      return `store ${store.storeId} (${describeChoice(rules, store)}${state})`;
    });
  return [spread, { by: 'leader-order', proposal: order.join(', ') }];
}

function describeSpread(rules: PlacementRules, voters: readonly StoreRecord[]): string {
  const levels = spreadLevels(rules);
  const locations = voters.map(
    (store) => `store ${store.storeId} in ${levels.map((key) => labelValue(store, key) ?? `(no ${key})`).join('/')}`,
  );
  return `voters apart by ${levels.join(', then ')}: ${locations.join(', ')}`;
}

function describeChoice(rules: PlacementRules, store: StoreRecord): string {
  const never = findNeverRule(rules, store);
  if (never !== undefined) return `never: ${labelsText(never)}`;
  const rank = leaderRank(rules, store);
  const labels = leaderPreferences(rules)[rank];
  return labels === undefined ? 'no preference' : `preference ${rank + 1}: ${labelsText(labels)}`;
}
