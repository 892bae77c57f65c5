import type { Mutant } from './mutant.js';

/* Each mutant applies the entries of the last version that had an old rule by the rule that replaced it. */

const versions = 'src/migration/shards/first_versions';

const faults: readonly (readonly [name: string, file: string, find: string, replace: string])[] = [
  ['stale-routes', versions, 'staleRoutes: 5', 'staleRoutes: 4'],
  ['write-order', versions, 'writeOrder: 11', 'writeOrder: 10'],
  ['prepared-results', versions, 'preparedResults: 11', 'preparedResults: 10'],
  ['kept-rejections', versions, 'keptRejections: 13', 'keptRejections: 12'],
  ['mirror-timelines', versions, 'mirrorTimelines: 9', 'mirrorTimelines: 8'],
  ['mirror-lineages', versions, 'mirrorLineages: 7', 'mirrorLineages: 6'],
  ['mirror-claims', versions, 'mirrorClaims: 6', 'mirrorClaims: 5'],
  ['group-members', versions, 'groupMembers: 12', 'groupMembers: 11'],
  ['member-revisions', versions, 'memberRevisions: 13', 'memberRevisions: 12'],
  ['early-rollbacks', versions, 'earlyRollbacks: 5', 'earlyRollbacks: 4'],
  ['lock-limits', versions, 'largeLockTables: 3', 'largeLockTables: 2'],
  ['kept-windows', versions, 'twoWindows: 12', 'twoWindows: 11'],
  ['session-ranks', versions, 'sessionRanks: 12', 'sessionRanks: 11'],
  ['full-tables', versions, 'sessionArchives: 13', 'sessionArchives: 12'],
  ['hashed-expiries', versions, 'hashedSessions: 13', 'hashedSessions: 12'],
  ['eviction-bounds', versions, 'evictionBounds: 12', 'evictionBounds: 11'],
  ['merged-bounds', versions, 'mergedBounds: 12', 'mergedBounds: 11'],
  ['oversized-sessions', versions, 'oversizedSessions: 13', 'oversizedSessions: 12'],
  ['merged-watermarks', versions, 'mergedWatermarks: 5', 'mergedWatermarks: 4'],
  ['shard-times', versions, 'shardTimes: 2', 'shardTimes: 1'],
  ['surplus-timelines', versions, 'joinedTimelines: 13', 'joinedTimelines: 12'],
  ['merge-sides', versions, 'mergeSides: 12', 'mergeSides: 11'],
  ['merge-marks', versions, 'mergeMarks: 12', 'mergeMarks: 11'],
  ['merged-learners', versions, 'mergedLearners: 12', 'mergedLearners: 11'],
  ['unnamed-groups', 'store/transactions/group_commit', 'namesWriters ? divideResult', 'true ? divideResult'],
  ['unmarked-merges', 'src/migration/shards/unmarked_merges', ' || listProvesAbort(evidence, source)', ''],
];

export const oldShardRules: readonly Mutant[] = faults.map(([name, file, find, replace]) => ({
  name: `old-${name}-follow-a-later-rule`,
  breaks: 'the replicas of all releases apply a log alike',
  edits: [{ file: `${file}.ts`, find, replace }],
  killedBy: ['migration/shards/replay'],
}));
