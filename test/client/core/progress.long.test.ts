import t from 'tap';
import { createRandom } from '../../support/random.js';
import {
  checkIsolation,
  checkKnownOutcomes,
  checkNoNeedlessRefusal,
  floods,
  shardChanges,
} from '../support/progress_properties.js';

const random = createRandom();

for (let round = 0; round < 3; round++) {
  const seed = random.int(1, 1_000_000);
  for (const [name, flood] of Object.entries(floods)) {
    t.test(`a dead shard makes no other call fail, despite ${name}`, (t) => checkIsolation(t, seed, flood));
  }
  t.test('hot keys get no other call refused', (t) => checkNoNeedlessRefusal(t, seed));
  for (const change of shardChanges) {
    t.test(`a failover with ${change} leaves no write undetermined`, (t) => checkKnownOutcomes(t, seed, change));
  }
}
