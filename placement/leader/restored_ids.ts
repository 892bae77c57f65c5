import type { AncestryTracker } from '../../src/consensus/log/ancestry/ancestry_tracker.js';
import { uniqueIdsVersion } from '../../src/model/cluster_version.js';
import { recoveryCounterIncrements } from '../limits.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { PlacementCommand } from '../state/commands.js';

/**
 * Returns the command with which a new leader skips the ids that were allocated before an accepted restore,
 * or null if there was no restore. The stores and clients may still know these ids.
 */
export function planSkipAfterRestore(
  { clusterId, clusterVersion, metaRecord }: ClusterState,
  { acceptsRestore, lastRestoreAtMs }: Pick<AncestryTracker, 'acceptsRestore' | 'lastRestoreAtMs'>,
): PlacementCommand | null {
  if (clusterVersion.active >= uniqueIdsVersion) {
    return lastRestoreAtMs > (metaRecord.restoredAtMs ?? 0) ? { kind: 'skipIds', restoredAtMs: lastRestoreAtMs } : null;
  }
  // Earlier versions can skip only the counter of shards, replicas and sessions.
  return acceptsRestore && clusterId !== 0 ? { kind: 'allocateIds', count: recoveryCounterIncrements.sessions } : null;
}
