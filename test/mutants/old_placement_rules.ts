import type { Mutant } from './mutant.js';

/* Each mutant applies the last version that had an old rule by the rule that replaced it, or omits a conversion. */

const faults: readonly (readonly [name: string, file: string, find: string, replace: string])[] = [
  ['shard-targets', 'cluster_state', '>= rangePolicyVersion', '>= rangePolicyVersion - 1'],
  ['restore-markers', 'cluster_state', 'active >= restorePhaseVersion', 'active >= restorePhaseVersion - 1'],
  ['request-evictions', 'cluster_state', '< requestExpiryVersion', '< requestExpiryVersion - 1'],
  ['merge-lists', 'cluster_state', 'active >= lifecycleVersion', 'active >= lifecycleVersion - 1'],
  ['session-ids', 'cluster_state', '< uniqueIdsVersion', '< uniqueIdsVersion - 1'],
  ['session-owners', 'cluster_state', '< sessionOwnerVersion', '< sessionOwnerVersion - 1'],
  ['hash-owners', 'user_sessions', '>= hashedSessionVersion', '>= hashedSessionVersion - 1'],
  ['operator-keys', 'override_commands', '>= keylessHistoryVersion', '>= keylessHistoryVersion - 1'],
  ['unconverted-targets', 'cluster_state', ' this.convertTargets();', ''],
  ['unconverted-merges', 'cluster_state', 'this.#dropAllSuperseded();', ';'],
  ['unconverted-markers', 'cluster_state', 'this.restores.adoptMarkers();', ';'],
  ['unconverted-operators', 'cluster_state', 'this.#overrideCommands.eraseHistoryKeys();', ';'],
];

export const oldPlacementRules: readonly Mutant[] = faults.map(([name, file, find, replace]) => ({
  name: `old-${name}-follow-a-later-rule`,
  breaks: 'the placement members of all releases apply a log alike',
  edits: [{ file: `placement/state/${file}.ts`, find, replace }],
  killedBy: ['migration/placement/replay'],
}));
