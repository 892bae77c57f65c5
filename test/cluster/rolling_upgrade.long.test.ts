import t from 'tap';
import { requiresRelease } from '../compat/support/releases.js';
import { upgradeUnderLoad } from './upgrade_under_load.js';

t.test('a rolling upgrade from 742047d5 under load fails no operation', requiresRelease('742047d5'), (t) =>
  upgradeUnderLoad(t, '742047d5'),
);
