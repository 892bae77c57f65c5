import { runFile, withBothBindings, withHarper } from '../support/harper_runs.js';

runFile('cluster/binding_kills.ts', withHarper);
runFile('cluster/power_cut.long.test.ts', withHarper);
runFile('tools/salvage/salvage.long.test.ts', withHarper);
runFile('cluster/binding_selection.ts', withBothBindings);
