import { must } from '../../src/base/assert.js';
import { storeGroupSize } from '../limits.js';
import type { StoreRecord } from '../state/state_records.js';
import { machineName } from './isolation.js';
import { labelValue, type PlacementRules } from './rules/placement_rules.js';

/**
 * Divides the stores into groups, within which the shards of a new keyspace stay, as in copyset placement.
 * A store with few peers sends them fewer and larger frames, and failures in different groups hit no common
 * shard. Only the peers of a lost store can send its replacements, so the groups grow with the cluster.
 *
 * Each group gets an even share of every zone and machine. The stores are dealt in the order of their ids, so
 * keyspaces get the same groups, and a new store changes no others unless it changes the number of groups.
 */
export function divideStores<T extends { readonly store: StoreRecord }>(
  items: readonly T[],
  rules: PlacementRules,
): T[][] {
  const { min, max, squarePerStore } = storeGroupSize;
  const size = Math.max(min, 2 * rules.voters, Math.min(max, Math.ceil(Math.sqrt(squarePerStore * items.length))));
  const groups = Array.from({ length: Math.max(1, Math.floor(items.length / size)) }, () => ({
    members: [] as T[],
    counts: new Map<string, number>(),
  }));
  for (const item of items.toSorted((a, b) => a.store.storeId - b.store.storeId)) {
    const domains = [`zone ${labelValue(item.store, rules.spread) ?? ''}`, `machine ${machineName(item.store)}`, 'all'];
    const compare = (a: (typeof groups)[number], b: (typeof groups)[number]): number =>
      domains.reduce((order, domain) => order || (a.counts.get(domain) ?? 0) - (b.counts.get(domain) ?? 0), 0);
    const { members, counts } = groups.reduce(
      (best, group) => (compare(group, best) < 0 ? group : best),
      must(groups[0], 'a group'),
    );
    members.push(item);
    for (const domain of domains) counts.set(domain, (counts.get(domain) ?? 0) + 1);
  }
  return groups.map(({ members }) => members);
}
