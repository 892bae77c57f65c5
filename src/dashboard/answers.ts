/**
 * What placement answers to the pages of the dashboard, as JSON. Both sides are of one version. Every answer
 * is bounded, however large the cluster is: what is left out is counted.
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
  /** The command that cures it, or that says more. */
  readonly cure: string;
}

export interface Overview {
  readonly clusterId: number;
  /** not known yet: not all stores have reported to a new placement leader. */
  readonly health: 'sound' | 'unsound' | 'not known yet';
  readonly problems: readonly Problem[];
  readonly problemsLeftOut: number;
  /** Stores that are being emptied. If one cannot be, a problem says why. */
  readonly drains: readonly Drain[];
  /** There is no TLS, although other machines may connect. */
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

/** The cluster during some seconds. */
export interface Sample {
  /** Its end, seconds since the Unix epoch. */
  readonly atS: number;
  readonly readsPerS: number;
  readonly writesPerS: number;
  /** How long writes took at their stores, milliseconds; null: there were none. */
  readonly writeP50Ms: number | null;
  readonly writeP99Ms: number | null;
}

export interface StoreList {
  /** Those with remarks first, then by id. */
  readonly stores: readonly StoreRow[];
  /** How many there are that match. */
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
  /** What is wrong with it, for people. */
  readonly remarks: readonly string[];
}

/** What a part of placement wants, and what prevents it. */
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

/** For pages about one keyspace. */
export interface KeyspaceChoice {
  readonly keyspaces: readonly KeyspaceRow[];
  readonly keyspacesLeftOut: number;
  /** The keyspace that is shown; empty: there is none. */
  readonly keyspace: string;
  readonly isHash: boolean;
}

export interface KeyMap extends KeyspaceChoice {
  readonly measure: Measure;
  /** The ends of the columns, seconds since the Unix epoch, oldest first. */
  readonly columnsAtS: readonly number[];
  /** In the order of their keys. */
  readonly rows: readonly KeyListRow[];
  /** The shards with most of it now. */
  readonly hottest: readonly ShardRow[];
}

export interface KeyspaceRow {
  readonly name: string;
  readonly shards: number;
}

export interface KeyListRow {
  readonly start: KeyText;
  /** Shards in this range now. */
  readonly shards: number;
  /** The one with most of it now. */
  readonly hottestShardId: number;
  /** Per second, or bytes; one for each column. */
  readonly values: readonly number[];
}

/** The beginning of a key or a value. */
export interface KeyText {
  readonly hex: string;
  /** True: there is more of it. */
  readonly isCut: boolean;
}

export interface ShardRow {
  readonly shardId: number;
  readonly start: KeyText;
  /** Empty: the end of the keyspace. */
  readonly end: KeyText;
  readonly readsPerS: number;
  readonly writesPerS: number;
  readonly bytes: number;
  readonly keys: number;
  /** 0: none is known. */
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
  /** What it does now; empty: it has ended. */
  readonly step: string;
  readonly stepNumber: number;
  readonly steps: number;
  /** Milliseconds since it began, and since it ended; null: it has not. */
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
  /** null: unknown, because nothing leaves, or it was not measured for long enough. */
  readonly remainingMs: number | null;
}

export interface Data extends KeyspaceChoice {
  /** In the order of their encoded keys. */
  readonly entries: readonly EntryRow[];
  /** The encoded key from which on the next entries are, in hex; empty: there are no more. */
  readonly next: string;
}

export interface EntryRow {
  readonly key: KeyText;
  /** null: values were not asked for. */
  readonly value: KeyText | null;
  /** The tag of the codec that wrote the value. */
  readonly codec: number;
  readonly revision: number;
  /** Milliseconds since the Unix epoch; 0: never. */
  readonly expiresAtMs: number;
  readonly shardId: number;
  /** That of the leader first. */
  readonly storeIds: readonly number[];
}
