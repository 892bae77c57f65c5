import { assert } from '../../src/base/assert.js';
import { rangesOverlap } from '../../src/model/encoded_key.js';
import { replicaOn } from '../../src/model/shard_rules.js';
import type { Engine } from '../../src/storage/engine.js';
import type { MergingInto, Shard } from '../../src/gen/skerry/v1/meta.js';
import type { Group, Readiness } from '../../src/consensus/host/host.js';
import { mergeEvidenceMax } from '../limits.js';
import { commitMerge, findMergeOutcome, hasMerged, mergedShards, withOwnMerges } from '../shard/merge_rules.js';
import { getEpoch } from '../shard/descriptor.js';
import type { MergeHost } from '../shard/shard_host.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';

/**
 * The local state of a shard. `machine` is absent while the replica is being created, and for a tombstone.
 */
export interface LocalReplicaState {
  readonly kind: 'running' | 'arriving' | 'reserved' | 'quarantined' | 'tombstone';
  readonly replicaId: number;
  readonly machine?: ShardStateMachine;
}

/** The part of the store's replica set that merges use. */
interface MergeReplicas {
  readonly storeId: number;
  readonly engine: Engine;
  held(shardId: number): LocalReplicaState | undefined;
  machine(shardId: number): ShardStateMachine | undefined;
  machines(): IterableIterator<ShardStateMachine>;
  group(shardId: number): Group | undefined;
  retire(machine: ShardStateMachine): void;
  forget(machine: ShardStateMachine): Promise<void>;
  readonly fail: (error: unknown) => void;
}

/** Coordinates the source and target replicas of merges on one store (merge_rules.ts, INV-46). */
export class Merges implements MergeHost<ShardStateMachine> {
  readonly #replicas: MergeReplicas;
  /** The ids of the source shards that are waiting for their merge. */
  readonly #waiting = new Set<number>();
  /** Replicas whose shards were merged according to placement. A descriptor lists only the latest merges. */
  readonly #mergedAway = new Set<ShardStateMachine>();
  /**
   * The sources and targets of the latest merges, before their lists of merges were joined and shortened.
   * wouldHideOutcome() cannot protect a source whose PrepareMerge the committing store has not applied.
   */
  #evidence: readonly Shard[] = [];

  constructor(replicas: MergeReplicas) {
    this.#replicas = replicas;
  }

  /** Called when a replica is created, is destroyed or gets a new descriptor. */
  replicaChanged(machine: ShardStateMachine): void {
    if (machine.isMerging && machine.phase !== 'removed') this.#waiting.add(machine.shardId);
    else this.#waiting.delete(machine.shardId);
    if (machine.phase === 'removed') this.#mergedAway.delete(machine);
  }

  sources(): ShardStateMachine[] {
    return [...this.#waiting].flatMap((shardId) => this.#replicas.machine(shardId) ?? []);
  }

  /**
   * Returns the descriptor that shows whether a target has absorbed a source. This is the target's own or, if
   * the target has itself been merged, that of the shard that absorbed it.
   */
  targetDescriptor(shardId: number): Shard | undefined {
    const machine = this.#replicas.machine(shardId);
    if (machine !== undefined) return machine.phase === 'normal' ? machine.shard : undefined;
    for (const other of this.#replicas.machines()) {
      if (other.phase === 'normal' && hasMerged(other.shard, shardId)) return other.shard;
    }
    return undefined;
  }

  /** The outcome of a source's merge, as far as this store knows it. */
  findOutcome(sourceId: number, into: MergingInto): ReturnType<typeof findMergeOutcome> | 'unseen' {
    const target = this.targetDescriptor(into.shardId);
    const outcome = target === undefined ? 'unseen' : findMergeOutcome(sourceId, into, target);
    if (outcome !== 'forgotten' && outcome !== 'unseen') return outcome;
    const provesAbort = (earlier: Shard): boolean =>
      earlier.shardId === into.shardId && findMergeOutcome(sourceId, into, earlier) === 'aborted';
    return this.#evidence.some(provesAbort) ? 'aborted' : outcome;
  }

  /** True while a source waits for a local target to decide the merge. Its data must not change meanwhile. */
  awaitsTarget(shardId: number): boolean {
    const machine = this.#replicas.machine(shardId);
    const into = machine?.phase === 'normal' ? machine.shard.merge?.into : undefined;
    const target = into === undefined ? undefined : this.targetDescriptor(into.shardId);
    return into !== undefined && target !== undefined && findMergeOutcome(shardId, into, target) === 'open';
  }

  /**
   * Whether a merge would shorten a list of merged shards that another local source still needs. That source
   * could then never prove that its own merge was aborted.
   */
  wouldHideOutcome(source: Shard, target: Shard): boolean {
    const merge = commitMerge(target, { source });
    if (typeof merge === 'string') return false;
    return this.sources().some(({ shardId, shard }) => {
      const into = shard.merge?.into;
      const before = into && this.targetDescriptor(into.shardId);
      if (into === undefined || (before !== source && before !== target)) return false;
      const isForgotten = (descriptor: Shard): boolean => findMergeOutcome(shardId, into, descriptor) === 'forgotten';
      return !isForgotten(before) && isForgotten(merge.shard);
    });
  }

  /** Records that a replica's shard no longer exists. Returns false if that was known. */
  noteMergedAway(machine: ShardStateMachine): boolean {
    const isNew = !this.#mergedAway.has(machine);
    this.#mergedAway.add(machine);
    return isNew;
  }

  /** True if an overlapping replica was merged away before this snapshot, which then destroys it. */
  isAbsorbedBySnapshot(shard: Shard, otherId: number): boolean {
    const other = this.#replicas.held(otherId)?.machine;
    if (other?.phase === 'installing') return false;
    const isOlder = other !== undefined && getEpoch(other.shard).version < getEpoch(shard).version;
    return hasMerged(shard, otherId) || (isOlder && this.#mergedAway.has(other));
  }

  readiness(source: Shard, into: MergingInto): Readiness {
    const localReplica = replicaOn(source, this.#replicas.storeId);
    const local = this.#replicas.held(source.shardId);
    if (localReplica === undefined || local?.replicaId !== localReplica.replicaId) return 'never';
    if (local.kind === 'reserved') return 'later';
    const { machine } = local;
    if (machine === undefined || machine.phase === 'removed' || machine.phase === 'uninitialized') return 'never';
    if (machine.phase !== 'installing' && machine.applied.index >= into.index) {
      // A source with a forked history can have passed that index without preparing this merge.
      return isPreparedFor(machine, source, into) ? 'ownPass' : 'never';
    }
    if (local.kind === 'quarantined') return 'never';
    this.#replicas.group(source.shardId)?.learnCommit(into.index, into.term);
    return 'later';
  }

  takeSource(source: Shard, into: MergingInto, target: Shard): ShardStateMachine {
    const machine = this.#replicas.held(source.shardId)?.machine;
    assert(
      machine !== undefined && isPreparedFor(machine, source, into),
      `INV-46: shard ${source.shardId} stays on this store, with the same range, until it is merged into its target`,
    );
    assert(machine.applied.index >= into.index, 'INV-46: a source has applied all of its writes when it is absorbed');
    this.#evidence = [...this.#evidence, machine.shard, withOwnMerges(target, source.shardId)].slice(-mergeEvidenceMax);
    this.#replicas.retire(machine);
    return machine;
  }

  done(targetShardId: number, source: ShardStateMachine): void {
    // The target's range has changed.
    this.#replicas.group(targetShardId)?.invalidateLease();
    const synced = this.#replicas.engine.sync();
    synced.then(() => this.#replicas.forget(source)).catch(this.#replicas.fail);
  }

  takeMerged(shard: Shard): readonly ShardStateMachine[] {
    const absorbed: ShardStateMachine[] = [];
    const overlapping = [...this.#mergedAway].filter(
      ({ shardId, shard: other }) =>
        other.keyspaceId === shard.keyspaceId &&
        rangesOverlap(other.startKey, other.endKey, shard.startKey, shard.endKey) &&
        this.isAbsorbedBySnapshot(shard, shardId),
    );
    for (const { shardId } of [...mergedShards(shard), ...overlapping]) {
      const machine = this.#replicas.held(shardId)?.machine;
      if (machine?.phase !== 'normal' && machine?.phase !== 'leaving') continue;
      this.#replicas.retire(machine);
      absorbed.push(machine);
    }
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
