/**
 * What the previous release offered and this one does not, as patterns for the lines that surface.long.test.ts
 * reports. Each is absent from that release's manual, or has an upgrade step in CHANGELOG.md. Empty the list when
 * you pin a release.
 */
export const allowedRemovals: readonly RegExp[] = [
  /\.(runtime|dial|ownStore|isRestore|waitingOps|range)$/,
  /^\. (BatchMutation|KeyValue|Atomic\.(view|content)|Lease\.(entries|remainingMs))$/,
  /^\. KeyspaceHistory\.(spanFor|openSnapshot|openFeed|closeSnapshots)$/,
  /^\. SkerryClient[.#](getLocked|getEntryNow|scanPages|copyPage|shardOf|leaderOf|track)$/,
  /\bskerry_(raftlog_batches_total|certificate_expires_seconds)\b/,
];
