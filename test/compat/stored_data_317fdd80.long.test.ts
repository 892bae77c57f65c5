import t from 'tap';
import { backupFixtures, historyFixture } from './support/history_fixtures.js';
import { limitFixture } from './support/limit_fixture.js';
import { queueFixtures } from './support/queue_fixtures.js';
import { redisFixtures } from './support/redis_fixtures.js';
import { requiresRelease } from './support/releases.js';
import { checkStoredData } from './support/stored_data.js';

const newFixtures = [historyFixture, ...queueFixtures, limitFixture, ...redisFixtures, ...backupFixtures];

// With three stores, the current code replays the logs of followers, and must arrive at the leaders' rows.
t.test('the data of 317fdd80 stays readable', requiresRelease('317fdd80'), (t) =>
  checkStoredData(t, { release: '317fdd80', stores: 3, newFixtures }),
);
