/** The first cluster version with each of placement's present rules. */
export const firstVersions = {
  /** Session ids have counters of their own, which follow the clock. */
  sessionCounters: 9,
  /** Replica overrides replace shard targets. */
  overrides: 10,
  /** No decision depends on a list of merges. */
  keyVersions: 12,
  /** No two users share a session id. */
  sessionOwners: 12,
  /** A session id can end in the hash of a name. */
  hashedSessions: 13,
  /** The results of requests expire by age. */
  requestExpiry: 13,
  /** The records of finished operators contain no keys. */
  keylessHistory: 13,
  /** The record of a keyspace says that it is being restored. */
  restorePhase: 13,
  /** Only a request with `isRestore` can create a keyspace whose name is reserved. */
  flaggedRestores: 14,
  /** TLS implies access control, and every session that a user can use is its own. */
  accessWithTls: 14,
} as const;
