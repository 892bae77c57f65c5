import t from 'tap';
import { rounds } from '../../support/rounds.js';
import { LayoutTrial } from './layouts/layout_property.js';

const first = Number(process.env['SEED'] ?? 1);
const count = Number(process.env['SEED_COUNT'] ?? rounds(200));

t.test(`the planner agrees with brute force on ${count} random clusters from seed ${first}`, async (t) => {
  const reached = new Set<string>();
  const problems: string[] = [];
  for (let seed = first; seed < first + count; seed++) {
    const trial = new LayoutTrial(seed);
    for (const name of trial.reached) reached.add(name);
    problems.push(...trial.problems.slice(0, 1).map((problem) => `SEED=${seed}: ${problem}`));
  }
  t.strictSame(problems, []);
  for (const name of ['met', 'unmet', 'add-learner', 'move-misplaced-replica', 'drain-replica', 'balance-replica'])
    t.ok(reached.has(name), `the clusters reach ${name}`);
});
