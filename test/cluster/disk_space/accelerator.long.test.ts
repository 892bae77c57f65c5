import t from 'tap';
import { spacePromise } from '../../../src/storage/space/limits.js';
import { skip } from '../../storage/accelerator/availability.js';
import { testDiskSpace } from './run.js';

testDiskSpace(t, { name: 'with the accelerator', storeFlags: [], factor: spacePromise.liveFactor, skip });
