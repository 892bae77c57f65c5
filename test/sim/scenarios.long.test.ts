import t from 'tap';
import { listSeeds } from '../support/seeds.js';
import './ageing/instruments.js';
import { markNames, scenarioOfMark } from './marks.js';
import { regressions } from './mutants/regressions.js';
import { toArguments } from './run_arguments.js';
import type { ScenarioName } from './scenarios/scenarios.js';

const { scenarioNames } = await import('./scenarios/scenarios.js');
const { simulate } = await import('./simulation.js');

const selected = process.env['SCENARIO'];
const names = scenarioNames.filter((name) => selected === undefined || name === selected);
if (names.length === 0) throw new Error(`SCENARIO must be one of ${scenarioNames.join(', ')}`);

const scenarioOf: Record<string, ScenarioName> = scenarioOfMark;

/** Returns the marks that are assigned to a scenario, and those at the fixes of the bugs that it detects. */
function listMarks(scenario: ScenarioName): string[] {
  const fixes = regressions.filter(({ foundBy }) => 'scenario' in foundBy && foundBy.scenario === scenario);
  return [...markNames.filter((mark) => scenarioOf[mark] === scenario), ...fixes.map(({ mark }) => mark)];
}

const withMoves: ScenarioName[] = ['moveToHungStore', 'randomAdminRequests', 'rebuildDuringMove', 'restartDuringMove'];

for (const scenario of names) {
  t.test(`the scenario ${scenario} passes, and reaches its coverage marks`, async (t) => {
    // A move needs a store without a replica.
    const stores = withMoves.includes(scenario) ? 4 : 3;
    const options = { focus: 'calm', steps: 1, stores, scenario } as const;
    for (const seed of listSeeds(1)) {
      const { failure, scenarioMarks } = await simulate(seed, options);
      const missed = listMarks(scenario).filter((mark) => !scenarioMarks.has(mark));
      const command = `npm run sim -- --seed ${seed} ${toArguments(options).join(' ')}`;
      t.strictSame({ failure, missed }, { failure: null, missed: [] }, command);
    }
  });
}
