/**
 * What the previous release offered and this one does not, as patterns for the lines that surface.long.test.ts
 * reports. Each is absent from that release's manual, or has an upgrade step in CHANGELOG.md. Empty the list when
 * you pin a release.
 */
export const allowedRemovals: readonly RegExp[] = [
  /\.(runtime|dial|ownStore|isRestore|waitingOps|range)$/,
  /\.(allowUnlockedRanges|requestTimeoutMs|isIndependent)$/,
  /^\. (BatchMutation|KeyValue)$/,
  // The published types omit the members that are marked as internal.
  /^\. (Atomic\.(view|content)|Lock\.lease|Queue\.(toMutations|toConsumerSettings))$/,
  /^\. Lease\.(entries|remainingMs|stopRenewing|renewIfDue|abandon|fail|forget)$/,
  /^\. (ReadOnly)?Transaction\.(scope|state|storedEntry|view)$/,
  /^\. KeyspaceHistory\.(spanFor|openSnapshot|openFeed|closeSnapshots)$/,
  / (SkerryLevel|RateLimiterSkerry)\._\w+$/,
  /^\. SkerryClient[.#](getLocked|getEntryNow|scanPages|copyPage|shardOf|leaderOf|track)$/,
  /^\. PolicyState$/,
  /^\. AdminClient\.\w+\(\)\.error$/,
  // These methods take their filters and flags only in an object.
  /^\. AdminClient\.(listShards|listOperators|cancelOperator|drainStore|setKeyspacePolicy)\([1-3]\)( = \w+)?$/,
  /^\. AdminClient\.(addMember|removeMember|applyRecovery)\([2-4]\)( = \w+)?$/,
  /^skerry (keyspace create --range|meta del)$/,
  /\bunconfirmedStoreIds\b/,
  /\bskerry_(raftlog_batches_total|certificate_expires_seconds|placement_last_backup_seconds)\b/,
  /"(admits_session|writer|swapped|last_index|ListStoreAddresses(Request|Response)?)"/,
];
