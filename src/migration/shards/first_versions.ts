/** The first cluster version with each of the present rules of a shard. These numbers must never change. */
export const firstVersions = {
  /** A write that was routed before a merge is rejected. */
  staleRoutes: 5,
  /** A primary shard can roll a transaction back before its deadline. */
  earlyRollbacks: 5,
  /** The write of a mirror needs the claim, and is accepted by a standby. */
  mirrorClaims: 6,
  /** A standby stores its lineage and the address of its peer. */
  mirrorLineages: 7,
  /** A lineage has a timeline. */
  mirrorTimelines: 9,
  /** A write can name the one that it must follow. */
  writeOrder: 11,
  /** A commit step can carry the results of its prepare steps. */
  preparedResults: 11,
  /** A commit step can record the tickets of several writes. */
  groupMembers: 12,
  /** Each write of a group commit has a revision of its own. */
  memberRevisions: 13,
  /** The time of a shard is separate from its revision. */
  shardTimes: 2,
  /** The lock table has room for large transactions. */
  largeLockTables: 3,
  /** A shard with learners can be merged. */
  mergedLearners: 12,
  /** A prepared merge records the side of its target. */
  mergeSides: 12,
  /** A merge marks the bounds of its result. */
  mergeMarks: 12,
  /** A merge joins the timelines above their limit, instead of forgetting them. */
  joinedTimelines: 13,
  /** A merge keeps the session watermarks of both shards. */
  mergedWatermarks: 5,
  /** A session holds two full windows of its client. */
  twoWindows: 12,
  /** A split keeps the order in which sessions were used. */
  sessionRanks: 12,
  /** An eviction has a bound (eviction_bounds.ts). */
  evictionBounds: 12,
  /** A merge keeps the bounds of evictions, and the order in which sessions were used. */
  mergedBounds: 12,
  /** A full table archives sessions instead of evicting them. */
  sessionArchives: 13,
  /** A merge archives the records of a session that do not fit into one. */
  oversizedSessions: 13,
  /** A session keeps the reasons of its rejections. */
  keptRejections: 13,
  /** The expiry of a hashed session affects no user with the same tag. */
  hashedSessions: 13,
} as const;
