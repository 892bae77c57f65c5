import t from 'tap';
import { plainLiveFactor } from '../../../src/storage/space/limits.js';
import { loadTestedBinding } from '../../storage/tested_binding.js';
import { testDiskSpace } from './run.js';

// harper.long.test.ts runs this file on the other binding.
const { name } = await loadTestedBinding();
testDiskSpace(t, {
  name: `${name} without the accelerator`,
  storeFlags: ['--engine-accelerator', 'false'],
  factor: plainLiveFactor,
});
