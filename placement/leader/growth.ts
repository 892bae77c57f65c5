/**
 * A cluster that begins as an embedded database has one store, and therefore one replica of each shard. A
 * record marks such a cluster. Once it has stores on three hosts, the leader raises its keyspaces to three
 * replicas, except those with a policy. That happens once, so a later choice of fewer replicas stays.
 *
 * Until then, the original directory keeps all data, so that a store that has just joined can be discarded.
 */
import { plural } from '../../src/base/plural.js';
import type { HealthWarning } from '../../src/gen/skerry/v1/admin.js';
import { grownKeyspacesPerTickMax, replicaCountDefault } from '../limits.js';
import { distinctHosts } from '../planning/isolation.js';
import { plainRules } from '../planning/rules/placement_rules.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { PlacementCommand } from '../state/commands.js';
import { readGrowthPhase, setGrowthPhase } from '../state/growth_phase.js';
import type { ClusterView } from '../view/cluster_view.js';
import type { StoreLoad } from '../view/store_loads.js';
import { shortenList } from '../list_text.js';

/** Returns the command that marks a new cluster, or null if it is marked or has had a store. */
export function planSingleStart(state: ClusterState): PlacementCommand | null {
  return state.metaRecord.nextStoreId === 1 && readGrowthPhase(state) === undefined ? setGrowthPhase('single') : null;
}

/** Returns the number of replicas of a new keyspace whose request names none. */
export function chooseReplicaCount(state: ClusterState): number {
  return readGrowthPhase(state) === 'single' ? 1 : replicaCountDefault;
}

/** Returns the stores for a new keyspace with one replica and no policy: the oldest one while growing. */
export function selectSingleCopyStores(state: ClusterState, loads: readonly StoreLoad[]): readonly StoreLoad[] {
  if (readGrowthPhase(state) !== 'single') return loads;
  return [...loads].sort((a, b) => a.store.storeId - b.store.storeId).slice(0, 1);
}

/** Returns the commands that are due. They are idempotent, so a lost one is planned again. */
export function planGrowth(view: ClusterView): PlacementCommand[] {
  const { state } = view;
  if (readGrowthPhase(state) !== 'single') return [];
  const stores = state.stores.withoutTombstones().filter((store) => view.acceptsReplicas(store));
  if (distinctHosts(stores) < replicaCountDefault) return [];
  const due = [...state.keyspaces.all()].filter(
    ({ rules, replicaCount, isDropped }) =>
      rules === undefined && replicaCount < replicaCountDefault && isDropped !== true,
  );
  if (due.length === 0) return [setGrowthPhase('replicated')];
  const rules = plainRules(replicaCountDefault);
  return due
    .filter(({ phase }) => phase === 'ready')
    .slice(0, grownKeyspacesPerTickMax)
    .map(({ keyspaceId }) => ({ kind: 'setKeyspaceRules', keyspaceId, rules }));
}

/** Names what is still a single copy in a cluster that began as an embedded database. */
export function findSingleCopyWarnings(state: ClusterState, countMembers: () => number): HealthWarning[] {
  const phase = readGrowthPhase(state);
  if (phase === undefined) return [];
  const warnings: HealthWarning[] = [];
  const names = [...state.keyspaces.all()]
    .filter(({ replicaCount, isDropped }) => replicaCount === 1 && isDropped !== true)
    .map(({ name }) => name);
  if (names.length > 0) {
    const risk = `${plural(names.length, 'keyspace has', 'keyspaces have')} a single copy (${shortenList(names)})`;
    warnings.push(
      phase === 'single'
        ? { problem: `${risk}: run stores on three hosts`, command: 'skerry-store --config store.yaml' }
        : { problem: `${risk}: set voters to 3`, command: 'skerry keyspace policy set NAME --file policy.yaml' },
    );
  }
  const members = countMembers();
  if (members < replicaCountDefault) {
    const risk = members === 1 ? 'placement has a single copy' : 'placement needs both of its members';
    warnings.push({ problem: `${risk}: run three members`, command: 'skerry placement member add HOST:PORT' });
  }
  return warnings;
}
