import type { ClusterVersion } from '../../src/base/cluster_version.js';
import type { Epoch, Label, Partitioning, Shard } from '../../src/gen/skerry/v1/meta.js';
import type { PlacementRules } from '../planning/rules/placement_rules.js';

/** The state that people want for a store. Whether it is connected is observed (view/cluster_view.ts). */
export type StoredStoreState = 'up' | 'maintenance' | 'draining' | 'tombstone';

export interface StoreRecord {
  readonly storeId: number;
  readonly address: string;
  readonly labels: readonly Label[];
  readonly state: StoredStoreState;
  readonly version: string;
  readonly engine: string;
  /** Random, made once per data directory. It finds the store's id again. */
  readonly directoryId: string;
}

/** See KeyspaceTable. */
export type KeyspacePhase = 'planning' | 'creating' | 'ready';

export interface KeyspaceRecord {
  readonly keyspaceId: number;
  readonly name: string;
  readonly partitioning: Partitioning;
  readonly replicaCount: number;
  readonly initialShards: number;
  readonly phase: KeyspacePhase;
  /** Absent: replicaCount voters, on any stores. */
  readonly rules?: PlacementRules;
}

/** A shard's descriptor as it was last accepted. In a new shard the first listed replica leads first. */
export interface ShardRecord extends Shard {
  startKey: Buffer;
  endKey: Buffer;
  epoch: Epoch;
}

/** The replicas that a shard should have. */
export type WantedReplicas = Omit<ShardTarget, 'shardId'>;

/** What is wanted for one shard instead, because a replica was added or removed by hand. */
export interface ShardTarget {
  readonly shardId: number;
  readonly voters: number;
  /** Stores that should have a learner. */
  readonly learnerStoreIds: readonly number[];
}

/**
 * A shard that lost its majority for good, and the replica chosen to go on alone (INV-47). The choice is made
 * once, before the store hears of it: two such replicas would make two shards with the same keys.
 */
export interface RecoveryRecord {
  readonly shardId: number;
  readonly replicaId: number;
  readonly storeId: number;
  /** The shard's epoch after the recovery. */
  readonly epoch: Epoch;
  readonly term: number;
}

/** Who makes a change, and by what. */
export interface AccessAuthor {
  /** Empty: nobody that is known. */
  readonly user: string;
  /** 0: not by a token. */
  readonly tokenId: number;
  /** A server's certificate: whoever has it may do everything anyway. */
  readonly isServer: boolean;
}

/** A placement member that was removed for good, and may not know it. */
export interface FormerMember {
  /** host:port */
  readonly address: string;
  /** Unix time in ms. */
  readonly removedAtMs: number;
}

/** All replicated values that have no row of their own. */
export interface MetaRecord {
  /** 0: the cluster is not bootstrapped yet. */
  readonly clusterId: number;
  /** The next id of a shard, replica or operator. */
  readonly nextId: number;
  readonly nextStoreId: number;
  readonly nextKeyspaceId: number;
  /** Version of the last change of the metadata table. */
  readonly metadataVersion: number;
  /** Above the id of every placement member that ever existed. */
  readonly nextMemberId: number;
  /** Number of changes of the members so far. */
  readonly membersVersion: number;
  /** The members that were removed last, the latest at the end. */
  readonly formerMembers: readonly FormerMember[];
  /** True when the keyspace `default` exists or existed. */
  readonly hadDefaultKeyspace: boolean;
  readonly clusterVersion: ClusterVersion;
}

/** The keyspace of clients that name none. */
export const defaultKeyspaceName = 'default';

/** True when `a` is later than `b`. Versions (splits, merges) are compared first, then membership changes. */
export function epochIsNewer(a: Epoch, b: Epoch): boolean {
  return a.version > b.version || (a.version === b.version && a.confVer > b.confVer);
}

/** Whether the chosen replica may be chosen again: it has seen a split or a merge since (INV-47). */
export function mayChooseAgain(chosen: RecoveryRecord, replicaId: number, version: number): boolean {
  return replicaId === chosen.replicaId && version > chosen.epoch.version;
}

/** A descriptor that shares no memory with its frame. null: it has no epoch. */
export function toShardRecord(shard: Shard): ShardRecord | null {
  if (shard.epoch === undefined) return null;
  return {
    shardId: shard.shardId,
    keyspaceId: shard.keyspaceId,
    partitioning: shard.partitioning,
    startKey: Buffer.from(shard.startKey),
    endKey: Buffer.from(shard.endKey),
    epoch: { confVer: shard.epoch.confVer, version: shard.epoch.version },
    replicas: shard.replicas.map((r) => ({ replicaId: r.replicaId, storeId: r.storeId, role: r.role })),
    // It only has numbers, so it shares no memory with the frame.
    merge: shard.merge,
  };
}
