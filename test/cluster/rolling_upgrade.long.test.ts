import t from 'tap';
import { requiresRelease } from '../compat/support/releases.js';
import { upgradeUnderLoad } from './upgrade_under_load.js';

t.test('a rolling upgrade from 50163e2a under load fails no operation', requiresRelease('50163e2a'), (t) =>
  upgradeUnderLoad(t, '50163e2a'),
);
