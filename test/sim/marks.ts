/**
 * The coverage marks of the product (src/base/coverage_marks.ts), each with the scenario that reaches it on
 * every seed. marks.test.ts keeps the names equal to the code, and scenarios.long.test.ts runs the scenarios.
 */
export const scenarioOfMark = {
  // Raft
  'append-below-commit-index': 'appendsAreDuplicated',
  'append-rejected': 'laggardCampaigns',
  'election-lost': 'laggardCampaigns',
  'leader-loses-quorum': 'leaderIsCutOff',
  'term-check-mismatch': 'haltedLeaderIsRead',
  'transfer-aborted': 'transferIsLost',
  // Administration
  'change-would-lose-quorum': 'liveVoterIsRemoved',
  // Snapshots
  'snapshot-installed-again': 'memberIsDestroyed',
  'snapshot-not-delivered': 'storeMissesSplit',
  'snapshot-overlaps-replica': 'storeMissesSplit',
  'snapshot-restored': 'memberIsDestroyed',
  // Disks and log recovery
  'applied-before-sync': 'leaderRunsAhead',
  'disk-stalled': 'leaderDiskStalls',
  'log-restarts-at-engine': 'leaderRunsAhead',
  'replica-quarantined': 'mergeWithLostSource',
  'replica-starts-with-unapplied-entries': 'soleMemberRestarts',
  'torn-write-truncated': 'writesAreTorn',
  // Copies of data directories
  'copy-refused': 'oldCopyMeetsLaggard',
  'original-replaces-copy': 'cloneMisleadsWitness',
  // Splits, merges and moves
  'merge-inherits-locks': 'mergeMeetsLocks',
  'merge-requests-target-leadership': 'mergeWithLostSource',
  'merge-rolled-back': 'mergeWithLostSource',
  'merging-follower-redirects': 'mergingLeaderIsCutOff',
  'replica-displaced': 'parentLosesMajority',
  'split-inherits-locks': 'splitMeetsLocks',
  'stale-replica-destroyed': 'memberIsDestroyed',
  // Sessions
  'merge-archives-session': 'crowdMeetsRetries',
  'session-archive-collected': 'crowdMeetsRetries',
  'session-archive-expired': 'crowdMeetsRetries',
  'session-quota-reached': 'crowdMeetsRetries',
  'sessions-archived': 'crowdMeetsRetries',
  'values-read-ahead': 'valuesAreCold',
  'write-deduplicated': 'writesBehindSplit',
  'write-outside-shard': 'writesBehindSplit',
  // Bounded staleness
  'proof-outlives-split-or-merge': 'boundedReadsSpanSplit',
  // Slow reads
  'apply-pass-suspended': 'valuesAreCold',
  'scan-overtaken': 'scanIsOvertaken',
  // Lock resolution
  'close-awaits-lock-resolution': 'frontendCloses',
  'commit-after-deadline': 'coordinatorStalls',
  'lock-from-the-future': 'locksFromTheFuture',
  'orphan-rolled-back': 'coordinatorStalls',
  'orphaned-record-resolved': 'commitAcrossPartition',
  // Group commits
  'group-committed': 'additionsShareCommit',
  'group-divided': 'additionsShareCommit',
  // Placement
  'former-member-notified': 'memberMissesRemoval',
  'leaving-member-hands-over': 'soleMemberRestarts',
  'shard-lookup-changes-member': 'leaderIsCutOff',
  'stateless-member-gets-request': 'joinerIsCutOff',
  'stateless-member-learns-members': 'joinerIsCutOff',
  'stateless-member-notified': 'joinerIsRemoved',
  'store-loads-member-list': 'storeHasOldConfiguration',
  'time-repair-loses-store': 'restartDuringRepair',
} as const;

export type MarkName = keyof typeof scenarioOfMark;
export const markNames = Object.keys(scenarioOfMark) as MarkName[];

export function listMissedMarks(reached: ReadonlySet<string>): MarkName[] {
  return markNames.filter((name) => !reached.has(name));
}
