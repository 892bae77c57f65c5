import type { LabelRule, PlacementPolicy } from '../gen/skerry/v1/admin.js';
import type { RangeRules } from './range_policy.js';

/** Whether a policy has several leader preferences, `never_lead` or nested spread. */
export function hasRefinedRules({ spreadWithin, leaderFallbacks, neverLead }: Readonly<PlacementPolicy>): boolean {
  const lists = [spreadWithin?.keys, leaderFallbacks?.selectors, neverLead?.selectors];
  return lists.some((list) => list !== undefined && list.length > 0);
}

/** What error messages call those rules. */
export const refinedRulesName = 'a policy with several leader preferences, never_lead or nested spread';

/** Returns every set of labels that the rules name. */
export function listSelectors(rules: RangeRules): (readonly LabelRule[])[] {
  const { votersOn = [], leaderOn = [], leaderFallbacks, neverLead, learners, locations } = rules;
  const lists = [locations?.rules, learners, leaderFallbacks?.selectors, neverLead?.selectors];
  return [votersOn, leaderOn, ...lists.flatMap((list) => list?.map(({ on }) => on) ?? [])];
}

/** Whether a policy or a range has locations or excluded label values. */
export function hasSlotRules(rules: RangeRules): boolean {
  if ((rules.locations?.rules.length ?? 0) > 0) return true;
  return listSelectors(rules).some((on) => on.some(({ excluded }) => excluded !== undefined));
}

export const slotRulesName = 'a policy with locations or excluded label values';

/** Begins the lines of a keyspace's dry run that name a rule that is accepted, but cannot be met yet. */
export const planWarningPrefix = 'warning: ';
