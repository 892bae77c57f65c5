import { distinctHosts, distinctValues, largestShare } from '../isolation.js';
import type { StoreRecord } from '../../state/state_records.js';
import { hasLabels, type PlacementRules, spreadCounted } from './placement_rules.js';

/** How well a set of stores fits the rules for the voters of one shard. */
export interface Fit {
  /** Voters that share their host with another voter. */
  readonly sharedHosts: number;
  /** Voters on stores without the required labels. */
  readonly strays: number;
  /** True when a voter is where the leader should be. */
  readonly hasLeaderPlace: boolean;
  /** Different values of the label that keeps voters apart, as many as count. */
  readonly spread: number;
  /** Voters in the fullest zone beyond those that the shard can lose and keep its majority. */
  readonly crowd: number;
}

export function computeRuleFit(rules: PlacementRules, stores: readonly StoreRecord[]): Fit {
  return {
    sharedHosts: stores.length - distinctHosts(stores),
    strays: rules.votersOn.length === 0 ? 0 : stores.filter((s) => !hasLabels(s, rules.votersOn)).length,
    hasLeaderPlace: rules.leaderOn.length === 0 || stores.some((s) => hasLabels(s, rules.leaderOn)),
    spread: spreadCounted(rules, distinctValues(stores, rules.spread)),
    crowd: crowdOf(rules, stores),
  };
}

export function crowdOf(rules: PlacementRules, stores: readonly StoreRecord[]): number {
  return Math.max(0, largestShare(stores, rules.spread) - zoneVotersMax(rules));
}

/** The smallest crowd of a shard whose voters can be in so many zones. */
export function leastCrowd(rules: PlacementRules, zones: number): number {
  return Math.max(0, Math.ceil(rules.voters / Math.max(1, zones)) - zoneVotersMax(rules));
}

/** Voters that one zone may have: a minority, or an equal part where the policy is content with few zones. */
function zoneVotersMax({ voters, spreadOver }: PlacementRules): number {
  const minority = Math.floor((voters - 1) / 2);
  return spreadOver === 0 ? minority : Math.max(minority, Math.ceil(voters / spreadOver));
}

/** What a change improves, the most important first; null: nothing, or it also makes something worse. */
export function improvement(before: Fit, after: Fit): keyof Fit | null {
  if (after.sharedHosts !== before.sharedHosts) return after.sharedHosts < before.sharedHosts ? 'sharedHosts' : null;
  if (after.strays !== before.strays) return after.strays < before.strays ? 'strays' : null;
  if (after.hasLeaderPlace !== before.hasLeaderPlace) return after.hasLeaderPlace ? 'hasLeaderPlace' : null;
  if (after.spread !== before.spread) return after.spread > before.spread ? 'spread' : null;
  return after.crowd < before.crowd ? 'crowd' : null;
}

/** What a change makes worse; null: nothing. */
export function setback(before: Fit, after: Fit): keyof Fit | null {
  if (after.sharedHosts > before.sharedHosts) return 'sharedHosts';
  if (after.strays > before.strays) return 'strays';
  if (before.hasLeaderPlace && !after.hasLeaderPlace) return 'hasLeaderPlace';
  if (after.spread < before.spread) return 'spread';
  return after.crowd > before.crowd ? 'crowd' : null;
}
