/**
 * The coverage marks of the product (src/base/coverage_marks.ts). marks.test.ts keeps this list equal to the
 * code, and seeds.long.test.ts fails if the simulator no longer reaches one of them.
 */
export const markNames = [
  // Raft
  'append-below-commit-index',
  'append-rejected',
  'election-lost',
  'leader-loses-quorum',
  'transfer-aborted',
  // Administration
  'change-would-lose-quorum',
  // Snapshots
  'snapshot-installed-again',
  'snapshot-not-delivered',
  'snapshot-overlaps-replica',
  'snapshot-restored',
  // Disks and log recovery
  'applied-before-sync',
  'disk-stalled',
  'log-restarts-at-engine',
  'replica-quarantined',
  'replica-starts-with-unapplied-entries',
  'torn-write-truncated',
  // Copies of data directories
  'copy-refused',
  'original-replaces-copy',
  // Splits, merges and moves
  'merge-inherits-locks',
  'merge-requests-target-leadership',
  'merge-rolled-back',
  'split-inherits-locks',
  'stale-replica-destroyed',
  // Sessions
  'values-read-ahead',
  'write-deduplicated',
  'write-outside-shard',
  // Bounded staleness
  'proof-outlives-split-or-merge',
  // Slow reads
  'apply-pass-suspended',
  'scan-overtaken',
  // Lock resolution
  'close-awaits-lock-resolution',
  'commit-after-deadline',
  'lock-from-the-future',
  'orphan-rolled-back',
  'orphaned-record-resolved',
  // Placement
  'former-member-notified',
  'leaving-member-hands-over',
  'shard-lookup-changes-member',
  'stateless-member-gets-request',
  'stateless-member-learns-members',
  'stateless-member-notified',
  'store-loads-member-list',
  'time-repair-loses-store',
] as const;

export type MarkName = (typeof markNames)[number];

export function listMissedMarks(reached: ReadonlySet<string>): MarkName[] {
  return markNames.filter((name) => !reached.has(name));
}
