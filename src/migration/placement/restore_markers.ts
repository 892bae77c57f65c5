import type { CommandRules, StateEditor, StateTables } from '../../../placement/state/apply_rules.js';
import { findRestoredName } from '../../../placement/state/restore_phase.js';
import { marksIncompleteRestore, parseFields, restoreMarkerPrefix } from '../../model/backup_report.js';

/** Below version 13, the marker of a restore alone hid its keyspace, and was an ordinary entry to all commands. */
export const withoutRestorePhase: Partial<CommandRules> = {
  followMarker: () => false,
  admitCreation: () => false,
  keyspaceRemoved: () => undefined,
};

/** Gives the phase to the keyspaces and names that markers have hidden. */
export function adoptMarkers({ state: { metadata, keyspaces, restores }, changes }: StateEditor): void {
  for (const { key, value } of metadata.list(restoreMarkerPrefix, '')) {
    const name = findRestoredName(key);
    if (name === null || !marksIncompleteRestore(value, 0)) continue;
    const keyspace = keyspaces.named(name);
    if (keyspace === undefined) restores.reserve(name);
    else if (marksIncompleteRestore(value, keyspace.keyspaceId)) {
      keyspaces.put({ ...keyspace, isRestoring: true });
      changes().keyspaces.add(keyspace.keyspaceId);
    }
  }
}

/** The tools up to 0.6.0 did not flag their request. They sent it when their marker had an owner and no keyspace. */
export function admitUnflaggedRestore(state: StateTables, name: string, isRestore: boolean): boolean {
  const marker = state.keyspaces.reservation(name) && state.metadata.get(restoreMarkerPrefix + name);
  const { owner, keyspaceId, flagsCreation } = marker === undefined ? {} : parseFields(marker.value);
  const isExpected = flagsCreation !== true && keyspaceId === 0 && typeof owner === 'number' && owner >= 0;
  return state.restores.admitCreation(name, isRestore || isExpected);
}
