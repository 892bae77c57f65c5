import t from 'tap';
import { createRandom } from '../../support/random.js';
import { checkIsolation, checkKnownOutcomes, checkNoNeedlessRefusal, floods } from '../support/progress_properties.js';

const seed = createRandom().int(1, 1_000_000);

t.test('a dead shard makes no call for another shard fail', (t) => checkIsolation(t, seed, floods.puts));
t.test('hot keys get no other call refused', (t) => checkNoNeedlessRefusal(t, seed));
t.test('a failover leaves no write undetermined', (t) => checkKnownOutcomes(t, seed, 'no other change'));
