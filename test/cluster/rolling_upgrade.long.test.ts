import t from 'tap';
import { previousRelease as release, requiresRelease } from '../compat/support/releases.js';
import { upgradeUnderLoad } from './upgrade_under_load.js';

t.test(`a rolling upgrade from ${release} under load fails no operation`, requiresRelease(release), (t) =>
  upgradeUnderLoad(t, release),
);
