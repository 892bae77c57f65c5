import t from 'tap';
import { firstSeed } from '../../support/seeds.js';
import { LayoutTrial } from './layouts/layout_property.js';
import { runObstacleTrials } from './layouts/obstacle_property.js';

/* The second half of the seeds of layouts.test.ts and obstacles.test.ts. Repeat a failed seed with that file. */

function listSecondHalf(half: number): number[] {
  return Array.from({ length: half }, (_, at) => firstSeed + half + at);
}

t.test('the planner agrees with brute force', async (t) => {
  const problems = listSecondHalf(100).flatMap((seed) =>
    new LayoutTrial(seed).problems.slice(0, 1).map((problem) => `SEED=${seed}: ${problem}`),
  );
  t.strictSame(problems, []);
});

t.test('whenever nothing moves, why gives a true reason', async (t) => {
  t.strictSame(runObstacleTrials(listSecondHalf(50)), []);
});
