import { runFile, withHarper } from '../support/harper_runs.js';

runFile('compat/harper_directories.ts', withHarper);
