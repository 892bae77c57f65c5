import { retainBytes } from '../../src/base/retain_bytes.js';
import { type ClusterVersion, initialClusterVersion } from '../../src/model/cluster_version.js';
import type { BoundMarks, Epoch, KeyspaceLimits, Label, Partitioning, Shard } from '../../src/gen/skerry/v1/meta.js';
import type { PlacementRules } from '../planning/rules/placement_rules.js';
import type { IdRange } from './id_ranges.js';
import type { RangeRules } from '../../src/model/range_policy.js';
import type { HexSpan } from './hex_spans.js';

/** The administrative state of a store. Its liveness is observed separately (view/cluster_view.ts). */
export type StoredStoreState = 'up' | 'maintenance' | 'draining' | 'tombstone';

export interface StoreRecord {
  readonly storeId: number;
  readonly address: string;
  readonly labels: readonly Label[];
  readonly state: StoredStoreState;
  /** Set while the store's voters may leave although their shards then lack a location, a zone or their leader's. */
  readonly isDrainForced?: true;
  readonly version: string;
  readonly engine: string;
  /** A random id, generated once per data directory. A store that does not know its id is identified by it. */
  readonly directoryId: string;
}

/** See KeyspaceTable. */
export type KeyspacePhase = 'reserved' | 'planning' | 'creating' | 'ready';

export interface KeyspaceRecord {
  readonly keyspaceId: number;
  readonly name: string;
  readonly partitioning: Partitioning;
  readonly replicaCount: number;
  readonly initialShards: number;
  readonly phase: KeyspacePhase;
  /** If absent, each shard has `replicaCount` voters on any stores. */
  readonly rules?: PlacementRules;
  /** Absent if the policy has no ranges. */
  readonly ranges?: RangeSet | undefined;
  /** Absent if the keyspace has neither a quota nor a rate limit. */
  readonly limits?: Readonly<KeyspaceLimits> | undefined;
  /** The leader's wall time when it had chosen the stores. A stored record can lack it. */
  readonly placedAtMs?: number;
  /** Set while the shards of a dropped keyspace are being removed. Its phase is then `planning`. */
  readonly isDropped?: true | undefined;
  /** Set from the reservation of the name until its restore ends (restore_phase.ts). */
  readonly isRestoring?: true | undefined;
}

/** The ranges of a policy. Two of them are disjoint, or one contains the other. */
export interface RangeSet {
  /** In the order of their start, and a wider range before those within it. */
  readonly list: readonly RangeRecord[];
  /** Most ranges share their rules with others, so each set of rules is stored once. */
  readonly rules: readonly RangeRules[];
  /** What the ranges count against the limits on their size. */
  readonly bytes: number;
}

export interface RangeRecord extends HexSpan {
  /** A position in RangeSet.rules. */
  readonly rules: number;
}

/** The last accepted descriptor of a shard. In a new shard, the first replica is the initial leader. */
export interface ShardRecord extends Shard {
  startKey: Buffer;
  endKey: Buffer;
  epoch: Epoch;
  /**
   * Set from a rebuild of placement until a leader reports this epoch or a later one. Only a minority may know of
   * the descriptor, so it serves for routing, but proves nothing about the replicas that it omits (INV-75).
   */
  readonly isUnconfirmed?: true;
}

/** What manual changes of replicas have requested. It takes precedence over the policy. */
export interface DesiredReplicas {
  /** 0 if the policy determines the number of voters. */
  readonly voters: number;
  /** Set if `voters` is below the policy's number because a dead voter was removed, and not by choice. */
  readonly lostVoter?: true;
  /** Stores that should have a learner. */
  readonly learnerStoreIds: readonly number[];
}

export interface KeyspaceSpan extends HexSpan {
  readonly keyspaceId: number;
}

export interface OverrideSpan extends HexSpan, DesiredReplicas {}

/** A manual change belongs to the keys that its shard had, so it outlasts splits and merges. */
export interface OverrideRecord extends OverrideSpan, KeyspaceSpan {
  readonly overrideId: number;
}

/** What a manual change does to the desired replicas. The rest stays as it is. */
export interface ReplicaRequest {
  readonly voters?: number;
  readonly lostVoter?: true;
  readonly addLearnerOn?: number;
  readonly removeLearnerOn?: number;
}

export interface OverrideChange extends KeyspaceSpan, ReplicaRequest {}

/** A manual change of one shard in an old state (src/migration/placement/shard_targets.ts). */
export interface ShardTarget extends DesiredReplicas {
  readonly shardId: number;
}

/**
 * A shard that permanently lost its quorum, and the replica chosen to restore it (INV-47). The choice is
 * committed before the store is notified, because two chosen replicas would create two shards with the same
 * keys.
 */
export interface RecoveryRecord {
  readonly shardId: number;
  readonly replicaId: number;
  readonly storeId: number;
  /** The shard's epoch after the recovery. */
  readonly epoch: Epoch;
  readonly term: number;
  /** Absent only in an old record. The ids above are those of the first part. */
  readonly range?: RangeRecovery;
}

/** One step of a recovery by key range (recovery/range_plan.ts). Its span is that of the chosen replica. */
export interface RangeRecovery extends KeyspaceSpan {
  readonly action:
    | { readonly kind: 'restart'; readonly isDisplaced: boolean; readonly isRemnant?: true }
    | { readonly kind: 'renew'; readonly startsTimeline: boolean; readonly storeIds: readonly number[] };
  /** The chosen replica before the recovery. */
  readonly from: { readonly shardId: number; readonly replicaId: number; readonly epoch: Epoch };
  /** The history retention of restarted shards (recovery/retentions.ts). */
  readonly retainMs?: number;
  /** The resulting shards, in key order. */
  readonly parts: readonly RecoveredPart[];
  /** The replicas of displaced shards and the forked members that overlap the span. */
  readonly discards: readonly { readonly storeId: number; readonly shardId: number; readonly replicaId: number }[];
}

export interface RecoveredPart extends HexSpan {
  readonly shardId: number;
  readonly replicaId: number;
  readonly marks: BoundMarks;
}

/** The author of an access change, and how the author authenticated. */
export interface AccessAuthor {
  /** The user name, or an empty string if the user is unknown. */
  readonly user: string;
  /** The id of the token, or 0 if no token was used. */
  readonly tokenId: number;
  /** True for a server certificate, which has all permissions. */
  readonly isServer: boolean;
  /** True if the change arrived over TLS, which from cluster version 14 implies access control. */
  readonly hasTls?: boolean;
}

/** Only the commands of older cluster versions advance the counter of reserved ids. */
export type SessionKind = 'plain' | 'reserved';

/** A placement member that was permanently removed, and may not know it yet. */
export interface FormerMember {
  /** host:port */
  readonly address: string;
  /** Unix time in ms. */
  readonly removedAtMs: number;
}

/** All replicated values that have no row of their own. */
export interface MetaRecord {
  /** The cluster id, or 0 before the cluster is bootstrapped. */
  readonly clusterId: number;
  /** The next id of a shard, replica or operator. */
  readonly nextId: number;
  /** The next id of each kind of session. While it is absent, both counters equal `nextId`. */
  readonly nextSessionIds?: Readonly<Record<SessionKind, number>>;
  /** The time of the last accepted restore for which the counters have skipped ids. */
  readonly restoredAtMs?: number;
  readonly nextStoreId: number;
  readonly nextKeyspaceId: number;
  /** Absent before the first replica override. */
  readonly nextOverrideId?: number;
  /** Version of the last change of the metadata table. */
  readonly metadataVersion: number;
  /** Greater than the id of every placement member that has ever existed. */
  readonly nextMemberId: number;
  /** The number of membership changes so far. */
  readonly membersVersion: number;
  /** The most recently removed members, oldest first. */
  readonly formerMembers: readonly FormerMember[];
  /** True when the keyspace `default` exists or existed. */
  readonly hadDefaultKeyspace: boolean;
  readonly clusterVersion: ClusterVersion;
  /** Raised by each recovery of the placement service. Absent before the first one. */
  readonly generation?: number;
  /**
   * The keyspace ids that recoveries have skipped. A store that was down may hold such a keyspace, which must
   * not be deleted as if it had been dropped.
   */
  readonly skippedKeyspaceIds?: readonly IdRange[];
  /** The store ids that recoveries have skipped. A store that was down may have one, and can still register. */
  readonly skippedStoreIds?: readonly IdRange[];
}

export const firstMeta: MetaRecord = {
  clusterId: 0,
  nextId: 1,
  nextStoreId: 1,
  nextKeyspaceId: 1,
  metadataVersion: 0,
  nextMemberId: 1,
  membersVersion: 0,
  formerMembers: [],
  hadDefaultKeyspace: false,
  clusterVersion: initialClusterVersion,
};

export const keyspaceNamePattern = /^[A-Za-z0-9_][A-Za-z0-9_.-]*$/;

/** The keyspace that clients use if they do not name one. */
export const defaultKeyspaceName = 'default';

/** True when `a` is later than `b`. Versions (splits, merges) are compared first, then membership changes. */
export function epochIsNewer(a: Epoch, b: Epoch): boolean {
  return a.version > b.version || (a.version === b.version && a.confVer > b.confVer);
}

/** Whether a descriptor that a shard's leader has reported at this epoch replaces or confirms the record. */
export function updatesRecord(epoch: Epoch, record: ShardRecord): boolean {
  return record.isUnconfirmed === true ? !epochIsNewer(record.epoch, epoch) : epochIsNewer(epoch, record.epoch);
}

/** Whether the chosen replica may be chosen again: it has seen a split or a merge since (INV-47). */
export function mayChooseAgain(chosen: RecoveryRecord, replicaId: number, version: number): boolean {
  return replicaId === chosen.replicaId && version > chosen.epoch.version;
}

/** Whether a reported descriptor completes a recovery. The driver ends those that have further steps. */
export function isCompletedBy({ epoch, range }: RecoveryRecord, shard: ShardRecord): boolean {
  if (range === undefined) return shard.epoch.confVer >= epoch.confVer;
  return range.parts.length === 1 && range.discards.length === 0 && shard.epoch.version >= epoch.version;
}

/** Copies a descriptor so that it shares no memory with its frame. Returns null if it has no epoch. */
export function toShardRecord(shard: Shard): ShardRecord | null {
  if (shard.epoch === undefined) return null;
  return {
    shardId: shard.shardId,
    keyspaceId: shard.keyspaceId,
    partitioning: shard.partitioning,
    startKey: retainBytes(shard.startKey),
    endKey: retainBytes(shard.endKey),
    epoch: { confVer: shard.epoch.confVer, version: shard.epoch.version },
    replicas: shard.replicas.map((r) => ({ replicaId: r.replicaId, storeId: r.storeId, role: r.role })),
    // This field contains only numbers, so it shares no memory with the frame.
    merge: shard.merge,
  };
}
