import t from 'tap';
import { requiresRelease } from '../compat/support/releases.js';
import { upgradeUnderLoad } from './upgrade_under_load.js';

t.test('a rolling upgrade from 6c698baf under load fails no operation', requiresRelease('6c698baf'), (t) =>
  upgradeUnderLoad(t, '6c698baf'),
);
