/**
 * The JSON responses that placement sends to the dashboard's pages. Both sides always have the same version.
 * Every response has a bounded size, regardless of the size of the cluster, and counts what it omits.
 */
export interface Answers {
  readonly overview: Overview;
  readonly stores: StoreList;
  readonly store: StoreDetail;
  readonly keys: KeyMap;
  readonly shard: ShardDetail;
  readonly moves: Moves;
  readonly data: Data;
}

export type Page = keyof Answers;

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
  /** The stores that are being drained. If a drain is blocked, a problem gives the reason. */
  readonly drains: readonly Drain[];
  /** True if TLS is off although other machines can connect. */
  readonly insecure: boolean;
  readonly storesUp: number;
  readonly stores: number;
  readonly shards: number;
  readonly operatorsRunning: number;
  readonly usedBytes: number;
  readonly capacityBytes: number;
  /** Oldest first. */
  readonly samples: readonly Sample[];
}

/** The cluster's load during an interval of a few seconds. */
export interface Sample {
  /** The end of the interval, in seconds since the Unix epoch. */
  readonly atS: number;
  readonly readsPerS: number;
  readonly writesPerS: number;
  /** The write latency at the stores in milliseconds, or null if there were no writes. */
  readonly writeP50Ms: number | null;
  readonly writeP99Ms: number | null;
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
  readonly leaders: number;
  readonly replicas: number;
  readonly readsPerS: number;
  readonly writesPerS: number;
  readonly writeP99Ms: number | null;
  readonly syncP99Ms: number;
  readonly lagP99Ms: number;
  /** Human-readable descriptions of the store's problems. */
  readonly remarks: readonly string[];
}

/** The action that a checker or scheduler proposes, and what blocks it. */
export interface Wish {
  readonly by: string;
  readonly wants: string;
  readonly heldBy: string;
}

export interface StoreDetail {
  readonly storeId: number;
  readonly wishes: readonly Wish[];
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
  readonly wishes: readonly Wish[];
  /** Newest first. */
  readonly operators: readonly OperatorRow[];
}

export interface OperatorRow {
  readonly operatorId: number;
  readonly shardId: number;
  readonly kind: string;
  readonly state: string;
  readonly source: string;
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
}

export interface Drain {
  readonly storeId: number;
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
