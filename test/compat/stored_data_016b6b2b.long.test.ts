import t from 'tap';
import { bypassedCollectionFixture, collectionFixture } from './support/collection_fixture.js';
import { dropFixture } from './support/drop_fixture.js';
import { checkEmbeddedDirectory } from './support/embedded_directory.js';
import { backupFixtures, historyFixture } from './support/history_fixtures.js';
import { limitFixture } from './support/limit_fixture.js';
import { locationFixture, policyFixtures } from './support/policy_fixtures.js';
import { queueFixtures } from './support/queue_fixtures.js';
import { redisFixtures } from './support/redis_fixtures.js';
import { requiresRelease } from './support/releases.js';
import { requestIdFixture } from './support/request_id_fixture.js';
import { checkRestoredTimeline } from './support/restored_timeline.js';
import { lineageFixture, siteFixtures } from './support/site_fixtures.js';
import { checkStoredData } from './support/stored_data.js';
import { groupCommitFixture, writeFixtures } from './support/write_fixtures.js';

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
  groupCommitFixture,
  locationFixture,
  collectionFixture,
  bypassedCollectionFixture,
  requestIdFixture,
];

t.test('the data of 016b6b2b stays readable', requiresRelease('016b6b2b'), (t) =>
  checkStoredData(t, { release: '016b6b2b', stores: 3, newFixtures }),
);

t.test('an embedded directory of 016b6b2b stays usable', requiresRelease('016b6b2b'), (t) =>
  checkEmbeddedDirectory(t, '016b6b2b'),
);

t.test('a timeline that 016b6b2b started stays in force', requiresRelease('016b6b2b'), (t) =>
  checkRestoredTimeline(t, '016b6b2b'),
);
