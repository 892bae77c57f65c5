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
} as const;
