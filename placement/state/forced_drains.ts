import { z } from 'zod';
import { clusterRecordPrefix, parseRecord, setRecord } from './cluster_records.js';
import type { ClusterState } from './cluster_state.js';
import type { PlacementCommand } from './commands.js';
import type { StoreRecord } from './state_records.js';

/*
 * Below forcedDrainVersion, members of earlier releases would drop `isDrainForced` from the record of a store, so a
 * cluster record lists the stores instead. An entry counts only while its store is being drained, also after the raise.
 */

const recordName = 'forced-drains';
const storeIdsSchema = z.array(z.int());

function readListedIds({ metadata }: ClusterState): number[] {
  return parseRecord(metadata.get(clusterRecordPrefix + recordName), storeIdsSchema) ?? [];
}

/** Returns the record as the planner must see it, wherever the force of its drain is stored. */
export function withListedForce(state: ClusterState, store: StoreRecord): StoreRecord {
  const isListed = store.state === 'draining' && readListedIds(state).includes(store.storeId);
  return isListed ? { ...store, isDrainForced: true } : store;
}

/** Returns the command that adds the stores to the list or removes them, or null if that would change nothing. */
export function listForcedDrains(
  state: ClusterState,
  storeIds: readonly number[],
  { isListed }: { readonly isListed: boolean },
): PlacementCommand | null {
  const listed = readListedIds(state);
  if (storeIds.every((storeId) => listed.includes(storeId) === isListed)) return null;
  const others = listed.filter((id) => !storeIds.includes(id) && state.stores.get(id)?.state === 'draining');
  return setRecord(recordName, isListed ? [...others, ...storeIds] : others);
}
