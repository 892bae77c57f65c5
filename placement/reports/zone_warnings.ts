import { plural } from '../../src/base/plural.js';
import type { HealthWarning } from '../../src/gen/skerry/v1/admin.js';
import { distinctValues } from '../planning/isolation.js';
import type { ClusterView } from '../view/cluster_view.js';
import { findSpreadLabel, zonesMin } from '../view/failure_domains.js';
import { namePolicy } from '../planning/rules/shard_policy.js';
import { compileSlots, mayHold } from '../planning/rules/slots.js';

/** The number of keyspaces that get a warning. */
const listedKeyspacesMax = 5;

/** Warns of keyspaces in which one zone holds a quorum that could be spread. */
export function findZoneWarnings(view: ClusterView): HealthWarning[] {
  const { state, census } = view;
  const warnings: HealthWarning[] = [];
  for (const { keyspaceId, name } of state.keyspaces.all()) {
    const { exposed } = census.keyspace(keyspaceId);
    const [shardId = 0] = exposed;
    const shard = state.shards.get(shardId);
    const spreadLabel = shard === undefined ? null : findSpreadLabel(state, view.effectiveRules(shard));
    if (spreadLabel === null) continue;
    const shards = plural(exposed.size, 'shard');
    const problem = `${shards} of keyspace ${name} would lose the quorum with one ${spreadLabel}`;
    if (warnings.push({ problem, command: `skerry shard why ${shardId}` }) === listedKeyspacesMax) break;
  }
  return warnings;
}

/** Warns of keyspaces that would have too few zones without some stores. */
export function findDrainWarnings(view: ClusterView, storeIds: readonly number[]): string[] {
  const others = [...view.state.stores.all()].filter(
    (store) => store.state === 'up' && !storeIds.includes(store.storeId),
  );
  const warnings: string[] = [];
  /** Most keyspaces have the same rules, and each check of them visits all stores. */
  const safeRules = new Set<string>();
  for (const keyspace of view.state.keyspaces.all()) {
    for (const [rules, range] of view.keyspacePolicy(keyspace.keyspaceId).distinct) {
      const name = compileSlots(rules).votersId;
      if (rules.voters < zonesMin || safeRules.has(name)) continue;
      const label = findSpreadLabel(view.state, rules);
      const eligible = others.filter((store) => mayHold(compileSlots(rules), 'voter', store));
      if (label === null || distinctValues(eligible, label) >= zonesMin) safeRules.add(name);
      else warnings.push(`${namePolicy({ range }, keyspace.name)} would lose its quorum with one ${label}`);
      if (warnings.length === listedKeyspacesMax) return warnings;
    }
  }
  return warnings;
}
