import { countMachinePairs, distinctHosts, distinctValues, largestShare } from '../isolation.js';
import type { StoreRecord } from '../../state/state_records.js';
import { hasLeaderRules, leaderRank } from './leader_rank.js';
import { hasLabels, type PlacementRules, spreadCounted } from './placement_rules.js';
import { weighInnerPairs, weighMissingSuccessors } from './refinements.js';

/** How well a set of stores fits the rules for the voters of one shard. */
export interface Fit {
  /** Voters that share their host with another voter. */
  readonly sharedHosts: number;
  /** Voters on stores without the required labels. */
  readonly misplacedVoters: number;
  /** True if a voter is on a store of the first leader rank. */
  readonly hasLeaderLocation: boolean;
  /** The number of distinct values of the spread label, capped at the number that the policy requires. */
  readonly spread: number;
  /**
   * The number of voters by which the fullest zone exceeds what the shard can lose without losing its quorum.
   */
  readonly zoneExcess: number;
  /** See refinements.ts for these two. */
  readonly innerPairs: number;
  readonly missingSuccessors: number;
  /** Pairs of voters that run on one machine. */
  readonly machinePairs: number;
}

/** The criteria that no policy requires, in order of importance. Lower is better. */
const minorCriteria = ['zoneExcess', 'innerPairs', 'missingSuccessors', 'machinePairs'] as const;

export function isMinorCriterion(criterion: keyof Fit): boolean {
  return minorCriteria.some((minor) => minor === criterion);
}

export function computeRuleFit(rules: PlacementRules, stores: readonly StoreRecord[]): Fit {
  return {
    sharedHosts: stores.length - distinctHosts(stores),
    misplacedVoters: rules.votersOn.length === 0 ? 0 : stores.filter((s) => !hasLabels(s, rules.votersOn)).length,
    hasLeaderLocation: !hasLeaderRules(rules) || stores.some((s) => leaderRank(rules, s) === 0),
    spread: spreadCounted(rules, distinctValues(stores, rules.spread)),
    zoneExcess: computeZoneExcess(rules, stores),
    innerPairs: weighInnerPairs(rules, stores),
    missingSuccessors: weighMissingSuccessors(rules, stores),
    machinePairs: countMachinePairs(stores),
  };
}

export function computeZoneExcess(rules: PlacementRules, stores: readonly StoreRecord[]): number {
  return Math.max(0, largestShare(stores, rules.spread) - zoneVotersMax(rules));
}

/** The lowest possible `zoneExcess` if the voters can be spread over this many zones. */
export function minZoneExcess(rules: PlacementRules, zones: number): number {
  return Math.max(0, Math.ceil(rules.voters / Math.max(1, zones)) - zoneVotersMax(rules));
}

/** Maximum voters per zone: a minority, or an equal share if the policy requires only a few zones. */
function zoneVotersMax({ voters, spreadOver }: PlacementRules): number {
  const minority = Math.floor((voters - 1) / 2);
  return spreadOver === 0 ? minority : Math.max(minority, Math.ceil(voters / spreadOver));
}

/**
 * Returns the most important criterion that a change affects, if the change improves it, and otherwise null.
 */
export function findImprovement(before: Fit, after: Fit): keyof Fit | null {
  if (after.sharedHosts !== before.sharedHosts) return after.sharedHosts < before.sharedHosts ? 'sharedHosts' : null;
  if (after.misplacedVoters !== before.misplacedVoters)
    return after.misplacedVoters < before.misplacedVoters ? 'misplacedVoters' : null;
  if (after.hasLeaderLocation !== before.hasLeaderLocation) return after.hasLeaderLocation ? 'hasLeaderLocation' : null;
  if (after.spread !== before.spread) return after.spread > before.spread ? 'spread' : null;
  const changed = minorCriteria.find((criterion) => after[criterion] !== before[criterion]);
  return changed !== undefined && after[changed] < before[changed] ? changed : null;
}

/** Returns the first criterion that a change makes worse, or null if there is none. */
export function findRegression(before: Fit, after: Fit): keyof Fit | null {
  if (after.sharedHosts > before.sharedHosts) return 'sharedHosts';
  if (after.misplacedVoters > before.misplacedVoters) return 'misplacedVoters';
  if (before.hasLeaderLocation && !after.hasLeaderLocation) return 'hasLeaderLocation';
  if (after.spread < before.spread) return 'spread';
  return minorCriteria.find((criterion) => after[criterion] > before[criterion]) ?? null;
}
