import type { MergingInto, Shard } from '../../src/gen/skerry/v1/meta.js';
import { inRange } from '../../src/model/encoded_key.js';
import { getEpoch } from '../../store/shard/descriptor.js';
import type { ReplicaEvent } from './replica_events.js';
import { SafetyError } from './verdict.js';

interface Merge {
  /** The descriptor of the source while it waited. */
  readonly source: Shard;
  readonly into: MergingInto;
  isCommitted: boolean;
  isRolledBack: boolean;
}

/**
 * Keeps the true history of the shards, from every descriptor that any replica has applied. It uses only
 * ranges and epochs, and none of the evidence by which the product decides. It checks that:
 *
 * - no merge is both committed by its target and rolled back by its source (INV-46);
 * - only a store whose disk was corrupted quarantines a replica.
 */
export class LifecycleOracle {
  /** The ids of the replicas that were quarantined after a disk fault. */
  readonly lostReplicaIds = new Set<number>();
  readonly #corruptedStoreIds: ReadonlySet<number>;
  /** The last descriptor of every shard that has ever existed. */
  readonly #latest = new Map<number, Shard>();
  readonly #merges: Merge[] = [];

  constructor(corruptedStoreIds: ReadonlySet<number>) {
    this.#corruptedStoreIds = corruptedStoreIds;
  }

  countMerges(): { merged: number; rolledBack: number } {
    return {
      merged: this.#merges.filter(({ isCommitted }) => isCommitted).length,
      rolledBack: this.#merges.filter(({ isRolledBack }) => isRolledBack).length,
    };
  }

  wasMerged(shardId: number): boolean {
    return this.#merges.some(({ source, isCommitted }) => isCommitted && source.shardId === shardId);
  }

  findDescriptor(shardId: number): Shard | undefined {
    return this.#latest.get(shardId);
  }

  /** Returns the last descriptor of each shard of a keyspace, including the shards that were merged away. */
  listDescriptors(keyspaceId: number): Shard[] {
    return [...this.#latest.values()].filter((shard) => shard.keyspaceId === keyspaceId);
  }

  listLiveShards(keyspaceId: number): Shard[] {
    const shards = this.listDescriptors(keyspaceId);
    return shards.filter((shard) => findOwner(shards, shard.startKey) === shard);
  }

  /** Returns the violation that an event reveals, or null. */
  observe({ storeId, shardId, shard, quarantine }: ReplicaEvent): SafetyError | null {
    if (quarantine === undefined) return shard === undefined ? null : this.#observeDescriptor(shard);
    this.lostReplicaIds.add(quarantine.replicaId);
    if (this.#corruptedStoreIds.has(storeId)) return null;
    return new SafetyError(`store ${storeId} quarantines shard ${shardId} without a disk fault: ${quarantine.reason}`);
  }

  #observeDescriptor(shard: Shard): SafetyError | null {
    const known = this.#latest.get(shard.shardId);
    if (known !== undefined && compareEpochs(shard, known) <= 0) return null;
    this.#latest.set(shard.shardId, shard);
    for (const merge of this.#merges) {
      const { source, into } = merge;
      merge.isRolledBack ||= shard.shardId === source.shardId;
      merge.isCommitted ||= isResultOf(merge, shard);
      if (merge.isCommitted && merge.isRolledBack) {
        return new SafetyError(
          `the merge of shard ${source.shardId} into ${into.shardId} is committed and rolled back`,
        );
      }
    }
    const into = shard.merge?.into;
    if (into !== undefined) this.#merges.push({ source: shard, into, isCommitted: false, isRolledBack: false });
    return null;
  }
}

/** The epoch distinguishes this merge from later attempts with the same two shards. */
function isResultOf({ source, into }: Merge, shard: Shard): boolean {
  const { version, confVer } = getEpoch(shard);
  if (shard.shardId !== into.shardId || confVer !== into.epoch?.confVer) return false;
  const mergedVersion = Math.max(getEpoch(source).version, into.epoch.version) + 1;
  return version === mergedVersion && inRange(source.startKey, shard.startKey, shard.endKey);
}

function compareEpochs(a: Shard, b: Shard): number {
  return getEpoch(a).version - getEpoch(b).version || getEpoch(a).confVer - getEpoch(b).confVer;
}

/** Returns the newest of these descriptors that contains an encoded key. */
export function findOwner(shards: readonly Shard[], key: Uint8Array): Shard | undefined {
  const containing = shards.filter(({ startKey, endKey }) => inRange(key, startKey, endKey));
  return containing.sort(compareEpochs).at(-1);
}
