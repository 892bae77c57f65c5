import t from 'tap';
import { historyFixture } from './support/history_fixtures.js';
import { requiresRelease } from './support/releases.js';
import { checkStoredData } from './support/stored_data.js';

t.test('the data of 919ebc38 stays readable', requiresRelease('919ebc38'), (t) =>
  checkStoredData(t, { release: '919ebc38', stores: 3, newFixtures: [historyFixture] }),
);
