import t from 'tap';
import { dropFixture } from './support/drop_fixture.js';
import { checkEmbeddedDirectory } from './support/embedded_directory.js';
import { backupFixtures, historyFixture } from './support/history_fixtures.js';
import { limitFixture } from './support/limit_fixture.js';
import { manualReplicaFixture } from './support/manual_replica_fixture.js';
import { queueFixtures } from './support/queue_fixtures.js';
import { redisFixtures } from './support/redis_fixtures.js';
import { requiresRelease } from './support/releases.js';
import { lineageFixture, siteFixtures } from './support/site_fixtures.js';
import { checkStoredData } from './support/stored_data.js';

const newFixtures = [
  historyFixture,
  ...queueFixtures,
  limitFixture,
  ...redisFixtures,
  ...siteFixtures,
  lineageFixture,
  dropFixture,
  manualReplicaFixture,
  ...backupFixtures,
];

t.test('the data of 742047d5 stays readable', requiresRelease('742047d5'), (t) =>
  checkStoredData(t, { release: '742047d5', stores: 3, newFixtures }),
);

t.test('an embedded directory of 742047d5 stays usable', requiresRelease('742047d5'), (t) =>
  checkEmbeddedDirectory(t, '742047d5'),
);
