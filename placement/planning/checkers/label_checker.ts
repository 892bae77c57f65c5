import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import { leaderCount, findLowestScore, eligibleSuccessors } from '../choose_target.js';
import { minEqualPairs } from '../isolation.js';
import {
  compareFits,
  type Criterion,
  findImprovement,
  findViolation,
  minZoneExcess,
  requiredZones,
  requirements,
  voterRequirements,
} from '../rules/fit.js';
import { describeRank, leaderPreferences, leaderRank } from '../rules/leader_rank.js';
import { weighLevels } from '../rules/refinements.js';
import { blocked, type CheckResult, repair, healthy } from './check_result.js';
import { describeViolation } from '../rules/describe_rules.js';
import type { NewReplica, ShardLayout } from '../shard_layout.js';
import { planLayout } from './layout_repair.js';

const kind = 'move-misplaced-replica';

/**
 * Improves the locations of the voters. It moves one at a time while that helps, and otherwise searches for a
 * layout that meets the requirements.
 */
export function checkLabels(layout: ShardLayout): CheckResult {
  const { slots, current, fit, shard } = layout;
  // A shard that has lost a voter cannot spare another one during a change.
  if (
    isOptimal(layout) ||
    shard.replicas.some(({ storeId, role }) => role !== ReplicaRole.LEARNER && layout.isLost(storeId))
  )
    return healthy;
  const moves = [...current.voters, ...(fit.sharedHosts > 0 ? current.learners : [])].map(
    ({ storeId }): NewReplica => ({
      role: layout.roleOn(storeId),
      from: storeId,
      purpose: 'rule',
    }),
  );
  const violation = findViolation(fit, voterRequirements);
  let optional: CheckResult | undefined;
  for (const move of moves) {
    const target = layout.findTarget(move, fit);
    const criterion = target && findImprovement(fit, target.fit);
    if (target === null || criterion === null) continue;
    const isRequired = requirements.includes(criterion);
    // A nearly full disk is reserved for replicas that no other store can accept.
    if (!isRequired && target.fit.fillingDisks > 0) continue;
    const reason = describeViolation(
      criterion,
      slots,
      criterion === 'misplacedVoters'
        ? { voters: current.voters.filter(({ storeId }) => storeId === move.from), learners: [] }
        : current,
    );
    const result = planLayout(layout, { kind, reason }, layout.with(move, target.store));
    if (isRequired || violation === null) return result;
    optional ??= result;
  }
  if (violation === null) return healthy;
  const found = layout.search('voters');
  if (found !== null) return planLayout(layout, { kind, reason: describeViolation(violation, slots, current) }, found);
  return optional ?? reportViolation(layout, violation, moves);
}

/** A fast path that avoids the search, which examines every store for every voter. */
function isOptimal({ context, slots, fit, current }: ShardLayout): boolean {
  const { rules } = slots;
  const voters = current.voters.length;
  if (findViolation(fit, voterRequirements) !== null || fit.missingSuccessors > 0) return false;
  if (fit.innerPairs > weighLevels(rules, (depth) => minEqualPairs(voters, context.spreadValues(slots, depth))))
    return false;
  if (fit.machinePairs > 0 && fit.machinePairs > minEqualPairs(voters, context.machineCount(slots))) return false;
  if (fit.sharedZones + fit.zoneExcess === 0) return true;
  const zones = context.spreadValues(slots);
  return fit.sharedZones <= Math.max(0, voters - zones) && fit.zoneExcess <= minZoneExcess(rules, zones);
}

function reportViolation(layout: ShardLayout, violation: Criterion, moves: readonly NewReplica[]): CheckResult {
  const { slots, current, context } = layout;
  const { rules } = slots;
  const reason = describeViolation(violation, slots, current);
  if (violation === 'missingZones' && context.spreadValues(slots) < requiredZones(rules))
    return blocked(kind, reason, {
      kind: 'label',
      label: 'the policy',
      wanted: `${requiredZones(rules)} values of ${rules.spread}`,
    });
  // The rejections that matter are those for the replica that is missed least.
  const rated = moves.map((move) => ({ move, fit: layout.rate(layout.without(move.from)) }));
  const move = rated.sort((a, b) => compareFits(a.fit, b.fit))[0]?.move;
  return blocked(kind, reason, {
    kind: 'noCandidate',
    rejected: move === undefined ? [] : layout.listRejections(move),
  });
}

/** Transfers leadership to a voter whose store the policy ranks higher. */
export function checkLeaderLocation({ context, shard, slots: { rules } }: ShardLayout): CheckResult {
  const { view } = context;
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
