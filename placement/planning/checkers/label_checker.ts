import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import { findTarget, leaderCount, findLowestScore, eligibleSuccessors, voterHolders } from '../choose_target.js';
import type { Rejection } from '../blocking_reason.js';
import { minEqualPairs } from '../isolation.js';
import { moveSteps } from '../../operators/plans.js';
import { type Fit, computeRuleFit, findImprovement, isMinorCriterion, minZoneExcess } from '../rules/fit.js';
import { describeRank, leaderPreferences, leaderRank } from '../rules/leader_rank.js';
import { labelsText, type PlacementRules, spreadLevels } from '../rules/placement_rules.js';
import { weighLevels } from '../rules/refinements.js';
import type { PlanningContext } from '../planning_context.js';
import type { ShardRecord } from '../../state/state_records.js';
import { hasSpace } from '../../view/store_loads.js';
import { blocked, type CheckResult, repair, healthy } from './check_result.js';

const kind = 'move-misplaced-replica';

/** Moves a voter that violates the rules for hosts, labels, the leader's location, zones or machines. */
export function checkLabels(context: PlanningContext, shard: ShardRecord): CheckResult {
  const { view } = context;
  const rules = view.effectiveRules(shard);
  const voters = voterHolders(view, shard, 0);
  const fit = computeRuleFit(rules, voters);
  if (isOptimal(context, rules, fit, voters.length)) return healthy;
  const rejected: Rejection[] = [];
  for (const replica of shard.replicas) {
    if (replica.role !== ReplicaRole.VOTER || view.state.stores.get(replica.storeId) === undefined) continue;
    const found = findTarget(view, shard, replica.storeId, context.loads);
    if (found.store === null) {
      for (const r of found.rejected) if (!rejected.some((known) => known.storeId === r.storeId)) rejected.push(r);
      continue;
    }
    const criterion = findImprovement(
      fit,
      computeRuleFit(rules, [...voterHolders(view, shard, replica.storeId), found.store]),
    );
    if (criterion === null) continue;
    // A nearly full disk is reserved for replicas that no other store can accept, so do not use it for an
    // optional move.
    const isOptional = isMinorCriterion(criterion) || (criterion === 'spread' && rules.spreadOver === 0);
    if (isOptional && !hasSpace(context.loads.get(found.store.storeId))) continue;
    const steps = moveSteps(view, shard, replica.storeId, found.store.storeId, context.loads);
    return repair(shard, kind, describeViolation(criterion, rules, replica.storeId, found.store.storeId), steps);
  }
  return reportViolation(rules, fit, voters.length, rejected);
}

/** A fast path that avoids the search, which examines every store for every voter. */
function isOptimal(context: PlanningContext, rules: PlacementRules, fit: Fit, voters: number): boolean {
  if (fit.sharedHosts > 0 || fit.misplacedVoters > 0 || !fit.hasLeaderLocation) return false;
  const minInnerPairs = weighLevels(rules, (depth) => minEqualPairs(voters, context.spreadValues(rules, depth)));
  if (fit.innerPairs > minInnerPairs || fit.missingSuccessors > 0) return false;
  if (fit.machinePairs > 0 && fit.machinePairs > minEqualPairs(voters, context.machineCount(rules))) return false;
  const zones = context.spreadValues(rules);
  const required = rules.spreadOver === 0 ? zones : rules.spreadOver;
  return fit.spread >= Math.min(voters, required) && fit.zoneExcess <= minZoneExcess(rules, zones);
}

function describeViolation(
  criterion: keyof Fit,
  rules: PlacementRules,
  fromStoreId: number,
  toStoreId: number,
): string {
  switch (criterion) {
    case 'sharedHosts':
      return `store ${fromStoreId} shares its host with another replica`;
    case 'misplacedVoters':
      return `store ${fromStoreId} does not have ${labelsText(rules.votersOn)}`;
    case 'hasLeaderLocation':
      return describeMissingLeader(rules);
    case 'innerPairs':
      return `store ${toStoreId} spreads the voters better over ${spreadLevels(rules).slice(1).join(' and ')}`;
    case 'missingSuccessors':
      return `store ${toStoreId} is a better successor to the leader than store ${fromStoreId}`;
    case 'spread':
      return `store ${toStoreId} is in a ${rules.spread} of its own`;
    case 'zoneExcess':
      return `losing the ${rules.spread} of store ${fromStoreId} would lose the quorum`;
    case 'machinePairs':
      return `store ${fromStoreId} shares its machine with another replica`;
  }
}

function describeMissingLeader({ leaderOn }: PlacementRules): string {
  if (leaderOn.length === 0) return 'all voters are on stores that should never lead';
  return `no voter is on a store with the leader's labels: ${labelsText(leaderOn)}`;
}

/**
 * Reports a violation that no move can repair. Zones are only a preference unless the policy sets a number.
 */
function reportViolation(rules: PlacementRules, fit: Fit, voters: number, rejected: readonly Rejection[]): CheckResult {
  const unmovable = (reason: string): CheckResult => blocked(kind, reason, { kind: 'noCandidate', rejected });
  if (fit.sharedHosts > 0) return unmovable('two of its replicas share a host');
  if (fit.misplacedVoters > 0) {
    return unmovable(`${fit.misplacedVoters} of its voters are not on stores with ${labelsText(rules.votersOn)}`);
  }
  if (!fit.hasLeaderLocation) return unmovable(describeMissingLeader(rules));
  const required = Math.min(rules.spreadOver, voters);
  if (fit.spread >= required) return healthy;
  const reason = `its voters are in ${fit.spread} of ${required} values of ${rules.spread}`;
  return blocked(kind, reason, { kind: 'label', label: 'the policy', wanted: `${required} values of ${rules.spread}` });
}

/** Transfers leadership to a voter whose store the policy ranks higher. */
export function checkLeaderLocation(context: PlanningContext, shard: ShardRecord): CheckResult {
  const { view } = context;
  const rules = view.effectiveRules(shard);
  const leaderKind = 'place-leader';
  const leaderStore = view.state.stores.get(view.findLeader(shard.shardId)?.leaderStoreId ?? 0);
  const rank = leaderStore === undefined ? 0 : leaderRank(rules, leaderStore);
  if (leaderStore === undefined || rank === 0) return healthy;
  const describe = (wanted: number): string => `the leader should be on ${describeRank(rules, wanted)}`;
  const successor = findLowestScore(eligibleSuccessors(context, shard, leaderStore.storeId), leaderCount)?.store;
  if (successor !== undefined && leaderRank(rules, successor) < rank) {
    const steps = [{ kind: 'transferLeader', storeId: successor.storeId } as const];
    return repair(shard, leaderKind, describe(leaderRank(rules, successor)), steps);
  }
  // A leader on a fallback is what the policy asks for.
  const isFallback = rank < leaderPreferences(rules).length;
  const desired = { kind: leaderKind, reason: describe(0) };
  return { kind: isFallback ? 'deferred' : 'blocked', desired, blocker: { kind: 'noSuccessor' } };
}
