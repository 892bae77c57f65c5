import { nameRange } from '../../../src/model/range_policy.js';
import { plural } from '../../../src/base/plural.js';
import type { ClusterState } from '../../state/cluster_state.js';
import { endsEarlier, type HexSpan, toHexSpan, toKeySpan } from '../../state/hex_spans.js';
import type { DesiredReplicas, RangeRecord, ShardRecord } from '../../state/state_records.js';
import { describeRank, hasLeaderRules, leaderPreferences, leaderRank } from './leader_rank.js';
import type { PlacementRules } from './placement_rules.js';
import type { ResolvedPolicy } from './resolved_policy.js';
import { describeViolation } from './describe_rules.js';
import { assignLearners, computeFit, findViolation, readLayout } from './fit.js';
import { compileSlots } from './slots.js';

/**
 * What an administrator wants for one shard. There are three layers, and each replaces only what it names:
 * the policy of the keyspace, its ranges from the widest to the narrowest, and an override.
 */
export interface ShardPolicy {
  /** Equal rules of one keyspace are the same object. */
  readonly rules: PlacementRules;
  /** The number of voters without the override. */
  readonly policyVoters: number;
  /** The narrowest range of the policy that contains the shard's first key. */
  readonly range: RangeRecord | undefined;
  /** The manual changes of its replicas. `voters` is 0 if the policy determines their number. */
  readonly override: DesiredReplicas | undefined;
  /**
   * A boundary of a range or an override within the shard, in hexadecimal. Until the shard is split there,
   * the other fields describe only its first keys.
   */
  readonly boundary: string | undefined;
}

/** Call it through ClusterView.policyOf(). */
export function findShardPolicy(state: ClusterState, policy: ResolvedPolicy, shard: ShardRecord): ShardPolicy {
  if (policy.ranges !== undefined || state.overrides.of(shard.keyspaceId).length > 0)
    return findSpanPolicy(state, policy, shard.keyspaceId, toHexSpan(shard));
  const rules = policy.base;
  return { rules, policyVoters: rules.voters, range: undefined, override: undefined, boundary: undefined };
}

export function findSpanPolicy(
  state: ClusterState,
  policy: ResolvedPolicy,
  keyspaceId: number,
  span: HexSpan,
): ShardPolicy {
  const [first, last] = policy.locate(span);
  const { rules, range } = policy.segment(first);
  const overrides = state.overrides.overlapping(keyspaceId, span);
  const override = overrides.find(({ start }) => start <= span.start);
  // The middle boundary halves the work that is left, so that n boundaries need log n rounds of splits.
  const boundary =
    last > first
      ? policy.segment((first + last + 1) >> 1).start
      : findInnerBound(overrides[overrides.length >> 1], span);
  return { rules: applyOverride(rules, override), policyVoters: rules.voters, range, override, boundary };
}

function findInnerBound(override: HexSpan | undefined, { start, end }: HexSpan): string | undefined {
  if (override === undefined) return undefined;
  if (override.start > start) return override.start;
  return endsEarlier(override.end, end) ? override.end : undefined;
}

const byVoters = new WeakMap<PlacementRules, PlacementRules[]>();

function applyOverride(rules: PlacementRules, override: DesiredReplicas | undefined): PlacementRules {
  const voters = override?.voters ?? 0;
  if (voters === 0 || voters === rules.voters) return rules;
  const variants = byVoters.get(rules) ?? [];
  byVoters.set(rules, variants);
  return (variants[voters] ??= { ...rules, voters });
}

/** Names the layer that a shard's policy comes from, as in "prefix billing/ of keyspace orders". */
export function namePolicy({ range, override }: Partial<ShardPolicy>, keyspace: string): string {
  const name = `${range === undefined ? '' : `${nameRange(toKeySpan(range))} of `}keyspace ${keyspace}`;
  return override === undefined ? name : `${name}, with an override`;
}

/**
 * Describes the first requirement that a shard does not meet, or returns null. Preferences, such as a wider
 * spread than the policy requires, do not count. Neither do the temporary learners of a move.
 */
export function findUnmetRule(
  state: ClusterState,
  shard: ShardRecord,
  { rules, override, boundary }: ShardPolicy,
  leaderStoreId: number,
): string | null {
  if (boundary !== undefined) return 'it must be split at a boundary';
  const layout = readLayout(state, shard);
  const voters = layout.voters.length;
  if (voters !== rules.voters) return `it has ${plural(voters, 'voter')} instead of ${rules.voters}`;
  const slots = compileSlots(rules, override?.learnerStoreIds);
  const spare = layout.learners.length === 0 ? [] : assignLearners(slots, layout.learners).spare;
  const lasting = { voters: layout.voters, learners: layout.learners.filter((store) => !spare.includes(store)) };
  const violation = findViolation(computeFit(slots, lasting));
  if (violation !== null) return describeViolation(violation, slots, lasting);
  const leader = hasLeaderRules(rules) ? state.stores.get(leaderStoreId) : undefined;
  if (leader !== undefined && leaderRank(rules, leader) >= Math.max(1, leaderPreferences(rules).length))
    return `its leader is not on ${describeRank(rules, 0)}`;
  return null;
}
