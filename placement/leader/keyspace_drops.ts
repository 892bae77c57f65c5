import { appendTo, getOrInsert } from '../../src/base/maps.js';
import type { DropKeyspace } from '../../src/gen/skerry/v1/placement.js';
import type { Proposer } from '../group/proposer.js';
import { dropResumeMs, shardsPerDropMax } from '../limits.js';
import type { OperatorTable } from '../operators/operator_table.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { PlacementCommand } from '../state/commands.js';
import type { StateChanges } from '../state/state_changes.js';

/**
 * Removes a keyspace from the state. Every member applies a command without a pause, so a large keyspace
 * takes several. The first one hides it, and a new leader finishes what an earlier one began.
 */
export async function removeKeyspace(
  member: { readonly state: ClusterState; readonly proposer: Proposer },
  command: { readonly kind: 'dropKeyspace' | 'abandonKeyspace'; readonly keyspaceId: number },
  proposeFirst = (first: PlacementCommand): Promise<number> => member.proposer.propose(first),
): Promise<void> {
  const { state, proposer } = member;
  const { keyspaceId } = command;
  if (state.shards.countShards(keyspaceId) <= shardsPerDropMax) {
    await proposeFirst(command);
    return;
  }
  const shrink = { kind: 'shrinkKeyspace', keyspaceId, count: shardsPerDropMax } as const;
  let left = await proposeFirst(shrink);
  while (left > 0) left = await proposer.propose(shrink);
}

/**
 * Tells the stores of a dropped keyspace. A replica that waits for its first snapshot does not know its
 * keyspace, so each store also gets the ids of the shards of which it may have a replica.
 */
export class KeyspaceDrops {
  /** The removed shards of the keyspaces that are being dropped, by keyspace and store. */
  readonly #removed = new Map<number, Map<number, number[]>>();
  /** When the current pause of each drop was first seen. */
  readonly #pausedSinceMs = new Map<number, number>();
  readonly #operators: OperatorTable;
  readonly #send: (storeId: number, drop: DropKeyspace) => void;

  constructor(operators: OperatorTable, send: (storeId: number, drop: DropKeyspace) => void) {
    this.#operators = operators;
    this.#send = send;
  }

  stateChanged(state: ClusterState, changes: StateChanges): void {
    if (changes.droppedShards.length > 0) this.#collect(state, changes);
    for (const keyspaceId of changes.keyspaces) {
      if (state.keyspaces.get(keyspaceId) !== undefined) continue;
      const removed = this.#removed.get(keyspaceId);
      this.#removed.delete(keyspaceId);
      this.#pausedSinceMs.delete(keyspaceId);
      for (const { storeId } of state.stores.all())
        this.#send(storeId, { keyspaceId, shardIds: removed?.get(storeId) ?? [] });
    }
  }

  /** Returns the keyspaces whose drop needs another step, because the request that began it has failed. */
  takeStalled(state: ClusterState, nowMs: number): number[] {
    const stalled: number[] = [];
    for (const keyspaceId of this.#removed.keys()) {
      if (state.keyspaces.get(keyspaceId)?.isDropped !== true) continue;
      const sinceMs = this.#pausedSinceMs.get(keyspaceId);
      if (sinceMs !== undefined && nowMs - sinceMs < dropResumeMs) continue;
      if (sinceMs !== undefined) stalled.push(keyspaceId);
      this.#pausedSinceMs.set(keyspaceId, nowMs);
    }
    return stalled;
  }

  #collect(state: ClusterState, { droppedShards }: StateChanges): void {
    // The descriptor may lack a replica that an operator has just added or removed.
    const operators = [...this.#operators.history(), ...this.#operators.running()];
    const moved = new Set(operators.map(({ plan }) => plan.shardId));
    for (const { shardId, keyspaceId, replicas } of droppedShards) {
      const byStore = getOrInsert(this.#removed, keyspaceId, () => new Map<number, number[]>());
      this.#pausedSinceMs.delete(keyspaceId);
      for (const { storeId } of moved.has(shardId) ? state.stores.all() : replicas) appendTo(byStore, storeId, shardId);
    }
  }
}
