import type { SimMutant } from './mutant.js';

const byRestores = { test: 'sim/recovery/restores.long', seeds: 1 };
const byOldMerges = { test: 'sim/recovery/old_merges.long' };
const byRequestIds = { test: 'placement/changes/request_ids' };

/** Each of these makes placement forget a restore, a merge or a response too early, or keep a response too long. */
export const recordMutants: readonly SimMutant[] = [
  {
    name: 'marker-alone-hides-restore',
    area: 'placement',
    file: 'placement/state/restore_phase.js',
    find: 'hides({ isRestoring }) {',
    replace:
      'hides({ name, keyspaceId }) { const marker = this.#tables.metadata.get(restoreMarkerPrefix + name); ' +
      'const isRestoring = marker !== undefined && marksIncompleteRestore(marker.value, keyspaceId);',
    about: 'a rebuild of placement shows the keyspace of an interrupted restore',
    foundBy: byRestores,
  },
  {
    name: 'rebuild-frees-reserved-name',
    area: 'placement',
    file: 'placement/rebuild/rebuilt_state.js',
    find: 'state.restores.reserve(name);',
    replace: ';',
    about: 'a rebuild of placement lets an application create the name that a restore has reserved',
    foundBy: byRestores,
  },
  {
    name: 'restore-ends-before-stores-know',
    area: 'placement',
    file: 'placement/services/metadata_service.js',
    find: 'await awaitStoredCatalog(ctx);',
    replace: ';',
    about: 'a rebuild of placement hides a keyspace again whose restore has succeeded',
    foundBy: byRestores,
  },
  {
    name: 'old-merge-never-ends',
    area: 'merge',
    file: 'src/migration/placement/old_merges.js',
    find: 'steps.add(step);',
    replace: ';',
    about: 'the source of a merge from below cluster version 12 waits for a proof that no list has',
    foundBy: byOldMerges,
  },
  {
    name: 'responses-evicted-by-count',
    area: 'placement',
    file: 'src/migration/placement/index.js',
    find: '?? presentRules',
    replace: '?? { ...presentRules, limitRequests: evictRequests }',
    about: 'other requests cost a retry its result',
    foundBy: byRequestIds,
  },
];
