import type { Mutant } from './mutant.js';

/* Each mutant applies the entries of the last version that had an old rule by the rule that replaced it. */

const versions = 'src/migration/shards/first_versions';

const faults: readonly (readonly [name: string, file: string, find: string, replace: string])[] = [
  ['stale-routes', versions, 'staleRoutes: 5', 'staleRoutes: 4'],
  ['write-order', versions, 'writeOrder: 11', 'writeOrder: 10'],
  ['prepared-results', versions, 'preparedResults: 11', 'preparedResults: 10'],
  ['kept-rejections', 'store/shard/apply_write', '>= keptRejectionVersion', '>= keptRejectionVersion - 1'],
  ['mirror-timelines', versions, 'mirrorTimelines: 9', 'mirrorTimelines: 8'],
  ['mirror-lineages', versions, 'mirrorLineages: 7', 'mirrorLineages: 6'],
  ['mirror-claims', versions, 'mirrorClaims: 6', 'mirrorClaims: 5'],
  ['group-members', versions, 'groupMembers: 12', 'groupMembers: 11'],
  ['member-revisions', versions, 'memberRevisions: 13', 'memberRevisions: 12'],
  ['early-rollbacks', versions, 'earlyRollbacks: 5', 'earlyRollbacks: 4'],
  ['lock-limits', versions, 'largeLockTables: 3', 'largeLockTables: 2'],
  ['kept-windows', 'store/shard/session_table', '>= boundedEvictionVersion', '>= boundedEvictionVersion - 1'],
  ['session-ranks', 'store/shard/session_table', '< boundedEvictionVersion', '< boundedEvictionVersion - 1'],
  ['full-tables', 'store/shard/session_table', '< sessionArchiveVersion', '< sessionArchiveVersion - 1'],
  ['hashed-expiries', 'store/shard/forgotten_sessions', '>= hashedSessionVersion', '>= hashedSessionVersion - 1'],
  ['eviction-bounds', 'store/shard/forgotten_sessions', '>= boundedEvictionVersion', '>= boundedEvictionVersion - 1'],
  ['merged-bounds', 'store/shard/session_merge', '>= boundedEvictionVersion', '>= boundedEvictionVersion - 1'],
  ['oversized-sessions', 'store/shard/session_merge', '>= sessionArchiveVersion', '>= sessionArchiveVersion - 1'],
  ['merged-watermarks', 'store/shard/shard_state_machine', '>= mergedSessionsVersion', '>= mergedSessionsVersion - 1'],
  ['shard-times', versions, 'shardTimes: 2', 'shardTimes: 1'],
  ['surplus-timelines', versions, 'joinedTimelines: 13', 'joinedTimelines: 12'],
  ['merge-sides', versions, 'mergeSides: 12', 'mergeSides: 11'],
  ['merge-marks', versions, 'mergeMarks: 12', 'mergeMarks: 11'],
  ['merged-learners', versions, 'mergedLearners: 12', 'mergedLearners: 11'],
  ['unnamed-groups', 'store/transactions/group_commit', 'namesWriters ? divideResult', 'true ? divideResult'],
  ['unmarked-merges', 'store/shard/merge_rules', ' || listProvesAbort(evidence, source)', ''],
];

export const oldShardRules: readonly Mutant[] = faults.map(([name, file, find, replace]) => ({
  name: `old-${name}-follow-a-later-rule`,
  breaks: 'the replicas of all releases apply a log alike',
  edits: [{ file: `${file}.ts`, find, replace }],
  killedBy: ['migration/shards/replay'],
}));
