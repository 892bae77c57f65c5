import { computePlanEffect } from '../operators/operator.js';
import { previewSteps } from '../operators/plans.js';
import type { Step } from '../operators/step.js';
import type { ReplicaRequest, ShardRecord } from '../state/state_records.js';
import { dependsOnOneZone, findSpreadLabel } from '../view/failure_domains.js';
import { checkLabels } from './checkers/label_checker.js';
import { checkLearnerRules } from './checkers/learner_checker.js';
import { eligibleSuccessors } from './choose_target.js';
import type { PlanningContext } from './planning_context.js';
import { describeViolation } from './rules/describe_rules.js';
import { type Criterion, findImprovement, findRegression, requirements, voterRequirements } from './rules/fit.js';
import { describeRank, leaderRank } from './rules/leader_rank.js';
import { compileSlots, mayHold } from './rules/slots.js';
import { ShardLayout } from './shard_layout.js';

export interface ManualVerdict {
  /** Why placement would undo the change at once, or null if it would not. */
  readonly undoneBecause: string | null;
  readonly warnings: string[];
}

/** Judges an administrator's change by running the checkers on its result. */
export function judgeManualChange(
  context: PlanningContext,
  shard: ShardRecord,
  { steps, request = {} }: { readonly steps: readonly Step[]; readonly request?: ReplicaRequest },
): ManualVerdict {
  const { adds, removes, leaderTo } = computePlanEffect({ steps });
  if (adds.length + removes.length === 0)
    return { undoneBecause: judgeTransfer(context, shard, leaderTo), warnings: [] };
  const before = new ShardLayout(context, shard);
  const { rules, pinned } = before.slots;
  const { voters = rules.voters, addLearnerOn, removeLearnerOn } = request;
  const slots = compileSlots(
    { ...rules, voters },
    pinned.filter((id) => id !== removeLearnerOn && id !== addLearnerOn).concat(addLearnerOn ?? []),
  );
  const after = new ShardLayout(context, previewSteps(shard, steps), slots);
  const harmed = findHarm(before, after, adds, removes);
  const check = harmed === 'missingLearners' ? checkLearnerRules : checkLabels;
  const undone = harmed !== null && check(after).kind === 'plan' ? harmed : null;
  const broken = findRegression(before.fit, after.fit, requirements);
  const warnings = listRisks(before, after);
  if (broken !== null && broken !== undone)
    warnings.unshift(`the shard would not meet its policy: ${describeViolation(broken, slots, after.current)}`);
  if (undone !== null && addLearnerOn !== undefined)
    warnings.push(`an override would also keep the learner on store ${addLearnerOn}`);
  if (before.rate(after.current).overfilledDisks > 0) warnings.push(`store ${adds.join()} would exceed its capacity`);
  return { undoneBecause: undone === null ? null : describeViolation(undone, slots, after.current), warnings };
}

/** Preferences count only for a move, because they cannot be compared between different numbers of voters. */
function findHarm(
  before: ShardLayout,
  after: ShardLayout,
  adds: readonly number[],
  [from]: readonly number[],
): Criterion | null {
  if (from === undefined) return findRegression(before.fit, after.fit, voterRequirements);
  const isLeaving = before.isLost(from) || !before.context.view.isReachable(from);
  if (adds.length === 0 && isLeaving) return null;
  // A voter that moves from one wrong store to another would move again.
  const isMisplaced = after.current.voters.some(
    (store) => adds.includes(store.storeId) && !mayHold(after.slots, 'voter', store),
  );
  const broken = isMisplaced ? 'misplacedVoters' : findRegression(before.fit, after.fit, requirements);
  return broken ?? (adds.length === 0 ? null : findImprovement(after.fit, before.fit));
}

function listRisks(before: ShardLayout, { context, slots, current: { voters } }: ShardLayout): string[] {
  const risks: string[] = [];
  const label = findSpreadLabel(context.view.state, slots.rules);
  if (label !== null && dependsOnOneZone(voters, label))
    risks.push(`the shard would lose its quorum with one ${label}`);
  if (voters.length < before.current.voters.length && voters.length < 3)
    risks.push('the shard would lose its quorum with any one store');
  if (voters.length === 2 && before.current.voters.length === 1)
    risks.push('the shard would need both of its stores until it has a third voter');
  return risks;
}

function judgeTransfer(context: PlanningContext, shard: ShardRecord, toStoreId: number): string | null {
  const rules = context.view.effectiveRules(shard);
  const target = context.view.state.stores.get(toStoreId);
  const [successor] = eligibleSuccessors(context, shard, toStoreId);
  if (target === undefined || successor === undefined) return null;
  const rank = leaderRank(rules, successor.store);
  return rank < leaderRank(rules, target) ? `the leader should be on ${describeRank(rules, rank)}` : null;
}
