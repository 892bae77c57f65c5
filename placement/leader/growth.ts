/**
 * A cluster that begins as an embedded database has one store, and therefore one replica of each shard. A
 * record marks such a cluster. Once it has stores on three hosts, the leader raises its keyspaces to three
 * replicas, except those with a policy. That happens once, so a later choice of fewer replicas stays.
 */
import { z } from 'zod';
import { plural } from '../../src/base/plural.js';
import type { HealthWarning } from '../../src/gen/skerry/v1/admin.js';
import { grownKeyspacesPerTickMax, listedIssuesMax, replicaCountDefault } from '../limits.js';
import { distinctHosts } from '../planning/isolation.js';
import { plainRules } from '../planning/rules/placement_rules.js';
import { clusterRecordPrefix, parseRecord, setRecord } from '../state/cluster_records.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { PlacementCommand } from '../state/commands.js';
import type { ClusterView } from '../view/cluster_view.js';

const recordName = 'growth';
const phaseSchema = z.enum(['single', 'replicated']);

/** Returns undefined for a cluster that did not begin as an embedded database. */
function readPhase({ metadata }: ClusterState): z.output<typeof phaseSchema> | undefined {
  return parseRecord(metadata.get(clusterRecordPrefix + recordName), phaseSchema);
}

/** Returns the command that marks a new cluster, or null if it is marked or has had a store. */
export function planSingleStart(state: ClusterState): PlacementCommand | null {
  return state.metaRecord.nextStoreId === 1 && readPhase(state) === undefined ? setRecord(recordName, 'single') : null;
}

/** Returns the number of replicas of a new keyspace whose request names none. */
export function chooseReplicaCount(state: ClusterState): number {
  return readPhase(state) === 'single' ? 1 : replicaCountDefault;
}

/** Returns the commands that are due. They are idempotent, so a lost one is planned again. */
export function planGrowth(view: ClusterView): PlacementCommand[] {
  const { state } = view;
  if (readPhase(state) !== 'single') return [];
  const stores = state.stores.withoutTombstones().filter((store) => view.acceptsReplicas(store));
  if (distinctHosts(stores) < replicaCountDefault) return [];
  const due = [...state.keyspaces.all()].filter(
    ({ rules, replicaCount, isDropped }) =>
      rules === undefined && replicaCount < replicaCountDefault && isDropped !== true,
  );
  if (due.length === 0) return [setRecord(recordName, 'replicated')];
  const rules = plainRules(replicaCountDefault);
  return due
    .filter(({ phase }) => phase === 'ready')
    .slice(0, grownKeyspacesPerTickMax)
    .map(({ keyspaceId }) => ({ kind: 'setKeyspaceRules', keyspaceId, rules }));
}

/** Names what is still a single copy in a cluster that began as an embedded database. */
export function findSingleCopyWarnings(state: ClusterState, countMembers: () => number): HealthWarning[] {
  const phase = readPhase(state);
  if (phase === undefined) return [];
  const warnings: HealthWarning[] = [];
  const names = [...state.keyspaces.all()]
    .filter(({ replicaCount, isDropped }) => replicaCount === 1 && isDropped !== true)
    .map(({ name }) => name);
  if (names.length > 0) {
    const listed = names.slice(0, listedIssuesMax).join(', ') + (names.length > listedIssuesMax ? ', ...' : '');
    const risk = `${plural(names.length, 'keyspace has', 'keyspaces have')} a single copy (${listed})`;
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
