import { plural } from '../../src/base/plural.js';
import type { HealthWarning } from '../../src/net/gen/skerry/v1/admin.js';
import { ReplicaRole } from '../../src/net/gen/skerry/v1/meta.js';
import { hostLabel, machineName } from '../planning/isolation.js';
import type { ClusterState } from '../state/cluster_state.js';

/** The number of machines that get a warning. The others are only counted. */
const listedMachinesMax = 5;

/**
 * Warns of machines whose loss would take the quorum of a replicated shard. It is not a health issue, because
 * a cluster for development runs on one machine on purpose. Shared `host` labels are reported elsewhere.
 */
export function findMachineWarnings(state: ClusterState): HealthWarning[] {
  const machines = new Map<string, number[]>();
  for (const store of state.stores.all()) {
    const name = machineName(store);
    if (store.state === 'tombstone' || name === hostLabel(store)) continue;
    machines.set(name, [...(machines.get(name) ?? []), store.storeId]);
  }
  const warnings = [...machines.values()].flatMap((storeIds) => {
    const shards = storeIds.length === 1 ? 0 : countDependentShards(state, storeIds);
    if (shards === 0) return [];
    const cause = `stores ${storeIds.join(', ')} run on one machine`;
    const risk = `${cause}, and ${plural(shards, 'shard')} would lose the quorum with it`;
    return [{ problem: `${risk}: add stores on other machines`, command: 'skerry store list' }];
  });
  if (warnings.length <= listedMachinesMax) return warnings;
  const more = plural(warnings.length - listedMachinesMax, 'more machine holds', 'more machines hold');
  const problem = `${more} the quorum of a shard`;
  return [...warnings.slice(0, listedMachinesMax), { problem, command: 'skerry store list' }];
}

/** Counts the shards that have several voters on these stores, and no majority elsewhere. */
function countDependentShards({ shards }: ClusterState, storeIds: readonly number[]): number {
  let count = 0;
  for (const shardId of new Set(storeIds.flatMap((storeId) => [...shards.idsOn(storeId)]))) {
    const voters = shards.get(shardId)?.replicas.filter(({ role }) => role === ReplicaRole.VOTER) ?? [];
    const here = voters.filter(({ storeId }) => storeIds.includes(storeId)).length;
    if (here > 1 && 2 * here >= voters.length) count++;
  }
  return count;
}
