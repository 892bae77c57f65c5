import { assert, must } from '../../src/base/assert.js';
import { snapshotReplaces } from '../../src/model/shard_lifecycle.js';
import { replicaOn } from '../../src/model/shard_rules.js';
import type { Engine } from '../../src/storage/engine.js';
import type { MergingInto, Shard } from '../../src/gen/skerry/v1/meta.js';
import type { Group, Readiness } from '../../src/consensus/host/host.js';
import { getEpoch } from '../shard/descriptor.js';
import type { ReplicaProof } from '../shard/replica_proof.js';
import type { MergeHost } from '../shard/shard_host.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { LocalRanges } from './held_ranges.js';

/** The local state of a shard. `machine` is absent while the replica is being created, and for a tombstone. */
export interface LocalReplicaState {
  readonly kind: 'running' | 'arriving' | 'reserved' | 'quarantined' | 'tombstone';
  readonly replicaId: number;
  readonly machine?: ShardStateMachine;
}

/** The part of the store's replica set that merges use. */
interface MergeReplicas {
  readonly storeId: number;
  readonly engine: Engine;
  readonly ranges: LocalRanges;
  /** Absent in tools that work on a copy of the engine. */
  mustKeep?(replicaId: number): boolean;
  held(shardId: number): LocalReplicaState | undefined;
  machine(shardId: number): ShardStateMachine | undefined;
  group(shardId: number): Group | undefined;
  giveUp(machine: ShardStateMachine, proof: ReplicaProof): void;
  forget(machine: ShardStateMachine): Promise<void>;
  readonly fail: (error: unknown) => void;
}

/** Coordinates the source and target replicas of merges on one store (merge_rules.ts, INV-46). */
export class Merges implements MergeHost<ShardStateMachine> {
  readonly #replicas: MergeReplicas;
  /** The ids of the source shards that are waiting for their merge. */
  readonly #waiting = new Set<number>();

  constructor(replicas: MergeReplicas) {
    this.#replicas = replicas;
  }

  /** Called when a replica is created, is destroyed or gets a new descriptor. */
  replicaChanged(machine: ShardStateMachine): void {
    if (machine.isMerging && machine.phase !== 'removed') this.#waiting.add(machine.shardId);
    else this.#waiting.delete(machine.shardId);
  }

  sources(): ShardStateMachine[] {
    return [...this.#waiting].flatMap((shardId) => this.#replicas.machine(shardId) ?? []);
  }

  /** Returns the ids of the local shards that a snapshot overlaps, and cannot replace. */
  findSnapshotBlockers(snapshot: Shard, isInitialized: boolean): number[] {
    return this.#findOverlapped(snapshot).filter((shardId) => {
      const other = this.#replicas.held(shardId)?.machine;
      if (other !== undefined && this.#replicas.mustKeep?.(other.replicaId) === true) return true;
      return other?.hasRows !== true || !snapshotReplaces(snapshot, isInitialized, other.shard);
    });
  }

  #findOverlapped({ shardId, keyspaceId, startKey, endKey }: Shard): number[] {
    const ranges = this.#replicas.ranges.overlapping(keyspaceId, startKey, endKey, Infinity);
    return ranges.map((range) => range.shardId).filter((id) => id !== shardId);
  }

  readiness(source: Shard, into: MergingInto): Readiness {
    const localReplica = replicaOn(source, this.#replicas.storeId);
    const local = this.#replicas.held(source.shardId);
    if (localReplica === undefined || local?.replicaId !== localReplica.replicaId) return 'never';
    if (local.kind === 'reserved') return 'later';
    if (this.#replicas.mustKeep?.(local.replicaId) === true) return 'never';
    const { machine } = local;
    if (machine === undefined || machine.phase === 'removed' || machine.phase === 'uninitialized') return 'never';
    if (machine.phase !== 'installing' && machine.applied.index >= into.index) {
      // A source with a forked history can have passed that index without preparing this merge.
      return isPreparedFor(machine, source, into) ? 'ownPass' : 'never';
    }
    if (local.kind === 'quarantined') return 'never';
    const group = this.#replicas.group(source.shardId);
    if (group === undefined) return 'later';
    group.learnCommit(into.index, into.term);
    // A restore can take PrepareMerge from a log that had it, and a merged shard has no leader to resend it.
    return machine.phase === 'installing' || group.status().commit >= into.index ? 'later' : 'never';
  }

  takeSource(source: Shard, into: MergingInto): ShardStateMachine {
    const machine = this.#replicas.held(source.shardId)?.machine;
    assert(
      machine !== undefined && isPreparedFor(machine, source, into),
      `INV-46: shard ${source.shardId} stays on this store, with the same range, until it is merged into its target`,
    );
    assert(machine.applied.index >= into.index, 'INV-46: a source has applied all of its writes when it is absorbed');
    this.#replicas.giveUp(machine, { kind: 'absorbed', intoShardId: into.shardId });
    return machine;
  }

  done(targetShardId: number, source: ShardStateMachine): void {
    // The target's range has changed.
    this.#replicas.group(targetShardId)?.invalidateLease();
    const synced = this.#replicas.engine.sync();
    synced.then(() => this.#replicas.forget(source)).catch(this.#replicas.fail);
  }

  takeMerged(shard: Shard): readonly ShardStateMachine[] {
    const absorbed = this.#findOverlapped(shard).map((shardId) =>
      must(this.#replicas.held(shardId)?.machine, 'a replica that an accepted snapshot replaces'),
    );
    const proof = { kind: 'covered', intoShardId: shard.shardId, version: getEpoch(shard).version } as const;
    for (const machine of absorbed) this.#replicas.giveUp(machine, proof);
    return absorbed;
  }

  installed(absorbed: readonly ShardStateMachine[]): void {
    Promise.all(absorbed.map((machine) => this.#replicas.forget(machine))).catch(this.#replicas.fail);
  }
}

function isPreparedFor({ phase, shard }: ShardStateMachine, source: Shard, into: MergingInto): boolean {
  const hasRange =
    Buffer.compare(shard.startKey, source.startKey) === 0 && Buffer.compare(shard.endKey, source.endKey) === 0;
  return phase === 'normal' && shard.merge?.into?.index === into.index && hasRange;
}
