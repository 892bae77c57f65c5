import { BoundedMap } from '../../src/base/bounded_map.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import type { HeldReplica, ReplicaQueries, ReplicaVerdicts } from '../../src/gen/skerry/v1/placement.js';
import { mayAbsorb } from '../../src/model/shard_lifecycle.js';
import { queriedReplicasMax, staleQueriesMax, staleReplicaMs } from '../limits.js';
import { getEpoch } from '../shard/descriptor.js';
import type { ReplicaProof } from '../shard/replica_proof.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import { type RangeSide, sides } from './held_ranges.js';
import type { Replicas } from './replicas.js';
import { lookUpRecord, type RecordSource } from './shard_records.js';

interface StaleReplicasOptions extends RecordSource {
  readonly replicas: Replicas;
  readonly fatal: (error: unknown) => void;
}

/**
 * Garbage-collects stale replicas.
 *
 * A replica can be removed from its group without learning of it, and is then leaderless. The store queries
 * placement after a period without a leader, or immediately if a peer reports the removal or the replica
 * blocks a snapshot. It destroys the replica in three cases:
 *
 * - the replica is not a member at a later epoch than its own;
 * - its shard was merged into another one, and no local neighbour is behind. Such a neighbour may still
 *   absorb the replica, from its log or with a snapshot (rule 3 of shard_lifecycle.ts);
 * - its keyspace was dropped.
 *
 * If placement does not respond or has no confirmed record of the shard, the replica is kept. A replica without
 * its first snapshot has no keys by which to find out what became of its shard, and no epoch by which to tell that a
 * record is older than itself. The store therefore asks the placement leader for a verdict, which requires a current
 * record (placement/leader/replica_judge.ts). The store also shows that leader a shard that it has no record of,
 * because the shard's first election may need a replica that waits for a confirmation (tombstones.ts).
 *
 * Replicas of a dropped keyspace are destroyed on placement's command. The store keeps checking for them,
 * because some cannot be destroyed immediately and others appear late:
 *
 * - a replica that is installing a snapshot;
 * - the new half of a split;
 * - a replica created for a leader that has not learned of the drop.
 *
 * The list of dropped keyspaces does not survive a restart, so the store confirms a drop only when none of its
 * replicas has keys of that keyspace, and accepts no snapshot of it afterwards. Placement repeats the command while
 * the drop waits for confirmations, and later whenever such a replica is reported.
 */
export class StaleReplicas {
  readonly #options: StaleReplicasOptions;
  /** Shards with a query to placement in flight. */
  readonly #querying = new Set<number>();
  /** The ids of the leaderless replicas by shard, in the order of their next queries. */
  readonly #due = new Map<number, number>();
  /** Replicas whose shards are known to be merged away. It only saves queries. */
  readonly #knownMerged = new WeakSet<ShardStateMachine>();
  /** The shards for which the latest queries found no record. Each check adds them again. */
  readonly #unreported = new BoundedMap<number, Shard>(queriedReplicasMax);
  #destroying: Promise<void> = Promise.resolve();

  constructor(options: StaleReplicasOptions) {
    this.#options = options;
  }

  /** Queries placement about leaderless replicas in turn, so that those that stay starve no others. */
  check(): void {
    const leaderless = new Map<number, number>();
    for (const { shardId, replicaId } of this.#options.replicas.leaderless(staleReplicaMs))
      leaderless.set(shardId, replicaId);
    for (const shardId of this.#due.keys()) if (!leaderless.has(shardId)) this.#due.delete(shardId);
    for (const [shardId, replicaId] of leaderless) this.#due.set(shardId, replicaId);
    this.#queryDue(staleQueriesMax);
  }

  #queryDue(count: number): void {
    let left = Math.min(count, staleQueriesMax - this.#querying.size);
    for (const [shardId, replicaId] of this.#due) {
      if (left-- <= 0) return;
      this.#due.delete(shardId);
      this.queryPlacement(shardId, replicaId);
    }
  }

  /** Destroys any remaining replicas of dropped keyspaces. Called periodically. */
  checkDroppedKeyspaces(): void {
    if (this.#options.replicas.droppedKeyspaces.size > 0) this.#destroyDropped().catch(this.#options.fatal);
  }

  /** Asks placement whether a replica is still a member. With too many queries in flight, it does nothing. */
  queryPlacement(shardId: number, replicaId: number): void {
    if (this.#querying.has(shardId) || this.#querying.size >= staleQueriesMax) return;
    this.#querying.add(shardId);
    this.#check(shardId, replicaId)
      .finally(() => this.#querying.delete(shardId))
      // A store that has been down for long has many stale replicas, so a find speeds up the search.
      .then((isStale) => this.#queryDue(isStale ? 1 : 0))
      .catch(this.#options.fatal);
  }

  /** Returns the replicas about which the store needs a verdict. */
  takeQueries(): ReplicaQueries {
    const { replicas } = this.#options;
    const empty = [...replicas.leaderless(staleReplicaMs)].filter((one) => this.#findEmpty(one) !== undefined);
    const queries = empty.slice(0, queriedReplicasMax).map((one) => ({ ...one, epoch: undefined, keyspaceId: 0 }));
    const unreported = [...this.#unreported.values()];
    this.#unreported.clear();
    return { replicas: [...queries, ...replicas.tombstones.takeQueries()], unreported };
  }

  async applyVerdicts(verdicts: ReplicaVerdicts): Promise<void> {
    const { replicas, logger } = this.#options;
    await replicas.tombstones.applyVerdicts(verdicts);
    // Placement may have received a query twice.
    const empty = [...new Set(verdicts.removed.flatMap((one) => this.#findEmpty(one) ?? []))];
    if (empty.length === 0) return;
    logger.info({ replicas: empty.length }, 'destroying empty replicas that are no longer members');
    await replicas.destroy(empty, { kind: 'unlisted' });
  }

  #findEmpty({ shardId, replicaId }: Pick<HeldReplica, 'shardId' | 'replicaId'>): ShardStateMachine | undefined {
    const { replicas } = this.#options;
    const machine = replicas.findLocalMachine(shardId, replicaId);
    // A leader may have appeared since the query.
    return machine?.phase === 'uninitialized' && replicas.isLeaderless(shardId, staleReplicaMs) ? machine : undefined;
  }

  /** Returns whether the keyspace is permanently gone from this store. It is out of service in either case. */
  async dropKeyspace(keyspaceId: number, shardIds: readonly number[]): Promise<boolean> {
    const { replicas } = this.#options;
    const { droppedKeyspaces } = replicas;
    droppedKeyspaces.set(keyspaceId, new Set([...(droppedKeyspaces.get(keyspaceId) ?? []), ...shardIds]));
    await this.#destroyDropped();
    return !replicas.holdsKeyspace(keyspaceId);
  }

  /** Returns true if the replica has just been found to be stale. */
  async #check(shardId: number, replicaId: number): Promise<boolean> {
    const { replicas } = this.#options;
    const machine = replicas.findLocalMachine(shardId, replicaId);
    // Only a verdict destroys an empty replica.
    if (machine === undefined || machine.shard.replicas.length === 0) return false;
    const own = machine.shard;
    const { shard, wasDropped } = await lookUpRecord(this.#options, own);
    if (wasDropped) return replicas.destroy([machine], { kind: 'dropped' });
    const proof = findProof(machine.shard, replicaId, shard);
    if (proof === null) {
      if (shard?.shardId !== shardId) this.#unreported.set(shardId, own);
      return false;
    }
    if (proof.kind === 'mergedAway' && machine.phase !== 'displaced') {
      this.#knownMerged.add(machine);
      for (const side of sides) if (await this.#hasLaggingNeighbour(machine, side)) return false;
      // A displaced replica may continue from a snapshot of any age, and so with any range.
      if (replicas.displacements.hasAnyOf(own.keyspaceId)) return false;
    }
    // A recovery may have restarted the replica during the queries.
    return replicas.findLocalMachine(shardId, replicaId) === machine && replicas.destroy([machine], proof);
  }

  /** Whether the nearest adjoining replica that is not merged away itself may have merges left to apply. */
  async #hasLaggingNeighbour(merged: ShardStateMachine, side: RangeSide): Promise<boolean> {
    const { replicas } = this.#options;
    for (;;) {
      // Neighbours can absorb each other during a query, so each search starts at the merged replica.
      let neighbour = replicas.findNeighbour(merged.shard, side);
      while (neighbour !== undefined && this.#knownMerged.has(neighbour))
        neighbour = replicas.findNeighbour(neighbour.shard, side);
      if (neighbour === undefined) return false;
      const { shard: own, replicaId } = neighbour;
      const atKey = await lookUpRecord(this.#options, { ...own, shardId: 0 });
      if (!mayAbsorb(own, atKey.shard)) return false;
      const { shard } = await lookUpRecord(this.#options, own);
      const proof = findProof(own, replicaId, shard);
      if (proof === null) return true;
      // The neighbour was removed from its group, which therefore needs nothing from this store.
      if (proof.kind === 'removed') return !(await replicas.destroy([neighbour], proof));
      this.#knownMerged.add(neighbour);
    }
  }

  /** Resolves when the tombstones of this and all earlier calls are durable. Removing the logs takes longer. */
  #destroyDropped(): Promise<void> {
    this.#destroying = this.#destroying.then(async () => {
      const { replicas, logger, fatal } = this.#options;
      const dropped = [...replicas.machines(), ...replicas.quarantined()].filter((machine) =>
        this.#wasDropped(machine),
      );
      if (dropped.length === 0) return;
      logger.info({ replicas: dropped.length }, 'destroying replicas of a keyspace that was dropped');
      await new Promise<void>((resolve) => {
        replicas.destroy(dropped, { kind: 'dropped' }, resolve).then(() => resolve(), fatal);
      });
    });
    return this.#destroying;
  }

  #wasDropped({ phase, shard }: ShardStateMachine): boolean {
    if (phase === 'removed' || phase === 'installing') return false;
    const { droppedKeyspaces } = this.#options.replicas;
    if (phase !== 'uninitialized') return droppedKeyspaces.has(shard.keyspaceId);
    return [...droppedKeyspaces.values()].some((shardIds) => shardIds.has(shard.shardId));
  }
}

/** Returns the proof that a replica is obsolete, given the shard that placement has on record for its keys. */
function findProof(own: Shard, replicaId: number, known: Shard | undefined): ReplicaProof | null {
  const isMemberOf = ({ replicas }: Shard): boolean => replicas.some((r) => r.replicaId === replicaId);
  if (known === undefined || isMemberOf(known)) return null;
  const epoch = getEpoch(known);
  if (known.shardId !== own.shardId) {
    // The shard was merged if placement does not know its id, and another has its keys at a later version.
    const { version } = epoch;
    return version > getEpoch(own).version ? { kind: 'mergedAway', intoShardId: known.shardId, version } : null;
  }
  // Placement learns of a configuration only when it is durable on a majority of its voters, so this
  // replica's vote is no longer needed.
  const ahead = epoch.confVer - getEpoch(own).confVer;
  return ahead > 0 || (ahead === 0 && !isMemberOf(own)) ? { kind: 'removed', epoch } : null;
}
