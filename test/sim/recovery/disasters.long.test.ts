import t from 'tap';
import { simulateDisaster } from './disaster_run.js';

// As with the simulator's other profiles, CI repeats the first seeds, and each night runs more new ones.
const firstSeed = Number(process.env['SEED'] ?? 1);
const runs = process.env['SEED'] === undefined ? 8 : 60;

for (const disaster of ['loss', 'restore'] as const) {
  t.test(
    `after a ${disaster} at a random moment, a recovery serves each key once and keeps common writes`,
    async (t) => {
      for (let run = 0; run < runs; run++) {
        const seed = firstSeed + run;
        const { failure, checkedWrites } = await simulateDisaster(disaster, seed);
        t.equal(failure, null, `seed ${seed}`);
        t.ok(checkedWrites > 0);
      }
    },
  );
}

t.test('restores that once lost keys or stalled are recovered', async (t) => {
  for (const seed of [3064, 3151, 400_100, 500_012])
    t.equal((await simulateDisaster('restore', seed)).failure, null, `seed ${seed}`);
});
