import type { LabelRule } from '../gen/skerry/v1/admin.js';
import type { RangeRules } from './range_policy.js';

/** Returns every set of labels that the rules name. */
export function listSelectors(rules: RangeRules): (readonly LabelRule[])[] {
  const { votersOn = [], leaderOn = [], leaderFallbacks, neverLead, learners, locations } = rules;
  const lists = [locations?.rules, learners, leaderFallbacks?.selectors, neverLead?.selectors];
  return [votersOn, leaderOn, ...lists.flatMap((list) => list?.map(({ on }) => on) ?? [])];
}

/** Begins the lines of a keyspace's dry run that name a rule that is accepted, but cannot be met yet. */
export const planWarningPrefix = 'warning: ';
