import type { LabelRule } from '../../../src/gen/skerry/v1/admin.js';
import { hasLabels, type Labelled, labelsText, type PlacementRules } from './placement_rules.js';

/** The rank of a store that should never lead. */
export const neverRank = Infinity;

/** The labels of the stores that should lead, in order of preference. */
export function leaderPreferences({ leaderOn, leaderFallbacks }: PlacementRules): (readonly LabelRule[])[] {
  return leaderOn.length === 0 ? [] : [leaderOn, ...(leaderFallbacks?.selectors.map(({ on }) => on) ?? [])];
}

/** Returns the labels for which a store should never lead, or undefined if it may. */
export function findNeverRule({ neverLead }: PlacementRules, store: Labelled): readonly LabelRule[] | undefined {
  return neverLead?.selectors.find(({ on }) => hasLabels(store, on))?.on;
}

/**
 * How much the rules want a store to lead; 0 is best. The rank is the position of the first preference that
 * the store matches. Stores that match none come next, and those that should never lead come last.
 */
export function leaderRank(rules: PlacementRules, store: Labelled): number {
  if (findNeverRule(rules, store) !== undefined) return neverRank;
  if (hasLabels(store, rules.leaderOn)) return 0;
  const fallbacks = rules.leaderFallbacks?.selectors ?? [];
  const at = fallbacks.findIndex(({ on }) => hasLabels(store, on));
  return 1 + (at === -1 ? fallbacks.length : at);
}

/** Whether the rules rank some stores above others. */
export function hasLeaderRules({ leaderOn, neverLead }: PlacementRules): boolean {
  return leaderOn.length > 0 || neverLead !== undefined;
}

/** Returns the items whose stores have the best rank among them. */
export function selectBestRanked<Item extends { readonly store: Labelled }>(
  rules: PlacementRules,
  items: readonly Item[],
): readonly Item[] {
  if (!hasLeaderRules(rules)) return items;
  const best = Math.min(...items.map(({ store }) => leaderRank(rules, store)));
  return items.filter(({ store }) => leaderRank(rules, store) === best);
}

/** Describes the stores of a rank other than neverRank, as in "a store with zone=a". */
export function describeRank(rules: PlacementRules, rank: number): string {
  const labels = leaderPreferences(rules)[rank];
  return labels === undefined ? 'a store that may lead' : `a store with ${labelsText(labels)}`;
}
