import { plural } from '../../src/base/plural.js';
import type { HealthWarning } from '../../src/gen/skerry/v1/admin.js';
import type { ClusterState } from '../state/cluster_state.js';
import { findSharedMachine } from '../view/failure_domains.js';

/** The number of machines that get a warning. The others are only counted. */
const listedMachinesMax = 5;

/**
 * Warns of machines whose loss would take the quorum of a replicated shard. It is not a health issue, because
 * a cluster for development runs on one machine on purpose. Shared `host` labels are reported elsewhere.
 * `dependents` has the number of such shards by machine.
 */
export function findMachineWarnings(state: ClusterState, dependents: ReadonlyMap<string, number>): HealthWarning[] {
  const machines = new Map<string, number[]>();
  for (const store of state.stores.all()) {
    const name = findSharedMachine(store);
    if (name === null) continue;
    machines.set(name, [...(machines.get(name) ?? []), store.storeId]);
  }
  const warnings = [...machines].flatMap(([name, storeIds]) => {
    const shards = dependents.get(name) ?? 0;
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
