import { hostLabelKey } from '../../src/model/store_labels.js';
import type { LabelRule, PlacementPolicy } from '../../src/gen/skerry/v1/admin.js';
import {
  labelBytesMax,
  labelsPerStoreMax,
  leaderFallbacksMax,
  neverLeadRulesMax,
  replicaCountMax,
  spreadLevelsMax,
} from '../limits.js';
import type { PolicyLimits } from '../group/catalog_space.js';
import type { PlacementMember } from '../group/placement_member.js';
import { type PlacementRules, spreadDefault } from '../planning/rules/placement_rules.js';
import { ResolvedPolicy } from '../planning/rules/resolved_policy.js';
import type { Steps } from '../paced_work.js';
import { nameRangeIn } from '../leader/keyspace_creation.js';
import type { RangeSet } from '../state/state_records.js';
import { rejectArgument } from '../typed_failure.js';
import { checkRangeSpace, checkRuleCount } from './range_checks.js';
import { checkLeaderLabels, checkSpreadLabels } from './policy_labels.js';
import { checkRuleTexts } from '../calls/text_checks.js';
import { findContradiction } from '../planning/rules/contradictions.js';
import { compileSlots } from '../planning/rules/slots.js';
import { namePolicy } from '../planning/rules/shard_policy.js';

/**
 * Resolves a policy, and checks its texts and the rules that each of its ranges has after inheritance.
 * @throws TypedFailure that names the range
 */
export function* checkRangeRules(
  member: PlacementMember,
  name: string,
  base: PlacementRules,
  ranges: RangeSet | undefined,
  limits: PolicyLimits = 'current',
): Steps<ResolvedPolicy> {
  if (limits === 'current') yield* checkRuleTexts(member.state, name, { rules: base, ranges });
  const resolved = new ResolvedPolicy(base, ranges);
  if (ranges === undefined) return resolved;
  checkRangeSpace(member.state, name, ranges);
  checkRuleCount(resolved.distinct.size - 1);
  yield ranges.list.length;
  for (const [rules, range] of resolved.distinct) {
    if (range === undefined) continue;
    try {
      checkPolicyFits(member, checkPolicy(rules));
    } catch (error) {
      throw nameRangeIn(error, range);
    }
    yield member.state.stores.size;
  }
  return resolved;
}

/** @throws TypedFailure InvalidArgument that names the field */
export function checkPolicy(policy: PlacementPolicy | undefined): PlacementRules {
  if (policy === undefined) return rejectArgument('policy', 'POLICY_MISSING', 'a policy is required');
  const { voters, votersOn, spreadOver, leaderOn, learners } = policy;
  const spread = policy.spread === '' ? spreadDefault : policy.spread;
  if (voters < 1 || voters > replicaCountMax) {
    rejectArgument('policy.voters', 'VOTERS_OUT_OF_RANGE', `a shard must have 1 to ${replicaCountMax} voters`);
  }
  if (spreadOver > voters) {
    const message = 'spread_over must not exceed the number of voters';
    rejectArgument('policy.spread_over', 'SPREAD_OUT_OF_RANGE', message);
  }
  const learnerCount = learners.reduce((sum, l) => sum + l.count, 0);
  if (learners.some((l) => l.count < 1) || learnerCount > replicaCountMax) {
    const message =
      `a shard can have at most ${replicaCountMax} learners, ` + 'and each learner rule needs a count of at least 1';
    rejectArgument('policy.learners', 'LEARNERS_OUT_OF_RANGE', message);
  }
  for (const rules of [votersOn, leaderOn, ...learners.map((l) => l.on)]) checkLabels(rules);
  return {
    voters,
    votersOn,
    spread,
    spreadOver,
    leaderOn,
    learners,
    ...checkRefinedRules(policy, spread),
    ...checkLocations(policy),
  };
}

function checkLocations({ locations, voters }: PlacementPolicy): Partial<PlacementRules> {
  if (locations === undefined || locations.rules.length === 0) return {};
  if (locations.rules.some(({ count, on }) => count < 1 || on.length === 0))
    rejectArgument('policy.locations', 'LOCATIONS_INVALID', 'each location needs a count of at least 1, and a label');
  const total = locations.rules.reduce((sum, { count }) => sum + count, 0);
  if (total > voters) {
    const message = `the locations ask for ${total} voters, but there are ${voters}: raise voters, or change locations`;
    rejectArgument('policy.locations', 'LOCATIONS_INVALID', message);
  }
  for (const { on } of locations.rules) checkLabels(on);
  return { locations };
}

/**
 * Describes the first rules of a policy that contradict each other, or returns null. Rules that the keyspace
 * already has pass, so that they do not prevent other edits.
 */
export function* findNewContradiction(
  name: string,
  policy: ResolvedPolicy,
  stored?: ResolvedPolicy,
): Steps<string | null> {
  const known = new Set([...(stored?.distinct.keys() ?? [])].map((rules) => compileSlots(rules).id));
  for (const [rules, range] of policy.distinct) {
    const problem = known.has(compileSlots(rules).id) ? null : findContradiction(rules);
    if (problem !== null)
      return `the rules of ${namePolicy({ range }, name)} contradict each other: ${problem}; change one of them${range ? ', or lift an inherited one, as in leader: []' : ''}`;
    yield 1;
  }
  return null;
}

/** Returns the policy's nested spread and further leader rules. Empty lists are omitted. */
function checkRefinedRules(policy: PlacementPolicy, spread: string): Partial<PlacementRules> {
  const keys = policy.spreadWithin?.keys ?? [];
  const fallbacks = policy.leaderFallbacks?.selectors ?? [];
  const never = policy.neverLead?.selectors ?? [];
  const levels = [spread, ...keys];
  if (levels.length > spreadLevelsMax || new Set(levels).size < levels.length || !levels.every(fits)) {
    const message = `spread takes up to ${spreadLevelsMax} different labels, each of 1 to ${labelBytesMax} bytes`;
    rejectArgument('policy.spread_within', 'SPREAD_LEVELS_INVALID', message);
  }
  if (levels.slice(0, -1).includes(hostLabelKey)) {
    const message = 'nothing can be nested in host: list the labels from the outermost, as in [region, zone, host]';
    rejectArgument('policy.spread_within', 'SPREAD_LEVELS_INVALID', message);
  }
  if (fallbacks.length > leaderFallbacksMax || never.length > neverLeadRulesMax) {
    const message = `a policy can have at most ${leaderFallbacksMax + 1} leader preferences, and ${neverLeadRulesMax} entries in never_lead`;
    rejectArgument('policy', 'TOO_MANY_RULES', message);
  }
  const selectors = [...(fallbacks.length > 0 ? [{ on: policy.leaderOn }] : []), ...fallbacks, ...never];
  for (const { on } of selectors) {
    if (on.length > 0) checkLabels(on);
    else rejectArgument('policy', 'LABEL_INVALID', 'each entry of leader and never_lead needs at least one label');
  }
  return {
    ...(keys.length > 0 && { spreadWithin: { keys } }),
    ...(fallbacks.length > 0 && { leaderFallbacks: { selectors: fallbacks } }),
    ...(never.length > 0 && { neverLead: { selectors: never } }),
  };
}

/** @throws TypedFailure FailedPrecondition if the cluster's labels do not fit the rules */
export function checkPolicyFits({ state }: PlacementMember, rules: PlacementRules): void {
  const stores = [...state.stores.all()].filter((store) => store.state !== 'tombstone');
  checkSpreadLabels(stores, rules);
  checkLeaderLabels(stores, rules);
}

function fits(text: string): boolean {
  return text !== '' && Buffer.byteLength(text, 'utf8') <= labelBytesMax;
}

/** Thousands of ranges can inherit one long list, which is checked once. */
const checkedLabels = new WeakSet<readonly LabelRule[]>();

function checkLabels(rules: readonly LabelRule[]): void {
  if (checkedLabels.has(rules)) return;
  for (const rule of rules) {
    const { key } = rule;
    const { values } = rule.excluded ?? rule;
    if (rule.excluded !== undefined && rule.values.length > 0)
      rejectArgument('policy', 'LABEL_INVALID', 'a label rule has either values or excluded values: remove one list');
    if (!fits(key) || values.length === 0 || !values.every(fits)) {
      rejectArgument(
        'policy',
        'LABEL_INVALID',
        `a label rule needs a key and at least one value, each of 1 to ${labelBytesMax} bytes`,
      );
    }
  }
  if (rules.length > labelsPerStoreMax)
    rejectArgument('policy', 'TOO_MANY_LABELS', `a rule can have at most ${labelsPerStoreMax} labels`);
  checkedLabels.add(rules);
}
