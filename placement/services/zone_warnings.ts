import { plural } from '../../src/base/plural.js';
import type { HealthWarning } from '../../src/net/gen/skerry/v1/admin.js';
import { ReplicaRole } from '../../src/net/gen/skerry/v1/meta.js';
import { distinctValues, largestShare } from '../planning/isolation.js';
import { hasLabels, type PlacementRules, spreadDefault } from '../planning/rules/placement_rules.js';
import type { ShardRecord, StoreRecord } from '../state/state_records.js';
import type { ClusterView } from '../view/cluster_view.js';

/** With fewer zones, one of them always holds at least half of the voters. */
const zonesMin = 3;
/** The number of keyspaces that get a warning. */
const listedKeyspacesMax = 5;

/**
 * Returns the label over which the stores allow a safe spread, or null. It replaces one that no store has.
 */
export function findSpreadLabel({ state }: ClusterView, { spread, votersOn }: PlacementRules): string | null {
  const stores = [...state.stores.all()].filter((store) => store.state === 'up' && hasLabels(store, votersOn));
  const label = stores.some(({ labels }) => labels.some(({ key }) => key === spread)) ? spread : spreadDefault;
  return distinctValues(stores, label) >= zonesMin ? label : null;
}

export function voterStores({ state }: ClusterView, { replicas }: ShardRecord): StoreRecord[] {
  return replicas.flatMap(({ role, storeId }) => (role === ReplicaRole.VOTER ? (state.stores.get(storeId) ?? []) : []));
}

/** Whether the loss of all stores with one value of the label would leave the voters without a majority. */
export function dependsOnOneZone(voters: readonly StoreRecord[], label: string): boolean {
  return voters.length >= zonesMin && 2 * largestShare(voters, label) >= voters.length;
}

/** Warns of keyspaces in which one zone holds a quorum that could be spread. */
export function findZoneWarnings(view: ClusterView): HealthWarning[] {
  const warnings: HealthWarning[] = [];
  for (const keyspace of view.state.keyspaces.all()) {
    const label = findSpreadLabel(view, view.keyspaceRules(keyspace));
    if (label === null) continue;
    const exposed = [...view.state.shards.in(keyspace.keyspaceId)].filter((shard) =>
      dependsOnOneZone(voterStores(view, shard), label),
    );
    if (exposed[0] === undefined) continue;
    const problem = `${plural(exposed.length, 'shard')} of keyspace ${keyspace.name} would lose the quorum with one ${label}`;
    warnings.push({ problem, command: `skerry shard why ${exposed[0].shardId}` });
  }
  return warnings.slice(0, listedKeyspacesMax);
}

/** Warns of keyspaces that would have too few zones without a store. */
export function findDrainWarnings(view: ClusterView, storeId: number): string[] {
  const others = [...view.state.stores.all()].filter((store) => store.state === 'up' && store.storeId !== storeId);
  const warnings = [...view.state.keyspaces.all()].flatMap((keyspace) => {
    const rules = view.keyspaceRules(keyspace);
    const label = rules.voters < zonesMin ? null : findSpreadLabel(view, rules);
    const eligible = others.filter((store) => hasLabels(store, rules.votersOn));
    if (label === null || distinctValues(eligible, label) >= zonesMin) return [];
    return [`keyspace ${keyspace.name} would lose its quorum with one ${label}`];
  });
  return warnings.slice(0, listedKeyspacesMax);
}
