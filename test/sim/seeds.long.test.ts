import t from 'tap';
import { listMissedMarks } from './marks.js';
import { regressions } from './mutants/regressions.js';
import { scenarioNames } from './scenarios/scenarios.js';
import { type Outcome, type Run, simulate } from './simulation.js';

/** These runs reach the marks that no scenario does. */
const focusedRuns: readonly Run[] = [
  { seed: 3, focus: 'disks', steps: 120 },
  { seed: 9, focus: 'disks', steps: 120 },
  { seed: 1, focus: 'shards', steps: 120 },
  { seed: 3, focus: 'shards', steps: 120 },
  { seed: 1, focus: 'stores', steps: 120 },
  { seed: 1, focus: 'transactions', steps: 120 },
  { seed: 1, focus: 'copies', steps: 120 },
  { seed: 1, focus: 'staleness', steps: 120 },
];

const reached = new Set<string>();

async function run({ seed, ...options }: Run): Promise<Outcome> {
  const outcome = await simulate(seed, options);
  for (const name of outcome.marks) reached.add(name);
  return outcome;
}

t.test('seeds 1 to 8 lose and duplicate no write, read nothing stale, and converge after their faults', async (t) => {
  for (let seed = 1; seed <= 8; seed++) {
    const { failure, counts } = await run({ seed, steps: 80 });
    t.equal(failure, null, `seed ${seed} passes`);
    t.ok(counts.answered > 10 && counts.faults > 0 && counts.compared > 0, `seed ${seed} did real work`);
  }
});

t.test('seeds with a focus pass', async (t) => {
  for (const one of focusedRuns) t.equal((await run(one)).failure, null, JSON.stringify(one));
});

for (const scenario of scenarioNames) {
  t.test(`the scenario ${scenario} passes, and reaches the fixes of its bugs`, async (t) => {
    // A move needs a store without a replica.
    const stores = scenario === 'moveToHungStore' || scenario === 'randomAdminRequests' ? 4 : 3;
    const { failure, marks } = await run({ seed: 1, focus: 'calm', steps: 1, stores, scenario });
    t.equal(failure, null);
    for (const { name, mark, foundBy } of regressions) {
      if ('seed' in foundBy && foundBy.scenario === scenario) t.ok(marks.has(mark), `${name} is fixed at ${mark}`);
    }
  });
}

void t.test('these runs together reach every coverage mark', (t) => {
  t.strictSame(listMissedMarks(reached), []);
  t.end();
});
