import { plural } from '../../src/base/plural.js';
import type { HealthWarning } from '../../src/gen/skerry/v1/admin.js';
import { listedIssuesMax } from '../limits.js';
import { findUnmetRule, namePolicy, type ShardPolicy } from '../planning/rules/shard_policy.js';
import type { ClusterView } from '../view/cluster_view.js';
import { must } from '../../src/base/assert.js';
import type { BlockedShards } from '../planning/blocked_shards.js';
import { describeBlockingReason } from '../planning/blocking_reason.js';

/**
 * Warns of ranges and overrides that are not met yet, and of overrides that lower the number of voters. A
 * rule that cannot be met is left to findBlockedIssues().
 */
export function findPolicyWarnings(view: ClusterView, blocked: BlockedShards): HealthWarning[] {
  const unmet: HealthWarning[] = [];
  const lowered: HealthWarning[] = [];
  let unmetCount = 0;
  for (const { keyspaceId, name } of view.state.keyspaces.all()) {
    const totals = view.census.keyspace(keyspaceId);
    unmetCount += totals.unmet.size;
    for (const shardIds of totals.unmet.values()) {
      if (unmet.length === listedIssuesMax) break;
      const [shardId = 0] = shardIds;
      const policy = blocked.stuck.has(shardId) ? null : describeUnmet(view, shardId);
      if (policy === null) continue;
      const shards = `${plural(shardIds.size, 'shard does', 'shards do')} not meet the policy of ${policy.name} yet`;
      unmet.push({
        problem: `${shards} (shard ${shardId}: ${policy.problem})`,
        command: `skerry shard why ${shardId}`,
      });
    }
    if (totals.lowered > 0 && lowered.length < listedIssuesMax) {
      lowered.push({
        problem: `overrides give ${plural(totals.lowered, 'shard')} of keyspace ${name} fewer voters than its policy`,
        command: `skerry keyspace overrides list ${name}`,
      });
    }
  }
  if (unmet.length === listedIssuesMax && unmetCount > listedIssuesMax) {
    const more = plural(unmetCount - listedIssuesMax, 'more range does', 'more ranges do');
    unmet.push({ problem: `${more} not meet the policy yet`, command: 'skerry operator list' });
  }
  return [...unmet, ...lowered];
}

/** Returns null if the shard meets its policy, which the census may not have noticed yet. */
export function describeUnmet(view: ClusterView, shardId: number): { name: string; problem: string } | null {
  const shard = view.state.shards.get(shardId);
  if (shard === undefined) return null;
  const policy = view.policyOf(shard);
  const problem = findUnmetRule(view.state, shard, policy, view.findLeader(shardId)?.leaderStoreId ?? 0);
  return problem === null
    ? null
    : { name: namePolicy(policy, view.state.keyspaces.find(shard.keyspaceId).name), problem };
}

/** Names the first few causes that block shards. A throttled repair is none, because it will start. */
export function findBlockedIssues(view: ClusterView, blocked: BlockedShards): HealthWarning[] {
  const groups: { shardId: number; size: number }[] = [];
  for (const shardIds of blocked.causes.values()) {
    const [shardId = 0] = shardIds;
    if (groups.push({ shardId, size: shardIds.size }) === listedIssuesMax) break;
  }
  groups.sort((a, b) => a.shardId - b.shardId);
  const issues = groups.map(({ shardId, size }) => {
    const { desired, blocker, shortage } = must(blocked.get(shardId), 'a blocked shard');
    const shard = view.state.shards.get(shardId);
    const policy: Partial<ShardPolicy> = shard === undefined ? {} : view.policyOf(shard);
    const name = namePolicy(policy, view.state.keyspaces.get(shard?.keyspaceId ?? 0)?.name ?? '');
    const command = `skerry shard why ${shardId}`;
    if (shortage !== undefined)
      return { problem: `${plural(size, 'shard')} cannot meet the policy: ${name} ${shortage.text}`, command };
    const subject = policy.range === undefined ? `shard ${shardId}` : `shard ${shardId} (${name})`;
    return { problem: `${subject}: ${desired.reason}; ${describeBlockingReason(blocker, view.nowMs)}`, command };
  });
  const rest = blocked.stuck.size - groups.reduce((sum, { size }) => sum + size, 0);
  const problem = `${plural(rest, 'more shard is', 'more shards are')} waiting for repair`;
  return rest === 0 ? issues : [...issues, { problem, command: 'skerry operator list' }];
}
