import { runFile, withHarper } from '../support/harper_runs.js';

runFile('compatibility/harper_directories.ts', withHarper);
