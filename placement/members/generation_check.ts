import { placementRecoveryVersion } from '../../src/base/cluster_version.js';
import { PlacementRecoveryService } from '../../src/gen/skerry/v1/placement_recovery.js';
import type { Dial } from '../../src/rpc/channel.js';
import { generationCheckMs, generationCheckStoresMax } from '../limits.js';
import type { ClusterState } from '../state/cluster_state.js';
import { callOnce } from './member_connections.js';

/**
 * Asks some stores whether a recovery has replaced this member's group. A member does this before it serves,
 * because a majority of old members would otherwise elect a leader and serve clients until the new leader's
 * next notice. Stores that do not respond are ignored, since placement may start before them.
 */
export async function storesReportNewerGeneration(dial: Dial, state: ClusterState): Promise<boolean> {
  if (state.clusterVersion.required < placementRecoveryVersion) return false;
  const replies = await Promise.all(
    state.stores
      .addresses()
      .slice(-generationCheckStoresMax)
      .map((address) =>
        callOnce(dial(address), PlacementRecoveryService.describeStore, { withCatalog: false }, generationCheckMs),
      ),
  );
  return replies.some(
    (reply) => reply?.store?.clusterId === state.clusterId && (reply.memberList?.generation ?? 0) > state.generation,
  );
}
