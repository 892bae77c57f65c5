import type { Mutant } from './mutant.js';

/* Each mutant applies the last version that had an old rule by the rule that replaced it, or omits a conversion. */

const gates = [
  ['restore-markers', 'restorePhase'],
  ['unflagged-restores', 'flaggedRestores'],
  ['request-evictions', 'requestExpiry'],
  ['merge-lists', 'keyVersions'],
  ['session-ids', 'sessionCounters'],
  ['session-owners', 'sessionOwners'],
  ['hash-owners', 'hashedSessions'],
  ['operator-keys', 'keylessHistory'],
] as const;

const faults: readonly (readonly [name: string, file: string, find: string, replace: string])[] = [
  ...gates.map(([name, rule]) => {
    const gate = `version < firstVersions.${rule}`;
    return [name, 'index', gate, `${gate} - 1`] as const;
  }),
  ['shard-targets', 'shard_targets', '< firstVersions.overrides', '< firstVersions.overrides - 1'],
  ['unconverted-targets', 'index', 'convertTargets(editor);', ';'],
  ['unconverted-merges', 'index', 'dropAllSuperseded(editor);', ';'],
  ['unconverted-markers', 'index', 'adoptMarkers(editor);', ';'],
  ['unconverted-operators', 'index', 'eraseHistoryKeys(editor);', ';'],
];

export const oldPlacementRules: readonly Mutant[] = faults.map(([name, file, find, replace]) => ({
  name: `old-${name}-follow-a-later-rule`,
  breaks: 'the placement members of all releases apply a log alike',
  edits: [{ file: `src/migration/placement/${file}.ts`, find, replace }],
  killedBy: ['migration/placement/replay'],
}));
