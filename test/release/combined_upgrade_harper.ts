import { runFile, withHarper } from '../support/harper_runs.js';

runFile('release/combined_upgrade.ts', withHarper);
