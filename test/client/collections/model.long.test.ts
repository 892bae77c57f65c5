import t from 'tap';
import { errorMessage } from '../../../src/base/thrown.js';
import { startCluster } from '../../../src/testing/index.js';
import { listSeeds } from '../../support/seeds.js';
import { Trial } from './model/trial.js';

/*
 * Compares a collection and a typed view with a Map, while two versions of a schema use them. After each step:
 *
 * - Every result equals the model's, and so does every read and watch.
 * - Each index equals list(), filtered and sorted by the values that reads return.
 * - update(id, (old) => old) changes no stored value.
 * - No other key has changed, and verify() finds nothing.
 *
 * random.test.ts covers crashes, splits and concurrent clients.
 */

const steps = 80;
const shownSteps = 6;

for (const seed of listSeeds(2)) {
  for (const library of ['Zod', 'Valibot'] as const) {
    await t.test(`the results equal those of a Map, with ${library} and seed ${seed}`, async (t) => {
      await using cluster = await startCluster({ stores: 1, seed });
      const kv = await cluster.connect({ timeoutMs: 60_000 });
      const trial = new Trial(cluster, kv, library, 2 * seed + Number(library === 'Zod'));
      const difference = await trial.run(steps).then(() => null, errorMessage);
      t.comment(JSON.stringify(trial.features));
      if (difference !== null) t.comment([...trial.history.slice(-shownSteps), difference].join('\n'));
      t.equal(difference, null, difference?.split('\n')[0] ?? `${steps} steps`);
    });
  }
}
