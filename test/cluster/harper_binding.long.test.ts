import { runFile, withBothBindings, withHarper } from '../support/harper_runs.js';

// store_kill is not repeated, because kill_all also reopens the engine after SIGKILL under load.
for (const name of ['kill_all', 'power_cut']) runFile(`cluster/${name}.long.test.ts`, withHarper);
runFile('salvage/salvage.long.test.ts', withHarper);
runFile('cluster/binding_selection.ts', withBothBindings);
