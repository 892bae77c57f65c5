import t from 'tap';
import { dropFixture } from './support/drop_fixture.js';
import { checkEmbeddedDirectory } from './support/embedded_directory.js';
import { backupFixtures, historyFixture } from './support/history_fixtures.js';
import { limitFixture } from './support/limit_fixture.js';
import { policyFixtures } from './support/policy_fixtures.js';
import { queueFixtures } from './support/queue_fixtures.js';
import { redisFixtures } from './support/redis_fixtures.js';
import { requiresRelease } from './support/releases.js';
import { checkRestoredTimeline } from './support/restored_timeline.js';
import { lineageFixture, siteFixtures } from './support/site_fixtures.js';
import { checkStoredData } from './support/stored_data.js';
import { writeFixtures } from './support/write_fixtures.js';

const newFixtures = [
  historyFixture,
  ...queueFixtures,
  limitFixture,
  ...redisFixtures,
  ...siteFixtures,
  lineageFixture,
  dropFixture,
  ...policyFixtures,
  ...backupFixtures,
  ...writeFixtures,
];

t.test('the data of 92f21a8c stays readable', requiresRelease('92f21a8c'), (t) =>
  checkStoredData(t, { release: '92f21a8c', stores: 3, newFixtures }),
);

t.test('an embedded directory of 92f21a8c stays usable', requiresRelease('92f21a8c'), (t) =>
  checkEmbeddedDirectory(t, '92f21a8c'),
);

t.test('a timeline that 92f21a8c started stays in force', requiresRelease('92f21a8c'), (t) =>
  checkRestoredTimeline(t, '92f21a8c'),
);
