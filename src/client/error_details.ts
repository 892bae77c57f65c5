/** Any other field can be read too, as `unknown`. A field is optional because not every cause provides it. */
type Details<Fields = unknown> = Readonly<Partial<Fields>> & Readonly<Record<string, unknown>>;

interface Timeout {
  /** The request that timed out, such as `get`, `set`, `scan` or `commit`. It can be one step of the call. */
  operation: string;
  /** It is missing if the request had no route, or several shards. */
  shardId: number;
  attempts: number;
  reason: string;
}

interface Invalid {
  field: string;
  reason: string;
  /** The messages and paths of the first issues that the schema has reported. */
  issues: readonly { readonly message: string }[];
}

/** The type of `SkerryError.details` for each code. */
export interface SkerryErrorDetails {
  INVALID_ARGUMENT: Details<Invalid>;
  DEADLINE_EXCEEDED: Details<Timeout>;
  UNDETERMINED: Details<Timeout & { parts: number; partsApplied: number }>;
  ABORTED: Details<{ maybeApplied: boolean }>;
  CLIENT_CLOSED: Details<{ maybeApplied: boolean }>;
  CLIENT_OVERLOADED: Details<{ limit: string }>;
  PLACEMENT_UNAVAILABLE: Details<{ leaderAddress: string }>;
  STORE_UNAVAILABLE: Details<{ storeId: number }>;
  NOT_LEADER: Details<{ storeId: number; shardId: number; leaderStoreId: number }>;
  STALE_ROUTE: Details<{ storeId: number; shardId: number }>;
  SERVER_BUSY: Details<{ limit: string; retryAfterMs: number; attempts: number }>;
  KEY_LOCKED: Details<{ storeId: number }>;
  DISK_FULL: Details<{ storeId: number }>;
  QUOTA_EXCEEDED: Details;
  CLUSTER_MISMATCH: Details<{ requestedClusterId: number; actualClusterId: number }>;
  KEYSPACE_NOT_FOUND: Details<{ name: string; keyspaceId: number; maybeApplied: boolean }>;
  SHARD_NOT_FOUND: Details<{ shardId: number }>;
  STORE_NOT_FOUND: Details<{ storeId: number }>;
  OPERATOR_NOT_FOUND: Details<{ operatorId: number }>;
  ALREADY_EXISTS: Details<{ resource: string; reason: string; index: string; key: ErrorKey }>;
  FAILED_PRECONDITION: Details<{ reason: string; storeIds: readonly number[]; index: string; key: ErrorKey }>;
  PERMISSION_DENIED: Details<{ user: string; grant: string; keyspaceId: number }>;
  UNAUTHENTICATED: Details<{ reason: string }>;
  UNREADABLE: Details<Invalid & { key: ErrorKey; keys: readonly ErrorKey[]; cursor: string; tag: number }>;
  INTERNAL: Details;
}

/** The same type as Key, whose module depends on this one. */
type ErrorKey = string | Uint8Array | readonly (string | number | bigint | boolean | Uint8Array)[];
