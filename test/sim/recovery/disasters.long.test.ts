import t from 'tap';
import { isSeedChosen, listSeeds } from '../../support/seeds.js';
import { simulateDisaster } from './disaster_run.js';

// As with the simulator's other profiles, CI repeats the first seeds, and each night runs more new ones.
const seeds = listSeeds(isSeedChosen ? 60 : 8);

for (const disaster of ['loss', 'restore'] as const) {
  t.test(
    `after a ${disaster} at a random moment, a recovery serves each key once and keeps common writes`,
    async (t) => {
      for (const seed of seeds) {
        const { failure, checkedWrites } = await simulateDisaster(disaster, seed);
        t.equal(failure, null, `seed ${seed}`);
        t.ok(checkedWrites > 0);
      }
    },
  );
}

t.test('restores that once lost keys or stalled are recovered', async (t) => {
  for (const seed of [
    3064, 3151, 400_100, 500_012, 184_824_805, 610_000_126, 610_000_135, 610_000_230, 620_000_178, 620_000_373,
    620_000_432, 630_000_200, 640_000_310, 640_000_344, 660_000_344, 670_000_324, 670_000_479, 680_000_187,
  ])
    t.equal((await simulateDisaster('restore', seed)).failure, null, `seed ${seed}`);
});

t.test('a plan need not name a replica that was quarantined before it had any keys', async (t) => {
  t.equal((await simulateDisaster('restore', 910_005)).failure, null);
});

t.test('a plan restarts a shard whose leader has just lost its majority to corruption', async (t) => {
  t.equal((await simulateDisaster('loss', 720_013)).failure, null);
});
