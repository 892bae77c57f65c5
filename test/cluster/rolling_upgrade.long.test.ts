import t from 'tap';
import { requiresRelease } from '../compat/support/releases.js';
import { upgradeUnderLoad } from './upgrade_under_load.js';

t.test('a rolling upgrade from 92f21a8c under load fails no operation', requiresRelease('92f21a8c'), (t) =>
  upgradeUnderLoad(t, '92f21a8c'),
);
