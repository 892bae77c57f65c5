import type { AncestryTracker } from '../../src/consensus/log/ancestry/ancestry_tracker.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { PlacementCommand } from '../state/commands.js';

/**
 * Returns the command with which a new leader skips the ids that were allocated before an accepted restore,
 * or null if there was no restore. The stores and clients may still know these ids.
 */
export function planSkipAfterRestore(
  { metaRecord }: ClusterState,
  { lastRestoreAtMs }: Pick<AncestryTracker, 'lastRestoreAtMs'>,
): PlacementCommand | null {
  return lastRestoreAtMs > (metaRecord.restoredAtMs ?? 0) ? { kind: 'skipIds', restoredAtMs: lastRestoreAtMs } : null;
}
