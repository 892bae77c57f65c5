import { plural } from '../../../src/base/plural.js';
import type { LabelRule } from '../../../src/gen/skerry/v1/admin.js';
import { leaderPreferences } from './leader_rank.js';
import { labelsText, type PlacementRules } from './placement_rules.js';

/** Summarizes what rules require, as in "3 voters on region=eu, leader on zone=eu-1". */
export function describeRules(rules: PlacementRules, learnerStoreIds: readonly number[] = []): string {
  const on = (labels: readonly LabelRule[]): string => (labels.length === 0 ? '' : ` on ${labelsText(labels)}`);
  const leaders = leaderPreferences(rules).map(labelsText);
  return [
    plural(rules.voters, 'voter') + on(rules.votersOn),
    ...(rules.spreadOver === 0 ? [] : [`in ${plural(rules.spreadOver, 'value')} of ${rules.spread}`]),
    ...(leaders.length === 0 ? [] : [`leader on ${leaders.join(' or ')}`]),
    ...(rules.neverLead?.selectors.map((never) => `no leader${on(never.on)}`) ?? []),
    ...rules.learners.map((learners) => plural(learners.count, 'learner') + on(learners.on)),
    ...learnerStoreIds.map((storeId) => `a learner on store ${storeId}`),
  ].join(', ');
}
