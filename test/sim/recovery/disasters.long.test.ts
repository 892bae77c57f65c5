import t from 'tap';
import { takeSeed } from '../../../src/testing/seeds.js';
import { simulateDisaster } from './disaster_run.js';

const runs = 8;

for (const disaster of ['loss', 'restore'] as const) {
  t.test(
    `after a ${disaster} at a random moment, a recovery serves each key once and keeps common writes`,
    async (t) => {
      for (let run = 0; run < runs; run++) {
        const seed = takeSeed();
        const { failure, checkedWrites } = await simulateDisaster(disaster, seed);
        t.equal(failure, null, `seed ${seed}`);
        t.ok(checkedWrites > 0);
      }
    },
  );
}
