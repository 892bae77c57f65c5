import { runFile, withBothBindings, withHarper } from '../support/harper_runs.js';

// store_kill is not repeated: kill_all also reopens the engine after SIGKILL under load, and compares the replicas.
for (const name of ['kill_all', 'power_cut']) runFile(`cluster/${name}.long.test.ts`, withHarper);
runFile('salvage/salvage.long.test.ts', withHarper);
runFile('cluster/binding_selection.ts', withBothBindings);
