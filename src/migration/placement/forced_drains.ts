import { z } from 'zod';
import { clusterRecordPrefix, parseRecord, setRecord } from '../../../placement/state/cluster_records.js';
import type { StateTables } from '../../../placement/state/apply_rules.js';
import type { PlacementCommand } from '../../../placement/state/commands.js';
import type { StoreRecord } from '../../../placement/state/state_records.js';

/*
 * Below version 13, the record of a store could not say that its drain is forced, so a cluster record listed such
 * stores. An entry counts only while its store is being drained, also after the raise.
 */

const recordName = 'forced-drains';
const storeIdsSchema = z.array(z.int());

function readListedIds({ metadata }: StateTables): number[] {
  return parseRecord(metadata.get(clusterRecordPrefix + recordName), storeIdsSchema) ?? [];
}

export function withListedForce(state: StateTables, store: StoreRecord): StoreRecord {
  const isListed = store.state === 'draining' && readListedIds(state).includes(store.storeId);
  return isListed ? { ...store, isDrainForced: true } : store;
}

/** An entry must go first, so that no drain starts with the force of an earlier one. */
export function unlistDrains(state: StateTables, storeIds: readonly number[]): PlacementCommand | null {
  const listed = readListedIds(state);
  if (!storeIds.some((storeId) => listed.includes(storeId))) return null;
  const others = listed.filter((id) => !storeIds.includes(id) && state.stores.get(id)?.state === 'draining');
  return setRecord(recordName, others);
}
