import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { distinctValues, hostLabel, largestShare, machineName } from '../planning/isolation.js';
import { type PlacementRules, spreadDefault } from '../planning/rules/placement_rules.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { ShardRecord, StoreRecord } from '../state/state_records.js';
import { compileSlots, mayHold } from '../planning/rules/slots.js';

/** With fewer zones, one of them always holds at least half of the voters. */
export const zonesMin = 3;

/** Returns the label over which the stores allow a safe spread, or null. It replaces one that no store has. */
export function findSpreadLabel(state: ClusterState, rules: PlacementRules): string | null {
  const { spread } = rules;
  const slots = compileSlots(rules);
  const stores = [...state.stores.all()].filter((store) => store.state === 'up' && mayHold(slots, 'voter', store));
  const label = stores.some(({ labels }) => labels.some(({ key }) => key === spread)) ? spread : spreadDefault;
  return distinctValues(stores, label) >= zonesMin ? label : null;
}

/** Whether the loss of all stores with one value of the label would leave the voters without a majority. */
export function dependsOnOneZone(voters: readonly StoreRecord[], label: string): boolean {
  return voters.length >= zonesMin && 2 * largestShare(voters, label) >= voters.length;
}

/** Returns the store's machine if replicas may share it, or null. A `host` is never shared. */
export function findSharedMachine(store: StoreRecord): string | null {
  const name = machineName(store);
  return store.state === 'tombstone' || name === hostLabel(store) ? null : name;
}

const noMachines: readonly string[] = [];

/** Returns the machines that have several voters of the shard, and without which it has no majority. */
export function findDependentMachines(
  { replicas }: ShardRecord,
  machineOf: (storeId: number) => string | null,
): readonly string[] {
  const machines = replicas.filter(({ role }) => role === ReplicaRole.VOTER).map(({ storeId }) => machineOf(storeId));
  let found = noMachines;
  for (const machine of machines) {
    if (machine === null || found.includes(machine)) continue;
    const here = machines.filter((other) => other === machine).length;
    if (here > 1 && 2 * here >= machines.length) found = [...found, machine];
  }
  return found;
}
