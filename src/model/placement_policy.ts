import type { PlacementPolicy } from '../gen/skerry/v1/admin.js';

/** Whether a policy has rules that need leaderPolicyVersion. Earlier servers would silently ignore them. */
export function hasRefinedRules({ spreadWithin, leaderFallbacks, neverLead }: Readonly<PlacementPolicy>): boolean {
  const lists = [spreadWithin?.keys, leaderFallbacks?.selectors, neverLead?.selectors];
  return lists.some((list) => list !== undefined && list.length > 0);
}

/** What error messages call those rules. */
export const refinedRulesName = 'a policy with several leader preferences, never_lead or nested spread';
