import { plainRules } from '../../../placement/planning/rules/placement_rules.js';
import { ClusterState } from '../../../placement/state/cluster_state.js';
import type { KeyspaceRecord } from '../../../placement/state/state_records.js';
import { restoreRow } from '../../../placement/state/rows.js';
import { StoredCatalog } from '../../../store/placement/stored_catalog.js';
import { toConfState } from '../../../store/shard/descriptor.js';
import { errorMessage } from '../../base/thrown.js';
import type { PlacementPolicy, RangePolicy, ReplicaOverride } from '../../gen/skerry/v1/admin.js';
import type { Partitioning, Shard } from '../../gen/skerry/v1/meta.js';
import type { CatalogUpdate } from '../../gen/skerry/v1/placement.js';
import { getGeneration, type PlacementCopy } from './stopped_placement.js';
import type { StoppedStore } from './stopped_store.js';
import { listOverrides, listRanges } from '../../../placement/state/policy_export.js';
import { must } from '../../base/assert.js';

export interface CatalogKeyspace {
  readonly keyspaceId: number;
  readonly name: string;
  readonly partitioning: Partitioning;
  readonly policy: PlacementPolicy;
  readonly ranges?: RangePolicy[];
  readonly overrides?: readonly ReplicaOverride[];
  /** False if it was still being created, so that a range without replicas has never had entries. */
  readonly isReady: boolean;
}

/**
 * Returns the latest state of the keyspaces and stores: that of the placement members, or the catalog that
 * stores keep from cluster version 3. Returns null if there is neither.
 */
export async function findLatestCatalog(
  placement: PlacementCopy | null,
  stores: readonly StoppedStore[],
  warn: (text: string) => void,
): Promise<ClusterState | null> {
  let latest = placement;
  for (const { engine, source } of stores) {
    try {
      const catalog = await new StoredCatalog(engine).read();
      if (catalog === null) continue;
      const { generation, index } = catalog;
      if (latest !== null && (generation - getGeneration(latest.state) || index - latest.index) <= 0) continue;
      latest = { state: restoreCatalog(catalog), index };
    } catch (error) {
      warn(`${source.path}: its list of keyspaces cannot be read: ${errorMessage(error)}`);
    }
  }
  return latest?.state ?? null;
}

export function restoreCatalog({ rows }: CatalogUpdate): ClusterState {
  const state = new ClusterState();
  for (const { key, value = [] } of rows) restoreRow(state, Buffer.from(key), Buffer.from(value));
  return state;
}

/**
 * Lists the keyspaces to salvage: those that placement knows, and those of any other shard on the stores,
 * unless placement has dropped them. `shards` are ordered by progress, the most advanced first.
 */
export function listKeyspaces(
  placement: ClusterState | null,
  shards: readonly Shard[],
  warn: (text: string) => void,
): CatalogKeyspace[] {
  const known = [...(placement?.keyspaces.all() ?? [])].filter(({ phase }) => phase !== 'planning');
  for (const { name, isRestoring } of known)
    if (isRestoring === true) warn(`keyspace ${name} was being restored, so it may be incomplete`);
  const keyspaces = new Map(
    known.map((record) => [record.keyspaceId, fromRecord(must(placement, 'a catalog'), record)]),
  );
  for (const shard of shards) {
    const { keyspaceId, partitioning } = shard;
    if (keyspaces.has(keyspaceId) || placement?.wasDropped(keyspaceId) === true) continue;
    const names = new Set([...keyspaces.values()].map(({ name }) => name));
    let name = `keyspace-${keyspaceId}`;
    while (names.has(name)) name += '-salvaged';
    const policy = plainRules(toConfState(shard).voters.length);
    keyspaces.set(keyspaceId, { keyspaceId, name, partitioning, policy, isReady: true });
    warn(`the name and policy of keyspace ${keyspaceId} are unknown, so it is saved as ${name}`);
  }
  return [...keyspaces.values()].sort((a, b) => a.keyspaceId - b.keyspaceId);
}

function fromRecord(state: ClusterState, record: KeyspaceRecord): CatalogKeyspace {
  const { keyspaceId, name, partitioning, replicaCount, rules = plainRules(replicaCount), phase } = record;
  const parts = { ranges: [...listRanges(record)], overrides: listOverrides(state, record) };
  return { keyspaceId, name, partitioning, policy: rules, ...parts, isReady: phase === 'ready' };
}
