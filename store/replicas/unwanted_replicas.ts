import { Shard } from '../../src/gen/skerry/v1/meta.js';
import { droppedKeyspacesMax, staleQuestionsMax, staleReplicaMs } from '../limits.js';
import { epochOf } from '../shard/descriptor.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { StoreParts } from '../store_parts.js';
import type { Replicas } from './replicas.js';

interface UnwantedReplicasOptions extends Pick<StoreParts, 'clusterId' | 'members' | 'connector' | 'logger'> {
  readonly replicas: Replicas;
  readonly fatal: (error: unknown) => void;
}

/**
 * Ends replicas that are not wanted any more.
 *
 * Some were removed from their group and did not hear of it. Nobody leads them. After a while without a
 * leader, or at once when a peer says so, the store asks placement. It destroys the replica in three cases:
 *
 * - it is not a member any more, at a later epoch than its own;
 * - its shard was merged into another one;
 * - its keyspace was dropped.
 *
 * No answer, or an unknown shard, changes nothing.
 *
 * Replicas of a dropped keyspace end when placement says so. They are looked for again and again, because
 * some cannot end at once and some come late:
 *
 * - a replica that is installing a snapshot;
 * - the new half of a split;
 * - a replica that is wanted by a leader which has not heard of the drop.
 *
 * After a restart the store does not know the dropped keyspaces any more. Placement names them again when it
 * hears of such a replica.
 */
export class UnwantedReplicas {
  private readonly options: UnwantedReplicasOptions;
  /** Shards about which placement is being asked. */
  private readonly asking = new Set<number>();
  /** The ids of the shards of each dropped keyspace. */
  private readonly dropped = new Map<number, ReadonlySet<number>>();
  private ending: Promise<void> = Promise.resolve();

  constructor(options: UnwantedReplicasOptions) {
    this.options = options;
  }

  /** Called again and again. */
  look(): void {
    for (const { shardId, replicaId } of this.options.replicas.leaderless(staleReplicaMs)) this.ask(shardId, replicaId);
  }

  /** Called again and again, too. */
  checkDroppedKeyspaces(): void {
    if (this.dropped.size > 0) this.endDropped().catch(this.options.fatal);
  }

  /** Asks whether a replica is still a member. With too many open questions it waits for the next look. */
  ask(shardId: number, replicaId: number): void {
    if (this.asking.has(shardId) || this.asking.size >= staleQuestionsMax) return;
    this.asking.add(shardId);
    this.check(shardId, replicaId)
      .catch(this.options.fatal)
      .finally(() => this.asking.delete(shardId));
  }

  dropKeyspace(keyspaceId: number, shardIds: readonly number[]): Promise<void> {
    this.dropped.set(keyspaceId, new Set([...(this.dropped.get(keyspaceId) ?? []), ...shardIds]));
    const [oldest] = this.dropped.keys();
    if (this.dropped.size > droppedKeyspacesMax && oldest !== undefined) this.dropped.delete(oldest);
    return this.endDropped();
  }

  private async check(shardId: number, replicaId: number): Promise<void> {
    const { clusterId, replicas, members, connector, logger } = this.options;
    let shard;
    let wasDropped;
    try {
      const { keyspaceId, startKey } = replicas.machineHeld(shardId, replicaId)?.shard ?? Shard.create();
      const request = { clusterId, shardId, keyspaceId, startKey };
      const { route, error } = await members.findShard(connector, request);
      shard = route?.shard;
      wasDropped = error?.detail?.$case === 'keyspaceNotFound';
    } catch (error) {
      logger.debug({ shardId, err: error }, 'cannot query placement about a leaderless shard');
      return;
    }
    const own = replicas.machineHeld(shardId, replicaId)?.shard;
    if (own === undefined) return;
    if (wasDropped || (shard !== undefined && this.isGone(own, replicaId, shard))) {
      await replicas.destroy(shardId, replicaId);
    }
  }

  /** Whether a replica has no place any more in the shard that placement has at its keys. */
  private isGone(own: Shard, replicaId: number, known: Shard): boolean {
    const isMemberOf = ({ replicas }: Shard): boolean => replicas.some((r) => r.replicaId === replicaId);
    if (isMemberOf(known)) return false;
    if (known.shardId !== own.shardId) return this.wasMerged(own, known);
    // Placement hears of a configuration only when a majority of its voters have it for good. So nobody needs
    // this vote any more.
    const knowsItself = own.replicas.length > 0 && !isMemberOf(own);
    const { confVer } = epochOf(known);
    return confVer > epochOf(own).confVer || (confVer === epochOf(own).confVer && knowsItself);
  }

  /**
   * True when the shard was merged into another one: another shard has its keys at a later version, and
   * placement does not know its id. While a replica here may still take it in, it must stay.
   */
  private wasMerged(own: Shard, holder: Shard): boolean {
    const { replicas } = this.options;
    if (epochOf(holder).version <= epochOf(own).version || replicas.merges.awaitsTarget(own.shardId)) return false;
    const here = replicas.machine(holder.shardId);
    return here === undefined || epochOf(here.shard).version >= epochOf(holder).version;
  }

  /** Runs after the previous one has ended, so that no replica is destroyed twice. */
  private endDropped(): Promise<void> {
    this.ending = this.ending.then(async () => {
      const { replicas, logger } = this.options;
      const gone = [...replicas.machines(), ...replicas.quarantined()].filter((machine) => this.wasDropped(machine));
      if (gone.length === 0) return;
      logger.info({ replicas: gone.length }, 'destroying replicas of a keyspace that was dropped');
      await replicas.end(gone);
    });
    return this.ending;
  }

  private wasDropped({ phase, shard }: ShardStateMachine): boolean {
    if (phase === 'removed' || phase === 'installing') return false;
    if (phase !== 'uninitialized') return this.dropped.has(shard.keyspaceId);
    return [...this.dropped.values()].some((shardIds) => shardIds.has(shard.shardId));
  }
}
