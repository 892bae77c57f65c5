import { runFile, withBothBindings, withHarper } from '../support/harper_runs.js';

for (const name of ['store_kill', 'kill_all', 'power_cut']) runFile(`cluster/${name}.long.test.ts`, withHarper);
runFile('salvage/salvage.long.test.ts', withHarper);
runFile('cluster/binding_selection.ts', withBothBindings);
