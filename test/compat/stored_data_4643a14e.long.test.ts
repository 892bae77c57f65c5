import t from 'tap';
import { requiresRelease } from './support/releases.js';
import { checkStoredData } from './support/stored_data.js';

// The `shard verify` of this release needs several replicas.
t.test('the data of 4643a14e stays readable', requiresRelease('4643a14e'), (t) =>
  checkStoredData(t, { release: '4643a14e', stores: 3, newFixtures: [] }),
);
