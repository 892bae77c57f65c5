import t from 'tap';
import { upgradeUnderLoad } from '../cluster/upgrade_under_load.js';
import { requiresRelease } from './support/releases.js';

for (const release of ['4643a14e', '317fdd80', '6c698baf', '742047d5', '92f21a8c'] as const) {
  t.test(`a rolling upgrade from ${release} under load fails no operation`, requiresRelease(release), (t) =>
    upgradeUnderLoad(t, release),
  );
}
