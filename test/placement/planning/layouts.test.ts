import t from 'tap';
import { hasAllRounds } from '../../support/rounds.js';
import { firstSeed, listSeeds } from '../../support/seeds.js';
import { LayoutTrial } from './layouts/layout_property.js';

/*
 * Each seed draws stores, a policy and a starting layout, and runs the planner until it rests past all
 * cooldowns. The test then tries all layouts of each shard. The planner must have met the rules if any layout
 * does, must have broken no rule that was met, and must have balanced equivalent stores. SEED and SEED_COUNT
 * select the cases. further_seeds.long.test.ts runs more of them.
 */

const seeds = listSeeds(hasAllRounds ? 100 : 40);

t.test(`the planner agrees with brute force on ${seeds.length} random clusters from seed ${firstSeed}`, async (t) => {
  const reached = new Set<string>();
  const problems: string[] = [];
  for (const seed of seeds) {
    const trial = new LayoutTrial(seed);
    for (const name of trial.reached) reached.add(name);
    problems.push(...trial.problems.slice(0, 1).map((problem) => `SEED=${seed}: ${problem}`));
  }
  t.strictSame(problems, []);
  for (const name of ['met', 'unmet', 'add-learner', 'move-misplaced-replica', 'drain-replica', 'balance-replica'])
    t.ok(reached.has(name), `the clusters reach ${name}`);
});

t.test('balancing does not move a waiting learner to a store on which it would be removed', async (t) => {
  for (const seed of [702341202, 702341913, 702343152, 702343623, 702344829])
    t.strictSame(new LayoutTrial(seed).problems, [], `seed ${seed}`);
});

t.test('a growing shard gets no learner that would be removed', async (t) => {
  t.strictSame(new LayoutTrial(81231991).problems, []);
});
