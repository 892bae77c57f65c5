import { plainRules } from '../../placement/planning/rules/placement_rules.js';
import type { ClusterState } from '../../placement/state/cluster_state.js';
import type { KeyspaceRecord } from '../../placement/state/state_records.js';
import { confStateOf } from '../../store/shard/descriptor.js';
import type { PlacementPolicy } from '../gen/skerry/v1/admin.js';
import type { Partitioning, Shard } from '../gen/skerry/v1/meta.js';

export interface CatalogKeyspace {
  readonly keyspaceId: number;
  readonly name: string;
  readonly partitioning: Partitioning;
  readonly policy: PlacementPolicy;
  /** False if it was still being created, so that a range without replicas has never had entries. */
  readonly isReady: boolean;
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
  const keyspaces = new Map(known.map((record) => [record.keyspaceId, fromRecord(record)]));
  for (const shard of shards) {
    const { keyspaceId, partitioning } = shard;
    if (keyspaces.has(keyspaceId) || placement?.wasDropped(keyspaceId) === true) continue;
    const names = new Set([...keyspaces.values()].map(({ name }) => name));
    let name = `keyspace-${keyspaceId}`;
    while (names.has(name)) name += '-salvaged';
    const policy = plainRules(confStateOf(shard).voters.length);
    keyspaces.set(keyspaceId, { keyspaceId, name, partitioning, policy, isReady: true });
    warn(`the name and policy of keyspace ${keyspaceId} are unknown, so it is saved as ${name}`);
  }
  return [...keyspaces.values()].sort((a, b) => a.keyspaceId - b.keyspaceId);
}

function fromRecord({ keyspaceId, name, partitioning, replicaCount, rules, phase }: KeyspaceRecord): CatalogKeyspace {
  return { keyspaceId, name, partitioning, policy: rules ?? plainRules(replicaCount), isReady: phase === 'ready' };
}
