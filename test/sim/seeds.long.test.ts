import t from 'tap';
import { simulate } from './simulation.js';

t.setTimeout(590_000);

t.test(
  'a fixed set of seeds passes: no lost or duplicated writes, no stale reads, and the cluster converges after faults',
  async (t) => {
    for (let seed = 1; seed <= 8; seed++) {
      const { failure, counts } = await simulate(seed, { steps: 80 });
      if (failure !== null) t.fail(`seed ${seed}: ${failure.kind}: ${failure.problem}`);
      else t.ok(counts.answered > 10 && counts.faults > 0 && counts.compared > 0, `seed ${seed} did real work`);
    }
  },
);

/** Regression seeds, each of which exposed a bug in the product or in the simulator. */
const bugSeeds = [
  { seed: 152, bug: 'a member that restarts alone as a learner, and never applies what made it a voter' },
  { seed: 105, bug: 'a merge whose target leads where the source can not' },
  { seed: 14, bug: 'a commit whose record was gone before all of its locks were settled' },
  {
    seed: 45,
    bug: 'a placement member that joins and was started again with members that all went before its first snapshot',
  },
  { seed: 57, bug: 'a new placement member that takes its cluster for one that is not bootstrapped' },
  { seed: 262, bug: 'a lock that is kept for twice its time since a clock was set back' },
  { seed: 831, bug: 'a store that ends in order and leaves locks of its Redis clients behind' },
  { seed: 929, bug: 'a store that asks only a removed placement member whether its replica is wanted' },
  { seed: 1206, bug: 'a placement member that missed its removal, and knows only members that are gone' },
  { seed: 4271, bug: 'a joining placement member that is removed while it knows nobody' },
  { seed: 127, bug: 'a time repair that waits for a store that has restarted' },
  { seed: 770_248, bug: 'a store that starts again and knows only placement members that were removed' },
];

for (const { seed, bug } of bugSeeds) {
  t.test(`seed ${seed}, which shows ${bug}, passes`, async (t) => {
    const { failure } = await simulate(seed);
    t.equal(failure, null);
  });
}
