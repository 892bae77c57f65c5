import { Shard } from '../../src/gen/skerry/v1/meta.js';
import { droppedKeyspacesMax, staleQueriesMax, staleReplicaMs } from '../limits.js';
import { getEpoch } from '../shard/descriptor.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { StoreParts } from '../store_parts.js';
import type { Replicas } from './replicas.js';

interface StaleReplicasOptions extends Pick<StoreParts, 'clusterId' | 'members' | 'connector' | 'logger'> {
  readonly replicas: Replicas;
  readonly fatal: (error: unknown) => void;
}

/**
 * Garbage-collects stale replicas.
 *
 * A replica can be removed from its group without learning of it, and is then leaderless. The store queries
 * placement after a period without a leader, or immediately if a peer reports the removal. It destroys the
 * replica in three cases:
 *
 * - the replica is not a member at a later epoch than its own;
 * - its shard was merged into another one;
 * - its keyspace was dropped.
 *
 * If placement does not respond or does not know the shard, the replica is kept.
 *
 * Replicas of a dropped keyspace are destroyed on placement's command. The store keeps checking for them,
 * because some cannot be destroyed immediately and others appear late:
 *
 * - a replica that is installing a snapshot;
 * - the new half of a split;
 * - a replica created for a leader that has not learned of the drop.
 *
 * The list of dropped keyspaces does not survive a restart. Placement repeats the command when such a replica
 * is reported.
 */
export class StaleReplicas {
  readonly #options: StaleReplicasOptions;
  /** Shards with a query to placement in flight. */
  readonly #querying = new Set<number>();
  /** The ids of the shards of each dropped keyspace. */
  readonly #dropped = new Map<number, ReadonlySet<number>>();
  #destroying: Promise<void> = Promise.resolve();

  constructor(options: StaleReplicasOptions) {
    this.#options = options;
  }

  /** Queries placement about leaderless replicas. Called periodically. */
  check(): void {
    for (const { shardId, replicaId } of this.#options.replicas.leaderless(staleReplicaMs))
      this.queryPlacement(shardId, replicaId);
  }

  /** Destroys any remaining replicas of dropped keyspaces. Called periodically. */
  checkDroppedKeyspaces(): void {
    if (this.#dropped.size > 0) this.#destroyDropped().catch(this.#options.fatal);
  }

  /** Asks placement whether a replica is still a member. With too many queries in flight, it does nothing. */
  queryPlacement(shardId: number, replicaId: number): void {
    if (this.#querying.has(shardId) || this.#querying.size >= staleQueriesMax) return;
    this.#querying.add(shardId);
    this.#check(shardId, replicaId)
      .catch(this.#options.fatal)
      .finally(() => this.#querying.delete(shardId));
  }

  dropKeyspace(keyspaceId: number, shardIds: readonly number[]): Promise<void> {
    this.#dropped.set(keyspaceId, new Set([...(this.#dropped.get(keyspaceId) ?? []), ...shardIds]));
    const [oldest] = this.#dropped.keys();
    if (this.#dropped.size > droppedKeyspacesMax && oldest !== undefined) this.#dropped.delete(oldest);
    return this.#destroyDropped();
  }

  async #check(shardId: number, replicaId: number): Promise<void> {
    const { clusterId, replicas, members, connector, logger } = this.#options;
    let shard;
    let wasDropped;
    try {
      const { keyspaceId, startKey } = replicas.findLocalMachine(shardId, replicaId)?.shard ?? Shard.create();
      const request = { clusterId, shardId, keyspaceId, startKey };
      const { route, error } = await members.findShard(connector, request);
      shard = route?.shard;
      wasDropped = error?.detail?.$case === 'keyspaceNotFound';
    } catch (error) {
      logger.debug({ shardId, err: error }, 'cannot query placement about a leaderless shard');
      return;
    }
    const own = replicas.findLocalMachine(shardId, replicaId)?.shard;
    if (own === undefined) return;
    if (wasDropped || (shard !== undefined && this.#isObsolete(own, replicaId, shard))) {
      await replicas.destroy(shardId, replicaId);
    }
  }

  /** Whether a replica is obsolete, given the shard that placement has on record for its keys. */
  #isObsolete(own: Shard, replicaId: number, known: Shard): boolean {
    const isMemberOf = ({ replicas }: Shard): boolean => replicas.some((r) => r.replicaId === replicaId);
    if (isMemberOf(known)) return false;
    if (known.shardId !== own.shardId) return this.#wasMerged(own, known);
    // Placement learns of a configuration only when it is durable on a majority of its voters, so this
    // replica's vote is no longer needed.
    const knowsItIsRemoved = own.replicas.length > 0 && !isMemberOf(own);
    const { confVer } = getEpoch(known);
    return confVer > getEpoch(own).confVer || (confVer === getEpoch(own).confVer && knowsItIsRemoved);
  }

  /**
   * True if the shard was merged into another one, that is, another shard has its keys at a later version and
   * placement does not know its id. The replica must stay while a local target may still absorb it.
   */
  #wasMerged(own: Shard, holder: Shard): boolean {
    const { replicas } = this.#options;
    if (getEpoch(holder).version <= getEpoch(own).version || replicas.merges.awaitsTarget(own.shardId)) return false;
    const localMachine = replicas.machine(holder.shardId);
    return localMachine === undefined || getEpoch(localMachine.shard).version >= getEpoch(holder).version;
  }

  /** Runs after the previous call has finished, so that no replica is destroyed twice. */
  #destroyDropped(): Promise<void> {
    this.#destroying = this.#destroying.then(async () => {
      const { replicas, logger } = this.#options;
      const dropped = [...replicas.machines(), ...replicas.quarantined()].filter((machine) =>
        this.#wasDropped(machine),
      );
      if (dropped.length === 0) return;
      logger.info({ replicas: dropped.length }, 'destroying replicas of a keyspace that was dropped');
      await replicas.end(dropped);
    });
    return this.#destroying;
  }

  #wasDropped({ phase, shard }: ShardStateMachine): boolean {
    if (phase === 'removed' || phase === 'installing') return false;
    if (phase !== 'uninitialized') return this.#dropped.has(shard.keyspaceId);
    return [...this.#dropped.values()].some((shardIds) => shardIds.has(shard.shardId));
  }
}
