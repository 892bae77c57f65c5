import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { Tombstone, Tombstones } from './tombstones.js';

export type ReplicaIds = Pick<ShardStateMachine, 'shardId' | 'replicaId'>;

export type PresentEntry =
  | {
      readonly kind: 'running';
      readonly replicaId: number;
      readonly machine: ShardStateMachine;
      leaderlessSinceMs: number | null;
    }
  /** A message from its group triggered its creation, and its record is being written. */
  | { readonly kind: 'arriving'; readonly replicaId: number }
  /** Reserved for a replica whose peer is about to be started. */
  | { readonly kind: 'reserved'; readonly replicaId: number; readonly keyspaceId: number }
  /** It has lost votes, log entries or applied data, or was contradicted. It must neither vote nor serve. */
  | { readonly kind: 'quarantined'; readonly replicaId: number; readonly machine: ShardStateMachine };

export type ReplicaEntry = PresentEntry | Tombstone;

/** The state of each shard on this store. */
export class ReplicaEntries {
  readonly present = new Map<number, PresentEntry>();
  readonly #tombstones: Tombstones;

  constructor(tombstones: Tombstones) {
    this.#tombstones = tombstones;
  }

  get(shardId: number): ReplicaEntry | undefined {
    return this.present.get(shardId) ?? this.#tombstones.get(shardId);
  }

  set(shardId: number, entry: PresentEntry): void {
    this.#tombstones.replace(shardId);
    this.present.set(shardId, entry);
  }
}

/** True when the replica is known only from the messages of its group. */
export function isUninitialized(entry: ReplicaEntry): boolean {
  return entry.kind === 'arriving' || (entry.kind === 'running' && entry.machine.phase === 'uninitialized');
}
