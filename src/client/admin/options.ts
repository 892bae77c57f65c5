import type { ReplicaOverride } from '../../gen/skerry/v1/admin.js';
import type { ClusterOptions } from '../core/connections/cluster_options.js';
import type { AdminKey, KeyspacePolicy, PolicyInput } from '../keyspace_policy.js';
import type { Duration } from '../core/time_values.js';
import type { AbortOptions } from '../core/arguments.js';

/** The options and results of AdminClient. */

export interface AdminOptions extends ClusterOptions {
  /** The timeout of a call that waits for a change to complete (`wait: true`). Default: 10 minutes. */
  readonly waitMs?: Duration | undefined;
}

export interface CreateKeyspaceOptions {
  /** Pre-splits the keyspace at these keys. By default it starts with one shard and splits as it grows. */
  readonly splitKeys?: readonly AdminKey[] | undefined;
  /** Distributes keys evenly by hash instead of keeping them in order. */
  readonly hash?: boolean | undefined;
  /** The number of shards of a hash keyspace. Implies `hash`. Default: 1. */
  readonly shards?: number | undefined;
  readonly replicas?: number | undefined;
  /** The placement policy for the keyspace's replicas. Use it instead of `replicas`. */
  readonly policy?: KeyspacePolicy | undefined;
  /** The overrides of another keyspace, as a restore passes them on. Only their bounds and voters are used. */
  readonly overrides?: readonly ReplicaOverride[] | undefined;
  /** @internal Hides the keyspace until its restore is complete. */
  readonly isRestore?: boolean | undefined;
  /** If true, the call resolves only when every shard has a leader. */
  readonly wait?: boolean | undefined;
}

/** Changes to the limits of a keyspace. An omitted limit stays as it is, and 0 removes a limit. */
export interface KeyspaceLimitsOptions extends AbortOptions {
  /** The storage quota: the uncompressed bytes of the entries, counted once regardless of the replica count. */
  readonly storageBytes?: number | undefined;
  /** The rate limit over all clients and stores. A request counts once for each key that it names. */
  readonly requestsPerSecond?: number | undefined;
}

export interface DrainOptions extends AbortOptions {
  readonly cancel?: boolean | undefined;
  readonly leadersOnly?: boolean | undefined;
  /**
   * With `leadersOnly`: fails with FAILED_PRECONDITION (QUORUM_AT_RISK) unless checkStop() finds the store safe
   * to stop. Of two concurrent calls that conflict, only one succeeds.
   */
  readonly ifSafe?: boolean | undefined;
  /**
   * With `ifSafe`: the other stores that will be stopped at the same time. The check includes them, so that two
   * callers with several stores each never wait for each other. Each store needs a call of its own.
   */
  readonly stoppingWith?: readonly number[] | undefined;
  /** Makes a full drain although shards then lack a location, a required zone or their leader's first location. */
  readonly force?: boolean | undefined;
}

/** The forecast of the requested drains together with the running ones. */
export interface DrainPlan {
  /** The replicas on the named stores. */
  replicas: number;
  /** The replicas that would stay on any draining store if nothing else changes. */
  blockedReplicas?: number;
  /** Present if more replicas could stay, because space is so short that the order of the copies matters. */
  barelyFits?: true;
  warnings: string[];
}

/** Exactly one field must be set. */
export interface OverrideSelection extends AbortOptions {
  readonly overrideId?: number | undefined;
  /** Selects the keys of this shard. An override remains for its other keys. */
  readonly shardId?: number | undefined;
  readonly all?: boolean | undefined;
}

/** Like CreateKeyspaceOptions, with the names of the policy file too. */
export interface KeyspaceInput extends Omit<CreateKeyspaceOptions, 'policy'>, AbortOptions {
  /** The same as `replicas`. */
  readonly voters?: number | undefined;
  readonly policy?: PolicyInput | undefined;
}

/** Only checks a change, and describes it. */
export interface DryRun {
  readonly dryRun: true;
}

export interface ChangeOptions extends AbortOptions {
  /** If true, the call resolves only when the change is complete. */
  wait?: boolean | undefined;
}

export interface ShardChange extends ChangeOptions {
  shardId: number;
}

export interface ReplicaChange extends ShardChange {
  storeId: number;
  /** Allows a change that placement would undo at once, or that makes the shard depend on a store in maintenance. */
  force?: boolean | undefined;
}

export interface ReplicaAddition extends ReplicaChange {
  learner?: boolean | undefined;
}

export interface ReplicaMove extends Omit<ReplicaChange, 'storeId'> {
  fromStoreId: number;
  toStoreId: number;
}

export interface ReplicaPlan {
  steps: string[];
  warnings: string[];
}

export interface PolicyOptions extends AbortOptions {
  /** If true, nothing is changed. */
  readonly dryRun?: boolean | undefined;
  /** The call fails with FAILED_PRECONDITION POLICY_CHANGED unless the policy has this revision. */
  readonly expectedRevision?: string | undefined;
  /** If true, the call continues as waitForPolicy(). */
  readonly wait?: boolean | undefined;
}

export interface PolicyEntry {
  readonly policy: KeyspacePolicy;
  /** Identifies the content of the policy. */
  readonly revision: string;
}

export interface PolicyResult {
  /** The revision after the call, as in PolicyEntry. A dry run leaves it as it is. */
  readonly revision: string;
  /** The ranges and rules that are removed, changed or added. */
  readonly differences: string[];
  /** The splits and moves that follow, and the rules that cannot be met. */
  readonly changes: string[];
}

/** Selects shards. An omitted field selects all. */
export interface ShardFilter extends AbortOptions {
  readonly keyspace?: string | undefined;
  /** Selects the shards with a replica on this store. */
  readonly storeId?: number | undefined;
}

export interface OperatorFilter extends AbortOptions {
  /** If true, finished operators are included. */
  readonly history?: boolean | undefined;
  readonly shardId?: number | undefined;
}
