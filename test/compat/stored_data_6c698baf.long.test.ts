import t from 'tap';
import { backupFixtures, historyFixture } from './support/history_fixtures.js';
import { limitFixture } from './support/limit_fixture.js';
import { queueFixtures } from './support/queue_fixtures.js';
import { redisFixtures } from './support/redis_fixtures.js';
import { requiresRelease } from './support/releases.js';
import { siteFixtures } from './support/site_fixtures.js';
import { checkStoredData } from './support/stored_data.js';

const newFixtures = [
  historyFixture,
  ...queueFixtures,
  limitFixture,
  ...redisFixtures,
  ...siteFixtures,
  ...backupFixtures,
];

t.test('the data of 6c698baf stays readable', requiresRelease('6c698baf'), (t) =>
  checkStoredData(t, { release: '6c698baf', stores: 3, newFixtures }),
);
