import { leaderPolicyVersion } from '../../src/model/cluster_version.js';
import type { LeaderRanking, LeaderRankings } from '../../src/gen/skerry/v1/placement.js';
import { hasLeaderRules, leaderPreferences, leaderRank, neverRank } from '../planning/rules/leader_rank.js';
import type { ClusterState } from '../state/cluster_state.js';

/**
 * Resolves the leader rules of all keyspaces to store ids, which is how the stores receive them. Keyspaces
 * with equal rules share a ranking. Returns undefined while the cluster version has no rankings.
 */
export function buildLeaderRankings(state: ClusterState): LeaderRankings | undefined {
  if (state.clusterVersion.active < leaderPolicyVersion) return undefined;
  const stores = [...state.stores.all()].filter((store) => store.state !== 'tombstone');
  const rankings = new Map<string, LeaderRanking>();
  for (const { keyspaceId, rules } of state.keyspaces.all()) {
    if (rules === undefined || !hasLeaderRules(rules)) continue;
    const preferences = leaderPreferences(rules);
    const name = JSON.stringify([preferences, rules.neverLead]);
    const idsOf = (rank: number): number[] =>
      stores.filter((store) => leaderRank(rules, store) === rank).map(({ storeId }) => storeId);
    const ranking = rankings.get(name) ?? {
      keyspaceIds: [],
      preferred: preferences.map((_, rank) => ({ storeIds: idsOf(rank) })),
      neverStoreIds: idsOf(neverRank),
    };
    ranking.keyspaceIds.push(keyspaceId);
    rankings.set(name, ranking);
  }
  return { rankings: [...rankings.values()] };
}
