import type { StoreRecord } from '../../state/state_records.js';
import { countEqualPairs } from '../isolation.js';
import { leaderRank, neverRank } from './leader_rank.js';
import { locationPath, type PlacementRules, spreadLevels } from './placement_rules.js';

/*
 * Two criteria choose between sets of voters that are spread equally well over the outermost label: their
 * spread over the labels nested in it, and whether the right stores can take over from the leader. Neither
 * outweighs that spread, which decides what the shard survives. For both, lower is better and 0 is ideal.
 */

/** More than the pairs of voters of a shard, even in a joint configuration. */
const levelWeight = 256;

/** Combines a count of pairs for each nested level, so that an outer level outweighs all inner ones. */
export function weighLevels(rules: PlacementRules, countPairs: (depth: number) => number): number {
  if (rules.spreadWithin === undefined) return 0;
  let weight = 0;
  for (let depth = 2; depth <= spreadLevels(rules).length; depth++) weight = weight * levelWeight + countPairs(depth);
  return weight;
}

/** Weighs the pairs of stores that share a nested location, such as a zone of a region. */
export function weighInnerPairs(rules: PlacementRules, stores: readonly StoreRecord[]): number {
  return weighLevels(rules, (depth) => countEqualPairs(stores.map((store) => locationPath(rules, store, depth))));
}

/**
 * Weighs what a failover would lack. The most important is a second voter that may lead, and then a voter for
 * each of the leader's fallbacks, in their order.
 */
export function weighMissingSuccessors(rules: PlacementRules, stores: readonly StoreRecord[]): number {
  const { leaderFallbacks, neverLead } = rules;
  if (leaderFallbacks === undefined && neverLead === undefined) return 0;
  const ranks = stores.map((store) => leaderRank(rules, store));
  let weight = Number(ranks.filter((rank) => rank !== neverRank).length < Math.min(2, rules.voters));
  const fallbacks = leaderFallbacks?.selectors.length ?? 0;
  for (let rank = 1; rank <= fallbacks; rank++) weight = 2 * weight + Number(!ranks.includes(rank));
  return weight;
}
