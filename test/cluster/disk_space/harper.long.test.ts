import { runFile, withHarper } from '../../support/harper_runs.js';

runFile('cluster/disk_space/plain.long.test.ts', withHarper);
