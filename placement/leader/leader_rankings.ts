import { getOrInsert } from '../../src/base/maps.js';
import { encodeRankedSpans } from '../../src/model/ranked_spans.js';
import type { LeaderRanking, LeaderRankings, RangeRankings } from '../../src/gen/skerry/v1/placement.js';
import { hasLeaderRules, leaderPreferences, leaderRank, neverRank } from '../planning/rules/leader_rank.js';
import type { PlacementRules } from '../planning/rules/placement_rules.js';
import { type ResolvedPolicy, resolvePolicy } from '../planning/rules/resolved_policy.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { StoreRecord } from '../state/state_records.js';
import { identifyFields } from '../planning/rules/rule_ids.js';

/**
 * Resolves the leader rules of all keyspaces to store ids, which is how the stores receive them. Keyspaces
 * with equal rules share a ranking.
 */
export function buildLeaderRankings(state: ClusterState): LeaderRankings {
  const stores = [...state.stores.all()].filter((store) => store.state !== 'tombstone');
  const rankings = new Map<string, LeaderRanking>();
  const ranges: RangeRankings[] = [];
  for (const keyspace of state.keyspaces.all()) {
    const { keyspaceId, rules } = keyspace;
    if (keyspace.ranges?.rules.some(({ leaderOn, neverLead }) => (leaderOn ?? neverLead) !== undefined) === true) {
      const policy = resolvePolicy(keyspace);
      const { distinct, spans } = getOrInsert(leaderSpans, policy, () => divideByLeaderRules(policy));
      ranges.push({ keyspaceId, rankings: distinct.map((one) => rankStores(one, stores)), spans });
    }
    if (rules === undefined || !hasLeaderRules(rules)) continue;
    const ranking = getOrInsert(rankings, nameLeaderRules(rules), () => rankStores(rules, stores));
    ranking.keyspaceIds.push(keyspaceId);
  }
  return { rankings: [...rankings.values()], ranges };
}

function nameLeaderRules(rules: PlacementRules): string {
  return identifyFields(rules.leaderOn, rules.leaderFallbacks, rules.neverLead);
}

function rankStores(rules: PlacementRules, stores: readonly StoreRecord[]): LeaderRanking {
  const idsOf = (rank: number): number[] =>
    stores.filter((store) => leaderRank(rules, store) === rank).map(({ storeId }) => storeId);
  return {
    keyspaceIds: [],
    preferred: leaderPreferences(rules).map((_, rank) => ({ storeIds: idsOf(rank) })),
    neverStoreIds: idsOf(neverRank),
  };
}

interface LeaderSpans {
  /** One set of rules for each ranking. */
  readonly distinct: readonly PlacementRules[];
  readonly spans: Buffer;
}

/** The rankings are built again after every change of a store, which does not affect the spans. */
const leaderSpans = new WeakMap<ResolvedPolicy, LeaderSpans>();

function divideByLeaderRules(policy: ResolvedPolicy): LeaderSpans {
  const distinct: PlacementRules[] = [];
  const byName = new Map<string, number>();
  const byRules = new Map<PlacementRules, number>();
  for (const rules of policy.distinct.keys()) {
    const name = nameLeaderRules(rules);
    const position = byName.get(name) ?? distinct.push(rules) - 1;
    byName.set(name, position);
    byRules.set(rules, position);
  }
  const startKeys: string[] = [];
  const rankings: number[] = [];
  for (const { start, rules } of policy.segments) {
    const position = byRules.get(rules) ?? 0;
    if (position === rankings.at(-1)) continue;
    startKeys.push(start);
    rankings.push(position);
  }
  return { distinct, spans: encodeRankedSpans({ startKeys, rankings }) };
}
