import { runFile, withHarper } from '../support/harper_runs.js';

// The job `random` sets new seeds. harper_binding.long.test.ts runs the fixed ones.
runFile('storage/rocksdb_metamorphic.test.ts', withHarper);
