import type { ShardRecord, StoreRecord } from '../state/state_records.js';
import type { ClusterView } from '../view/cluster_view.js';
import { voterHolders } from './choose_target.js';
import { findNeverRule, hasLeaderRules, leaderPreferences, leaderRank } from './rules/leader_rank.js';
import { labelsText, labelValue, type PlacementRules, spreadLevels } from './rules/placement_rules.js';
import { describeRules } from './rules/describe_rules.js';
import { findUnmetRule, namePolicy } from './rules/shard_policy.js';

export function explainPolicy(view: ClusterView, shard: ShardRecord): { by: string; proposal: string }[] {
  return [...explainSource(view, shard), ...explainLocations(view, shard)];
}

/** Says which range or override applies to the shard and whether it is met, if its keyspace has any. */
function explainSource(view: ClusterView, shard: ShardRecord): { by: string; proposal: string }[] {
  const policy = view.policyOf(shard);
  const keyspace = view.state.keyspaces.get(shard.keyspaceId);
  if (keyspace === undefined || (keyspace.ranges === undefined && policy.override === undefined)) return [];
  const unmet = findUnmetRule(view.state, shard, policy, view.findLeader(shard.shardId)?.leaderStoreId ?? 0);
  const rules = describeRules(policy.rules, policy.override?.learnerStoreIds);
  const proposal = `${namePolicy(policy, keyspace.name)}: ${rules}; ${unmet === null ? 'met' : `not met: ${unmet}`}`;
  return [{ by: 'policy', proposal }];
}

/** Says where a shard's voters are and in which order they should lead, if its policy has such rules. */
function explainLocations(view: ClusterView, shard: ShardRecord): { by: string; proposal: string }[] {
  const rules = view.effectiveRules(shard);
  if (!hasLeaderRules(rules) && rules.spreadWithin === undefined) return [];
  const voters = voterHolders(view, shard, 0);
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
