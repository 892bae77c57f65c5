import { plural } from '../../src/base/plural.js';
import { Partitioning } from '../../src/gen/skerry/v1/meta.js';
import type { KeyspaceDetail, PolicyRow } from '../../src/model/dashboard_responses.js';
import { formatSpan, nameRange } from '../../src/model/range_policy.js';
import { rowsShownMax } from '../limits.js';
import type { LeaderWork } from '../leader/leader_work.js';
import { describeBlockingReason } from '../planning/blocking_reason.js';
import { describeRules } from '../planning/rules/describe_rules.js';
import type { PlacementRules } from '../planning/rules/placement_rules.js';
import { describeUnmet } from '../services/policy_warnings.js';
import { toKeySpan } from '../state/hex_spans.js';
import type { KeyspaceRecord, RangeRecord } from '../state/state_records.js';
import { toRangeId } from '../view/shard_census.js';

/** Lists the ranges of a keyspace's policy, those that are not met first, and its overrides. */
export function buildPolicyRows(
  work: LeaderWork,
  keyspace: KeyspaceRecord,
): Pick<KeyspaceDetail, 'policy' | 'policyLeftOut'> {
  const { view } = work;
  const { keyspaceId, partitioning } = keyspace;
  const policy = view.keyspacePolicy(keyspaceId);
  const overrides = view.state.overrides.of(keyspaceId);
  const ranges = keyspace.ranges?.list ?? [];
  if (ranges.length + overrides.length === 0) return { policy: [], policyLeftOut: 0 };
  const shown = new Set<RangeRecord>();
  for (const [shardId = 0] of view.census.keyspace(keyspaceId).unmet.values()) {
    const shard = view.state.shards.get(shardId);
    const range = shard && view.policyOf(shard).range;
    if (range !== undefined && shown.add(range).size === rowsShownMax) break;
  }
  for (const range of ranges.slice(0, rowsShownMax)) if (shown.size < rowsShownMax) shown.add(range);
  const toRow = (range: RangeRecord | undefined, rules: PlacementRules): PolicyRow => ({
    keys: range === undefined ? 'all other keys' : nameRange(toKeySpan(range)),
    rules: describeRules(rules),
    ...judgeRange(work, keyspaceId, range),
  });
  const manual = overrides.slice(0, rowsShownMax).map((override): PolicyRow => {
    const voters = override.voters === 0 ? [] : [plural(override.voters, 'voter')];
    return {
      keys: `override ${override.overrideId}: ${formatSpan(toKeySpan(override), partitioning === Partitioning.HASH)}`,
      rules: [...voters, ...override.learnerStoreIds.map((storeId) => `a learner on store ${storeId}`)].join(', '),
      state: 'manual',
      detail: '',
    };
  });
  return {
    policy: [
      ...[...shown].map((range) => toRow(range, policy.rulesOf(range))),
      toRow(undefined, policy.base),
      ...manual,
    ],
    policyLeftOut: ranges.length + overrides.length - shown.size - manual.length,
  };
}

function judgeRange(
  { view, planner: { blocked } }: LeaderWork,
  keyspaceId: number,
  range: RangeRecord | undefined,
): Pick<PolicyRow, 'state' | 'detail'> {
  const unmet = view.census.keyspace(keyspaceId).unmet.get(toRangeId(range));
  const [shardId] = unmet ?? [];
  if (unmet === undefined || shardId === undefined) {
    // The census counts a shard that has not been split yet for the range of its first key.
    const shard = range && view.state.shards.at(keyspaceId, toKeySpan(range).startKey);
    if (shard === undefined || view.policyOf(shard).boundary === undefined) return { state: 'met', detail: '' };
    return { state: 'pending', detail: `shard ${shard.shardId}: it must be split at a boundary` };
  }
  const stuck = blocked.stuck.has(shardId) ? blocked.get(shardId) : undefined;
  const problem =
    stuck === undefined
      ? (describeUnmet(view, shardId)?.problem ?? 'it is being counted')
      : `${stuck.desired.reason}; ${describeBlockingReason(stuck.blocker, view.nowMs)}`;
  const others = unmet.size === 1 ? '' : ` (and ${plural(unmet.size - 1, 'more shard')})`;
  return { state: stuck === undefined ? 'pending' : 'blocked', detail: `shard ${shardId}: ${problem}${others}` };
}
