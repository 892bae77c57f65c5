/**
 * The JSON responses that placement sends to the dashboard's pages. Both sides always have the same version.
 * Every response has a bounded size, regardless of the size of the cluster, and counts what it omits.
 */
export interface PageResponses {
  readonly overview: Overview;
  readonly stores: StoreList;
  readonly store: StoreDetail;
  readonly keyspaces: KeyspaceList;
  readonly keyspace: KeyspaceDetail;
  readonly shards: ShardListing;
  readonly keys: KeyMap;
  readonly hot: HotKeys;
  readonly slow: SlowList;
  readonly backups: BackupList;
  readonly shard: ShardDetail;
  readonly moves: Moves;
  readonly events: EventList;
  readonly data: Data;
  readonly placement: PlacementDetail;
}

/** Every response also has this field. */
export interface ClusterNamed {
  readonly clusterName: string;
}

export interface PlacementDetail {
  readonly clusterVersion: number;
  readonly members: readonly {
    readonly memberId: number;
    readonly address: string;
    readonly role: string;
    readonly leaving: boolean;
    readonly reachable: boolean;
    /** The log entries that the member lacks. */
    readonly lag: number;
  }[];
  readonly settings: readonly (Readonly<Record<'name' | 'value' | 'configured' | 'description', string>> & {
    readonly changed: boolean;
  })[];
}

export interface EventList {
  /** Newest first. */
  readonly events: readonly EventRow[];
  /** True if the log has older events. */
  readonly more: boolean;
}

export interface EventRow {
  readonly timeMs: number;
  readonly kind: string;
  readonly text: string;
  /** The user who requested the change. */
  readonly user?: string | undefined;
}

export type Page = keyof PageResponses;

export interface Problem {
  readonly text: string;
  /** A command that fixes the problem or shows more details. */
  readonly cure: string;
}

export interface Overview {
  readonly clusterId: number;
  /** `not known yet` means that some stores have not reported to a new placement leader. */
  readonly health: 'sound' | 'unsound' | 'not known yet';
  readonly problems: readonly Problem[];
  readonly problemsLeftOut: number;
  /** Conditions that need attention but leave the cluster healthy. */
  readonly warnings: readonly Problem[];
  readonly findings: readonly Finding[];
  /** The stores that are being drained. If a drain is blocked, a problem gives the reason. */
  readonly drains: readonly Drain[];
  /** Absent if the cluster is balanced. */
  readonly balance?: Balance;
  /** True if TLS is off although other machines can connect. */
  readonly insecure: boolean;
  readonly storesUp: number;
  readonly stores: number;
  readonly shards: number;
  readonly operatorsRunning: number;
  readonly usedBytes: number;
  readonly capacityBytes: number;
  /** The failed requests since the placement leader was elected, by kind, the most recent first. */
  readonly errors: readonly { readonly kind: string; readonly count: number; readonly ageMs: number }[];
  /** The newest sample, which does not depend on the time range. */
  readonly now: Sample | null;
  /** Oldest first. */
  readonly samples: readonly Sample[];
}

/** A likely cause of slow requests, and the affected store or shard. The other id is 0. */
export interface Finding {
  readonly text: string;
  readonly storeId: number;
  readonly shardId: number;
}

/** The load of the cluster or of a store during one step of a chart. Unknown values are null. */
export interface Sample {
  /** The end of the step, in seconds since the Unix epoch. */
  readonly atS: number;
  readonly readsPerS: number | null;
  readonly writesPerS: number | null;
  readonly errorsPerS: number | null;
  readonly conflictsPerS: number | null;
  readonly lockWaitsPerS: number | null;
  readonly readP50Ms: number | null;
  readonly readP99Ms: number | null;
  readonly writeP50Ms: number | null;
  readonly writeP99Ms: number | null;
  readonly syncMs: number | null;
  readonly lagMs: number | null;
  readonly cpuCores: number | null;
  readonly residentBytes: number | null;
  /** Null in the samples of a store. */
  readonly unavailableShards: number | null;
  readonly underReplicatedShards: number | null;
}

export interface StoreList {
  /** Stores with remarks come first. Otherwise they are ordered by id. */
  readonly stores: readonly StoreRow[];
  /** The total number of matching stores. */
  readonly matching: number;
}

export interface StoreRow {
  readonly storeId: number;
  readonly address: string;
  readonly labels: string;
  readonly state: string;
  readonly usedBytes: number;
  readonly capacityBytes: number;
  /** Null if the store has not reported its account of disk space. */
  readonly space: Readonly<
    Record<'liveBytes' | 'deadBytes' | 'pinnedBytes' | 'reservedBytes' | 'freeBytes', number>
  > | null;
  readonly leaders: number;
  readonly replicas: number;
  /** The measurements of the last few seconds. They are null while the store does not report. */
  readonly readsPerS: number | null;
  readonly writesPerS: number | null;
  readonly readP99Ms: number | null;
  readonly writeP99Ms: number | null;
  readonly syncMs: number | null;
  readonly lagP99Ms: number | null;
  readonly cpuCores: number | null;
  /** Human-readable descriptions of the store's problems. */
  readonly remarks: readonly string[];
}

/** The action that a checker or scheduler proposes, and what blocks it. */
export interface PendingChange {
  readonly by: string;
  readonly wants: string;
  readonly heldBy: string;
}

export interface StoreDetail {
  readonly store: StoreRow;
  readonly version: string;
  /** The store's setting `engine.kind`. */
  readonly engine: string;
  readonly isAccelerated: boolean;
  readonly uptimeMs: number | null;
  readonly residentBytes: number | null;
  readonly samples: readonly Sample[];
  readonly roundTrips: readonly RoundTripRow[];
  /** The busiest shards that have a replica on the store. */
  readonly shards: readonly HostedShard[];
  readonly wishes: readonly PendingChange[];
}

/** The round trips of the last few seconds to another store. */
export interface RoundTripRow {
  readonly storeId: number;
  readonly meanMs: number;
  /** The share that took much longer than the shortest one, as after a lost packet. */
  readonly lateShare: number;
}

export interface HostedShard extends ShardRow {
  readonly keyspace: string;
  readonly isHash: boolean;
  readonly role: string;
}

export interface KeyspaceList {
  /** Largest first. */
  readonly keyspaces: readonly KeyspaceSummary[];
  readonly keyspacesLeftOut: number;
}

export interface KeyspaceSummary {
  readonly name: string;
  readonly isHash: boolean;
  readonly shards: number;
  readonly replicas: number;
  readonly bytes: number;
  readonly keys: number;
  /** The limits, or 0 for none. The rate limit is in requests per second. */
  readonly quotaBytes: number;
  readonly rateLimit: number;
  readonly readsPerS: number;
  readonly writesPerS: number;
  /** The retention of the change log. It is 0 if only a backup keeps the log, and null if there is no log. */
  readonly retainMs: number | null;
  /** It is null for an ordinary keyspace. */
  readonly mirror: MirrorSummary | null;
}

export interface MirrorSummary {
  readonly role: string;
  /** True if it rejects writes until a switchover or a promotion has finished. */
  readonly isFrozen: boolean;
  /** The keyspace on the other side and the lag of a standby, or null if they are unknown. */
  readonly peer: string | null;
  readonly lagMs: number | null;
  readonly problem: string | null;
}

export interface KeyspaceDetail {
  readonly keyspace: KeyspaceSummary;
  /** Oldest first. */
  readonly samples: readonly Readonly<Record<'atS' | 'readsPerS' | 'writesPerS' | 'bytes', number>>[];
  /** Empty unless the keyspace has ranges or overrides. */
  readonly policy: readonly PolicyRow[];
  readonly policyLeftOut: number;
}

/** A range of a policy, or an override. The shards of an override count for the range that they are in. */
export interface PolicyRow {
  readonly keys: string;
  readonly rules: string;
  readonly state: 'met' | 'pending' | 'blocked' | 'manual';
  /** Absent for an override, and until the range has shards of its own. */
  readonly size?: { readonly bytes: number; readonly keys: number };
  readonly detail: string;
}

/** An empty keyspace or an id of 0 selects all. */
export interface RequestFilter {
  readonly keyspace: string;
  readonly storeId: number;
  readonly shardId: number;
}

export interface RateRow {
  readonly keyspace: string;
  readonly shardId: number;
  readonly readsPerS: number;
  readonly writesPerS: number;
  readonly readBytesPerS: number;
  readonly writtenBytesPerS: number;
  readonly lockWaitsPerS: number;
  readonly conflictsPerS: number;
}

export interface HotKeys {
  readonly filter: RequestFilter;
  /** The measure by which keys and shards are ranked. */
  readonly by: string;
  readonly findings: readonly Finding[];
  /** A key is null if the user may not read it. */
  readonly keys: readonly (RateRow & { readonly key: KeyText | null })[];
  readonly shards: readonly (RateRow & { readonly leaderStoreId: number })[];
}

export interface SlowList {
  readonly filter: RequestFilter;
  readonly slowestFirst: boolean;
  /** 0 if no store records slow requests. */
  readonly thresholdMs: number;
  readonly requests: readonly SlowRow[];
}

export interface SlowRow {
  readonly timeMs: number;
  readonly storeId: number;
  readonly sequence: number;
  readonly keyspace: string;
  readonly shardId: number;
  readonly operation: string;
  /** null if the user may not read it, and empty if the request has none. */
  readonly key: KeyText | null;
  readonly outcome: string;
  readonly cause: string;
  readonly totalMs: number;
  readonly queueMs: number;
  readonly lockWaitMs: number;
  readonly commitMs: number;
  readonly applyMs: number;
  readonly engineMs: number;
}

export interface BackupList {
  /** Placement's time, from which ages are computed. */
  readonly nowMs: number;
  /** Failed ones come first. */
  readonly backups: readonly BackupRow[];
  readonly backupsLeftOut: number;
}

/** Times are in milliseconds since the Unix epoch, or 0 if the event has not happened. */
export interface BackupRow {
  readonly destination: string;
  readonly endedAtMs: number;
  /** Why the last attempt failed, or null if it did not. */
  readonly problem: string | null;
  readonly succeededAtMs: number;
  readonly archivedToMs: number;
}

export type Measure = 'reads' | 'writes' | 'bytes';

/** The keyspace selection of the pages that show one keyspace. */
export interface KeyspaceChoice {
  readonly keyspaces: readonly KeyspaceRow[];
  readonly keyspacesLeftOut: number;
  /** The selected keyspace, or an empty string if there is none. */
  readonly keyspace: string;
  readonly isHash: boolean;
}

export interface KeyMap extends KeyspaceChoice {
  readonly measure: Measure;
  /** The end time of each column in seconds since the Unix epoch, oldest first. */
  readonly columnsAtS: readonly number[];
  /** In key order. */
  readonly rows: readonly KeyListRow[];
  /** The shards with the highest current value of the measure. */
  readonly hottest: readonly ShardRow[];
}

export interface ShardListing extends KeyspaceChoice {
  /** In key order. */
  readonly shards: readonly ShardRow[];
  /** The encoded start key of the next page in hex, or an empty string after the last page. */
  readonly next: string;
}

export interface KeyspaceRow {
  readonly name: string;
  readonly shards: number;
}

export interface KeyListRow {
  readonly start: KeyText;
  /** The current number of shards in this range. */
  readonly shards: number;
  /** The shard in this range with the highest current value. */
  readonly hottestShardId: number;
  /** One value per column, in operations per second or in bytes. */
  readonly values: readonly number[];
}

/** A key or value, possibly truncated. */
export interface KeyText {
  readonly hex: string;
  /** True if it was truncated. */
  readonly isCut: boolean;
}

export interface ShardRow {
  readonly shardId: number;
  readonly start: KeyText;
  /** Empty for the end of the keyspace. */
  readonly end: KeyText;
  readonly readsPerS: number;
  readonly writesPerS: number;
  readonly bytes: number;
  readonly keys: number;
  /** 0 if the leader is unknown. */
  readonly leaderStoreId: number;
}

export interface ShardDetail {
  readonly shard: ShardRow;
  readonly keyspace: string;
  readonly isHash: boolean;
  readonly replicas: readonly { readonly storeId: number; readonly role: string; readonly state: string }[];
  readonly wishes: readonly PendingChange[];
  /** Newest first. */
  readonly operators: readonly OperatorRow[];
}

/** See CopyProgress in admin.proto. */
export interface CopyView {
  readonly state: string;
  readonly copiedBytes: number;
  readonly totalBytes: number;
  readonly bytesPerS: number | null;
  readonly remainingMs: number | null;
  readonly restarts: number;
  readonly estimated: boolean;
}

export interface OperatorRow {
  readonly operatorId: number;
  readonly shardId: number;
  /** Empty if it is no longer known. */
  readonly keyspace?: string;
  readonly progress?: CopyView | null;
  readonly kind: string;
  readonly state: string;
  /** The user who requested it, or else admin, checker or scheduler. */
  readonly source: string;
  readonly fromStoreIds: readonly number[];
  readonly toStoreIds: readonly number[];
  readonly reason: string;
  /** The current step, or an empty string if the operator has finished. */
  readonly step: string;
  readonly stepNumber: number;
  readonly steps: number;
  /** The milliseconds since the operator started and since it finished. The latter is null while it runs. */
  readonly ageMs: number;
  readonly endedAgeMs: number | null;
}

export interface Moves {
  readonly running: readonly OperatorRow[];
  readonly runningLeftOut: number;
  /** Newest first. */
  readonly ended: readonly OperatorRow[];
  readonly drains: readonly Drain[];
  /** Absent if the cluster is balanced. */
  readonly balance?: Balance;
  /** The keyspaces whose policy needs copies. */
  readonly policies?: readonly { readonly keyspace: string; readonly progress: CopyView }[];
}

/** What is left until replicas and leaders are balanced. The numbers are estimates. */
export interface Balance {
  readonly replicas: number;
  readonly leaders: number;
  readonly progress: CopyView;
  /** null if balancing is blocked or has not been measured for long enough. */
  readonly remainingMs: number | null;
  readonly obstacles: readonly PendingChange[];
}

export interface Drain {
  readonly storeId: number;
  /** null for maintenance. */
  readonly progress?: CopyView | null;
  readonly state: string;
  readonly leaders: number;
  readonly replicas: number;
  readonly bytes: number;
  /** null if the drain makes no progress or has not been measured for long enough. */
  readonly remainingMs: number | null;
}

export interface Data extends KeyspaceChoice {
  /** In the order of their encoded keys. */
  readonly entries: readonly EntryRow[];
  /** The encoded start key of the next page in hex, or an empty string after the last page. */
  readonly next: string;
  /** null in a hash keyspace, and if the prefix is neither empty nor a tuple. */
  readonly tree: TupleNode | null;
}

/** A tuple in the tree that tuple keys form. */
export interface TupleNode {
  /** The tuple's ancestors and the tuple itself, shortest first. It is empty for the root. */
  readonly path: readonly KeyText[];
  /** The tuples that are one part longer, and are a key or the start of one. */
  readonly children: readonly { readonly key: KeyText; readonly hasChildren: boolean }[];
  /** The key at which further children begin in hex, or an empty string if there are none. */
  readonly next: string;
}

export interface EntryRow {
  readonly key: KeyText;
  /** null unless values were requested. */
  readonly value: KeyText | null;
  /** The tag of the codec that wrote the value. */
  readonly codec: number;
  /** In the form that the client and the command line use. */
  readonly revision: string;
  /** Milliseconds since the Unix epoch, or 0 if the entry does not expire. */
  readonly expiresAtMs: number;
  readonly shardId: number;
  /** The leader's store comes first. */
  readonly storeIds: readonly number[];
}
