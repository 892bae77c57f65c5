import { runFile, withHarper } from '../support/harper_runs.js';

// The job `harper-random` sets new seeds. harper_binding.long.test.ts runs the fixed ones.
runFile('storage/rocksdb_metamorphic.test.ts', withHarper);
