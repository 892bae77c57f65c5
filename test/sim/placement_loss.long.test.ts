import t from 'tap';
import './ageing/instruments.js';

const { simulate } = await import('./simulation.js');

t.test('after the loss of placement disks, ids stay unique and the shards cover the keyspace', async (t) => {
  for (const seed of [2, 8, 14]) {
    const { failure, counts } = await simulate(seed, { steps: 160, placementLosses: 2 });
    t.equal(failure, null, `seed ${seed}`);
    t.ok(counts.placementRecoveries > 0 && counts.answered > 10, `seed ${seed} did real work`);
  }
});
