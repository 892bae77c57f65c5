import type { HeldReplica } from '../../src/gen/skerry/v1/placement.js';
import type { ClusterState } from '../state/cluster_state.js';

/**
 * The keyspaces that stores have replicas of, but that a recovery of the placement service does not know.
 * The old members created them on stores that missed the recovery. Placement keeps these replicas (INV-58).
 */
export class OrphanedReplicas {
  readonly #keyspacesByStore = new Map<number, Set<number>>();

  /** Called for a new session, in which the store lists all of its replicas again. */
  forgetStore(storeId: number): void {
    this.#keyspacesByStore.delete(storeId);
  }

  record(state: ClusterState, storeId: number, held: readonly HeldReplica[]): void {
    for (const { keyspaceId } of held) {
      if (!state.isLostKeyspace(keyspaceId)) continue;
      this.#keyspacesByStore.set(storeId, (this.#keyspacesByStore.get(storeId) ?? new Set()).add(keyspaceId));
    }
  }

  /** Returns the ids of the keyspaces and of the stores that have them, in ascending order. */
  list(state: ClusterState): { readonly keyspaceIds: number[]; readonly storeIds: number[] } {
    const stores = [...this.#keyspacesByStore].filter(([storeId]) => !state.wasRemoved(storeId));
    const sorted = (ids: readonly number[]): number[] => [...new Set(ids)].sort((a, b) => a - b);
    return {
      keyspaceIds: sorted(stores.flatMap(([, keyspaceIds]) => [...keyspaceIds])),
      storeIds: sorted(stores.map(([storeId]) => storeId)),
    };
  }
}
