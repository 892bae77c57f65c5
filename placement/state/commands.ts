import type { VersionRange } from '../../src/model/cluster_version.js';
import type { TypedError } from '../../src/model/wire_errors.js';
import type { AccessChange } from '../../src/gen/skerry/v1/access.js';
import type { Label, Partitioning, Shard } from '../../src/gen/skerry/v1/meta.js';
import type { PlacementRules } from '../planning/rules/placement_rules.js';
import type { ScrubVerdict } from '../scrub/verdict.js';
import type { OperatorRecord } from './operator_records.js';
import type { RequestClaim } from './tables/request_table.js';
import type {
  AccessAuthor,
  SessionKind,
  DesiredReplicas,
  KeyspaceSpan,
  OverrideChange,
  OverrideSpan,
  RangeSet,
  RecoveryRecord,
  StoredStoreState,
} from './state_records.js';

/** The commands in the placement group's log. They are deterministic, and allocate ids from the state. */
export type PlacementCommand = CommandBody & {
  /** The administrative request that this command completes. */
  readonly claim?: RequestClaim;
  /** Further requests that it completes, which precede `claim`. */
  readonly earlierClaims?: readonly RequestClaim[];
};

type CommandBody =
  /** Records only its claim, for a request that was rejected or needed no other command. Result: 0. */
  | { readonly kind: 'recordRequest' }
  /** Removes the records of requests up to a sequence number. Result: 0. */
  | { readonly kind: 'expireRequests'; readonly throughSequence: number; readonly wallMs: number }
  /**
   * Gives the cluster its id and its first version, unless it has an id. It is a kind of its own because a
   * member of 0.7.0 would skip a version in `bootstrap`. Result: the id.
   */
  | {
      readonly kind: 'createCluster';
      readonly clusterId: number;
      readonly version: number;
      readonly hasAdmin?: boolean;
    }
  /** Begins the logs of clusters that started at version 1. Result: the id. */
  | { readonly kind: 'bootstrap'; readonly clusterId: number }
  /**
   * Registers a store. With storeId 0, a known directory gets its old id, and a new one a new id. Result: the
   * store id.
   */
  | {
      readonly kind: 'registerStore';
      readonly storeId: number;
      readonly address: string;
      readonly labels: readonly Label[];
      readonly version: string;
      readonly engine: string;
      readonly directoryId: string;
      /** Absent in commands that a placement leader of version 1 proposed. */
      readonly supportedVersions?: VersionRange;
    }
  /**
   * Rejects servers that do not support `version` from now on, unless the version is held or the set of
   * servers is no longer the one that the leader checked. Result: the required version.
   */
  | {
      readonly kind: 'requireVersion';
      readonly version: number;
      readonly nextStoreId: number;
      readonly membersVersion: number;
    }
  /**
   * Activates the required version, unless a store has registered since the check. Result: the active
   * version.
   */
  | { readonly kind: 'activateVersion'; readonly version: number; readonly nextStoreId: number }
  /** Requires and activates a version at once, even if the version is held. Result: the active version. */
  | { readonly kind: 'skipToVersion'; readonly version: number; readonly awaitsUsers?: boolean }
  /** Result: the store id. */
  | {
      readonly kind: 'setStoreState';
      readonly storeId: number;
      readonly state: StoredStoreState;
      readonly isDrainForced?: true;
      /** Further stores that get the same state. */
      readonly otherStoreIds?: readonly number[];
    }
  /** Removes a store without replicas. Its id is never used again. Result: the store id. */
  | { readonly kind: 'removeStore'; readonly storeId: number }
  /** Creates a keyspace in the phase `planning`. Result: its id. */
  | {
      readonly kind: 'createKeyspace';
      readonly name: string;
      readonly partitioning: Partitioning;
      readonly replicaCount: number;
      readonly initialShards: number;
      /** If absent, each shard has `replicaCount` voters on any stores. */
      readonly rules?: PlacementRules;
      readonly ranges?: RangeSet;
      readonly overrides?: readonly OverrideSpan[];
      readonly placedAtMs?: number;
      /** Set if a restore creates the keyspace. */
      readonly isRestore?: true;
    }
  /** Adds shards in key order. The last shard ends the phase `planning`. Result: the number of shards so far. */
  | { readonly kind: 'addShards'; readonly keyspaceId: number; readonly shards: readonly ShardPlan[] }
  /** Removes a keyspace that is still being planned. Result: its id. */
  | { readonly kind: 'abandonKeyspace'; readonly keyspaceId: number }
  /** Removes a keyspace with all of its shards; its id is never used again. Result: its id. */
  | { readonly kind: 'dropKeyspace'; readonly keyspaceId: number }
  /**
   * Hides a keyspace and removes `count` of its shards, and the keyspace with the last ones. Result: the
   * number of shards that are left.
   */
  | { readonly kind: 'shrinkKeyspace'; readonly keyspaceId: number; readonly count: number }
  /** Result: the keyspace id. */
  | { readonly kind: 'markKeyspaceReady'; readonly keyspaceId: number }
  /**
   * Sets the keyspace's placement rules, including its replica count. Its ranges are kept if `ranges` is
   * absent, and removed if it is null. Result: the keyspace id.
   */
  | {
      readonly kind: 'setKeyspaceRules';
      readonly keyspaceId: number;
      readonly rules: PlacementRules;
      readonly ranges?: RangeSet | null;
    }
  /** Result: the number of overrides that were removed or narrowed. */
  | ({ readonly kind: 'removeOverrides' } & KeyspaceSpan)
  /**
   * Changes the limits that are present, and keeps the others. 0 removes a limit.
   * Result: the keyspace id.
   */
  | {
      readonly kind: 'setKeyspaceLimits';
      readonly keyspaceId: number;
      readonly storageBytes: number | undefined;
      readonly requestsPerSecond: number | undefined;
    }
  /** Accepts newer descriptors and the new shards of splits. Result: the number accepted. */
  | { readonly kind: 'updateShards'; readonly shards: readonly Shard[] }
  /** Result: the first of `count` ids. */
  | { readonly kind: 'allocateIds'; readonly count: number }
  /** Result: the next id of that kind of session, or `atLeast` if that is higher. */
  | { readonly kind: 'allocateSession'; readonly sessionKind: SessionKind; readonly atLeast: number }
  /** `wallMs` is the leader's clock. Result: a complete session id that belongs to the user. */
  | { readonly kind: 'allocateUserSession'; readonly user: string; readonly wallMs: number }
  /** Skips the ids that may have been allocated before a restore, once for each restore. Result: 0. */
  | { readonly kind: 'skipIds'; readonly restoredAtMs: number }
  /**
   * Records a requested operator together with its change of the overrides. Only an old log has a `target`, but
   * members of 0.7.0 need the null. Result: the operator id.
   */
  | {
      readonly kind: 'startOperator';
      readonly operator: OperatorRecord;
      readonly target: DesiredReplicas | null;
      readonly override?: OverrideChange;
    }
  /**
   * Records the progress or end of operators. An operator that failed restores the previous overrides.
   * Result: the number of records accepted.
   */
  | { readonly kind: 'recordOperators'; readonly operators: readonly OperatorRecord[] }
  /** Records the results of consistency checks. Result: the number accepted. */
  | { readonly kind: 'recordFindings'; readonly findings: readonly ScrubResult[] }
  /** Turns permanently lost stores into tombstones, even if they hold replicas. Result: the number of stores. */
  | { readonly kind: 'buryStores'; readonly storeIds: readonly number[] }
  /**
   * Records the replicas from which shards without a quorum are restored. An earlier choice is kept as long
   * as its store is in the cluster. Result: the number of choices accepted.
   */
  | { readonly kind: 'recoverShards'; readonly shards: readonly RecoveryRecord[] }
  /** Deletes the record of a recovery by key range, if it has this version. */
  | { readonly kind: 'endRecovery'; readonly shardId: number; readonly version: number }
  /**
   * Sets an entry. With `ifVersion`, it must have that version, or not exist if 0. This command and the next also
   * change the phase of a restore whose marker they name (restore_phase.ts). Result: the entry's new version.
   */
  | {
      readonly kind: 'setMetadata';
      readonly key: string;
      readonly value: Buffer;
      readonly ifVersion: number | undefined;
    }
  /** Result: 1 if there was an entry or a restore, otherwise 0. */
  | { readonly kind: 'deleteMetadata'; readonly key: string; readonly ifVersion: number | undefined }
  /** Changes the access rules. `wallMs` is the leader's clock. Result: the id of a new token, otherwise 0. */
  | {
      readonly kind: 'changeAccess';
      readonly change: AccessChange;
      readonly author: AccessAuthor;
      readonly wallMs: number;
    }
  /** Records a placement member or its new address. A memberId of 0 adds a new member. Result: its id. */
  | { readonly kind: 'putMember'; readonly memberId: number; readonly address: string }
  /** Like putMember, but takes the address from the member that has it. Since version 14. Result: its id. */
  | { readonly kind: 'moveMember'; readonly memberId: number; readonly address: string }
  /** Marks a placement member as leaving. Result: its id. */
  | { readonly kind: 'removeMember'; readonly memberId: number }
  /** Deletes the record of a leaving member once it has left the Raft configuration. Result: its id. */
  | { readonly kind: 'forgetMember'; readonly memberId: number; readonly wallMs: number };

export interface ScrubResult {
  readonly shardId: number;
  /** The verdict, or null if the shard's replicas are equal again. */
  readonly verdict: ScrubVerdict | null;
}

/** A new shard. The replica on the first store is its initial leader. */
export interface ShardPlan {
  readonly startKey: Buffer;
  readonly endKey: Buffer;
  readonly storeIds: readonly number[];
}

/** The result of a command. Each command's comment says what `value` means. */
export type CommandOutcome =
  { readonly ok: true; readonly value: number } | { readonly ok: false; readonly error: TypedError };
